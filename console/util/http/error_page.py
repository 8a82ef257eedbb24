"""Reduces the error page of a proxy or gateway to one line of text."""

import html
import re

from console.util.safe_output import clean_line

_TITLE_PATTERN = re.compile(r"<title[^<>]*>([^<]+)", re.IGNORECASE)
_TAG_PATTERN = re.compile(r"<[^<>]*>")


def is_html(raw: bytes) -> bool:
    """Return whether a response body looks like HTML.

    PD and Docker engines do not send HTML, so such a body comes from something else, such as a proxy.
    """
    return raw[:200].lstrip().startswith(b"<")


def quote_body(raw: bytes) -> str:
    """Return a body as one line of text. For an HTML page, this is the title and the start of its text."""
    text = raw[:20_000].decode("utf-8", "replace")
    title_match = _TITLE_PATTERN.search(text)
    title = title_match[1] if title_match else ""
    title = " ".join(html.unescape(title).split())

    after_head = re.split(r"(?i)</head>|</title>", text)[-1]
    body = re.split(r"(?i)<(?:script|style)", after_head)[0]
    words = " ".join(html.unescape(_TAG_PATTERN.sub(" ", body)).split())

    if title not in words:
        words = f"{title}: {words}".removesuffix(": ")
    return clean_line(words, 200)
