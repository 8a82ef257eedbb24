"""Reduces the error page of a proxy or gateway to one line of text."""

from __future__ import annotations

import html
import re

from console.util.safe_output import clean_line

_TITLE_PATTERN = re.compile(r"<title[^<>]*>([^<]+)", re.IGNORECASE)
_TAG_PATTERN = re.compile(r"<[^<>]*>")


def is_html(raw: bytes) -> bool:
    """Return whether a body looks like markup, which neither PD nor a Docker engine sends."""
    return raw[:200].lstrip().startswith(b"<")


def quote_body(raw: bytes) -> str:
    """Return a body as one line of text. For an HTML page, this is the title and the start of its text."""
    text = raw[:20_000].decode("utf-8", "replace")
    title = match[1] if (match := _TITLE_PATTERN.search(text)) else ""
    body = re.split(r"(?i)<(?:script|style)", re.split(r"(?i)</head>|</title>", text)[-1])[0]
    words = " ".join(html.unescape(_TAG_PATTERN.sub(" ", body)).split())
    title = " ".join(html.unescape(title).split())
    return clean_line(words if title in words else f"{title}: {words}".removesuffix(": "), 200)
