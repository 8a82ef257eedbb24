"""Pattern-based redaction of secrets in named values, URLs, headers, command-line options and private keys.

Redaction runs in linear time on any input. Each pattern is anchored at a word boundary or a literal, quantifiers are
possessive, and each pass resumes after the text it has already scanned.
"""

from __future__ import annotations

import re

from msgspec import Struct

from .secret_names import hide_tokens, is_secret_name

REDACTED_TEXT = "[redacted]"
_QUOTE_PATTERN = r"(?:%22|%27|[\\\"'`])"
# An unquoted value ends at whitespace, or at a closing character or separator that is followed by a new token.
_CLOSING_PATTERN = r"[\"'`,;&|)}\]>]"
_VALUE_END = re.compile(
    rf"(?=\s)|(?:%2[267]|(?<!{_CLOSING_PATTERN}){_CLOSING_PATTERN}++)(?=\\|\s|$|%2[267]|[\w.$-]++(?:=|:|%3[AaDd])|[\"'`{{\[(<])"
)
_OPENING_QUOTE = re.compile(r"(\\*+)([\"'`])|%2[27]")
_REST_OF_LINE = re.compile(r"(?>[^\r\n\"'`]|(?<=[=:(\[{,\s])([\"'`])[^\r\n\"'`]*+\1?)++")
_AUTH_SCHEME = re.compile(r"(?i)(?:bearer|basic|negotiate|apikey)(?>[ \t]|%20)++")  # HTTP authentication schemes
_LINE_INDENT = re.compile(r"(?:^|\n)[ \t-]*+\Z")
_HARMLESS_VALUE = re.compile(
    r"(?i)(?:true|false|null|none|nil|undefined|yes|no|[*.x-]++|<[\w -]*+>?|\$\{?\w++\}?|[\[({]++\]?|\[redacted\]?|"
    r"(?-i:env:[A-Z_][A-Z0-9_]*+)|"  # a secret reference contains only the variable name
    r"(?:bearer|basic|digest) \[redacted\]?)?[\\\"'`,;&|)}\]>]*+"
)


class _SecretLead(Struct, frozen=True):
    """A pattern for the text that precedes a secret."""

    pattern: re.Pattern[str]
    hints: tuple[str, ...]  # the pattern is tried only if the lowercased text contains one of these
    has_name: bool = False  # the first group is a name, which must pass `is_secret_name`


_NAME_HINTS = (
    "pass",
    "pw",
    "secret",
    "token",
    "key",
    "auth",
    "cred",
    "cookie",
    "sig",
    "jwt",
    "otp",
    "pat",
    "kennwort",
    "bearer",
    "connection",
)
_SECRET_LEADS = (
    # A name and the separator before its value. `%3D` and `%3A` are the URL encodings of `=` and `:`.
    _SecretLead(
        re.compile(rf"(?<![\w.$-])([\w.$-]++){_QUOTE_PATTERN}*+[ \t]*+(?:=>|:=|=|:(?![:/])|%3[Dd]|%3[Aa])[ \t]*+"),
        _NAME_HINTS,
        has_name=True,
    ),
    _SecretLead(re.compile(r"(?<![\w.-])(--?[\w-]++)(?:[\"']?,?\s++)(?![\s-])"), _NAME_HINTS, has_name=True),
    _SecretLead(re.compile(r"<([\w:.-]++)>(?=[^\s<])"), _NAME_HINTS, has_name=True),
    _SecretLead(
        re.compile(
            r"(?i)(?<![\w-])(?:(?:requirepass|masterauth|identified\s{1,9}by|login\s{1,9}\S{1,64}\s{1,9}password)\s++"
            r"|(?:password|passphrase)\s++(?=['\"]))"
        ),
        ("pass", "masterauth", "identified"),
    ),
    _SecretLead(
        re.compile(
            r"(?i)(?<![\w-])(?:bearer|basic|negotiate|apikey)(?>\s|%20|\+)++"
            r"(?!(?:auth\w*+|tokens?|scheme|realm\S*+|error|of|the|is|and|or|for|not|with|was|has|can|in|to|[a-z]{1,5})(?![\w=.-]))"
        ),
        ("bearer", "basic", "negotiate", "apikey"),
    ),
    _SecretLead(
        re.compile(r"(?<!\S)[\"']?(?:-u|-U|--user|--proxy-user)[\"']?[,=]?\s*+[\"']?[^\s:\"'=]++:(?!\d++(?!\S))"),
        ("-u",),
    ),
    _SecretLead(
        re.compile(
            r"(?i)(?<![\w-])(?:mysql\w*+|mariadb\w*+|mycli|sshpass|redis-cli|mongo\w*+|ldap\w++|docker login)"
            r"(?![\w=:-])(?:[\"',]*+\s++[\"']?+(?!-[paw])[^\s\"']++){0,12}?[\"',]*+\s++[\"']?+-[paw](?>[\"',]*+\s++)?+(?![\s-])"
        ),
        ("-p", "-a", "-w"),
    ),
)  # fmt: skip

_URL_PATTERN = re.compile(r"((?:ssh|sftp)?)://((?>(?!://)[^\s\"'<>`\\])++)")
_ACCOUNT_PATTERN = re.compile(r"(?<![^\s\"'`=,(\[{])([\w.+-]++):([^\s\"'<>`/@][^\s\"'<>`]*+)")
_HOST_START = re.compile(r"(?:tcp|udp|unix)?\(|(?!sha\d+:)[\w\[]")
_KEY_BLOCK_MARKER = re.compile(r"-----(BEGIN|END) [A-Z0-9 ]{0,40}+(?:-----)?|[\"'<>{}]")
_BASE64_LINE = re.compile(r"(?>[A-Za-z0-9+/=]|\\[nr])*+")


def redact_shapes(text: str) -> str:
    """Replace everything that looks like a secret with `[redacted]`. The number of lines is preserved."""
    text = hide_tokens(_redact_key_blocks(text), REDACTED_TEXT)
    if "@" in text:
        text = _ACCOUNT_PATTERN.sub(_redact_account, _URL_PATTERN.sub(_redact_url, text))
    lowercase = text.lower()
    for lead in _SECRET_LEADS:
        if any(part in lowercase for part in lead.hints):
            text = _redact_after_lead(text, lead)
    return text


def redact_named_value(name: str, value: str) -> str:
    """Return the replacement for the value of a named field, variable or option, or an empty string if it is safe."""
    return REDACTED_TEXT if is_secret_name(name) and not _HARMLESS_VALUE.fullmatch(value) else ""


def redact_lines(part: str) -> str:
    """Return the replacement for a secret, with the same number of lines."""
    return "\n".join([REDACTED_TEXT] * (part.count("\n") + 1))


def _redact_after_lead(text: str, lead: _SecretLead) -> str:
    out: list[str] = []
    position = at = 0
    while match := lead.pattern.search(text, at):
        at = match.end()
        name = match[1] if lead.has_name else ""
        if lead.has_name and not is_secret_name(name):
            continue
        start, end = _find_value(text, at, whole_line=_is_whole_line_secret(name, text, match))
        value = text[start:end]
        if value and not _HARMLESS_VALUE.fullmatch(value) and not _is_harmless_match(match, name, value):
            out += text[position:start], redact_lines(value)
            position = end
        at = max(at, end)
    return "".join((*out, text[position:]))


def _is_whole_line_secret(name: str, text: str, match: re.Match[str]) -> bool:
    """Return whether the value extends to the end of the line, as in some headers and in YAML's `name: value`."""
    if name.lower().endswith(("authorization", "cookie")):
        return True
    return match[0].endswith(": ") and _LINE_INDENT.search(text, max(0, match.start() - 40), match.start()) is not None


def _is_harmless_match(match: re.Match[str], name: str, value: str) -> bool:
    """Return whether the match is a false positive, such as the count `tokens: 512` or the test result `PASS: 12`."""
    number = value.replace(".", "", 1).isdecimal() and (len(value) < 9 or "." in value)
    return (number and name.lower().endswith(("token", "tokens", "keys"))) or (name == "PASS" and "=" not in match[0])


def _find_value(text: str, position: int, *, whole_line: bool) -> tuple[int, int]:
    """Return the start and end offsets of the value at `position`, excluding any quotes."""
    opener = _OPENING_QUOTE.match(text, position)
    if opener is not None and opener[0]:
        return opener.end(), _find_closing_quote(text, opener.end(), opener[0])
    if scheme := _AUTH_SCHEME.match(text, position):
        position = scheme.end()
    elif whole_line:
        line = _REST_OF_LINE.match(text, position)
        return position, line.end() if line else position
    end = _VALUE_END.search(text, position)
    return position, end.start() if end else len(text)


def _find_closing_quote(text: str, start: int, opener: str) -> int:
    """Return the offset of the closing quote, escaped to the same depth as `opener`, or of the end of the line."""
    line = text.find("\n", start)
    line = len(text) if line < 0 else line
    quote, depth = (opener, 0) if opener[0] == "%" else (opener[-1], len(opener) - 1)
    at = text.find(quote, start, line)
    while at >= 0:
        slashes = 0
        while text[at - slashes - 1] == "\\":
            slashes += 1
        if slashes == depth or (not depth and slashes % 2 == 0):
            return max(start, at - slashes)
        at = text.find(quote, at + 1, line)
    return line


def _redact_url(match: re.Match[str]) -> str:
    """Redact the credentials in `scheme://user:password@host`."""
    user, at_sign, host = match[2].rpartition("@")  # use the last @, because a password may contain @ and /
    first = re.split(r"[/?#]", match[2], maxsplit=1)[0]
    port = first.rpartition(":")[2]
    has_user = "@" in first or first.startswith(":") or (":" in first and not port.isdecimal() and "]" not in port)
    # An SSH user name alone is not a secret, because the key is not part of the URL.
    if not at_sign or not has_user or (match[1] in ("ssh", "sftp") and ":" not in user):
        return match[0]
    return f"{match[1]}://{REDACTED_TEXT}@{host}"


def _redact_account(match: re.Match[str]) -> str:
    """Redact `user:password@host` without a scheme, as used by database drivers.

    `random:2@7` is a target with a seed and is left unchanged.
    """
    _, at_sign, host = match[2].rpartition("@")
    if not at_sign or not _HOST_START.match(host) or match[1] in ("mailto", "random"):
        return match[0]
    return f"{REDACTED_TEXT}@{host}"


def _redact_key_blocks(text: str) -> str:
    """Redact private key blocks. If the BEGIN marker is missing, redact the Base64 lines before the END marker."""
    if "PRIVATE KEY" not in text:
        return text
    out: list[str] = []
    position = 0
    opened_at = -1
    for mark in _KEY_BLOCK_MARKER.finditer(text):
        private = "PRIVATE KEY" in mark[0]
        if opened_at < 0 and mark[1] == "END" and private:
            opened_at = _find_base64_start(text, position, mark.start())
        elif opened_at < 0:
            opened_at = mark.start() if mark[1] == "BEGIN" and private else -1
            continue
        if mark[1] == "BEGIN":
            continue
        end = mark.end() if mark[1] else mark.start()
        out += text[position:opened_at], redact_lines(text[opened_at:end])
        position = end
        opened_at = -1
    if opened_at >= 0:
        out += text[position:opened_at], redact_lines(text[opened_at:])
        position = len(text)
    return "".join((*out, text[position:]))


def _find_base64_start(text: str, first_index: int, end: int) -> int:
    """Return the offset of the first of the consecutive Base64 lines before `end`."""
    at = end
    while at > first_index:
        line = max(first_index, text.rfind("\n", first_index, at - 1) + 1)
        if not _BASE64_LINE.fullmatch(text[line:at].strip()):
            break
        at = line
    return at
