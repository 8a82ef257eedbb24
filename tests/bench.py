"""Measure the cost of the console beside a bare Textual app and other programs: `make bench`, into bench.json.

The figures depend on the machine and its load: compare the columns of one run, not runs.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from tests.benchmark.by_pane import count_bytes_by_pane, find_pane_regions
from tests.benchmark.checker import measure_checker
from tests.benchmark.kill_switch import measure_kill_switch
from tests.benchmark.other_programs import install_programs
from tests.benchmark.pty_probe import WatchedProgram
from tests.benchmark.search import measure_search

TERMINAL_SIZE = (120, 40)
START_COUNT = 5
MEASURED_S = 10.0
KEY_COUNT = 15
BUSY_PROCESSES = 10  # with the command and its watchdog, a load of 12
REAL_KILLS, RECOVERY_S = 3, 20.0
SEED = "1"


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--alone", action="store_true", help="leave out the other programs")
    parser.add_argument("--project", help="only time a kill of tikv1 in this Compose project, beside docker kill")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="chaos-bench-") as home:
        env = {"CHAOS_CONSOLE_HOME": home, "CHAOS_CONSOLE_CONFIG": f"{home}/none.toml", "PYTHONPATH": os.getcwd()}
        if options.project:
            times = _measure_real_kill(options.project, env)
            print(times | {"inject kill / docker kill": round(times["inject kill s"] / times["docker kill s"], 1)})
            return 0
        console = [sys.executable, "-m", "console", "run"]
        rows = {"bare textual": _measure_program([sys.executable, "-m", "tests.benchmark.bare_app"], env)}
        if not options.alone:
            rows |= {name: _measure_program(command, {"HOME": home}) for name, command in install_programs().items()}
        with _run_cluster(env) as where:
            rows["console"] = _measure_console([*console, *where], env)
        rows["with its cluster"] = _measure_console([*console, "--sim", "--seed", SEED], env)
        code = _measure_inject(env) | _measure_code() | measure_kill_switch() | measure_search() | measure_checker()
    machine = f"{platform.machine()}, {os.cpu_count()} cores"
    result = {"machine": machine, "size": list(TERMINAL_SIZE), "rows": rows, "code": code}
    result["ratios"] = _calculate_ratios(rows)
    Path("bench.json").write_text(json.dumps(result, indent=2) + "\n")
    _print_table(machine, rows, code | result["ratios"])
    return 0


def _calculate_ratios(rows: dict[str, dict[str, Any]]) -> dict[str, float]:
    """Return the figures that do not depend on the machine's speed."""
    console = rows["console"]
    ratios = {
        "cluster shown / bare first frame": console["to a living cluster ms"] / rows["bare textual"]["first frame ms"]
    }
    for name in rows.keys() & {"posting", "harlequin"}:
        ratios[f"CPU at rest / {name}'s"] = console["rest CPU %"] / rows[name]["rest CPU %"]
    return {name: round(ratio, 2) for name, ratio in sorted(ratios.items())}


def _measure_real_kill(project: str, env: dict[str, str]) -> dict[str, Any]:
    """Time `inject kill` and `docker kill` on a store of a lab that runs, in turns. Each is reverted."""
    own_env, console = {**os.environ, **env}, [sys.executable, "-m", "console"]

    def run(*command: str) -> str:
        return subprocess.run(command, env=own_env, capture_output=True, text=True, check=True).stdout

    ours, dockers = [], []
    inject = [*console, "inject", "kill", "tikv1", "--project", project, "--json"]
    for _ in range(REAL_KILLS):
        began = time.perf_counter()
        container = json.loads(run(*inject))["containers"][0]
        ours.append(time.perf_counter() - began)
        run(*console, "revert", "--keep-armed")
        dockers.append(_time_call(partial(run, "docker", "kill", container)))
        run("docker", "start", container)
        time.sleep(RECOVERY_S)
    return {"inject kill s": round(statistics.median(ours), 2), "docker kill s": round(statistics.median(dockers), 2)}


@contextmanager
def _run_cluster(env: dict[str, str]) -> Iterator[list[str]]:
    """Run a simulated cluster in a process of its own; yield the options that lead the console to it."""
    command = [sys.executable, "-m", "console", "sim", "--seed", SEED]
    with subprocess.Popen(command, env={**os.environ, **env}, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        reported = dict(process.stdout.readline().strip().split("=", 1) for _ in range(10))
        try:
            yield ["--docker-host", reported["DOCKER_HOST"], "--project", reported["PROJECT"]]
        finally:
            process.terminate()


def _measure_starts(command: list[str], env: dict[str, str]) -> dict[str, Any]:
    frames, cpu = [], []
    for _ in range(START_COUNT):
        app = WatchedProgram(command, *TERMINAL_SIZE, env)
        frames.append(app.wait_until_painted())
        cpu.append(app.read_cpu_ms())
        app.stop()
    return {"first frame ms": round(statistics.median(frames)), "CPU to first frame ms": round(statistics.median(cpu))}


def _measure_program(command: list[str], env: dict[str, str]) -> dict[str, Any]:
    row = _measure_starts(command, env)
    app = WatchedProgram(command, *TERMINAL_SIZE, env)
    app.wait_until_painted()
    app.read(4)
    rest = app.measure_cost(MEASURED_S)
    row |= {"rest CPU %": round(rest.cpu_pct, 2), "rest bytes/s": round(rest.bytes_per_s)}
    with suppress(TimeoutError):  # some programs do not redraw on these keys
        row |= _measure_keys(app, [b"\x1b[B", b"\x1b[A"])
    row["memory MB"] = round(app.read_memory_mb())
    app.stop()
    return row


def _measure_console(command: list[str], env: dict[str, str]) -> dict[str, Any]:
    row, places = _measure_starts(command, env), find_pane_regions(TERMINAL_SIZE)
    app = WatchedProgram(command, *TERMINAL_SIZE, env)
    app.wait_until_painted()
    row["to a living cluster ms"] = round((time.perf_counter() - app.began) * 1000 + app.wait_for_text("PD leader is"))
    app.read(15)  # after that, nothing has happened for ten seconds
    rest = app.measure_cost(MEASURED_S)
    row |= {"rest CPU %": round(rest.cpu_pct, 2), "rest bytes/s": round(rest.bytes_per_s)}
    row |= {f"  {pane}": round(n / MEASURED_S) for pane, n in count_bytes_by_pane(rest.output, places).most_common()}
    row |= _measure_keys(app, [b"j", b"k"])
    app.send(b":")
    app.read(0.5)
    app.send(b"inject kill store-with-most-leaders\r")
    app.read(1.5)
    app.send(b"\r")
    app.wait_for_text("FAULT LIVE")
    fault = app.measure_cost(MEASURED_S)
    row |= {"fault CPU %": round(fault.cpu_pct, 2), "fault bytes/s": round(fault.bytes_per_s)}
    row["kill key to paint ms"] = round(app.press_key(b"\x12"), 1)
    row["kill key to all verified ms"] = round(app.wait_for_text("COMPLETE"))
    row["memory MB"] = round(app.read_memory_mb())
    app.stop()
    return row


def _measure_inject(env: dict[str, str]) -> dict[str, Any]:
    """Time the command `inject` until it reports the fault: alone, and beside processes that only want the CPU."""
    figures, console = {}, [sys.executable, "-u", "-m", "console"]
    for busy in (0, BUSY_PROCESSES):
        with ExitStack() as stack:
            where = stack.enter_context(_run_cluster(env))  # the guard refuses one that has just had a fault
            home = stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))  # no watchdog runs yet
            own_env = {**os.environ, **env, "CHAOS_CONSOLE_HOME": home}
            stack.callback(subprocess.run, [*console, "revert"], env=own_env, capture_output=True, check=True)
            for _ in range(busy):
                stack.callback(stack.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"])).kill)
            inject = [*console, "inject", "pause", "tikv1", *where]
            with subprocess.Popen(inject, env=own_env, stdout=subprocess.PIPE) as process:
                figures[f"inject beside {busy} busy processes s"] = round(_time_call(process.stdout.readline), 1)
            assert process.returncode == 0
    return figures


def _measure_keys(app: WatchedProgram, keys: list[bytes]) -> dict[str, Any]:
    times = sorted(app.press_key(keys[n % len(keys)]) for n in range(KEY_COUNT))
    return {"key to paint ms": round(statistics.median(times), 1), "key to paint p95 ms": round(times[-2], 1)}


def _measure_code() -> dict[str, Any]:
    """Time one observation through fold, detectors and rules, and a fold with a thousand stores."""
    from console.cluster import fold
    from console.diagnose.pipeline import DiagnosisPipeline
    from console.model.cluster import Cluster
    from console.model.observation import Observation
    from console.observe.record import read_record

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


def _print_table(machine: str, rows: dict[str, dict[str, Any]], code: dict[str, Any]) -> None:
    print(
        f"{machine}, terminal {TERMINAL_SIZE[0]}x{TERMINAL_SIZE[1]}; figures of this run, to be "
        "compared with each other"
    )
    print(f"{'':<32}" + "".join(f"{name:>18}" for name in rows))
    for name in dict.fromkeys(k for r in ("bare textual", "console") for k in rows[r]):
        print(f"{name:<32}" + "".join(f"{row.get(name, '-'):>18}" for row in rows.values()))
    for name, value in code.items():
        print(f"{name:<46}{value:>14}")


if __name__ == "__main__":
    sys.exit(main())
