"""Builds the preview of a consistency check: what it will write to the cluster, and whether that is allowed."""

from collections.abc import Sequence

from console.faults.lab import Lab
from console.faults.safety.write_consent import WriteConsent, Writer, request_consent
from console.model.component import Role
from console.model.consistency import CLIENTS, DATABASE_PREFIX, KEY_PREFIX, CheckPreview, CheckRequest
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.formatting import join_words

MIN_RANGES = 3
MAX_RANGES = 30


def count_ranges(instances: Sequence[InstanceFacts]) -> int:
    """Return the number of key ranges: one per store, between `MIN_RANGES` and `MAX_RANGES`."""
    return min(max(sum(c.role is Role.STORE for c in instances), MIN_RANGES), MAX_RANGES)


def build_preview(consent: WriteConsent, rows: tuple[tuple[str, str], ...]) -> CheckPreview:
    return CheckPreview(
        rows=rows,
        refusal=consent.refusal,
        through_sql=consent.through_sql,
        cluster_id=consent.cluster_id,
        sql_address=consent.sql_address,
        is_transient=consent.is_transient,
    )


async def preview_check(
    lab: Lab, instances: Sequence[InstanceFacts], request: CheckRequest, sql_address: str = ""
) -> CheckPreview:
    """Describe what a check would do, including the reason if it is not allowed. Changes nothing."""
    ranges = count_ranges(instances)
    consent = await request_consent(lab, instances, Writer.CHECK, is_raw=request.is_raw, sql_address=sql_address)
    if consent.through_sql:
        return build_preview(consent, _list_sql_rows(describe_sql_route(instances, sql_address), request))
    reads = "includes stale follower reads: the check is expected to fail" if request.stale_reads else "from leaders"
    rows = (
        ("clients", f"{CLIENTS}, about 100 ops/s, on registers and sets"),
        ("reads", reads),
        ("keys", f"raw keys with encoded prefix {KEY_PREFIX}; removed afterward, even after a crash"),
        (
            "splits",
            f"regions at {KEY_PREFIX}00 to .{ranges:02}, requesting one leader per store; PD merges them later",
        ),
    )
    return build_preview(consent, rows)


def describe_sql_route(instances: Sequence[InstanceFacts], sql_address: str) -> str:
    """Return the endpoint that SQL clients connect to, or else the names of the TiDB servers."""
    return sql_address or join_words([each.service for each in instances if each.role is Role.TIDB])


def _list_sql_rows(route: str, request: CheckRequest) -> tuple[tuple[str, str], ...]:
    return (
        ("clients", f"{CLIENTS}, up to 100 ops/s, on registers, sets and a bank, using SQL via {route}"),
        (
            "reads",
            "registers with 1s staleness: the check is expected to fail" if request.stale_reads else "fresh",
        ),
        ("keys", f"rows in a new database {DATABASE_PREFIX}…; dropped afterward, even after a crash"),
        ("splits", "its tables into regions, requesting leaders on every store; PD merges them later"),
    )
