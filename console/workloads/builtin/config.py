"""Configures, previews and starts the built-in workload's subprocess."""

import math
from collections.abc import Sequence

from console.faults.lab import Lab
from console.faults.safety.write_consent import Writer, request_consent
from console.model.clients.builtin_load import RECORD_BYTES, RECORDS, BuiltinLoadState, describe_workload
from console.model.consistency import DATABASE_PREFIX, KEY_PREFIX, CheckPreview
from console.monitor.observe.instance_facts import InstanceFacts
from console.workloads.consistency.config import CheckConfig, ClientProcess
from console.workloads.consistency.consent import build_preview, count_ranges, describe_sql_route

# Each thread sends a request every 0.1s. The target rate therefore holds up to that latency, and all threads block
# within a fraction of a second when a range stops serving.
OPS_PER_THREAD = 10
MAX_THREADS = 128


class LoadConfig(CheckConfig, frozen=True):
    workload: str = "a"
    rate: int = 0  # total operations per second; 0 is unlimited
    threads: int = 1
    sql_timeout_s: float | None = None  # see `LoadRequest`
    records: int = RECORDS  # the number of records to use
    is_second: bool = False  # a second client, which uses a running workload's records without loading or removing them


def count_threads(rate: int, minimum: int = 1) -> int:
    """Return the number of threads needed for a rate, up to `MAX_THREADS`."""
    return min(max(minimum, math.ceil(rate / OPS_PER_THREAD)), MAX_THREADS)


def start_load_process(config: LoadConfig) -> ClientProcess[BuiltinLoadState]:
    """Start the workload's subprocess. Raises OSError."""
    return ClientProcess("console.workloads.builtin.process", config, BuiltinLoadState)


async def preview_load(
    lab: Lab, instances: Sequence[InstanceFacts], workload: str, rate: int, *, is_raw: bool, sql_address: str
) -> CheckPreview:
    """Describe what the workload would do, including the reason if it is not allowed. Changes nothing."""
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
