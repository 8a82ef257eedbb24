"""Parses one log line, in any of the common formats, into its level, source and message."""

import re
from functools import lru_cache
from typing import Any, NamedTuple

import msgspec

FATAL = "FATAL"
PANIC = "PANIC"
ERROR = "ERROR"
WARN = "WARN"
BACKTRACE = "BACKTRACE"  # pseudo-level for stack trace lines
MAX_HEAD_LENGTH = 300  # length of the line prefix used to find the level and to compare messages
MAX_JSON_DEPTH = 2  # nested JSON wrappers that are unwrapped
MAX_TEMPLATE_LENGTH = 160  # messages that agree up to this length are grouped
MAX_SOURCE_LENGTH = 80
_WORDS_BY_LEVEL = {
    FATAL: "FATAL FATA FTL CRIT CRITICAL EMERG EMERGENCY ALERT F C",
    PANIC: "PANIC PANI DPANIC",
    ERROR: "ERROR ERRO ERR SEVERE E",
    WARN: "WARN WARNING WRN W",
    "INFO": "INFO INF NOTICE NOTE I N",
    "DEBUG": "DEBUG DEBG DEBU DBG D",
    "TRACE": "TRACE TRCE TRAC TRC",
}


def _map_words_to_levels() -> dict[str, str]:
    level_by_word = {}
    for level, words in _WORDS_BY_LEVEL.items():
        for word in words.split():
            level_by_word[word] = level
    return level_by_word


_LEVEL_BY_WORD = _map_words_to_levels()
# journald uses syslog priorities.
_LEVEL_BY_PRIORITY = dict(zip("01234567", (FATAL, FATAL, FATAL, ERROR, WARN, "INFO", "INFO", "DEBUG"), strict=True))
_WORDS = "|".join(sorted((word for word in _LEVEL_BY_WORD if len(word) > 1), key=len, reverse=True))

# Log lines are untrusted, so the patterns use possessive quantifiers (`++`, `*+`), which cannot backtrack.
# The unified log format of TiKV and PD. It is the most common, so it is tried first:
#   [2026/01/05 10:00:00.000 +00:00] [WARN] [peer.rs:42] ["leader missing"] [region_id=7]
_UNIFIED_LINE = re.compile(r"\[\d{4}/[^\]]{10,40}+\] \[([A-Z]++)\] (?=\[)")
# What follows the level: an optional source location, then a quoted message or a single word.
_UNIFIED_MESSAGE = re.compile(r'(?:\[[^\]\s"=]++\] )??\[(?:"((?>[^"\\]++|\\.)*+)|([^\]\s:=]++)\])')
# The level in other formats. At most one group matches, and it holds the level's word or letter.
_LEVEL_FIELD = re.compile(
    r"(?<![\w/.=-])(?:"
    rf"(?P<uppercase>{_WORDS})(?![\w/.=-])\]?"  # 10:00:00 ERROR failed
    rf"|(?i:(?:level|lvl|severity)=\"?(?P<logfmt>{_WORDS})\b\"?"  # level=error
    rf"|(?<=[\[<\t])(?P<delimited>{_WORDS})[\]>\t]"  # [error] failed
    rf"|(?:^|(?<=[|:\dZ] ))(?P<bare>{_WORDS})(?::|\s++(?!\|)))"  # app | error: failed
    r"|(?P<klog>[IWEF])\d{4} [\d:.]++ ++\d++ \S++"  # E0105 10:00:00.000000 1 main.go:42]
    r"|(?P<capnslog>[CEWNID]) \| "  # E | etcdserver: failed
    r"|(?=\{ ?\"))"  # the start of a JSON object, for which no group matches
)
# Lines without a level: crash messages of Rust, Go, C, Java, Python and the kernel, then exceptions and stack frames.
_CRASH_TEXT = re.compile(
    r"thread '[^']*+'(?: \(\d+\))? (?:panicked|has overflowed)|(?<![^\s])(?:panic|fatal error|fatal runtime error): "
    r"|memory allocation of \d+ bytes failed|[Oo]ut of memory: Kill|oom-kill|OOMKilled|Segmentation fault|segfault at"
    r"|SIGSEGV|SIGABRT|core dumped|terminate called|Assertion .{1,200} failed|code=(?:killed|dumped)"
    r"|exited with code 1(?:3[24679])|Exception in thread|Traceback \(most recent"
)
_EXCEPTION_TEXT = re.compile(r"(?<![^\s])[\w.]{0,100}(?:Error|Exception): |exited with code [1-9]")
_FRAME_TEXT = re.compile(
    r"stack backtrace:|goroutine \d+ \[|  \d+: \S|\sat \S+:\d|\.go:\d+(?: \+0x|$)"
    r"|\sFile \".*\", line|\(0x[\da-f]"
)
# Fast prefilters. A line that does not match them cannot match the patterns above, which are ten times slower.
_LEVEL_HINT = re.compile(rf"{{|\| |{_WORDS.lower()}|:\d\d\.\d{{6}} ")
_CRASH_HINT = re.compile(
    r"thread|panic|rror|Exception|memory|oom-|OOM|[Ss]eg|SIG|dumped|terminate|Assertion|code[= ]|Traceback|backtrace"
    r"|goroutine|  \d|\.go:| at |File |\(0x"
)
# msg="connection lost" or msg=started
_MESSAGE_FIELD = re.compile(r'\b(?:msg|message)=(?:"((?>[^"\\]++|\\.)*+)|(\S++))')
# The parts of a message that vary between repeats. A template has `#` in their place.
_VALUE_TEXT = re.compile(
    r"""=(?:"[^"]*+"?|\S++)"""  # the value in key=value
    r"""|(?<!\w)(?:\\?"[^"\s]*+"|'[^'\s]*+')"""  # a quoted word
    r"|(?<!\S)[^\s\d=]*+\d\S*+"  # a word with a digit
    r"|\b[A-Fa-f]{8,}+\b"  # a hexadecimal ID without digits
)
_VALUE_RUN = re.compile(r"#(?:[ ,]*+#)+")  # `#, #, #`
# The parts of a prefix that do not identify its source.
_PREFIX_NOISE = re.compile(
    r"\d{4}[-/]\d\d[-/]\d\d\S*|\b[A-Z][a-z]{2} +\d+(?= \d\d:)|\d\d:\d\d:\d\d\S*"  # 2026-01-05, Jan 5, 10:00:00
    r"|\[\d+\]|std(?:out|err) [FP]"  # a PID, or a CRI stream tag
)
_LEVEL_KEYS = ("level", "severity", "lvl", "levelname", "log.level", "loglevel", "Level", "LEVEL", "s")
_MESSAGE_KEYS = ("message", "msg", "log", "MESSAGE", "Message", "event")
_TIME_KEYS = ("time", "ts", "timestamp", "@timestamp")


class ParsedLogLine(NamedTuple):
    level: str  # empty if the line has no level
    prefix: str  # the text before the level
    message: str  # the text after the level
    # The decoded fields of a JSON line, or None for other formats.
    details: dict[str, Any] | None = None


def parse_log_line(line: str, depth: int = 0) -> ParsedLogLine:
    """Split a log line into its level, prefix and message.

    Args:
        depth: The number of JSON wrappers that have already been removed.
    """
    match = _UNIFIED_LINE.search(line, 0, MAX_HEAD_LENGTH)
    if match and match[1] in _LEVEL_BY_WORD:
        prefix = line[: match.start()]
        if "{" not in prefix:  # otherwise the line is wrapped in JSON
            return ParsedLogLine(_LEVEL_BY_WORD[match[1]], prefix, line[match.end() :])

    head = line[: 2 * MAX_HEAD_LENGTH]
    if _LEVEL_HINT.search(head.lower()):
        entry = _parse_level_field(line, depth)
        if entry is not None:
            return entry

    if _CRASH_HINT.search(head):
        for level, pattern in ((PANIC, _CRASH_TEXT), (ERROR, _EXCEPTION_TEXT), (BACKTRACE, _FRAME_TEXT)):
            if match := pattern.search(head):
                return ParsedLogLine(level, line[: match.start()], line[match.start() :])
    return ParsedLogLine("", "", line)


def _parse_level_field(line: str, depth: int) -> ParsedLogLine | None:
    """Parse a line that states its level in a text or JSON field, or return None."""
    match = _LEVEL_FIELD.search(line, 0, MAX_HEAD_LENGTH)
    if match is None:
        return None
    prefix = line[: match.start()]

    if match.lastgroup is None:  # no group matched, so a JSON object starts here
        if depth < MAX_JSON_DEPTH and (entry := _parse_json(prefix, line[match.start() :], depth)):
            return entry
        if field := re.search(r'"level": ?"(\w+)"', line):  # truncated JSON
            return ParsedLogLine(_LEVEL_BY_WORD.get(field[1].upper(), ""), prefix, line[field.end() :])
        return None

    word = match[match.lastgroup]
    if match.lastgroup == "bare" and word in ("panic", "error") and _is_crash(line):
        return None  # the word belongs to a crash message, such as Go's `panic: `
    return ParsedLogLine(_LEVEL_BY_WORD[word.upper()], prefix, line[match.end() :])


def _is_crash(line: str) -> bool:
    return _CRASH_TEXT.search(line, 0, 2 * MAX_HEAD_LENGTH) is not None


def _parse_json(prefix: str, text: str, depth: int) -> ParsedLogLine | None:
    """Parse a JSON log line, unwrapping any line that Docker or journald has embedded in it."""
    try:
        fields = msgspec.json.decode(text)
    except msgspec.DecodeError, ValueError, RecursionError:
        return None
    message = str(_find_field(fields, _MESSAGE_KEYS) or text)
    if level := _LEVEL_BY_WORD.get(str(_find_field(fields, _LEVEL_KEYS)).upper()):
        return ParsedLogLine(level, prefix, message, fields)
    inner = parse_log_line(message.rstrip(), depth + 1)
    level = inner.level or _LEVEL_BY_PRIORITY.get(str(fields.get("PRIORITY")), "")
    return ParsedLogLine(level, prefix + inner.prefix, inner.message, inner.details or fields)


def _find_field(fields: dict[str, Any], keys: tuple[str, ...]) -> Any:
    for key in keys:
        if key in fields:
            return fields[key]
    return None


def is_panic(entry: ParsedLogLine) -> bool:
    """Return whether an ERROR line reports a panic, as in older TiKV versions."""
    return "panicked" in entry.message[:MAX_HEAD_LENGTH]


def build_message_template(entry: ParsedLogLine) -> str:
    """Return the message with its variable values removed, so that repeats can be grouped."""
    text = entry.message[:MAX_HEAD_LENGTH].lstrip()
    return _remove_values(_extract_message(text) or text)


def _extract_message(text: str) -> str | None:
    """Return the message field of a unified or logfmt line, if it has one."""
    if text.startswith("["):
        match = _UNIFIED_MESSAGE.match(text)
        if match is None:
            return None
        quoted, unquoted = match.groups()
        # A bracketed word is the message only if fields or nothing follow it. Otherwise it is a tag.
        is_whole_message = match.end() == len(text) or text.startswith(" [", match.end())
        return unquoted if unquoted and is_whole_message else quoted

    if "=" in text and (match := _MESSAGE_FIELD.search(text)):
        quoted, unquoted = match.groups()
        return quoted or unquoted
    return None


@lru_cache(maxsize=4096)
def _remove_values(message: str) -> str:
    return _VALUE_RUN.sub("#", _VALUE_TEXT.sub("#", message))[:MAX_TEMPLATE_LENGTH]


def read_source(entry: ParsedLogLine) -> str:
    """Return the container, pod or unit in a Compose, kubectl or journald prefix, or an empty string."""
    return " ".join(_PREFIX_NOISE.sub("", entry.prefix).split()).strip("[]|: ")[:MAX_SOURCE_LENGTH]


def format_entry(line: str, entry: ParsedLogLine) -> str:
    """Shorten a line so that its message appears near the start."""
    if entry.details is None:
        if len(entry.prefix) < 100:
            return line
        after_prefix = line[len(entry.prefix) :]
        return f"{entry.prefix[:60]}… {after_prefix}"

    cause = _find_field(entry.details, ("err", "error"))
    parts = (read_source(entry), _find_field(entry.details, _TIME_KEYS), entry.level, entry.message, cause)
    return " ".join(str(part) for part in parts if part)
