"""Benchmarks searching and opening a database with 100,000 audit log rows."""

import asyncio
import json
import random
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

from console.storage import Database
from console.storage.search import search_texts

ROW_COUNT = 100_000
REPEAT_COUNT = 15
# Queries that match a few rows, 10% of rows and all rows, then a two-word query, a prefix and a query with no match.
SEARCHED_WORDS = ("needle", "latency", "lab", "latency tikv2", "lat", "nowhere")
_FAULT_KINDS = ("kill", "pause", "latency", "loss", "partition", "cpu", "memory", "disk", "stop", "isolate")


def measure_search() -> dict[str, Any]:
    """Return the slowest query's median time, the worst search time and the median open time, in milliseconds."""
    with tempfile.TemporaryDirectory(prefix="chaos-bench-") as home:
        return asyncio.run(_measure_searches(Path(home)))


async def _measure_searches(home: Path) -> dict[str, Any]:
    db = await Database.open_in(home)
    await db.transact(lambda c: c.executemany("INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", _build_rows()))
    asked = {
        q: [await _time_call(lambda q=q: search_texts(db, q)) for _ in range(REPEAT_COUNT)] for q in SEARCHED_WORDS
    }  # type: ignore[misc]
    await db.close()
    opened = []
    for _ in range(5):
        began = time.perf_counter()
        db = await Database.open_in(home)
        opened.append((time.perf_counter() - began) * 1e3)
        await db.close()
    slowest = max(asked, key=lambda q: statistics.median(asked[q]))
    return {
        f"search of {ROW_COUNT:,} rows ms": round(statistics.median(asked[slowest]), 1),
        f"search of {ROW_COUNT:,} rows, worst ms": round(max(t for times in asked.values() for t in times), 1),
        f"database of {ROW_COUNT:,} rows opened ms": round(statistics.median(opened)),
    }


def _build_rows() -> Iterator[tuple[Any, ...]]:
    rng = random.Random(1)
    for n in range(1, ROW_COUNT + 1):
        kind, target = rng.choice(_FAULT_KINDS), f"tikv{rng.randrange(9)}"
        needle = "needle" if n % 20_000 == 7 else ""
        data = json.dumps({"id": f"{rng.getrandbits(32):08x}", "kind": kind, "lab": "lab", "on": target, "n": needle})
        yield n, float(n), "ann@lab pid 1", "inject", data, "0" * 64, f"{n:064x}"


async def _time_call(work: Callable[[], Awaitable[object]]) -> float:
    began = time.perf_counter()
    await work()
    return (time.perf_counter() - began) * 1e3


if __name__ == "__main__":
    print(measure_search())
