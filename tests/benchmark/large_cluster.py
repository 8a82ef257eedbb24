"""Benchmarks the console on a simulated Kubernetes cluster: `python -m tests.benchmark.large_cluster STORES`."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.faults.journal_file import kill_watchdog, map_states

from .pty_probe import WatchedProgram

CONSOLE = [sys.executable, "-m", "console"]
TERMINAL_SIZE = (160, 48)
MAX_FAULTS = 50
SETTLING_S, MEASURED_S, TIMEOUT_S = 45.0, 30.0, 120.0


def main(stores: int) -> None:
    """Run the benchmark and print each result as it becomes available."""
    with tempfile.TemporaryDirectory(prefix="chaos-bench-") as home:
        settings, journal = Path(home, "settings.toml"), Path(home, "console.db")
        settings.write_text(f"[safety]\nlimit = {MAX_FAULTS}\n")
        env = {**os.environ, "CHAOS_CONSOLE_HOME": home, "CHAOS_CONSOLE_CONFIG": str(settings)}
        command = [*CONSOLE, "sim", "--kube", "--seed", "1", "--stores", str(stores)]
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as cluster:
            assert cluster.stdout is not None
            env["KUBECONFIG"] = cluster.stdout.readline().strip().partition("=")[2]
            app = WatchedProgram([*CONSOLE, "run", "--kube"], *TERMINAL_SIZE, env)
            try:
                for name, value in _measure_console(app, env, journal, min(MAX_FAULTS, stores // 3)):
                    print(f"{name:<40}{value:>8.1f}", flush=True)
            finally:
                app.stop()
                kill_watchdog(journal)
                cluster.terminate()


def _measure_console(
    app: WatchedProgram, env: dict[str, str], journal: Path, faults: int
) -> Iterator[tuple[str, float]]:
    for name, text in (("first picture", b"Topology"), ("stores shown", b"tikv0"), ("PD leader shown", "★".encode())):
        while text not in app.screen_text:
            if time.perf_counter() - app.began > TIMEOUT_S:
                raise TimeoutError(f"{name}: {text!r} did not appear within {TIMEOUT_S:g}s")
            app.read(0.05)
        yield f"{name}, s", time.perf_counter() - app.began
    yield "CPU until then, s", app.read_cpu_ms() / 1000
    app.read(SETTLING_S)
    rest = app.measure_cost(MEASURED_S)
    yield "at rest, % of a core", rest.cpu_pct
    yield "at rest, bytes/s", rest.bytes_per_s
    yield "memory, MB", app.read_memory_mb()
    inject = [*CONSOLE, "inject", "--kube", "partition", f"random:{faults}@1", "--allow-quorum-loss"]
    with subprocess.Popen(inject, env=env, stdout=subprocess.DEVNULL):
        yield f"inject {faults} partitions, s", _wait_for_states(app, journal, ["verified"] * faults)
    yield "in the fault, % of a core", app.measure_cost(10).cpu_pct
    app.send(b"\x12")
    yield "kill switch until all are verified, s", _wait_for_states(app, journal, ["reverted"] * faults)
    yield "load average", os.getloadavg()[0]


def _wait_for_states(app: WatchedProgram, journal: Path, states: list[str]) -> float:
    began = time.perf_counter()
    while (found := list(map_states(journal).values())) != states:
        if time.perf_counter() - began > TIMEOUT_S:
            raise TimeoutError(f"the injections are {sorted(set(found))}")
        app.read(0.2)
    return time.perf_counter() - began


if __name__ == "__main__":
    main(int(sys.argv[1]))
