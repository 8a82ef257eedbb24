"""Measures the commands and screens that read stored data in a new data directory, after a year, and at tenfold."""

import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from tests.faults.journal_file import kill_watchdog

from .aged_data import SEED_COMMAND, grow_directory
from .pty_probe import WatchedProgram
from .side_by_side import CONSOLE_COMMAND, TERMINAL_SIZE, Environment, name_cluster, run_cluster

SCALES = {"new": 0, "year": 1, "tenfold": 10}
MONTH_S = 30 * 86400
# The words in braces depend on the data directory.
COMMANDS = (
    "tickets list",
    "tickets list --all",
    "tickets show T1",
    "tickets postmortem T1",
    "search paused",
    "record",
    "audit list",
    "audit list --action inject",
    "audit show 1",
    "audit search paused",
    "audit verify",
    "audit export",
    "experiment runs",
    "experiment report {run}",
    "experiment compare {run} {other_run}",
    "experiment campaign list",
    "kpi",
    "report --from {month_ago} --to {today}",
    "report weekly",
    "backup {home}/copy.db",
    "export",
    "injections",
    "doctor",
    "verify {run}",
    "status {cluster}",
    "inject pause tikv1 {cluster}",
    "revert --keep-armed",
)
SCREEN_KEYS = {"incidents": b"i", "results": b"R", "audit log": b"L", "KPIs": b"K", "modes": b"M", "search": b"\x06"}
SCREEN_S = 6.0  # Long enough to include the periodic reloads.
# A child's peak memory starts at that of its parent, so a small process starts the command.
_MEASURE_CHILD = """
import os, subprocess, sys
_, status, use = os.wait4(subprocess.Popen(sys.argv[1:], stdout=subprocess.DEVNULL).pid, 0)
print(os.waitstatus_to_exitcode(status), use.ru_utime + use.ru_stime, use.ru_maxrss // 1024)
"""


class Usage(NamedTuple):
    cpu_s: float
    peak_mb: int


def measure_aging(env: Environment) -> dict[str, dict[str, Usage]]:
    """Return the usage of each command and screen, keyed by the age of the data directory."""
    columns = {}
    with tempfile.TemporaryDirectory(prefix="chaos-bench-", ignore_cleanup_errors=True) as folder:
        seed = Path(folder, "seed")
        _measure_command(SEED_COMMAND, env | {"CHAOS_CONSOLE_HOME": str(seed)})
        for name, scale in SCALES.items():
            home = shutil.copytree(seed, Path(folder, name))
            grow_directory(home, scale)
            own_env = env | {"CHAOS_CONSOLE_HOME": str(home)}
            with run_cluster(env) as addresses:
                own_env["DOCKER_HOST"] = addresses["DOCKER_HOST"]
                cluster = name_cluster(addresses)
                try:
                    columns[name] = _measure_commands(home, cluster, own_env) | _measure_screens(cluster, own_env)
                finally:
                    kill_watchdog(home / "console.db")
            shutil.rmtree(home)
    return columns


def _measure_commands(home: Path, cluster: Sequence[str], env: Environment) -> dict[str, Usage]:
    with closing(sqlite3.connect(home / "console.db")) as db:
        (run,), (other_run,) = db.execute("SELECT id FROM runs ORDER BY rowid LIMIT 2")
    month_ago, today = (time.strftime("%Y-%m-%d", time.gmtime(time.time() - age_s)) for age_s in (MONTH_S, 0))
    values = {"run": run, "other_run": other_run, "month_ago": month_ago, "today": today, "home": home}
    usages = {}
    for command in COMMANDS:
        words = [word.format_map(values) for word in command.split() if word != "{cluster}"]
        usages[command] = _measure_command([*words, *(cluster if "{cluster}" in command else ())], env)
    return usages


def _measure_command(words: Sequence[str], env: Environment) -> Usage:
    """Raises RuntimeError if the command did not run. Exit code 1 is a result, such as a missed KPI target."""
    command = [sys.executable, "-S", "-c", _MEASURE_CHILD, *CONSOLE_COMMAND, *words]
    process = subprocess.run(command, env={**os.environ, **env}, capture_output=True, text=True, check=True)
    code, cpu_s, peak_mb = process.stdout.split()
    if code not in ("0", "1") or "Traceback" in process.stderr:
        raise RuntimeError(f"`{' '.join(words)}` exited with code {code}: {process.stderr}")
    return Usage(round(float(cpu_s), 1), int(peak_mb))


def _measure_screens(cluster: Sequence[str], env: Environment) -> dict[str, Usage]:
    """Open each screen in turn. The peak memory is that of the console so far."""
    program = WatchedProgram([*CONSOLE_COMMAND, "run", *cluster], *TERMINAL_SIZE, env)
    usages = {}
    try:
        program.wait_for_text("PD leader")
        cpu_ms = 0.0
        for name, keys in {"dashboard": b"", **SCREEN_KEYS}.items():
            program.send(keys)
            if name == "search":
                program.read(1.0)
                program.send(b"paused\r")
            program.read(SCREEN_S)
            before_ms, cpu_ms = cpu_ms, program.read_cpu_ms()
            peak_mb = round(program.read_memory_mb(peak=True))
            usages[f"{name} screen"] = Usage(round((cpu_ms - before_ms) / 1000, 1), peak_mb)
            if keys:
                program.send(b"\x1b")
                program.read(0.5)
    finally:
        program.stop()
    return usages


def format_aging(columns: dict[str, dict[str, Usage]]) -> str:
    """Format the results as a table."""
    lines = [f"{'CPU time and peak memory':<44}" + "".join(f"{name:>16}" for name in columns)]
    for row in columns["new"]:
        cells = (f"{column[row].cpu_s:>7.1f}s {column[row].peak_mb:>4} MB" for column in columns.values())
        lines.append(f"{row:<44}{''.join(cells)}")
    return "\n".join(lines)
