"""Measure how much throughput the console takes from sysbench on real servers: `make bystander PROGRAMS=DIR`.

Starts a scratch lab with two TiDB servers, and runs an unthrottled sysbench alternately alone and beside a console.
All figures come from sysbench's own reports. Each run with a console is compared with the two runs around it, because
the throughput of a young cluster drifts.
"""

import argparse
import contextlib
import os
import pty
import re
import shlex
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

CONSOLE = (sys.executable, "-m", "console")
TIMEOUT_S = 600.0
WARM_UP_S = 3  # of sysbench
CONSOLE_WARM_UP_S = 18.0  # The console polls faster until it has learned the response times.
TEST_WINDOW_S = 10  # The data check runs for at least this long before a fault.
SCREEN = {"COLUMNS": "120", "LINES": "40", "TERM": "xterm-256color"}
MIN_SHARE_BY_MODE = {"polling": 0.95, "watching": 0.95, "test baseline": 0.80}
REPORT = re.compile(r"^\[ \d+s \] .*? tps: ([\d.]+)", re.MULTILINE)


class SqlLab:
    """A scratch lab with sysbench's tables, whose data directory is `home`."""

    def __init__(self, home: Path, seconds: int) -> None:
        self._home = home
        self._seconds = seconds
        self._config = home / "console.toml"
        self._config.touch()
        self._environment = os.environ | {"CHAOS_CONSOLE_HOME": str(home), "CHAOS_CONSOLE_CONFIG": str(self._config)}
        self._sysbench: list[str] = []

    @contextlib.contextmanager
    def run(self, programs: Path) -> Iterator[None]:
        try:
            output = self._call(*CONSOLE, "up", "--scratch", "--programs", str(programs), "--tidb", "2")
            host, port = re.search(r"--host (\S+) --port (\d+)", output).groups()
            self._sysbench = ["sysbench", "oltp_read_write", f"--mysql-host={host}", f"--mysql-port={port}"]
            self._sysbench += ["--mysql-user=root", "--mysql-db=test", "--threads=8", "--report-interval=1"]
            self._call(*self._sysbench, "prepare")
            yield
        finally:
            self._call(*CONSOLE, "down")

    def measure_alone(self) -> float:
        """Return sysbench's transactions per second."""
        output = self._call(*self._sysbench, f"--time={WARM_UP_S + self._seconds}", "run")
        return statistics.fmean(read_rates(output)[WARM_UP_S:])

    def measure_mode(self, mode: str) -> float:
        if mode == "test baseline":
            return self._measure_test()
        self._config.write_text('[observe]\nreads = "off"\n' if mode == "polling" else "")
        with self._open_dashboard():
            time.sleep(CONSOLE_WARM_UP_S - WARM_UP_S)
            return self.measure_alone()

    def _measure_test(self) -> float:
        """Measure the last seconds before a scenario's fault, and then interrupt the test."""
        self._config.write_text("")
        log = self._home / "sysbench.log"
        load = shlex.join(["sh", "-c", f"{shlex.join(self._sysbench)} --time=0 run | tee {shlex.quote(str(log))}"])
        command = [*CONSOLE, "cluster", "test", "--yes", "--only", "pd-leader-pause", "--load", load]
        with self._start(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as test:
            for line in test.stderr:
                if " injected " in line:
                    return statistics.fmean(read_rates(log.read_text())[-TEST_WINDOW_S - 1 : -1])
        raise SystemExit(f"overhead: the test ended before its fault: {line.strip()}")

    @contextlib.contextmanager
    def _open_dashboard(self) -> Iterator[None]:
        screen, terminal = pty.openpty()
        threading.Thread(target=discard_output, args=(screen,), daemon=True).start()
        with open(terminal, "r+b", buffering=0) as tty, self._start(CONSOLE, stdin=tty, stdout=tty, stderr=tty) as ui:
            yield
            if ui.poll() is not None:
                raise SystemExit(f"overhead: the dashboard exited with code {ui.returncode}")

    @contextlib.contextmanager
    def _start(self, command, **streams) -> Iterator[subprocess.Popen]:
        with subprocess.Popen(command, env=self._environment | SCREEN, start_new_session=True, **streams) as process:
            try:
                yield process
            finally:
                process.terminate()
                process.communicate(timeout=TIMEOUT_S)

    def _call(self, *command: str) -> str:
        result = subprocess.run(
            command, env=self._environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        if result.returncode:
            raise SystemExit(f"overhead: {shlex.join(command)} failed: {result.stderr or result.stdout}")
        return result.stdout


def read_rates(output: str) -> list[float]:
    return [float(tps) for tps in REPORT.findall(output)]


def discard_output(screen: int) -> None:
    with contextlib.suppress(OSError), open(screen, "rb", buffering=0) as reader:
        while reader.read(65536):
            pass


def measure_shares(lab: SqlLab, modes: list[str], turns: int) -> dict[str, list[float]]:
    """Return each run's throughput as a share of sysbench's own, by mode."""
    shares = {mode: [] for mode in modes}
    lab.measure_alone()  # This warms up the caches.
    before = lab.measure_alone()
    for mode in modes * turns:
        tps = lab.measure_mode(mode)
        after = lab.measure_alone()
        shares[mode].append(tps / statistics.fmean([before, after]))
        print(f"{mode:<16}{tps:6.1f} tps, between {before:.1f} and {after:.1f} alone", flush=True)
        before = after
    return shares


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with pd-server, tikv-server and tidb-server")
    parser.add_argument("--turns", type=int, default=3, help="runs per mode")
    parser.add_argument("--seconds", type=int, default=20, help="duration of each run")
    parser.add_argument("--mode", action="append", choices=MIN_SHARE_BY_MODE, help="default: all")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("overhead: ended by SIGTERM"))  # removes the lab too
    with tempfile.TemporaryDirectory(prefix="chaos-overhead-") as home:
        lab = SqlLab(Path(home), options.seconds)
        with lab.run(options.programs.resolve()):
            shares = measure_shares(lab, options.mode or list(MIN_SHARE_BY_MODE), options.turns)

    has_passed = True
    for mode, values in shares.items():
        median = statistics.median(values)
        has_passed &= median >= MIN_SHARE_BY_MODE[mode]
        print(f"{mode:<16}{median:.0%} ({min(values):.0%} to {max(values):.0%}), target {MIN_SHARE_BY_MODE[mode]:.0%}")
    print(f"medians of {options.turns} runs; {os.cpu_count()} cores")
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
