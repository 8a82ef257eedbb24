"""The configuration of the load's process, its start, and what it will do in a cluster."""

from __future__ import annotations

import math
from collections.abc import Sequence

from console.consistency.config import CheckConfig, ClientProcess
from console.consistency.consent import build_preview, count_ranges, describe_sql_route
from console.faults.lab import Lab
from console.faults.write_consent import Writer, request_consent
from console.model.consistency import DATABASE_PREFIX, KEY_PREFIX, CheckPreview
from console.model.own_load import RECORD_BYTES, RECORDS, OwnLoadState, describe_workload
from console.observe.instance_facts import InstanceFacts

# A thread then waits 0.1 s between two requests. So the rate holds up to that latency, and all threads are stuck
# within a fraction of a second after a range has stopped serving.
OPS_PER_THREAD = 10
MAX_THREADS = 128


class LoadConfig(CheckConfig, frozen=True):
    """The configuration of a check, with what a load needs beyond it."""

    workload: str = "a"
    rate: int = 0  # operations a second of all threads; 0: as fast as they go
    threads: int = 1
    records: int = RECORDS  # how many of them it uses
    is_second: bool = False  # it works on the records of a running load, and neither writes nor removes them


def count_threads(rate: int) -> int:
    """Return the number of threads for a rate."""
    return min(math.ceil(rate / OPS_PER_THREAD), MAX_THREADS)


def start_load_process(config: LoadConfig) -> ClientProcess[OwnLoadState]:
    """Start the process of a load. Raises OSError."""
    return ClientProcess("console.own_load.process", config, OwnLoadState)


async def preview_load(
    lab: Lab, instances: Sequence[InstanceFacts], workload: str, rate: int, *, is_raw: bool, sql_address: str
) -> CheckPreview:
    """Return what a load would do, and why it must not. Changes nothing."""
    consent = await request_consent(lab, instances, Writer.LOAD, is_raw=is_raw, sql_address=sql_address)
    if consent.through_sql:
        place = f"SQL rows in a new database {DATABASE_PREFIX}…, via {describe_sql_route(instances, sql_address)}"
    else:
        place = f"RawKV keys with encoded prefix {KEY_PREFIX}"
    rows = (
        ("load", describe_workload(workload, rate)),
        ("records", f"{RECORDS} of {RECORD_BYTES:,} bytes each: {place}; deleted afterward, even after a crash"),
        ("splits", f"into {count_ranges(instances)} regions; asks PD to place a leader on each store"),
    )
    return build_preview(consent, rows)
