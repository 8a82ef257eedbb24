"""Runs a program on a pty and measures its render latency, output volume, CPU and memory usage."""

import atexit
import contextlib
import fcntl
import os
import pty
import re
import select
import signal
import struct
import subprocess
import termios
import time
from dataclasses import dataclass
from pathlib import Path

import psutil

_ESCAPE = re.compile(rb"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07]*\x07|[PX^_].*?\x1b\\|[@-_])")
# The terminal query for synchronized output support, and a positive reply. Frames then arrive in one piece.
_SYNC_QUESTION, _SYNC_ANSWER = b"\x1b[?2026$p", b"\x1b[?2026;2$y"


@dataclass
class Cost:
    """CPU usage (percent of one core), terminal output rate and raw output during a measurement window."""

    cpu_pct: float
    children_cpu_pct: float  # the part of `cpu_pct` used by child processes
    bytes_per_s: float
    output: bytes


def read_cpu_ms(pid: int) -> float:
    """Return a process's CPU time in milliseconds, read from the scheduler clock.

    /proc/PID/stat charges each 10ms tick to the process that is running when the tick ends, which overstated CPU time
    by about 50% in these benchmarks.
    """
    return time.clock_gettime((~pid << 3) | 2) * 1000


class WatchedProgram:
    """A program under measurement, running on a `columns` x `rows` pty.

    The constructor starts `command`. Use the `wait_*` and `press_key` methods to measure latency, and `measure_cost` to
    measure resource usage. Call `stop` when done.
    """

    def __init__(self, command: list[str], columns: int, rows: int, env: dict[str, str]) -> None:
        self._master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        self.began = time.perf_counter()
        base = {k: v for k, v in os.environ.items() if k not in ("COLUMNS", "LINES", "NO_COLOR")}
        self._process = subprocess.Popen(
            command,
            stdin=slave,
            stdout=slave,
            stderr=slave,
            start_new_session=True,
            env={**base, "TERM": "xterm-256color", "COLORTERM": "truecolor", **env},
        )
        os.close(slave)
        atexit.register(self._process.kill)  # a program that loses its terminal may spin forever
        self.received = 0
        self.screen_text = b""

    def read(self, seconds: float) -> bytes:
        """Read output for `seconds` and return it, replying to any synchronized output query."""
        end, got = time.perf_counter() + seconds, b""
        while (left := end - time.perf_counter()) > 0:
            if not select.select([self._master], [], [], left)[0]:
                break
            try:
                piece = os.read(self._master, 1 << 16)
            except OSError:
                break
            if not piece:
                break
            if _SYNC_QUESTION in piece:
                os.write(self._master, _SYNC_ANSWER)
            got += piece
        self.received += len(got)
        self.screen_text = (self.screen_text + _ESCAPE.sub(b"", got))[-200_000:]
        return got

    def wait_until_painted(self, visible: int = 10, deadline_s: float = 30.0) -> float:
        """Wait for `visible` bytes of text output, and return the milliseconds since the program started."""
        seen = b""
        while time.perf_counter() - self.began < deadline_s:
            seen += self._read_some()
            if len(_ESCAPE.sub(b"", seen).strip()) >= visible:
                return (time.perf_counter() - self.began) * 1000
        raise TimeoutError("nothing was painted")

    def wait_for_text(self, wanted: str, deadline_s: float = 60.0) -> float:
        """Wait until `wanted` appears in the output, and return the wait time in milliseconds."""
        start, seen = time.perf_counter(), b""
        while time.perf_counter() - start < deadline_s:
            seen += self._read_some()
            if wanted.encode() in _ESCAPE.sub(b"", seen):
                return (time.perf_counter() - start) * 1000
        raise TimeoutError(f"{wanted!r} was not painted")

    def _read_some(self) -> bytes:
        if not select.select([self._master], [], [], 0.05)[0]:
            return b""
        with contextlib.suppress(OSError):
            piece = os.read(self._master, 1 << 16)
            if _SYNC_QUESTION in piece:
                os.write(self._master, _SYNC_ANSWER)
            self.received += len(piece)
            return piece
        return b""

    def press_key(self, keys: bytes) -> float:
        """Drain pending output, send the keys, and return the milliseconds until the next output byte."""
        self.read(0.15)
        start = time.perf_counter()
        os.write(self._master, keys)
        while time.perf_counter() - start < 5:
            if select.select([self._master], [], [], 1.0)[0]:
                elapsed = (time.perf_counter() - start) * 1000
                self._read_some()
                return elapsed
        raise TimeoutError("no paint after a key")

    def send(self, keys: bytes) -> None:
        """Send keys without waiting for output."""
        os.write(self._master, keys)

    def measure_cost(self, seconds: float) -> Cost:
        """Measure the CPU usage (including child processes) and terminal output for `seconds`."""
        cpu, children_cpu = self.read_cpu_ms(), self._read_children_cpu_ms()
        received, start = self.received, time.perf_counter()
        output = b""
        while time.perf_counter() - start < seconds:
            output += self.read(seconds - (time.perf_counter() - start))
            time.sleep(0.01)
        elapsed = time.perf_counter() - start
        children_ms = sum(ms - children_cpu.get(pid, 0.0) for pid, ms in self._read_children_cpu_ms().items())
        cpu_pct = (self.read_cpu_ms() - cpu + children_ms) / elapsed / 10
        return Cost(cpu_pct, children_ms / elapsed / 10, (self.received - received) / elapsed, output)

    @property
    def age_ms(self) -> float:
        """Milliseconds since the program started."""
        return (time.perf_counter() - self.began) * 1000

    def read_cpu_ms(self) -> float:
        """Return the total CPU time of all threads, in milliseconds."""
        return read_cpu_ms(self._process.pid)

    def _read_children_cpu_ms(self) -> dict[int, float]:
        times = {}
        for child in psutil.Process(self._process.pid).children(recursive=True):
            with contextlib.suppress(OSError):  # the child just exited
                times[child.pid] = read_cpu_ms(child.pid)
        return times

    def read_memory_mb(self, *, peak: bool = False) -> float:
        """Return the current or peak resident set size in MB."""
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        field = "VmHWM" if peak else "VmRSS"
        match = re.search(rf"{field}:\s+(\d+)", status)
        return int(match[1]) / 1024 if match else float("nan")

    def stop(self) -> None:
        """Send SIGTERM and drain the output. Kill the program if it does not exit."""
        with contextlib.suppress(ProcessLookupError):
            self._process.send_signal(signal.SIGTERM)
        for _ in range(200):
            if self._process.poll() is not None:
                break
            self.read(0.05)
        else:
            self._process.kill()
        self._process.wait()
        os.close(self._master)
