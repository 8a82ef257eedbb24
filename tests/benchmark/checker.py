"""Benchmarks `history check` against Porcupine on generated one-hour and ten-hour register histories."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from random import Random
from typing import Any

from console.model.consistency import CLIENTS
from console.workloads.consistency.workloads.register import MAX_OPERATIONS as REGISTER_OPERATIONS
from tests.workloads.consistency.histories import END_OF_HISTORY, build_porcupine, generate_events

HOURS_OPERATIONS = 360_000
UNKNOWN_SHARE = 0.005


def measure_checker() -> dict[str, Any]:
    """Return the CPU seconds and peak memory of each checker process, including the cost of reading the file."""
    figures = {}
    with tempfile.TemporaryDirectory(prefix="chaos-bench-") as folder:
        path, porcupine = Path(folder, "history.jsonl"), build_porcupine(Path(folder))
        for hours in (1, 10):
            events = generate_events(
                Random(1), hours * HOURS_OPERATIONS, CLIENTS, 0, UNKNOWN_SHARE, REGISTER_OPERATIONS
            )
            with path.open("w") as file:
                file.writelines(json.dumps(event) + "\n" for event in events)
            ours = [sys.executable, "-m", "console", "history", "check", str(path)]
            figures |= _measure_process(f"history check, {hours} h,", ours, path, "valid")
            if porcupine is not None:
                with path.open("a") as file:
                    file.write(END_OF_HISTORY)
                figures |= _measure_process(f"Porcupine, {hours} h,", [str(porcupine)], path, "true")
    return figures


def _measure_process(name: str, command: list[str], history: Path, answer: str) -> dict[str, Any]:
    with history.open() as file, subprocess.Popen(command, stdin=file, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.read().startswith(answer)
        usage = os.wait4(process.pid, 0)[2]
    megabytes = usage.ru_maxrss / (1e6 if sys.platform == "darwin" else 1e3)
    return {f"{name} CPU s": round(usage.ru_utime + usage.ru_stime, 1), f"{name} MB": round(megabytes)}


if __name__ == "__main__":
    print(json.dumps(measure_checker(), indent=2))
