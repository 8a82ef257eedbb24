"""The evidence saved with a run: app output, probe outcomes and errors, and verify output. All of it is size-capped."""

import asyncio
import secrets
import time
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

from console.model.application import ProbeOutcome, ProbeResult
from console.util.data_folder import make_private_folder, refuse_link
from console.util.formatting import format_utc_second
from console.util.safe_output import clean_lines

OUTPUT_FILE = "app.log"
PROBE_ERRORS_FILE = "probe-errors.log"
VERIFY_FILE = "verify.log"
MAX_LOG_LENGTH = 500_000  # characters; half for the start and half for the end
MAX_LINE_LENGTH = 10_000
MAX_PROBES = 4_000_000  # one byte each; more than 11 days of probes
# IDs have 16 digits and stay below 2**53, so they are exact as JSON numbers and none is a prefix of another.
_FIRST_ID = 10**15
_ID_COUNT = 8 * 10**15
_ID_STRIDE = 4_944_271_909_999_159  # coprime with the count; scatters consecutive IDs across the key range
_OUTCOMES = tuple(ProbeOutcome)


class CappedLog:
    """Keeps the first and last lines of a log, where startup errors and crashes appear."""

    def __init__(self) -> None:
        self._head: list[str] = []
        self._tail = deque[str]()
        self._head_length = self._tail_length = self._omitted = 0

    def add_line(self, line: str) -> None:
        """Append an unsanitized line."""
        if self._head_length < MAX_LOG_LENGTH // 2:
            self._head.append(line)
            self._head_length += len(line) + 1
            return
        self._tail.append(line)
        self._tail_length += len(line) + 1
        while self._tail_length > MAX_LOG_LENGTH // 2:
            self._tail_length -= len(self._tail.popleft()) + 1
            self._omitted += 1

    def take_lines(self) -> list[str]:
        """Return the unsanitized lines, and empty the log."""
        gap = [f"[{self._omitted:,} lines omitted]"] if self._omitted else []
        lines = [*self._head, *gap, *self._tail]
        self._head.clear()
        self._tail.clear()
        self._head_length = self._tail_length = self._omitted = 0
        return lines


class ProbeLog:
    """Assigns probe IDs and records each outcome, across app restarts."""

    def __init__(self) -> None:
        self._offset = secrets.randbelow(_ID_COUNT)  # earlier sessions may have written to the same cluster
        self._outcomes = bytearray()
        self._count = 0
        self.errors = CappedLog()
        self.last_error = ""

    def add_probe(self) -> int:
        """Register a probe with an unknown outcome, and return its sequence number."""
        if self._count < MAX_PROBES:
            self._outcomes.append(_OUTCOMES.index(ProbeOutcome.UNKNOWN))
        self._count += 1
        return self._count - 1

    @property
    def is_complete(self) -> bool:
        """Whether the log holds the outcome of every probe."""
        return self._count <= MAX_PROBES

    def format_id(self, number: int) -> str:
        return str(_FIRST_ID + (self._offset + number * _ID_STRIDE) % _ID_COUNT)

    def set_result(self, number: int, result: ProbeResult) -> None:
        if number < MAX_PROBES:
            self._outcomes[number] = _OUTCOMES.index(result.outcome)
        if result.error:
            self.last_error = result.error
            now = format_utc_second(time.time())
            self.errors.add_line(f"{now} {self.format_id(number)} {result.outcome} {result.error}")

    def iter_lines(self) -> Iterator[str]:
        """Return `ID OUTCOME` lines for the probes sent so far. Another thread can consume them."""
        outcomes = bytes(self._outcomes)
        return (f"{self.format_id(number)} {_OUTCOMES[index]}\n" for number, index in enumerate(outcomes))


class ApplicationLogs:
    """The app output, verify output and probe logs of one session."""

    def __init__(self) -> None:
        self.output = CappedLog()
        self.verify = CappedLog()
        self.probes = ProbeLog()

    async def save(self, folder: Path) -> list[Path]:
        """Write everything logged since the last call to files, with secrets redacted, and return their paths.

        Raises OSError.
        """
        logs = {OUTPUT_FILE: self.output, PROBE_ERRORS_FILE: self.probes.errors, VERIFY_FILE: self.verify}
        return await asyncio.to_thread(_write_logs, folder, [(name, log.take_lines()) for name, log in logs.items()])


def _write_logs(folder: Path, logs: Iterable[tuple[str, list[str]]]) -> list[Path]:
    paths = []
    for name, lines in logs:
        path = refuse_link(make_private_folder(folder) / name)
        path.unlink(missing_ok=True)
        if lines:
            path.write_text("\n".join(clean_lines(lines, MAX_LINE_LENGTH)) + "\n", encoding="utf-8")
            paths.append(path)
    return paths
