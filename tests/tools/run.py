"""The `make test` runner. Runs the quick unit and engine tests concurrently, then reports skipped tests and reasons.

`--rest` runs the tests marked `thorough` (recordings, all demos and real crashes), which CI also runs. `--rest unit`
and `--rest engine` run the part without or with Docker. `--longest` runs the slowest tests.

CI sets CHAOS_SKIP_LOG to a file. Any skip outside `ALLOWED_SKIPS` then fails the run, and the names of the allowed
skips that occurred are appended to that file.
"""

import asyncio
import os
import re
import signal
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as ET
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

PYTEST = [sys.executable, "-m", "pytest", "-q", "--no-header"]
DEADLINE_VARIABLE = "CHAOS_TESTS_UNTIL"  # Unix time after which remaining tests are skipped and the run fails
OUT_OF_TIME = "the time of CI was over"
YIELDING = ["nice", "-n", "10"]
CORES = min(4, os.cpu_count() or 1)
UNIT_OPTIONS = ["-n", str(CORES + 1), "--dist", "worksteal"]  # Some tests wait, but each worker collects every test.
# Use a separate cache directory, because the unit and engine runs are concurrent.
ENGINE_OPTIONS = ["-o", "addopts=--strict-markers -ra", "-o", "cache_dir=.pytest_cache/engine", "tests/engine"]
SKIP_LOG_VARIABLE = "CHAOS_SKIP_LOG"
SHARD_VARIABLE = "CHAOS_TEST_SHARD"
WITHOUT_DOCKER_VARIABLE = "CHAOS_CI_WITHOUT_DOCKER"
# Maps the name shown in the CI summary line to a pattern that the skip reason must match.
ALLOWED_SKIPS = {
    # Optional programs and data that CI does not install.
    "Chromium": r"^no Chromium here$",
    "agg": r"^no agg here$",
    "Graphviz": r"^no Graphviz on this machine$",
    "Jepsen histories": r"^CHAOS_KNOWN_HISTORIES names no folder",
    "the nli extra": r"^the extra nli is not installed$",
    "runit": r"^it needs runsv$",
    "supervisord": r"^it needs supervisord$",
    "a second Compose version": r"^one Compose is installed here",
    "Kubernetes programs (see .ci/kube)": r"is started by \.ci/kube$|^no kubectl to compare with",
    # Host features that CI cannot install.
    "netem": r"\bno netem: ",
    "block I/O throttling": r"the engine's kernel has no block I/O throttle",
    "cgroup v1": r"^the test makes a control group of version 1$|^it needs root and the cgroup v1 freezer$",
    "cgroup v2": r"^it needs root and cgroup v2$",
    "user namespaces": r"^it needs user namespaces$",
}


def main() -> int:
    """Run the tests. Arguments other than `--rest` and `--longest` go to one pytest run without engine tests."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # shell background jobs start with SIGINT ignored
    arguments = sys.argv[1:]
    skip_log = os.environ.pop(SKIP_LOG_VARIABLE, "")  # nested test runs must not inherit it
    if arguments == ["--longest"]:
        # The tests on two engines share a bridge address, so their group must stay on one worker.
        return subprocess.call([*PYTEST, "-n", str(2 * CORES), "--dist", "loadgroup", "-m", "longest"])
    if arguments not in ([], ["--rest"], ["--rest", "unit"], ["--rest", "engine"]):
        return subprocess.call([*PYTEST, "-m", "not engine", *arguments])
    chosen = "thorough and not longest" if arguments else "not thorough and not longest"
    durations = ["--durations=20"] if skip_log else []
    unit_run = [*UNIT_OPTIONS, *durations, "-m", f"not engine and {chosen}"]
    if arguments:
        unit_run += ["-n", str(3 * CORES)]  # Many thorough tests wait in real time.
    unit_run += [f"--ignore={path}" for path in list_other_shards(os.environ.pop(SHARD_VARIABLE, "1/1"))]
    runs = [] if "engine" in arguments else [unit_run]
    reason = asyncio.run(find_missing_engine())
    if reason:
        print(f"engine tests: left out, because no Docker engine can be used here ({reason})", flush=True)
        if skip_log and not os.environ.get(WITHOUT_DOCKER_VARIABLE):
            return 1
        unit_run.append("--ignore=tests/engine")
    elif "unit" not in arguments:
        clusters = CORES + 1 if arguments else 1  # one per worker; workers mostly wait on their cluster
        # Tests that start additional clusters share an xdist group, so they run sequentially on one worker.
        workers = ["-n", str(clusters), "--dist", "loadgroup"]
        runs.append([*ENGINE_OPTIONS, *workers, *durations, "-m", f"engine and {chosen}"])
    # Run the thorough suites sequentially. Each saturates both cores, so together they would starve each other.
    batches = [[run] for run in reversed(runs)] if arguments else [runs]
    codes = [code for batch in batches for code in run_together(batch, skip_log)]
    if not arguments:
        print("tests marked `thorough`: left out; `make test ARGS=--rest` runs them, as CI does")
    return next((code for code in codes if code), 0)


def list_other_shards(shard: str) -> list[Path]:
    """Return the test files outside a shard such as `1/2`."""
    number, count = map(int, shard.split("/"))
    paths = sorted(Path(__file__).parents[1].rglob("test_*.py"))
    return [path for index, path in enumerate(paths) if index % count != number - 1]


def run_together(runs: list[list[str]], skip_log: str = "") -> list[int]:
    """Run one pytest process per argument list concurrently, and return their exit codes.

    The first process prints live output, and the others print when they finish. The first also runs at a lower
    priority, because the real clusters in the other runs become unhealthy when starved of CPU.
    """
    with tempfile.TemporaryDirectory() as folder:
        reports = [Path(folder) / f"report-{n}.xml" for n in range(len(runs))]
        outputs = [(Path(folder) / f"output-{n}").open("w+") if n else None for n in range(len(runs))]
        processes = [
            subprocess.Popen(
                [*([] if output else YIELDING), *PYTEST, *run, f"--junitxml={report}"],
                stdout=output,
                stderr=output and subprocess.STDOUT,
            )
            for run, report, output in zip(runs, reports, outputs, strict=True)
        ]
        codes = []
        for process, report, output in zip(processes, reports, outputs, strict=True):
            codes.append(process.wait())
            if output is not None:
                output.seek(0)
                print(output.read(), flush=True)
                output.close()
            skipped = count_skipped(report)
            for reason, count in skipped.most_common():
                print(f"{count} left out: {reason}", flush=True)
            unexpected = record_skips(skipped, Path(skip_log)) if skip_log else []
            for reason in unexpected:
                print(f"FAILED: skip not in ALLOWED_SKIPS (tests/tools/run.py): {reason}", flush=True)
            if (unexpected or skipped[OUT_OF_TIME]) and not codes[-1]:
                codes[-1] = 1
    return codes


def record_skips(reasons: Iterable[str], skip_log: Path) -> list[str]:
    """Append the name of each allowed skip to the log, and return the reasons that are not allowed."""
    unexpected = []
    with skip_log.open("a", encoding="utf-8") as log:
        for reason in reasons:
            name = next((name for name, pattern in ALLOWED_SKIPS.items() if re.search(pattern, reason)), None)
            if name is None:
                unexpected.append(reason)
            else:
                print(name, file=log)
    return unexpected


def count_skipped(report: Path) -> Counter[str]:
    """Count the skipped tests by reason from pytest's JUnit report. The result is empty if there is no report."""
    if not report.exists():
        return Counter()
    skipped = ET.parse(report).iter("skipped")
    return Counter(element.get("message") or "no reason given" for element in skipped)


async def find_missing_engine() -> str:
    """Return the reason no Docker engine is usable, or an empty string if one is."""
    from console.platforms.docker.engine import Engine, EngineError, find_endpoint

    try:
        engine = Engine(find_endpoint())
        try:
            await engine.read_version()
        finally:
            await engine.close()
    except EngineError as error:
        return str(error)
    return ""


if __name__ == "__main__":
    sys.exit(main())
