"""Benchmark the console against a bare Textual app and other programs.

`make bench` writes the results to bench.json.

Results depend on the machine and its load, so only compare columns from the same run.
"""

import argparse
import json
import os
import platform
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from tests.benchmark.aging import format_aging, measure_aging
from tests.benchmark.checker import measure_checker
from tests.benchmark.kill_switch import measure_kill_switch
from tests.benchmark.metrics_page import WITHIN_LIMITS, measure_metrics_page
from tests.benchmark.pty_probe import read_cpu_ms
from tests.benchmark.search import measure_search
from tests.benchmark.side_by_side import (
    BARE,
    CONSOLE,
    CONSOLE_COMMAND,
    FLOOR,
    HARLEQUIN,
    LARGE,
    TERMINAL_SIZE,
    Columns,
    measure_programs,
    name_cluster,
    run_cluster,
)
from tests.faults.journal_file import find_watchdog, kill_watchdog

BUSY_PROCESSES = 10  # a load of 12, including the command and its watchdog
REAL_KILLS, RECOVERY_S = 5, 20.0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--alone", action="store_true", help="leave out harlequin")
    parser.add_argument("--project", help="only time a kill of tikv1 in this Compose project, beside docker kill")
    parser.add_argument("--checker", action="store_true", help="only measure `history check`, beside Porcupine")
    parser.add_argument("--metrics-page", action="store_true", help="only measure a 60 MB TiDB metrics page")
    parser.add_argument("--aging", action="store_true", help="only time commands and screens on years of data")
    options = parser.parse_args()
    if options.checker:
        print(measure_checker())
        return 0
    with tempfile.TemporaryDirectory(prefix="chaos-bench-", ignore_cleanup_errors=True) as home:
        env = {"CHAOS_CONSOLE_HOME": home, "CHAOS_CONSOLE_CONFIG": os.devnull, "PYTHONPATH": os.getcwd()}
        if options.project:
            times = _measure_real_kill(options.project, env)
            print(times | {"inject kill / docker kill": round(times["inject kill s"] / times["docker kill s"], 1)})
            return 0
        if options.metrics_page:
            figures = measure_metrics_page(env)
            print(json.dumps(figures, indent=2))
            return 0 if figures[WITHIN_LIMITS] else 1
        aging = measure_aging(env | {"HOME": home})
        print(format_aging(aging))
        if options.aging:
            return 0
        columns = measure_programs(env | {"HOME": home}, is_alone=options.alone)
        code = _measure_inject(env) | _measure_code() | measure_kill_switch() | measure_search()
        code |= _measure_cluster_tests(env) | measure_metrics_page(env)
    machine = f"{platform.machine()}, {os.cpu_count()} cores"
    ratios = _calculate_ratios(columns)
    result = {"machine": machine, "size": list(TERMINAL_SIZE), "rows": columns, "code": code, "ratios": ratios}
    Path("bench.json").write_text(json.dumps(result | {"aging": aging}, indent=2) + "\n")
    _print_table(machine, columns, code | ratios)
    return 0 if code[WITHIN_LIMITS] else 1


def _calculate_ratios(columns: Columns) -> dict[str, float]:
    """Return ratios between the results, which are independent of machine speed."""
    console = columns[CONSOLE]
    rest, fault, key = (
        "CPU at rest, % of a core",
        "CPU during the fault, % of a core",
        "key to frame during the fault, ms",
    )
    ratios = {
        "cluster on the screen / bare first frame": console["cluster on the screen, ms"]
        / columns[BARE]["first frame, ms"],
        "key with 200 stores / with 3": columns[LARGE][key] / console[key],
        "CPU at rest / the floor's": console[rest] / columns[FLOOR][rest],
    }
    if HARLEQUIN in columns:
        ratios["CPU at rest / harlequin's"] = console[rest] / columns[HARLEQUIN][rest]
        ratios["CPU during the fault / harlequin's at rest"] = console[fault] / columns[HARLEQUIN][rest]
    return {name: round(ratio, 2) for name, ratio in ratios.items()}


def _measure_real_kill(project: str, env: dict[str, str]) -> dict[str, Any]:
    """Time `inject kill` and `docker kill` alternately on a store in a running lab, reverting each kill."""
    own_env = {**os.environ, **env}

    def run(*command: str) -> str:
        return subprocess.run(command, env=own_env, capture_output=True, text=True, check=True).stdout

    ours, dockers = [], []
    inject = [*CONSOLE_COMMAND, "inject", "kill", "tikv1", "--project", project, "--json"]
    for _ in range(REAL_KILLS):
        began = time.perf_counter()
        container = json.loads(run(*inject))["containers"][0]
        ours.append(time.perf_counter() - began)
        run(*CONSOLE_COMMAND, "revert", "--keep-armed")
        dockers.append(_time_call(partial(run, "docker", "kill", container)))
        run("docker", "start", container)
        time.sleep(RECOVERY_S)
    return {"inject kill s": round(statistics.median(ours), 2), "docker kill s": round(statistics.median(dockers), 2)}


def _measure_inject(env: dict[str, str]) -> dict[str, Any]:
    """Time how long `inject` takes to report the fault, with and without competing CPU-bound processes."""
    figures = {}
    for busy in (0, BUSY_PROCESSES):
        with ExitStack() as stack:
            addresses = stack.enter_context(run_cluster(env))  # the guard rejects a recently faulted cluster
            home = stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))  # no watchdog yet
            database = Path(home, "console.db")
            own_env = {**os.environ, **env, "CHAOS_CONSOLE_HOME": home, "PYTHONUNBUFFERED": "1"}
            stack.callback(kill_watchdog, database)
            for _ in range(busy):
                stack.callback(stack.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"])).kill)
            inject = [*CONSOLE_COMMAND, "inject", "pause", "tikv1", *name_cluster(addresses)]
            with subprocess.Popen(inject, env=own_env, stdout=subprocess.PIPE) as process:
                figures[f"inject beside {busy} busy processes s"] = round(_time_call(process.stdout.readline), 2)
                cpu_ms = read_cpu_ms(process.pid) + read_cpu_ms(find_watchdog(database))
            assert process.returncode == 0
            figures.setdefault("CPU of inject and its watchdog ms", round(cpu_ms))
    return figures


def _measure_cluster_tests(env: dict[str, str]) -> dict[str, Any]:
    """Time full cluster tests in virtual time. The target is 60s each."""
    figures = {}
    for options in ("--sim", "--sim --tidb 2"):
        command = [*CONSOLE_COMMAND, "cluster", "test", "--yes", "--json", *options.split()]
        began = time.perf_counter()
        process = subprocess.run(command, env={**os.environ, **env}, capture_output=True, check=False)
        figures[f"cluster test {options} s"] = round(time.perf_counter() - began)
        assert json.loads(process.stdout)["stopped"] is None
    return figures


def _measure_code() -> dict[str, Any]:
    """Time the diagnosis pipeline per observation, and the processing of a PD response with 1,000 stores."""
    from console.model.cluster import Cluster
    from console.model.observation import Observation
    from console.monitor.diagnose.pipeline import DiagnosisPipeline
    from console.monitor.observe.record import read_record
    from console.monitor.state import fold

    observations = read_record(Path("tests/records/kill_store_leader.jsonl.gz")).observations
    watch = DiagnosisPipeline(sparse=True)
    each = _time_call(lambda: [watch.feed(o) for o in observations]) / len(observations)
    rows = [
        {"id": n, "addr": f"tikv{n}:20160", "state": "Up", "last_heartbeat": 10**18, "leaders": 1000, "regions": 3000}
        for n in range(1000)
    ]
    answer = Observation(1.0, "pd0", "stores", {"status": 200, "body": rows})
    big = fold(Cluster(), answer)
    thousand = _time_call(lambda: fold(big, answer))
    watch.feed(answer)
    looked = _time_call(lambda: watch.feed(answer))
    return {
        "one observation us": round(each * 1e6),
        "1,000 stores folded ms": round(thousand * 1e3, 1),
        "1,000 stores folded and judged ms": round(looked * 1e3, 1),
    }


def _time_call(work: Callable[[], Any]) -> float:
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def _print_table(machine: str, columns: Columns, code: dict[str, Any]) -> None:
    print(f"{machine}, terminal {TERMINAL_SIZE[0]}x{TERMINAL_SIZE[1]}; compare only the figures of one run")
    print(f"{'':<36}" + "".join(f"{name:>12}" for name in columns))
    for row in columns[CONSOLE]:
        cells = (column.get(row) for column in columns.values())
        print(f"{row:<36}" + "".join(f"{'-' if cell is None else cell:>12}" for cell in cells))
    for name, value in code.items():
        print(f"{name:<48}{value:>12}")


if __name__ == "__main__":
    sys.exit(main())
