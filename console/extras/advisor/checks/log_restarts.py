"""Counts the starts of TiKV, PD and TiDB in a log, and detects those that follow an unclean shutdown."""

import re
from string.templatelib import Template
from typing import NamedTuple

from msgspec import Struct

from console.util.formatting import pluralize
from console.util.safe_output import clean_line

from .log_line import MAX_SOURCE_LENGTH, parse_log_line, read_source

MAX_SOURCES = 200
MAX_SHOWN_PROGRAMS = 5
MAX_EARLIER_LINES = 200  # lines searched for output that precedes the first logged start
MAX_TIME_OFFSET = 1200  # characters of a line that are searched for its timestamp
START_UP_S = 2  # a program may log for this long before its welcome message
_CLOCK_TIME = re.compile(r"(\d\d):(\d\d):(\d\d)")
_START_TEXT = re.compile(r"Welcome to (TiKV|TiDB|Placement Driver|PD)")
_GRACEFUL_SHUTDOWN = re.compile(r"receive[ds]? signal.{0,30}stopping server|[Gg]ot signal to exit")


class _StartCounts(Struct):
    starts: int = 0
    unclean_starts: int = 0
    first_unclean_line: int = 0  # line number of the first start after an unclean shutdown
    is_running: bool = False


class _RestartedProgram(NamedTuple):
    source: str
    program: str
    counts: _StartCounts


class RestartTracker:
    """Tracks the starts of each program, separately for each source (container, pod or unit).

    A start is unclean if the program was still running, which means that it logged no graceful shutdown.
    """

    def __init__(self) -> None:
        self._programs_by_source: dict[str, dict[str, _StartCounts]] = {}
        self.has_skipped_sources = False  # whether the log has more than `MAX_SOURCES` sources

    def add_lines(self, lines: list[str], first_line_number: int) -> None:
        """Record the starts and shutdowns in a block of consecutive lines."""
        for index, line in enumerate(lines):
            # The substring tests are fast prefilters for the patterns.
            if "Welcome to" in line and (start := _START_TEXT.search(line)):
                program = start[1].replace("Placement Driver", "PD")
                self._record_start(program, lines, index, first_line_number + index)
            elif "signal" in line and _GRACEFUL_SHUTDOWN.search(line):
                self._record_shutdown(line)

    def _record_start(self, program: str, lines: list[str], index: int, line_number: int) -> None:
        source = read_source(parse_log_line(lines[index]))
        is_new_source = source not in self._programs_by_source
        if not self._admit_source(source):
            return
        counts = self._programs_by_source[source].setdefault(program, _StartCounts())
        # The log may begin in the middle of a run, so a new source's state comes from its earlier lines.
        was_running = _has_earlier_output(source, lines, index) if is_new_source else counts.is_running
        if was_running:
            counts.unclean_starts += 1
            counts.first_unclean_line = counts.first_unclean_line or line_number
        counts.starts += 1
        counts.is_running = True

    def _record_shutdown(self, line: str) -> None:
        source = read_source(parse_log_line(line))
        if self._admit_source(source):
            for counts in self._programs_by_source[source].values():  # the line does not name its program
                counts.is_running = False

    def _admit_source(self, source: str) -> bool:
        """Start tracking a container, pod or unit. Return False if it is new and `MAX_SOURCES` are already tracked."""
        if source not in self._programs_by_source and len(self._programs_by_source) >= MAX_SOURCES:
            self.has_skipped_sources = True
            return False
        self._programs_by_source.setdefault(source, {})
        return True

    def list_rows(self) -> list[Template]:
        """Return a Markdown list item for each program that restarted, most unclean starts first."""
        restarted = []
        for source, programs in self._programs_by_source.items():
            for program, counts in programs.items():
                if counts.starts > 1 or counts.unclean_starts:
                    restarted.append(_RestartedProgram(source, program, counts))
        restarted.sort(key=lambda item: -item.counts.unclean_starts)

        rows = [_format_restarts(*item) for item in restarted[:MAX_SHOWN_PROGRAMS]]
        hidden_count = len(restarted) - MAX_SHOWN_PROGRAMS
        if hidden_count > 0:
            rows.append(t"and {hidden_count:,} more that restarted")
        return rows


def _format_restarts(source: str, program: str, counts: _StartCounts) -> Template:
    name = f"{program} ({clean_line(source, MAX_SOURCE_LENGTH)})" if source else program
    if counts.unclean_starts:
        shutdowns = (
            f"{counts.unclean_starts:,} of them after an unclean shutdown, such as a kill or crash; "
            f"first in line {counts.first_unclean_line:,}"
        )
    else:
        shutdowns = "each after a graceful shutdown"
    return t"{pluralize(counts.starts, 'start')} of {name}, {shutdowns}"


def _has_earlier_output(source: str, lines: list[str], index: int) -> bool:
    """Return whether a process was already running before the startup message in `lines[index]`.

    The evidence is an earlier line from the same container, pod or unit whose timestamp differs from that of the
    startup message by more than `START_UP_S` seconds.
    """
    started_at = _read_day_seconds(lines[index])
    if started_at is None:
        return False

    for line in lines[max(0, index - MAX_EARLIER_LINES) : index]:
        entry = parse_log_line(line)
        written_at = _read_day_seconds(line)
        if not entry.level or written_at is None:
            continue
        if read_source(entry) == source and abs(started_at - written_at) > START_UP_S:
            return True
    return False


def _read_day_seconds(line: str) -> int | None:
    match = _CLOCK_TIME.search(line, 0, MAX_TIME_OFFSET)
    if not match:
        return None
    hours, minutes, seconds = map(int, match.group(1, 2, 3))
    return hours * 3600 + minutes * 60 + seconds
