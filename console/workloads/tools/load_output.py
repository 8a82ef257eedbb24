"""Monitors a load tool's output to detect when it starts reporting throughput and why it fails."""

import asyncio
import re
from collections import deque
from collections.abc import Callable

from console.model.load_tool import ToolFailure
from console.tikv.ycsb_output import is_last_word, is_throughput_report, parse_error_code, strip_line
from console.util.formatting import elide_middle
from console.util.safe_output import clean_lines
from console.workloads.app.output import MAX_LINE_BYTES, SHOWN_LENGTH

from .load_command import LoadCommand

KEPT_LINES = 8
# After a worker fails, sysbench waits for its other threads, which may hang. go-tpc continues and exits with 0.
_WORKER_FAILED = re.compile(r"FATAL: `\w+' function failed|execute \w+ failed, err ")
_GO_STACK_FRAME = re.compile(r"\t|goroutine \d+ |created by |[\w./-]+\.[\w.()*\[\]-]+\(.*\)$")
_CRASH = re.compile(r"FATAL: |panic: |fatal error: ")


class LoadOutput:
    """Processes the output lines of one load tool process.

    Args:
        on_first_report: Called once, before the first throughput report is passed to `on_line`.
        on_line: Receives every line, with the command's passwords redacted.
    """

    def __init__(
        self, command: LoadCommand, on_first_report: Callable[[], None], on_line: Callable[[str], None]
    ) -> None:
        self._command = command
        self._on_first_report = on_first_report
        self._on_line = on_line
        self._lines = deque[str](maxlen=KEPT_LINES)
        self._is_closed = False
        self._is_summing_up = False
        self.has_reported = False
        self.worker_failed = asyncio.Event()

    def add_line(self, line: str) -> None:
        """Redact and forward a line, and check it for a throughput report or worker failure."""
        if self._is_closed:
            return
        line = strip_line(line)
        has_worker_failed = _WORKER_FAILED.match(line) is not None
        if not is_throughput_report(line):
            line = self._command.redact_output(line)
        elif self.worker_failed.is_set():
            return  # This report reflects the lost worker, not the cluster's state.
        elif not self.has_reported:
            self.has_reported = True
            self._on_first_report()
        if has_worker_failed:
            self.worker_failed.set()
        self._is_summing_up = self._is_summing_up or is_last_word(line)
        if not self._is_summing_up and not _GO_STACK_FRAME.match(line):
            self._lines.append(line)
        self._on_line(line)

    def close(self) -> None:
        """Ignore further output, such as what the tool prints when it is terminated."""
        self._is_closed = True

    def build_failure(self, summary: str) -> ToolFailure:
        """Build a failure with the last output lines and the line that most likely shows the cause."""
        lines = tuple(elide_middle(line, SHOWN_LENGTH) for line in clean_lines(self._lines, MAX_LINE_BYTES))
        errors = (line for line in lines if parse_error_code(line))
        crashes = (line for line in lines if _CRASH.match(line) or _WORKER_FAILED.match(line))
        cause = next(errors, "") or next(crashes, "") or (lines[-1] if lines else "")
        return ToolFailure(summary, lines, cause)
