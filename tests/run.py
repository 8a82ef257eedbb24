"""`make test`: the quick tests, with and without a Docker engine at once, then what was left out and why.

`--rest` runs the others, marked `thorough`, which CI runs too: recordings, every demo, real crashes. `--longest` runs
the few that are only worth their time before a release.

CI sets CHAOS_SKIP_LOG to a file. Any skip outside `ALLOWED_SKIPS` then fails the run, and the names of the allowed
skips that occurred are appended to that file.
"""

from __future__ import annotations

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
DEADLINE_VARIABLE = "CHAOS_TESTS_UNTIL"  # Unix seconds, after which no test begins and the run fails
OUT_OF_TIME = "the time of CI was over"
YIELDING = ["nice", "-n", "10"]
CORES = min(4, os.cpu_count() or 1)
UNIT_OPTIONS = ["-n", str(2 * CORES), "--dist", "worksteal"]  # some tests wait for a process
# A cache of its own, because both runs go on at once.
ENGINE_OPTIONS = ["-o", "addopts=--strict-markers -ra", "-o", "cache_dir=.pytest_cache/engine", "tests/engine"]
SKIP_LOG_VARIABLE = "CHAOS_SKIP_LOG"
WITHOUT_DOCKER_VARIABLE = "CHAOS_CI_WITHOUT_DOCKER"
# Maps the name shown in the last line of CI to a pattern that the skip reason must contain.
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
    "the cgroupfs driver": r"control groups are (not the engine's to manage|managed by systemd)",
    "user namespaces": r"^it needs user namespaces$",
}


def main() -> int:
    """Run the tests. Other arguments than these two go to one pytest, which leaves the engine tests out."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a job in the background of a shell inherits none
    arguments = sys.argv[1:]
    skip_log = os.environ.pop(SKIP_LOG_VARIABLE, "")  # nested test runs must not inherit it
    if arguments == ["--longest"]:
        # The tests on two engines share a bridge address, so their group must stay on one worker.
        return subprocess.call([*PYTEST, *UNIT_OPTIONS, "--dist", "loadgroup", "-m", "longest"])
    if arguments and arguments != ["--rest"]:
        return subprocess.call([*PYTEST, "-m", "not engine", *arguments])
    chosen = "thorough and not longest" if arguments else "not thorough and not longest"
    runs = [[*UNIT_OPTIONS, "-m", f"not engine and {chosen}"]]
    reason = asyncio.run(find_missing_engine())
    if reason:
        print(f"engine tests: left out, because no Docker engine can be used here ({reason})", flush=True)
        if skip_log and not os.environ.get(WITHOUT_DOCKER_VARIABLE):
            return 1
        runs[0].append("--ignore=tests/engine")
    else:
        clusters = CORES + 1 if arguments else 1  # each worker has its own, and mostly waits for it
        # What starts clusters of its own is in one group, so that one worker has them, one after the other.
        runs.append([*ENGINE_OPTIONS, "-n", str(clusters), "--dist", "loadgroup", "-m", f"engine and {chosen}"])
    # The thorough ones keep both cores busy by themselves; side by side they would starve each other's processes.
    batches = [[run] for run in reversed(runs)] if arguments else [runs]
    codes = [code for batch in batches for code in run_together(batch, skip_log)]
    if not arguments:
        print("tests marked `thorough`: left out; `make test ARGS=--rest` runs them, as CI does")
    return next((code for code in codes if code), 0)


def run_together(runs: list[list[str]], skip_log: str = "") -> list[int]:
    """Run a pytest for each list of arguments, all at once. The first prints as it goes, the others at their end.

    The first one yields to the others: a cluster of real processes is unwell on a machine that gives it no time.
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
                print(f"FAILED: skip not in ALLOWED_SKIPS (tests/run.py): {reason}", flush=True)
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
    """Return how many tests were skipped for each reason, by pytest's own report; nothing where it wrote none."""
    if not report.exists():
        return Counter()
    skipped = ET.parse(report).iter("skipped")
    return Counter(element.get("message") or "no reason given" for element in skipped)


async def find_missing_engine() -> str:
    """Return why no Docker engine can be used, or an empty text."""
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
