"""Pattern-based redaction of secrets in named values, URLs, headers, command-line options and private keys.

Redaction runs in linear time on any input. Each pattern is anchored at a word boundary or a literal, quantifiers are
possessive, and each pass resumes after the text it has already scanned.
"""

import re

from msgspec import Struct

from .secret_names import hide_tokens, is_secret_name

REDACTED_TEXT = "[redacted]"
_MAX_INDENT = 40  # characters that are searched backward for the start of a line
_MAX_COUNT_DIGITS = 8  # a longer integer may be a secret
_QUOTE_PATTERN = r"(?:%22|%27|[\\\"'`])"  # a quote, a URL-encoded quote, or a backslash that escapes one
_CLOSING_PATTERN = r"[\"'`,;&|)}\]>]"  # a character that may close or separate values

# The end of an unquoted value. `a` is the whole value in `a b` and `a&user=x`, but not in `a&b`.
_VALUE_END = re.compile(
    r"(?=\s)"  # whitespace,
    rf"|(?:%2[267]|(?<!{_CLOSING_PATTERN}){_CLOSING_PATTERN}++)"  # or a URL-encoded ", & or ', or closing characters,
    r"(?=\\|\s|$|%2[267]"  # followed by an escape, whitespace, the end, or another encoded one,
    r"|[\w.$-]++(?:=|:|%3[AaDd])"  # or by the next `name=` or `name:`,
    r"|[\"'`{\[(<])"  # or by an opening quote or bracket
)
_OPENING_QUOTE = re.compile(r"(\\*+)([\"'`])|%2[27]")  # `"`, an escaped `\"`, or `%22`
# The rest of a line, up to a quote that closes the text around it.
_REST_OF_LINE = re.compile(
    r"(?>[^\r\n\"'`]"  # any character except a quote,
    r"|(?<=[=:(\[{,\s])([\"'`])[^\r\n\"'`]*+\1?"  # or a string that opens after a separator, as in `id="1"`
    r")++"
)
_AUTH_SCHEME = re.compile(r"(?i)(?:bearer|basic|negotiate|apikey)(?>[ \t]|%20)++")  # HTTP authentication schemes
_LINE_INDENT = re.compile(r"(?:^|\n)[ \t-]*+\Z")  # only indentation and YAML list markers since the line began
# A value that reveals nothing, even under a secret name. It may be empty.
_HARMLESS_VALUE = re.compile(
    r"(?i)(?:true|false|null|none|nil|undefined|yes|no"
    r"|[*.x-]++"  # a mask, such as `****`
    r"|<[\w -]*+>?"  # a placeholder, such as `<your key>`
    r"|\$\{?\w++\}?"  # a variable, such as `${TOKEN}`
    r"|[\[({]++\]?"  # the start of a nested structure, or `[]`
    r"|\[redacted\]?"
    r"|(?-i:env:[A-Z_][A-Z0-9_]*+)"  # a secret reference, which contains only the variable name
    r"|(?:bearer|basic|digest) \[redacted\]?"
    r")?[\\\"'`,;&|)}\]>]*+"  # any closing characters may follow
)


class _SecretPrefix(Struct, frozen=True):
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
    "pin",
    "kennwort",
    "bearer",
    "connection",
)
_SECRET_PREFIXES = (
    # A name and the separator before its value. `%3D` and `%3A` are the URL encodings of `=` and `:`.
    _SecretPrefix(
        re.compile(
            r"(?<![\w.$-])([\w.$-]++)"  # the name,
            rf"{_QUOTE_PATTERN}*+[ \t]*+"  # its closing quote,
            r"(?:=>|:=|=|:(?![:/])|%3[Dd]|%3[Aa])[ \t]*+"  # and a separator, but not `::` or `:/`
        ),
        _NAME_HINTS,
        has_name=True,
    ),
    # A command-line option whose value is the next word: `--password VALUE`. A leading literal is found faster.
    _SecretPrefix(re.compile(r"(-(?<![\w.-]-)[\w-]++)(?:[\"']?,?\s++)(?![\s-])"), _NAME_HINTS, has_name=True),
    # An XML element: `<password>VALUE`.
    _SecretPrefix(re.compile(r"<([\w:.-]++)>(?=[^\s<])"), _NAME_HINTS, has_name=True),
    # A keyword of Redis, SQL or .netrc, such as `IDENTIFIED BY VALUE`.
    _SecretPrefix(
        re.compile(
            r"(?i)(?<![\w-])(?:"
            r"(?:requirepass|masterauth"  # Redis
            r"|identified\s{1,9}by"  # SQL
            r"|login\s{1,9}\S{1,64}\s{1,9}password)\s++"  # .netrc
            r"|(?:password|passphrase)\s++(?=['\"]))"  # these also occur in prose, so a quote must follow
        ),
        ("requirepass", "password", "passphrase", "masterauth", "identified"),
    ),
    # An HTTP authentication scheme, unless the next word looks like prose.
    _SecretPrefix(
        re.compile(
            r"(?i)(?<![\w-])(?:bearer|basic|negotiate|apikey)(?>\s|%20|\+)++"
            r"(?!(?:auth\w*+|tokens?|scheme|realm\S*+|error"  # not `basic authentication`,
            r"|of|the|is|and|or|for|not|with|was|has|can|in|to|[a-z]{1,5})"  # nor any short word
            r"(?![\w=.-]))"
        ),
        ("bearer", "basic", "negotiate", "apikey"),
    ),
    # curl's `-u user:VALUE`.
    _SecretPrefix(
        re.compile(
            r"(?<!\S)[\"']?(?:-u|-U|--user|--proxy-user)[\"']?[,=]?\s*+"  # the option, also in a quoted argument list,
            r"[\"']?[^\s:\"'=]++:"  # and `user:`,
            r"(?!\d++(?!\S))"  # unless only digits follow, as in Docker's `-u 1000:1000`
        ),
        ("-u",),
    ),
    # The short password option of a known client, such as `mysql -pVALUE`.
    _SecretPrefix(
        re.compile(
            r"(?i)(?<![\w-])(?:mysql\w*+|mariadb\w*+|mycli|sshpass|redis-cli|mongo\w*+|ldap\w++|docker login)"
            r"(?![\w=:-])"  # the program,
            r"(?:[\"',]*+\s++[\"']?+(?!-[paw])[^\s\"']++){0,12}?"  # up to 12 other arguments,
            r"[\"',]*+\s++[\"']?+-[paw]"  # `-p`, `-a` or `-w`,
            r"(?>[\"',]*+\s++)?+"  # an optional space,
            r"(?![\s-])"  # and something other than the next option
        ),
        ("mysql", "mariadb", "mycli", "sshpass", "redis-cli", "mongo", "ldap", "docker login"),
    ),
)  # fmt: skip

# `://` and the rest of a URL. Of all schemes, only those of SSH and MySQL are captured, as in `mysql+pymysql`.
_URL_PATTERN = re.compile(
    r"(?P<login_scheme>(?:ssh|sftp|mysql(?:2|db|connector)?|mariadb)?)://(?P<address>(?>(?!://)[^\s\"'<>`\\])++)"
)
# A candidate for `user:password@host`.
_ACCOUNT_PATTERN = re.compile(
    r"(?<![^\s\"'`=,(\[{])"  # at the start of the text, or after whitespace, a quote, a separator or a bracket
    r"(?P<user>[\w.+-]++):"
    r"(?P<rest>[^\s\"'<>`/@][^\s\"'<>`]*+)"  # the rest of the word; a leading `/` would make it a URL
)
_HOST_START = re.compile(r"(?:tcp|udp|unix)?\(|(?!sha\d+:)[\w\[]")  # `tcp(`, a name or `[`, but not an image digest
# A PEM marker, or a quote or bracket.
_KEY_BLOCK_MARKER = re.compile(r"-----(?P<keyword>BEGIN|END) [A-Z0-9 ]{0,40}+(?:-----)?|[\"'<>{}]")
_BASE64_LINE = re.compile(r"(?>[A-Za-z0-9+/=]|\\[nr])*+")  # it may contain escaped line breaks


def redact_shapes(text: str) -> str:
    """Replace everything that has the shape of a secret with `[redacted]`. The number of lines is preserved.

    This relies on patterns alone. `secrets.py` also redacts the values that are known to be secret.

    >>> redact_shapes("mysql://root:pw@db?password=pw&tls=true")
    'mysql://[redacted]@db?password=[redacted]&tls=true'
    >>> redact_shapes("mysql://root@db/test https://t0ken@git")
    'mysql://root@db/test https://[redacted]@git'
    >>> redact_shapes("token: ${TOKEN}")
    'token: ${TOKEN}'
    """
    text = hide_tokens(_redact_key_blocks(text), REDACTED_TEXT)
    if "@" in text:
        text = _URL_PATTERN.sub(_redact_url, text)
        text = _ACCOUNT_PATTERN.sub(_redact_account, text)
    lowercase = text.lower()
    has_name_hint = any(map(lowercase.__contains__, _NAME_HINTS))
    for prefix in _SECRET_PREFIXES:
        has_hint = has_name_hint if prefix.hints is _NAME_HINTS else any(map(lowercase.__contains__, prefix.hints))
        if has_hint:
            text = _redact_after_prefix(text, prefix)
    return text


def redact_named_value(name: str, value: str) -> str | None:
    """Return the replacement for the value of a named field, variable or option, or None if it is safe."""
    return REDACTED_TEXT if is_secret_name(name) and not _HARMLESS_VALUE.fullmatch(value) else None


def redact_lines(part: str) -> str:
    """Return the replacement for a secret, with the same number of lines."""
    return "\n".join([REDACTED_TEXT] * (part.count("\n") + 1))


def _redact_after_prefix(text: str, prefix: _SecretPrefix) -> str:
    """Redact the value that follows each match of a secret's prefix, such as `password=`."""
    pieces: list[str] = []
    copied_until = 0
    search_from = 0
    while match := prefix.pattern.search(text, search_from):
        search_from = match.end()
        name = match[1] if prefix.has_name else ""
        if prefix.has_name and not is_secret_name(name):
            continue
        start, end = _find_value(text, match.end(), whole_line=_is_whole_line_secret(name, text, match))
        value = text[start:end]
        if value and not _HARMLESS_VALUE.fullmatch(value) and not _is_harmless_match(match, name, value):
            pieces += [text[copied_until:start], redact_lines(value)]
            copied_until = end
        search_from = max(search_from, end)
    pieces.append(text[copied_until:])
    return "".join(pieces)


def _is_whole_line_secret(name: str, text: str, match: re.Match[str]) -> bool:
    """Return whether the value extends to the end of the line, as in some headers and in YAML's `name: value`."""
    if name.lower().endswith(("authorization", "cookie")):
        return True
    if not match[0].endswith(": "):
        return False
    indent = _LINE_INDENT.search(text, max(0, match.start() - _MAX_INDENT), match.start())
    return indent is not None


def _is_harmless_match(match: re.Match[str], name: str, value: str) -> bool:
    """Return whether the match is a false positive, such as the count `tokens: 512` or the test result `PASS: 12`."""
    is_number = value.replace(".", "", 1).isdecimal()
    may_be_count = len(value) <= _MAX_COUNT_DIGITS or "." in value
    if is_number and may_be_count and name.lower().endswith(("token", "tokens", "keys")):
        return True
    return name == "PASS" and "=" not in match[0]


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
    """Return the offset of the quote that closes `opener`, or of the end of the line if there is none.

    If `opener` is escaped, as in JSON nested in a string, the closing quote must have the same number of backslashes.
    """
    line_end = text.find("\n", start)
    if line_end < 0:
        line_end = len(text)
    if opener.startswith("%"):  # a URL-encoded quote
        quote = opener
        opener_backslashes = 0
    else:
        quote = opener[-1]
        opener_backslashes = len(opener) - 1

    quote_at = text.find(quote, start, line_end)
    while quote_at >= 0:
        backslashes = 0
        while text[quote_at - backslashes - 1] == "\\":
            backslashes += 1
        # After a plain opening quote, pairs of backslashes escape each other and not the quote.
        closes_plain_quote = opener_backslashes == 0 and backslashes % 2 == 0
        if backslashes == opener_backslashes or closes_plain_quote:
            return max(start, quote_at - backslashes)
        quote_at = text.find(quote, quote_at + 1, line_end)
    return line_end


def _redact_url(match: re.Match[str]) -> str:
    """Redact the credentials in `scheme://user:password@host`."""
    login_scheme, address = match.group("login_scheme", "address")
    credentials, at_sign, host = address.rpartition("@")  # use the last @, because a password may contain @ and /
    if not at_sign or not _starts_with_credentials(address):
        return match[0]
    # Their user name alone is not a secret. In other URLs, it may be a token.
    if login_scheme and ":" not in credentials:
        return match[0]
    return f"{login_scheme}://{REDACTED_TEXT}@{host}"


def _starts_with_credentials(address: str) -> bool:
    """Return whether the part of a URL after `://` starts with credentials rather than with a host."""
    authority = re.split(r"[/?#]", address, maxsplit=1)[0]
    if "@" in authority or authority.startswith(":"):
        return True
    # A password that contains `/` ends the authority early. It then looks like a host with an invalid port.
    _, colon, port = authority.rpartition(":")
    is_ipv6_host = "]" in port
    return bool(colon) and not port.isdecimal() and not is_ipv6_host


def _redact_account(match: re.Match[str]) -> str:
    """Redact the credentials in `user:password@host` without a scheme, as used by database drivers.

    A target selector with a seed, such as `random:2@7`, has the same form but is left unchanged.
    """
    _, at_sign, host = match["rest"].rpartition("@")
    if not at_sign or not _HOST_START.match(host) or match["user"] in ("mailto", "random"):
        return match[0]
    return f"{REDACTED_TEXT}@{host}"


def _redact_key_blocks(text: str) -> str:
    """Redact private key blocks. If the BEGIN marker is missing, redact the Base64 lines before the END marker."""
    if "PRIVATE KEY" not in text:
        return text
    pieces: list[str] = []
    copied_until = 0
    block_start: int | None = None  # None outside a block
    for marker in _KEY_BLOCK_MARKER.finditer(text):
        keyword = marker["keyword"]  # None for a quote or bracket, which ends a truncated block
        if block_start is None:
            if "PRIVATE KEY" not in marker[0]:
                continue
            if keyword == "BEGIN":
                block_start = marker.start()
            else:
                block_start = _find_base64_start(text, copied_until, marker.start())
        if keyword == "BEGIN":
            continue
        block_end = marker.end() if keyword == "END" else marker.start()
        pieces += [text[copied_until:block_start], redact_lines(text[block_start:block_end])]
        copied_until = block_end
        block_start = None

    if block_start is None:
        pieces.append(text[copied_until:])
    else:
        pieces += [text[copied_until:block_start], redact_lines(text[block_start:])]
    return "".join(pieces)


def _find_base64_start(text: str, first_index: int, end: int) -> int:
    """Return the offset of the first of the consecutive Base64 lines before `end`."""
    start = end
    while start > first_index:
        line_start = max(first_index, text.rfind("\n", first_index, start - 1) + 1)
        if not _BASE64_LINE.fullmatch(text[line_start:start].strip()):
            break
        start = line_start
    return start
