"""Benchmarks the console against other terminal programs.

To keep the comparison fair, startup measurements are interleaved and CPU usage is measured concurrently.
"""

import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from console.log import LOG_FILE

from .by_pane import count_bytes_by_pane, find_pane_regions
from .other_programs import install_programs
from .pty_probe import Cost, WatchedProgram

CONSOLE_COMMAND = [sys.executable, "-m", "console"]
BARE, FLOOR, HARLEQUIN, CONSOLE, LARGE = "bare app", "floor", "harlequin", "console", "200 stores"
TERMINAL_SIZE = (120, 40)
START_COUNT = 5
REST_S, FAULT_S = 30.0, 10.0
MAX_REST_WINDOWS = 4
LARGE_SETTLING_S = 20.0
KEY_COUNT = 31
Environment = dict[str, str]
Columns = dict[str, dict[str, Any]]


@contextmanager
def run_cluster(env: Environment, *options: str) -> Iterator[dict[str, str]]:
    """Run a simulated cluster in a subprocess, and yield the addresses that it prints."""
    command = [*CONSOLE_COMMAND, "sim", "--seed", "1", *options]
    with subprocess.Popen(command, env={**os.environ, **env}, stdout=subprocess.PIPE, text=True) as process:
        try:
            addresses: dict[str, str] = {}
            while "SEED" not in addresses:
                name, value = process.stdout.readline().strip().split("=", 1)
                addresses[name] = value
            yield addresses
        finally:
            process.terminate()


def name_cluster(addresses: dict[str, str]) -> list[str]:
    """Return the command-line options that select the simulated cluster."""
    return ["--docker-host", addresses["DOCKER_HOST"], "--project", addresses["PROJECT"]]


def measure_programs(env: Environment, *, is_alone: bool) -> Columns:
    """Run the benchmarks and return the results, keyed by program name."""
    with run_cluster(env) as addresses:
        status_urls = [url for name, url in addresses.items() if name.endswith("_STATUS_URL")]
        commands = {
            BARE: [sys.executable, "-m", "tests.benchmark.bare_app"],
            FLOOR: [sys.executable, "-m", "tests.benchmark.floor_app", *status_urls],
            **({} if is_alone else install_programs()),
            CONSOLE: [*CONSOLE_COMMAND, "run", *name_cluster(addresses)],
        }
        columns = _measure_starts(commands, env)
        with ExitStack() as stack:
            programs = {name: _start(stack, command, env) for name, command in commands.items()}
            _measure_rest(programs, Path(env["CHAOS_CONSOLE_HOME"], LOG_FILE), columns)
            _measure_fault({name: p for name, p in programs.items() if name != FLOOR}, columns)
    columns[LARGE] = _measure_large_cluster(env)
    return columns


def _start(stack: ExitStack, command: list[str], env: Environment) -> WatchedProgram:
    program = WatchedProgram(command, *TERMINAL_SIZE, env)
    stack.callback(program.stop)
    program.wait_until_painted()
    return program


def _measure_starts(commands: dict[str, list[str]], env: Environment) -> Columns:
    """Start each program several times, interleaved, and return the median startup times."""
    samples: dict[str, dict[str, list[float]]] = {name: {} for name in commands}
    for _ in range(START_COUNT):
        for name, command in commands.items():
            with ExitStack() as stack:
                program = _start(stack, command, env)
                samples[name].setdefault("first frame, ms", []).append(program.age_ms)
                if name == CONSOLE:
                    program.wait_for_text("PD leader is")
                    samples[name].setdefault("cluster on the screen, ms", []).append(program.age_ms)
    return {name: {row: round(statistics.median(v)) for row, v in rows.items()} for name, rows in samples.items()}


def _measure_costs(programs: dict[str, WatchedProgram], seconds: float) -> dict[str, Cost]:
    with ThreadPoolExecutor(len(programs)) as pool:
        return dict(zip(programs, pool.map(lambda p: p.measure_cost(seconds), programs.values()), strict=True))


def _measure_rest(programs: dict[str, WatchedProgram], log: Path, columns: Columns) -> None:
    """Measure the first window in which the console stays idle. Raises RuntimeError if it never does."""

    def list_poll_rates() -> list[str]:
        return re.findall(r"polling is (at rest|active)", log.read_text())

    for _ in range(MAX_REST_WINDOWS):
        deadline = time.monotonic() + REST_S
        while list_poll_rates()[-1:] != ["at rest"] and time.monotonic() < deadline:
            _measure_costs(programs, 2.0)
        rates = list_poll_rates()
        costs = _measure_costs(programs, REST_S)
        if rates[-1:] == ["at rest"] and rates == list_poll_rates():
            break
    else:
        raise RuntimeError("the console did not come to rest; measure on a quieter machine")
    for name, cost in costs.items():
        columns[name]["CPU at rest, % of a core"] = round(cost.cpu_pct, 2)
        columns[name]["sent at rest, bytes/s"] = round(cost.bytes_per_s)
        keys = [b"j", b"k"] if name == CONSOLE else [b"\x1b[B", b"\x1b[A"]
        columns[name]["key to frame at rest, ms"] = _measure_keys(programs[name], keys)
        columns[name]["memory, MB"] = round(programs[name].read_memory_mb())
    bytes_by_pane = count_bytes_by_pane(costs[CONSOLE].output, find_pane_regions(TERMINAL_SIZE))
    columns[CONSOLE] |= {f"  of these by {pane}": round(n / REST_S) for pane, n in bytes_by_pane.most_common()}


def _measure_fault(programs: dict[str, WatchedProgram], columns: Columns) -> None:
    console = programs[CONSOLE]
    _kill_store(console)
    costs = _measure_costs(programs, FAULT_S)
    for name, cost in costs.items():
        columns[name]["CPU during the fault, % of a core"] = round(cost.cpu_pct, 2)
    row = columns[CONSOLE]
    row["  of this by the watchdog"] = round(costs[CONSOLE].children_cpu_pct, 2)
    row["sent during the fault, bytes/s"] = round(costs[CONSOLE].bytes_per_s)
    row["key to frame during the fault, ms"] = _measure_keys(console, [b"j", b"k"])
    row["kill switch to frame, ms"] = round(console.press_key(b"\x12"), 1)
    row["kill switch until verified, ms"] = round(console.wait_for_text("COMPLETE"))


def _measure_large_cluster(env: Environment) -> dict[str, Any]:
    env = {**env, "CHAOS_CONSOLE_HOME": f"{env['CHAOS_CONSOLE_HOME']}/large"}
    with run_cluster(env, "--stores", "200") as addresses, ExitStack() as stack:
        console = _start(stack, [*CONSOLE_COMMAND, "run", *name_cluster(addresses)], env)
        console.read(LARGE_SETTLING_S)
        _kill_store(console)
        return {
            "CPU during the fault, % of a core": round(console.measure_cost(FAULT_S).cpu_pct, 2),
            "key to frame during the fault, ms": _measure_keys(console, [b"j", b"k"]),
        }


def _kill_store(console: WatchedProgram) -> None:
    console.send(b":")
    console.read(0.5)
    console.send(b"inject kill store-with-most-leaders\r")
    console.read(3.0)
    console.send(b"\r")
    console.wait_for_text("FAULT ACTIVE")


def _measure_keys(program: WatchedProgram, keys: list[bytes]) -> float | None:
    """Return the median key latency in milliseconds, or None if the keys cause no redraw."""
    try:
        return round(statistics.median(program.press_key(keys[n % len(keys)]) for n in range(KEY_COUNT)), 1)
    except TimeoutError:
        return None
