"""Generators for valid and corrupted register histories, and two reference checkers independent of ours."""

import json
import shutil
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from itertools import count
from pathlib import Path
from random import Random
from typing import Any

from console.model.consistency import Operation, OperationOutcome
from console.util.structs import replace

END_OF_HISTORY = '{"type": "end"}\n'


def generate_events(
    random: Random, size: int, clients: int, values: int = 0, unknown: float = 0.1, per_key: int = 0
) -> Iterator[dict[str, Any]]:
    """Yield the events of a linearizable register history, at 100 operations per second.

    Args:
        random: The random number generator.
        size: The number of operations.
        clients: The number of concurrent clients.
        values: The number of distinct values, or 0 to make every value unique.
        unknown: The fraction of operations with an unknown outcome.
        per_key: The number of operations per key, or 0 to use a single key.
    """
    numbers, processes, index = count(1), list(range(clients)), count()
    state: dict[int, Any] = {}
    waiting: dict[int, tuple[dict[str, Any], dict[str, Any] | None]] = {}  # client -> (invocation, completion)
    late: list[dict[str, Any]] = []  # indeterminate writes that may still take effect
    begun = 0

    def apply(event: dict[str, Any]) -> dict[str, Any]:
        present = state.get(event["key"])
        if event["f"] == "read":
            return event | {"type": "ok", "value": present}
        if event["f"] == "cas" and event["value"][0] != present:
            return event | {"type": "fail"} | ({"found": [present]} if random.random() < 0.7 else {})
        state[event["key"]] = event["value"][1] if event["f"] == "cas" else event["value"]
        return event | {"type": "ok"}

    while begun < size or waiting:
        client = random.randrange(clients)
        if late and random.random() < 0.1:
            apply(late.pop(random.randrange(len(late))))
        if client not in waiting and begun < size:
            key, function = begun // per_key if per_key else 0, random.choice(("read", "read", "write", "cas"))
            new = random.randrange(values) if values else next(numbers)
            value = {"read": None, "write": new, "cas": [state.get(key), new]}[function]
            event = {"process": processes[client], "type": "invoke", "f": function, "value": value, "key": key}
            waiting[client], begun = (event, None), begun + 1
            yield event | {"time": next(index) * 5_000_000}
        elif client in waiting and (answer := waiting[client][1]):
            del waiting[client]
            processes[client] += clients * (answer["type"] == "info")
            yield answer | {"time": next(index) * 5_000_000}
        elif client in waiting:
            event, luck = waiting[client][0], random.random()
            late += [event] if luck < unknown / 2 else []
            answer = event | {"type": "info" if luck < unknown else "fail"}
            waiting[client] = event, answer if luck < unknown + 0.03 else apply(event)


def spoil_events(random: Random, events: list[dict[str, Any]]) -> None:
    """Corrupt the value or outcome of one random completion. The history may still be valid."""
    written = [e["value"][1] if e["f"] == "cas" else e["value"] for e in events]
    event = random.choice([e for e in events if e["type"] != "invoke"])
    if event["f"] == "read":
        event["value"] = random.choice(written)
    elif event.pop("found", None) and random.random() < 0.5:
        event["found"] = [random.choice(written)]
    elif event["type"] != "info":
        event["type"] = "fail" if event["type"] == "ok" else "ok"


def generate_case(seed: int, size: int) -> list[dict[str, Any]]:
    """Return a history of up to `size` operations with unique or repeated values. Two in three seeds corrupt it."""
    random = Random(seed)
    shape = random.randint(2, size), random.randint(1, 5), random.choice((0, 0, 2, 4)), random.choice((0, 0.1, 0.25))
    events = list(generate_events(random, *shape))
    for _ in range(seed % 3):
        spoil_events(random, events)
    return events


def format_lines(events: Iterable[dict[str, Any]]) -> str:
    return "".join(json.dumps(event) + "\n" for event in events)


def has_order(operations: Sequence[Operation], value: Any = None) -> bool:
    """Return whether a single register's operations are linearizable, using brute-force search."""
    left = [
        replace(each, function="read", value=each.found[0], outcome=OperationOutcome.DONE, found=())
        if each.found
        else each
        for each in operations
        if each.found
        or each.outcome is OperationOutcome.DONE
        or (each.outcome is OperationOutcome.UNKNOWN and each.function != "read")
    ]
    ends = [each.ended for each in left if each.outcome is OperationOutcome.DONE]
    for each in left if ends else ():
        saw, new = {"read": (each.value,) * 2, "write": (value, each.value), "cas": each.value}[each.function]
        if each.began <= min(ends) and saw == value and has_order([o for o in left if o is not each], new):
            return True
    return not ends


def build_porcupine(folder: Path) -> Path | None:
    """Build the checker in `porcupine/` and return its path, or None if Go or its modules are unavailable."""
    source, program = Path(__file__).with_name("porcupine"), folder / "porcupine"
    if not shutil.which("go") or subprocess.run(["go", "mod", "download"], cwd=source, check=False).returncode:
        return None
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "."], cwd=source, check=True)
    return program
