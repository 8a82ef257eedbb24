"""Whether a check or a load may write to a cluster, and what a check will do there.

Raw and transactional requests must not share a cluster under API V1 (pingcap/kvproto, `APIVersion`): a raw key in a
transactional cluster makes TiDB's scans and backups fail.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence

from console.boundary.shapes import read_list, read_mapping
from console.faults.guard import describe_forbidden
from console.faults.lab import Lab
from console.model.component import Role
from console.model.consistency import CLIENTS, DATABASE_PREFIX, KEY_PREFIX, CheckPreview, CheckRequest
from console.model.platform import PlatformError
from console.observe.instance_facts import InstanceFacts
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.command_line import read_ycsb_properties
from console.util.formatting import join_words
from console.util.structs import replace

MIN_RANGES = 3
MAX_RANGES = 30
# In PD's etcd: a running TiDB announces itself under the first, and every one that ever ran has left the second.
_TIDB_PREFIXES = (b"/topology/tidb/", b"/tidb/")
_HAS_TIDB = "TiDB is registered with PD, and RawKV writes would corrupt its transactional data"
# The key `y` has only a line for its response, so the remedy for the load comes first.
_NOT_KNOWN_RAW_BY_WRITER = {
    "check": (
        "the cluster may hold transactional data; if it is RawKV-only, use `:check raw`, `--raw`, or `raw = "
        "true` under [safety]"
    ),
    "load": "if the cluster is RawKV-only, use `:load raw`, `--raw`, or `raw = true` under [safety]",
}


class NoConsentError(Exception):
    """A check or a load must not write to a cluster; the message says why."""


def count_ranges(instances: Sequence[InstanceFacts]) -> int:
    """Return the number of key ranges: one for each store."""
    return min(max(sum(c.role is Role.STORE for c in instances), MIN_RANGES), MAX_RANGES)


def has_sql(instances: Sequence[InstanceFacts]) -> bool:
    """Return whether the platform shows a TiDB, through which everything is then written."""
    return any(c.role is Role.TIDB for c in instances)


async def request_consent(lab: Lab, instances: Sequence[InstanceFacts], writer: str, *, is_raw: bool) -> CheckPreview:
    """Return a preview without rows: the cluster to which the `check` or the `load` may write, or the refusal.

    The id is read first, and proved again by the writer, so all that is tested in between holds for that cluster.
    """
    through_sql = has_sql(instances)
    cluster_id = ""
    refusal = ""
    try:
        cluster_id = await request_cluster_id(lab.pd)
    except PlatformError as error:
        refusal = str(error)
    try:
        await _require_writable(lab, instances, writer, is_raw=is_raw)
        if cluster_id and lab.cluster_id not in ("", cluster_id) and await lab.find_scratch() is None:
            raise NoConsentError(f"consent was given for cluster {lab.cluster_id}, but PD now reports ID {cluster_id}")
    except NoConsentError as error:
        refusal = str(error)
    return CheckPreview((), refusal, through_sql, cluster_id)


async def _require_writable(lab: Lab, instances: Sequence[InstanceFacts], writer: str, *, is_raw: bool) -> None:
    """Raise NoConsentError if the `check` or the `load` must not write to this cluster."""
    stores = [c for c in instances if c.role is Role.STORE]
    sql_servers = [c for c in instances if c.role is Role.TIDB]
    if not stores and not sql_servers:
        raise NoConsentError("no stores found")
    if forbidden := describe_forbidden(instances, [*stores, *sql_servers], lab.missing_permission):
        raise NoConsentError(forbidden)
    if sql_servers:
        await _require_sql_server(lab, sql_servers, writer)
    elif await _has_registered_tidb(lab):
        raise NoConsentError(_HAS_TIDB)
    else:
        is_raw = is_raw or await lab.find_scratch() is not None
        _require_raw_clients(instances, is_raw, writer)


async def preview_check(lab: Lab, instances: Sequence[InstanceFacts], request: CheckRequest) -> CheckPreview:
    """Return what a check would do, and why it must not. Changes nothing."""
    ranges = count_ranges(instances)
    consent = await request_consent(lab, instances, "check", is_raw=request.is_raw)
    if consent.through_sql:
        return replace(consent, rows=_list_sql_rows([c for c in instances if c.role is Role.TIDB], request))
    reads = "includes stale follower reads: the check is expected to fail" if request.stale_reads else "from leaders"
    rows = (
        ("clients", f"{CLIENTS}, about 100 ops/s, on registers and sets"),
        ("reads", reads),
        ("keys", f"raw keys with prefix {KEY_PREFIX}; removed afterward, even after a crash"),
        (
            "splits",
            f"regions at {KEY_PREFIX}00 to .{ranges:02}, requesting one leader per store; PD merges them later",
        ),
    )
    return replace(consent, rows=rows)


def _list_sql_rows(servers: Sequence[InstanceFacts], request: CheckRequest) -> tuple[tuple[str, str], ...]:
    names = join_words([c.service for c in servers])
    return (
        ("clients", f"{CLIENTS}, up to 100 ops/s, on registers, sets and a bank, using SQL via {names}"),
        (
            "reads",
            "registers with 1s staleness: the check is expected to fail" if request.stale_reads else "fresh",
        ),
        ("keys", f"rows in a new database {DATABASE_PREFIX}…; dropped afterward, even after a crash"),
        ("splits", "its tables into regions, requesting leaders on every store; PD merges them later"),
    )


async def _require_sql_server(lab: Lab, servers: Sequence[InstanceFacts], writer: str) -> None:
    first = servers[0]
    if not any(c.running and not c.paused for c in servers):
        raise NoConsentError(f"the {writer} requires a running TiDB, but {first.service} is {first.state_text}")
    if not await _has_registered_tidb(lab):
        raise NoConsentError(f"{first.service} has not registered with this cluster's PD")


async def _has_registered_tidb(lab: Lab) -> bool:
    """Raises NoConsentError if PD does not say."""
    for prefix in _TIDB_PREFIXES:
        key, end = (base64.b64encode(bound).decode() for bound in (prefix, prefix + b"\xff"))
        response = await lab.pd.request_any("POST", "/v3/kv/range", {"key": key, "range_end": end, "limit": 1}, api="")
        if not response.ok or "header" not in read_mapping(response.body):
            raise NoConsentError(f"failed to query PD for registered TiDB servers ({response.failure})")
        if read_list(response.body.get("kvs")):
            return True
    return False


def _require_raw_clients(instances: Sequence[InstanceFacts], is_raw: bool, writer: str) -> None:
    """go-ycsb's driver `tikv` is raw unless its properties say otherwise; those in a file cannot be read."""
    types = {c.service: read_ycsb_properties(c.command).get("tikv.type") for c in instances if c.role is Role.LOAD}
    if transactional := next((name for name, kind in types.items() if kind == "txn"), None):
        raise NoConsentError(f"{transactional} uses transactions, and RawKV writes would corrupt transactional data")
    if not is_raw and "raw" not in types.values():
        raise NoConsentError(_NOT_KNOWN_RAW_BY_WRITER[writer])
