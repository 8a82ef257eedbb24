"""Read one line of a log in any usual format: its level, and its message without the values in it."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any, NamedTuple

import msgspec

FATAL, PANIC, ERROR, WARN = "FATAL", "PANIC", "ERROR", "WARN"
BACKTRACE = "of backtraces"  # in place of a level
MAX_HEAD_LENGTH = 300  # characters in which a level is looked for, and of a message that are compared
_WORDS_BY_LEVEL = {
    FATAL: "FATAL FATA FTL CRIT CRITICAL EMERG EMERGENCY ALERT F C",
    PANIC: "PANIC PANI DPANIC",
    ERROR: "ERROR ERRO ERR SEVERE E",
    WARN: "WARN WARNING WRN W",
    "INFO": "INFO INF NOTICE NOTE I N",
    "DEBUG": "DEBUG DEBG DEBU DBG D",
    "TRACE": "TRACE TRCE TRAC TRC",
}
_LEVEL_BY_WORD = {word: level for level, words in _WORDS_BY_LEVEL.items() for word in words.split()}
_LEVEL_BY_PRIORITY = dict(zip("01234567", (FATAL, FATAL, FATAL, ERROR, WARN, "INFO", "INFO", "DEBUG"), strict=True))
_WORDS = "|".join(sorted((word for word in _LEVEL_BY_WORD if len(word) > 1), key=len, reverse=True))
# TiKV's and PD's own format: most lines, so they are tried first.
_UNIFIED_LINE = re.compile(r"\[\d{4}/[^\]]{10,40}+\] \[([A-Z]++)\] (?=\[)")
_UNIFIED_MESSAGE = re.compile(r'(?:\[[^\]\s"=]++\] )??\[(?:"((?:[^"\\]++|\\.)*+)|([^\]\s:=]++)\])')
# A level is a word in capitals, or a word of any case in a place of its own. `{"` begins a line of JSON.
_LEVEL_FIELD = re.compile(
    rf"(?<![\w/.=-])(?:({_WORDS})(?![\w/.=-])\]?"
    rf"|(?i:(?:level|lvl|severity)=\"?({_WORDS})\b\"?"
    rf"|(?<=[\[<\t])({_WORDS})[\]>\t]|(?:^|(?<=[|:\dZ] ))({_WORDS})(?::|\s++(?!\|)))"
    r"|([IWEF])\d{4} [\d:.]++ ++\d++ \S++|([CEWNID]) \| |(?=\{ ?\"))"
)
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
# A line without a hint cannot match the patterns above, which take ten times as long to say so.
_LEVEL_HINT = re.compile(rf"{{|\| |{_WORDS.lower()}|:\d\d\.\d{{6}} ")
_CRASH_HINT = re.compile(
    r"thread|panic|rror|Exception|memory|oom-|OOM|[Ss]eg|SIG|dumped|terminate|Assertion|code[= ]|Traceback|backtrace"
    r"|goroutine|  \d|\.go:| at |File |\(0x"
)
_MESSAGE_FIELD = re.compile(r'\b(?:msg|message)=(?:"((?:[^"\\]++|\\.)*+)|(\S++))')
_VALUE_TEXT = re.compile(
    r"""=(?:"[^"]*+"?|\S++)|(?<!\w)(?:\\?"[^"\s]*+"|'[^'\s]*+')|(?<!\S)[^\s\d=]*+\d\S*+|\b[A-Fa-f]{8,}+\b"""
)
_VALUE_RUN = re.compile(r"#(?:[ ,]*+#)+")
_TIME_TEXT = re.compile(
    r"\d{4}[-/]\d\d[-/]\d\d\S*|\b[A-Z][a-z]{2} +\d+(?= \d\d:)|\d\d:\d\d:\d\d\S*"
    r"|\[\d+\]|std(?:out|err) [FP]"
)
_LEVEL_KEYS = ("level", "severity", "lvl", "levelname", "log.level", "loglevel", "Level", "LEVEL", "s")
_MESSAGE_KEYS = ("message", "msg", "log", "MESSAGE", "Message", "event")
_TIME_KEYS = ("time", "ts", "timestamp", "@timestamp")


class ParsedLogLine(NamedTuple):
    """One line. `level`: empty without one; `prefix`: the text before it; `message`: the text behind it; `details`: for
    JSON the fields that are shown beside the message, and None for any other line."""

    level: str
    prefix: str
    message: str
    details: dict[str, Any] | None = None


def parse_log_line(line: str, depth: int = 0) -> ParsedLogLine:
    """Return the parts of a line. `depth`: the number of lines of JSON around it."""
    match = _UNIFIED_LINE.search(line, 0, MAX_HEAD_LENGTH)
    if match and match[1] in _LEVEL_BY_WORD and "{" not in (prefix := line[: match.start()]):
        return ParsedLogLine(_LEVEL_BY_WORD[match[1]], prefix, line[match.end() :])
    head = line[: 2 * MAX_HEAD_LENGTH]
    match = _LEVEL_FIELD.search(line, 0, MAX_HEAD_LENGTH) if _LEVEL_HINT.search(head.lower()) else None
    if match and not match.lastindex:
        if depth < 2 and (entry := _parse_json(line[: match.start()], line[match.start() :], depth)):
            return entry
        if word := re.search(r'"level": ?"(\w+)"', line):  # a line that was cut
            return ParsedLogLine(_LEVEL_BY_WORD.get(word[1].upper(), ""), line[: match.start()], line[word.end() :])
    elif (
        match and match.lastindex and not (match.lastindex == 4 and match[4] in ("panic", "error") and _is_crash(line))
    ):
        return ParsedLogLine(_LEVEL_BY_WORD[match[match.lastindex].upper()], line[: match.start()], line[match.end() :])
    if not _CRASH_HINT.search(head):
        return ParsedLogLine("", "", line)
    for level, pattern in ((PANIC, _CRASH_TEXT), (ERROR, _EXCEPTION_TEXT), (BACKTRACE, _FRAME_TEXT)):
        if match := pattern.search(head):
            return ParsedLogLine(level, line[: match.start()], line[match.start() :])
    return ParsedLogLine("", "", line)


def _is_crash(line: str) -> bool:
    return _CRASH_TEXT.search(line, 0, 2 * MAX_HEAD_LENGTH) is not None


def _parse_json(prefix: str, text: str, depth: int) -> ParsedLogLine | None:
    """Return the entry of a line of JSON, or of the line that Docker or journald have wrapped in it."""
    try:
        fields = msgspec.json.decode(text)
    except (msgspec.DecodeError, ValueError, RecursionError):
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
    """Return whether a line of the level ERROR reports the end of the process, as old versions of TiKV do."""
    return "panicked" in entry.message[:MAX_HEAD_LENGTH]


def get_message_kind(entry: ParsedLogLine) -> str:
    """Return the message without its values: the same text for all repeats of a message."""
    text = entry.message[:MAX_HEAD_LENGTH].lstrip()
    match = _UNIFIED_MESSAGE.match(text) if text[:1] == "[" else _MESSAGE_FIELD.search(text) if "=" in text else None
    if match and (match[1] or match[2]) and (match[1] or text[:1] != "[" or text[match.end() :][:2] in ("", " [")):
        text = match[1] or match[2]
    return _remove_values(text)


@lru_cache(maxsize=4096)
def _remove_values(message: str) -> str:
    return _VALUE_RUN.sub("#", _VALUE_TEXT.sub("#", message))[:160]


def get_writer(entry: ParsedLogLine) -> str:
    """Return the container, pod or unit that a prefix of Compose, kubectl or journald names; empty without one."""
    return " ".join(_TIME_TEXT.sub("", entry.prefix).split()).strip("[]|: ")[:80]


def format_entry(line: str, entry: ParsedLogLine) -> str:
    """Return a line so that its message is near the beginning."""
    if entry.details is None:
        return line if len(entry.prefix) < 100 else f"{entry.prefix[:60]}… {line[len(entry.prefix) :]}"
    cause = _find_field(entry.details, ("err", "error"))
    parts = (get_writer(entry), _find_field(entry.details, _TIME_KEYS), entry.level, entry.message, cause)
    return " ".join(str(part) for part in parts if part)
