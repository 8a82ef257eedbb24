"""Summarizes a log of any size in bounded memory: line counts by level, errors and warnings, and unclean restarts."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from functools import lru_cache
from typing import Any, NamedTuple

import msgspec
from msgspec import Struct

from console.util.formatting import pluralize
from console.util.safe_output import clean_line

FATAL = "FATAL"
PANIC = "PANIC"
ERROR = "ERROR"
WARN = "WARN"
BACKTRACE = "of backtraces"  # pseudo-level for stack trace lines
MAX_HEAD_LENGTH = 300  # length of the line prefix used to find the level and to compare messages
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
_LEVEL_BY_PRIORITY = dict(zip("01234567", (FATAL, FATAL, FATAL, ERROR, WARN, "INFO", "INFO", "DEBUG"), strict=True))
_WORDS = "|".join(sorted((word for word in _LEVEL_BY_WORD if len(word) > 1), key=len, reverse=True))
# The unified log format of TiKV and PD. It is the most common, so it is tried first.
_UNIFIED_LINE = re.compile(r"\[\d{4}/[^\]]{10,40}+\] \[([A-Z]++)\] (?=\[)")
_UNIFIED_MESSAGE = re.compile(r'(?:\[[^\]\s"=]++\] )??\[(?:"((?>[^"\\]++|\\.)*+)|([^\]\s:=]++)\])')
# A level is an uppercase word, or a delimited field in any case. `{"` starts a JSON line.
_LEVEL_FIELD = re.compile(
    rf"(?<![\w/.=-])(?:({_WORDS})(?![\w/.=-])\]?"
    rf"|(?i:(?:level|lvl|severity)=\"?({_WORDS})\b\"?"
    rf"|(?<=[\[<\t])({_WORDS})[\]>\t]|(?:^|(?<=[|:\dZ] ))({_WORDS})(?::|\s++(?!\|)))"
    r"|([IWEF])\d{4} [\d:.]++ ++\d++ \S++|([CEWNID]) \| |(?=\{ ?\"))"
)
_BARE_WORD_GROUP = 4  # the group of `_LEVEL_FIELD` that matches an undelimited word, as in `panic: `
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
_MESSAGE_FIELD = re.compile(r'\b(?:msg|message)=(?:"((?>[^"\\]++|\\.)*+)|(\S++))')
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
MAX_KINDS = 2000  # distinct messages kept per severity; pruned when twice as many accumulate
MAX_PROCESSES = 200
MAX_SHOWN_PROCESSES = 5
MAX_EARLIER_LINES = 200  # lines searched for output that precedes the first logged start
START_UP_S = 2  # a program may log for this long before its welcome message
MAX_KEPT_LENGTH = 1200  # length of a stored example; generous because truncated secrets escape redaction
MAX_SHOWN_LENGTH = 240
MAX_JSON_DEPTH = 2  # nested JSON wrappers that are unwrapped
MAX_KIND_LENGTH = 160  # messages that agree up to this length are grouped
MAX_WRITER_LENGTH = 80
MAX_UNLEVELED_SHARE = 0.8  # text with a higher fraction of lines without a level is not a log
_SHOWN_KINDS = {FATAL: 10, ERROR: 14, WARN: 6}
_GRAVITY_BY_LEVEL = {FATAL: FATAL, PANIC: FATAL, ERROR: ERROR, WARN: WARN}
_LEVEL_ORDER = (FATAL, PANIC, ERROR, WARN, "INFO", "DEBUG", "TRACE", BACKTRACE)
_COLOUR_CODE = re.compile(rb"(?:\x1b|\\u001b|#033)\[[0-9;]{0,30}[mK]")
_NUMBERED_LEVEL = re.compile(rb'level(\\?"): ?([1-6])0\b')  # pino and bunyan
_PRIORITY_FIELD = re.compile(rb'PRIORITY" ?: ?"([0-4])"')  # journald
_WORD_BY_NUMBER = dict(zip(b"123456", (b"trace", b"debug", b"info", b"warn", b"error", b"fatal"), strict=True))
_CLOCK_TIME = re.compile(r"(\d\d):(\d\d):(\d\d)")
_START_TEXT = re.compile(r"Welcome to (TiKV|TiDB|Placement Driver|PD)")
_ORDERLY_END = re.compile(r"receive[ds]? signal.{0,30}stopping server|[Gg]ot signal to exit")


class ParsedLogLine(NamedTuple):
    """One line of a log, split into its parts."""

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

    if match.lastindex is None:  # no group matched, so a JSON object starts here
        if depth < MAX_JSON_DEPTH and (entry := _parse_json(prefix, line[match.start() :], depth)):
            return entry
        if field := re.search(r'"level": ?"(\w+)"', line):  # truncated JSON
            return ParsedLogLine(_LEVEL_BY_WORD.get(field[1].upper(), ""), prefix, line[field.end() :])
        return None

    word = match[match.lastindex]
    if match.lastindex == _BARE_WORD_GROUP and word in ("panic", "error") and _is_crash(line):
        return None  # the word belongs to a crash message, such as Go's `panic: `
    return ParsedLogLine(_LEVEL_BY_WORD[word.upper()], prefix, line[match.end() :])


def _is_crash(line: str) -> bool:
    return _CRASH_TEXT.search(line, 0, 2 * MAX_HEAD_LENGTH) is not None


def _parse_json(prefix: str, text: str, depth: int) -> ParsedLogLine | None:
    """Parse a JSON log line, unwrapping any line that Docker or journald has embedded in it."""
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
    """Return whether an ERROR line reports a panic, as in older TiKV versions."""
    return "panicked" in entry.message[:MAX_HEAD_LENGTH]


def get_message_kind(entry: ParsedLogLine) -> str:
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
    return _VALUE_RUN.sub("#", _VALUE_TEXT.sub("#", message))[:MAX_KIND_LENGTH]


def get_writer(entry: ParsedLogLine) -> str:
    """Return the container, pod or unit in a Compose, kubectl or journald prefix, or an empty string."""
    return " ".join(_TIME_TEXT.sub("", entry.prefix).split()).strip("[]|: ")[:MAX_WRITER_LENGTH]


def format_entry(line: str, entry: ParsedLogLine) -> str:
    """Shorten a line so that its message appears near the start."""
    if entry.details is None:
        if len(entry.prefix) < 100:
            return line
        after_prefix = line[len(entry.prefix) :]
        return f"{entry.prefix[:60]}… {after_prefix}"

    cause = _find_field(entry.details, ("err", "error"))
    parts = (get_writer(entry), _find_field(entry.details, _TIME_KEYS), entry.level, entry.message, cause)
    return " ".join(str(part) for part in parts if part)


class _Complaint(Struct):
    """A distinct error or warning, with its first occurrence and its count."""

    line_number: int
    example: str
    count: int = 0


class _Process(Struct):
    """Start counts for one program."""

    starts: int = 0
    abrupt_starts: int = 0
    abrupt_line: int = 0  # line number of the first start after an unclean shutdown
    is_running: bool = False


class _RestartedProgram(NamedTuple):
    writer: str
    program: str
    process: _Process


class LogSummary:
    """An incremental log summary. Call `add_block` for each block of lines, and then `format`."""

    def __init__(self) -> None:
        self._line_count = 0
        self._levels = Counter[str]()
        self._complaints: dict[str, dict[str, _Complaint]] = {gravity: {} for gravity in _SHOWN_KINDS}
        self._processes: dict[str, dict[str, _Process]] = {}  # by writer and program
        self._gaps: dict[str, None] = {}  # an ordered set of notes on what the summary omits

    @classmethod
    def from_text(cls, text: str) -> LogSummary:
        """Return the summary of a text."""
        summary = cls()
        summary.add_block(text.encode(errors="replace"))
        return summary

    @property
    def is_log(self) -> bool:
        """Whether at least a fifth of the lines have a level."""
        return self._levels[""] <= MAX_UNLEVELED_SHARE * self._levels.total()

    def add_block(self, block: bytes) -> None:
        """Add a block of complete lines. For speed, lines that differ only in digits are parsed once."""
        block = _spell_levels(block).removesuffix(b"\n")
        lines = block.decode(errors="replace").split("\n")
        shapes = block.translate(None, b"0123456789").split(b"\n")
        # Built in reverse, so that the earliest index of each shape overwrites the later ones.
        first_index = dict(zip(reversed(shapes), range(len(shapes) - 1, -1, -1), strict=True))
        for shape, count in Counter(shapes).items():
            index = first_index[shape]
            if lines[index].strip():
                entry = parse_log_line(lines[index])
                self._levels[entry.level] += count
                if entry.level in _GRAVITY_BY_LEVEL:
                    self._add_complaint(entry, lines, index, count)

        if b"Welcome to" in block or b"signal" in block:
            self._follow_processes(lines)
        self._line_count += len(lines)

    def _add_complaint(self, entry: ParsedLogLine, lines: list[str], index: int, count: int) -> None:
        gravity = FATAL if entry.level == ERROR and is_panic(entry) else _GRAVITY_BY_LEVEL[entry.level]
        complaints = self._complaints[gravity]
        kind = get_message_kind(entry)
        if kind not in complaints:
            if len(complaints) >= 2 * MAX_KINDS:
                frequent = sorted(complaints.items(), key=lambda item: -item[1].count)[:MAX_KINDS]
                complaints = self._complaints[gravity] = dict(frequent)
                self._gaps["Too many distinct messages; counts are approximate."] = None
            example = format_entry(lines[index], entry)[:MAX_KEPT_LENGTH]
            if gravity == FATAL and example.endswith(":") and index + 1 < len(lines):  # Rust prints the reason next
                reason = lines[index + 1][len(entry.prefix) :]
                example += f" {reason[:MAX_KEPT_LENGTH]}"
            complaints[kind] = _Complaint(self._line_count + index + 1, example)
        complaints[kind].count += count

    def _follow_processes(self, lines: list[str]) -> None:
        """Count each program's starts, and how many followed an unclean shutdown."""
        for index, line in enumerate(lines):
            # The substring tests are fast prefilters for the patterns.
            start = _START_TEXT.search(line) if "Welcome to" in line else None
            is_shutdown = not start and "signal" in line and _ORDERLY_END.search(line)
            if not start and not is_shutdown:
                continue

            writer = get_writer(parse_log_line(line))
            is_new_writer = writer not in self._processes
            if is_new_writer and len(self._processes) >= MAX_PROCESSES:
                self._gaps[f"Starts were counted for the first {MAX_PROCESSES} components only."] = None
                continue

            processes = self._processes.setdefault(writer, {})
            if not start:  # a shutdown line does not name its program
                for process in processes.values():
                    process.is_running = False
                continue

            process = processes.setdefault(start[1].replace("Placement Driver", "PD"), _Process())
            was_running = process.is_running
            if is_new_writer:
                was_running = _was_running(writer, lines, index)
            if was_running:
                process.abrupt_starts += 1
                process.abrupt_line = process.abrupt_line or self._line_count + index + 1
            process.starts += 1
            process.is_running = True

    def format(self, gaps: Iterable[str] = ()) -> str:
        """Format the counts by level, any coverage gaps, and the messages in order of severity."""
        counts = [f"{self._levels[level]:,} {level}" for level in _LEVEL_ORDER if self._levels[level]]
        if counts and self._levels[""]:
            counts.append(f"{self._levels['']:,} without a level (skipped)")
        counts_text = f": {', '.join(counts)}." if counts else ", none with a recognized level, so none were analyzed."
        head = " ".join((f"{pluralize(self._line_count, 'line')}{counts_text}", *gaps, *self._gaps))
        rows = [*self._list_rows(FATAL), *self._list_restarts(), *self._list_rows(ERROR), *self._list_rows(WARN)]
        return "\n".join([head, "", "Most severe first:", "", *rows]) if rows else head

    def _list_rows(self, gravity: str) -> list[str]:
        """List fatal messages in log order, always including the last one. Other severities are listed by count."""
        complaints = list(self._complaints[gravity].values())
        if gravity == FATAL:
            complaints.sort(key=lambda c: c.line_number)
        else:
            complaints.sort(key=lambda c: (-c.count, c.line_number))

        limit = _SHOWN_KINDS[gravity]
        shown = complaints[:limit]
        hidden_count = len(complaints) - limit
        if gravity == FATAL and hidden_count > 0:
            shown[-1] = complaints[-1]

        rows = [
            f"- {pluralize(c.count, 'time')}, first in line {c.line_number:,}: "
            f"{clean_line(c.example, MAX_SHOWN_LENGTH)}"
            for c in shown
        ]
        if hidden_count > 0:
            hidden_lines = sum(c.count for c in complaints) - sum(c.count for c in shown)
            rows.append(
                f"- and {pluralize(hidden_count, 'more type')} of {gravity}, in {pluralize(hidden_lines, 'line')}"
            )
        return rows

    def _list_restarts(self) -> list[str]:
        restarted = []
        for writer, processes in self._processes.items():
            for program, process in processes.items():
                if process.starts > 1 or process.abrupt_starts:
                    restarted.append(_RestartedProgram(writer, program, process))
        restarted.sort(key=lambda item: -item.process.abrupt_starts)

        rows = [_format_restarts(*item) for item in restarted[:MAX_SHOWN_PROCESSES]]
        hidden_count = len(restarted) - MAX_SHOWN_PROCESSES
        if hidden_count > 0:
            rows.append(f"- and {hidden_count:,} more that restarted")
        return rows


def _format_restarts(writer: str, program: str, process: _Process) -> str:
    name = f"{program} ({clean_line(writer, MAX_WRITER_LENGTH)})" if writer else program
    if process.abrupt_starts:
        shutdowns = (
            f"{process.abrupt_starts:,} of them after an unclean shutdown, such as a kill or crash; "
            f"first in line {process.abrupt_line:,}"
        )
    else:
        shutdowns = "each after a graceful shutdown"
    return f"- {pluralize(process.starts, 'start')} of {name}, {shutdowns}"


def _was_running(writer: str, lines: list[str], index: int) -> bool:
    """Return whether a process was already running before the start logged at `index`.

    It was if an earlier line from the same container, pod or unit is more than `START_UP_S` seconds away from that
    start.
    """
    started_at = _read_day_seconds(lines[index])
    if started_at is None:
        return False

    for line in lines[max(0, index - MAX_EARLIER_LINES) : index]:
        entry = parse_log_line(line)
        written_at = _read_day_seconds(line)
        if not entry.level or written_at is None:
            continue
        if get_writer(entry) == writer and abs(started_at - written_at) > START_UP_S:
            return True
    return False


def _read_day_seconds(line: str) -> int | None:
    match = _CLOCK_TIME.search(line, 0, MAX_KEPT_LENGTH)
    if not match:
        return None
    hours, minutes, seconds = map(int, match.group(1, 2, 3))
    return hours * 3600 + minutes * 60 + seconds


def _spell_levels(block: bytes) -> bytes:
    """Strip color codes, and rewrite numeric log levels.

    `add_block` groups lines that differ only in digits, which would otherwise merge lines with different levels.
    """
    if b"\x1b" in block or b"\\u001b" in block or b"#033" in block:
        block = _COLOUR_CODE.sub(b"", block)
    block = _NUMBERED_LEVEL.sub(_spell_numbered_level, block)
    return _PRIORITY_FIELD.sub(_pad_priority, block)


def _spell_numbered_level(field: re.Match[bytes]) -> bytes:
    """Rewrite `level":50` as `level":"error"`. The quotes are escaped if the original one is."""
    quote, digit = field.groups()
    return b"level%b:%b%b%b" % (quote, quote, _WORD_BY_NUMBER[digit[0]], quote)


def _pad_priority(field: re.Match[bytes]) -> bytes:
    """Append a different number of spaces for each priority, so that the lines differ in more than digits."""
    return field[0] + b" " * (1 + int(field[1]))


def summarize_log(text: str) -> str:
    """Return the formatted summary of a log held in memory."""
    return LogSummary.from_text(text).format()
