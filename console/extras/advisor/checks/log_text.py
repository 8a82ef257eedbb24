"""Summarizes a log of any size in bounded memory: line counts by level, errors and warnings, and unclean restarts.

Errors and warnings are grouped by template, which is the message without its variable values, and ranked by severity:
FATAL (including panics), ERROR or WARN.
"""

import re
from collections import Counter
from collections.abc import Iterable
from string.templatelib import Template

from msgspec import Struct

from console.util.formatting import pluralize
from console.util.markdown import build_list, join_blocks

from .log_line import (
    BACKTRACE,
    ERROR,
    FATAL,
    PANIC,
    WARN,
    ParsedLogLine,
    build_message_template,
    format_entry,
    is_panic,
    parse_log_line,
)
from .log_restarts import MAX_SOURCES, RestartTracker

MAX_DISTINCT_MESSAGES = 2000  # distinct messages kept per severity; pruned when twice as many accumulate
MAX_KEPT_LENGTH = 1200  # length of a stored example; generous because truncated secrets escape redaction
MAX_SHOWN_LENGTH = 240
MAX_UNLEVELED_SHARE = 0.8  # text with a higher fraction of lines without a level is not a log
_MAX_ROWS_BY_SEVERITY = {FATAL: 10, ERROR: 14, WARN: 6}
_SEVERITY_BY_LEVEL = {FATAL: FATAL, PANIC: FATAL, ERROR: ERROR, WARN: WARN}
_LEVEL_ORDER = (FATAL, PANIC, ERROR, WARN, "INFO", "DEBUG", "TRACE", BACKTRACE)
_LABEL_BY_LEVEL = {BACKTRACE: "of backtraces"}  # follows a line count, as in "12 of backtraces"
# ANSI color codes: raw, escaped by JSON, or escaped by syslog.
_COLOUR_CODE = re.compile(rb"(?:\x1b|\\u001b|#033)\[[0-9;]{0,30}[mK]")
_NUMBERED_LEVEL = re.compile(rb'level(\\?"): ?([1-6])0\b')  # pino and bunyan
_PRIORITY_FIELD = re.compile(rb'PRIORITY" ?: ?"([0-4])"')  # journald
_WORD_BY_NUMBER = dict(zip(b"123456", (b"trace", b"debug", b"info", b"warn", b"error", b"fatal"), strict=True))


class _DistinctMessage(Struct):
    """A distinct error or warning, with its first occurrence and its count."""

    line_number: int
    example: str
    count: int = 0


class LogSummary:
    """An incremental log summary. Call `add_block` for each block of lines, and then `format`."""

    def __init__(self) -> None:
        self._line_count = 0
        self._levels = Counter[str]()
        self._messages_by_severity: dict[str, dict[str, _DistinctMessage]] = {  # then by template
            severity: {} for severity in _MAX_ROWS_BY_SEVERITY
        }
        self._restarts = RestartTracker()
        self._caveats: dict[str, None] = {}  # an ordered set of notes on what the summary omits

    @classmethod
    def from_text(cls, text: str) -> LogSummary:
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
        digitless_lines = block.translate(None, b"0123456789").split(b"\n")
        # Built in reverse, so that the earliest index of each line overwrites the later ones.
        first_index = dict(zip(reversed(digitless_lines), range(len(digitless_lines) - 1, -1, -1), strict=True))
        for digitless_line, count in Counter(digitless_lines).items():
            index = first_index[digitless_line]
            if lines[index].strip():
                entry = parse_log_line(lines[index])
                self._levels[entry.level] += count
                if entry.level in _SEVERITY_BY_LEVEL:
                    self._count_message(entry, lines, index, count)

        if b"Welcome to" in block or b"signal" in block:
            self._restarts.add_lines(lines, first_line_number=self._line_count + 1)
            if self._restarts.has_skipped_sources:
                self._caveats[f"Starts were counted for the first {MAX_SOURCES} components only."] = None
        self._line_count += len(lines)

    def _count_message(self, entry: ParsedLogLine, lines: list[str], index: int, count: int) -> None:
        severity = FATAL if entry.level == ERROR and is_panic(entry) else _SEVERITY_BY_LEVEL[entry.level]
        messages = self._messages_by_severity[severity]
        template = build_message_template(entry)
        if template not in messages:
            if len(messages) >= 2 * MAX_DISTINCT_MESSAGES:
                frequent = sorted(messages.items(), key=lambda item: -item[1].count)[:MAX_DISTINCT_MESSAGES]
                messages = self._messages_by_severity[severity] = dict(frequent)
                self._caveats["Too many distinct messages; counts are approximate."] = None
            example = format_entry(lines[index], entry)[:MAX_KEPT_LENGTH]
            if severity == FATAL and example.endswith(":") and index + 1 < len(lines):  # Rust prints the reason next
                reason = lines[index + 1][len(entry.prefix) :]
                example += f" {reason[:MAX_KEPT_LENGTH]}"
            messages[template] = _DistinctMessage(self._line_count + index + 1, example)
        messages[template].count += count

    def format(self, read_caveats: Iterable[str] = ()) -> Template:
        """Format the counts by level, any caveats, and the messages in order of severity.

        Args:
            read_caveats: Sentences about the parts of the log that could not be read.
        """
        present_levels = [level for level in _LEVEL_ORDER if self._levels[level]]
        counts = [f"{self._levels[level]:,} {_LABEL_BY_LEVEL.get(level, level)}" for level in present_levels]
        if counts and self._levels[""]:
            counts.append(f"{self._levels['']:,} without a level (skipped)")
        counts_text = f": {', '.join(counts)}." if counts else ", none with a recognized level, so none were analyzed."
        head = " ".join((f"{pluralize(self._line_count, 'line')}{counts_text}", *read_caveats, *self._caveats))
        rows = [*self._list_rows(FATAL), *self._restarts.list_rows(), *self._list_rows(ERROR), *self._list_rows(WARN)]
        return join_blocks(t"{head}", t"Most severe first:", build_list(rows)) if rows else t"{head}"

    def _list_rows(self, severity: str) -> list[Template]:
        """List fatal messages in log order, always including the last one. Other severities are listed by count."""
        messages = list(self._messages_by_severity[severity].values())
        if severity == FATAL:
            messages.sort(key=lambda message: message.line_number)
        else:
            messages.sort(key=lambda message: (-message.count, message.line_number))

        limit = _MAX_ROWS_BY_SEVERITY[severity]
        shown = messages[:limit]
        hidden_count = len(messages) - limit
        if severity == FATAL and hidden_count > 0:
            shown[-1] = messages[-1]

        rows = [
            t"{pluralize(message.count, 'time')}, first in line {message.line_number:,}: "
            t"{message.example:.{MAX_SHOWN_LENGTH}}"
            for message in shown
        ]
        if hidden_count > 0:
            hidden_lines = sum(message.count for message in messages) - sum(message.count for message in shown)
            rows.append(
                t"and {pluralize(hidden_count, 'more type')} of {severity}, in {pluralize(hidden_lines, 'line')}"
            )
        return rows


def _spell_levels(block: bytes) -> bytes:
    """Strip color codes, and rewrite numeric log levels.

    `add_block` groups lines that differ only in digits, which would otherwise merge lines with different levels.
    """
    if b"\x1b" in block or b"\\u001b" in block or b"#033" in block:
        block = _COLOUR_CODE.sub(b"", block)
    block = _NUMBERED_LEVEL.sub(_spell_numbered_level, block)
    return _PRIORITY_FIELD.sub(_pad_priority, block)


def _spell_numbered_level(field: re.Match[bytes]) -> bytes:
    """Replace a numeric log level with its name, so that `level":50` becomes `level":"error"`.

    If the quote after `level` is escaped, the added quotes are escaped too.
    """
    quote, digit = field.groups()
    return b"level%b:%b%b%b" % (quote, quote, _WORD_BY_NUMBER[digit[0]], quote)


def _pad_priority(field: re.Match[bytes]) -> bytes:
    """Pad a journald `PRIORITY` field with a number of spaces that depends on its value.

    Lines that differ only in digits are grouped, so lines with different priorities would otherwise be merged.
    """
    return field[0] + b" " * (1 + int(field[1]))


def summarize_log(text: str) -> Template:
    """Return the formatted summary of a log held in memory."""
    return LogSummary.from_text(text).format()
