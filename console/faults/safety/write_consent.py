"""Decides whether the console may write test data to a cluster or split its regions.

API V1 stores raw and transactional keys in one key space, and mixing them is unsupported (pingcap/kvproto,
`APIVersion`). TiKV can split a region at any stored key, and an unencoded boundary breaks transactional clients. Raw
writes therefore require a cluster that is known to be RawKV-only.

In a scratch lab, the consistency check and the built-in workload may run alongside a transactional app, because their
keys are encoded (`workloads/consistency/keys.py`). This exception does not apply to canary records, which
use go-ycsb's unencoded keys.
"""

import base64
from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct

from console.faults.api_version import USES_API_V2, uses_api_v2
from console.faults.lab import Lab
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import DATA_LABEL, InstanceFacts
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.command_line import read_ycsb_properties
from console.util.input.shapes import read_list, read_mapping

from .guard import describe_forbidden


class Writer(StrEnum):
    """The feature that requests write consent."""

    CHECK = "check"
    LOAD = "load"
    CANARY = "canary"
    SPLIT = "split"  # only splits regions, at encoded boundaries


# Key prefixes in PD's etcd. Running TiDB servers register under the first. The second exists if TiDB ever ran.
_TIDB_PREFIXES = (b"/topology/tidb/", b"/tidb/")
_HAS_TIDB = "TiDB is registered with PD, and RawKV writes would corrupt its transactional data"
_CHECK_REMEDY = "use `:check raw`, `--raw`, or `raw = true` under [safety]"
_LOAD_REMEDY = "use `:load raw`, `--raw`, or `raw = true` under [safety]"
_CONFIG_REMEDY = "set `raw = true` under [safety] in the config file"
# The `y` key shows a one-line response, so the load message starts with the remedy.
_NOT_KNOWN_RAW_BY_WRITER = {
    Writer.CHECK: f"the cluster may hold transactional data; if it is RawKV-only, {_CHECK_REMEDY}",
    Writer.LOAD: f"if the cluster is RawKV-only, {_LOAD_REMEDY}",
    Writer.CANARY: "the cluster may hold transactional data; start go-ycsb with `-p tikv.type=raw` or `txn`",
}


class WriteConsent(Struct, frozen=True):
    refusal: str  # empty if writing is allowed
    cluster_id: str  # the only cluster that the writer may write to
    through_sql: bool  # the check and the workload must use TiDB
    sql_address: str = ""  # the endpoint that they must use, if there is one
    is_transient: bool = False  # refused only because PD did not respond


class _NoConsentError(PlatformError):
    pass


def suggest_config_remedy(message: str) -> str:
    """Adapt a refusal for a command that has no `--raw` option. Other messages are returned unchanged."""
    return message.replace(_CHECK_REMEDY, _CONFIG_REMEDY).replace(_LOAD_REMEDY, _CONFIG_REMEDY)


async def request_consent(
    lab: Lab, instances: Sequence[InstanceFacts], writer: Writer, *, is_raw: bool = False, sql_address: str = ""
) -> WriteConsent:
    """Decide whether a writer may change the cluster. Changes nothing. Raises PlatformError.

    The cluster ID is read first, and the writer verifies it again, so the decision cannot apply to another cluster.

    Args:
        is_raw: The user has declared the cluster RawKV-only.
        sql_address: The user's SQL endpoint. The writer verifies that it belongs to this cluster.
    """
    cluster_id = ""
    refusal: PlatformError | None = None
    try:
        cluster_id = await request_cluster_id(lab.pd)
    except PlatformError as error:
        refusal = error
    try:
        await _require_writable(lab, instances, writer, is_raw=is_raw, sql_address=sql_address)
        if cluster_id and lab.cluster_id not in ("", cluster_id) and await lab.find_scratch() is None:
            raise _NoConsentError(f"consent was given for cluster {lab.cluster_id}, but PD now reports ID {cluster_id}")
    except _NoConsentError as error:
        refusal = error
    through_sql = bool(sql_address) or any(each.role is Role.TIDB for each in instances)
    is_transient = refusal is not None and refusal.retryable
    return WriteConsent(str(refusal or ""), cluster_id, through_sql, sql_address, is_transient=is_transient)


async def wait_for_consent(lab: Lab, writer: Writer, *, is_raw: bool = False) -> WriteConsent:
    """Do the same as `request_consent`, retrying transient failures. Raises PlatformError."""

    async def request() -> WriteConsent:
        instances = await (lab.list_reachable() if writer is Writer.CANARY else lab.list_instances())
        return await request_consent(lab, instances, writer, is_raw=is_raw)

    return await lab.wait_for("the cluster").retry(request, lambda each: each.refusal if each.is_transient else "")


async def _require_writable(
    lab: Lab, instances: Sequence[InstanceFacts], writer: Writer, *, is_raw: bool, sql_address: str
) -> None:
    stores = [each for each in instances if each.role is Role.STORE]
    sql_servers = [each for each in instances if each.role is Role.TIDB]
    if not stores and not sql_servers:
        raise _NoConsentError("no stores found")
    if forbidden := describe_forbidden(instances, [*stores, *sql_servers], lab.missing_permission):
        raise _NoConsentError(forbidden)
    if writer is Writer.SPLIT:
        return
    if sql_servers and writer is not Writer.CANARY:
        await _require_sql_server(lab, sql_servers, writer)
        return
    if sql_address:  # The TiDB servers are not visible to the platform.
        if not await _has_registered_tidb(lab):
            raise _NoConsentError(f"this cluster has no TiDB, so the SQL endpoint {sql_address} belongs to another")
        return
    if await uses_api_v2(lab, instances):
        raise _NoConsentError(f"{USES_API_V2}; use an API V1 cluster")
    if writer is Writer.CANARY and _runs_only_transactions(instances):
        return  # The records are then transactional too.
    if sql_servers:
        raise _NoConsentError(f"{sql_servers[0].service} is TiDB, and RawKV writes would corrupt its data")
    if await _has_registered_tidb(lab):
        raise _NoConsentError(_HAS_TIDB)
    may_share_lab = writer is not Writer.CANARY and await lab.find_scratch() is not None
    is_raw_lab = all(each.labels.get(DATA_LABEL) == "raw" for each in stores)
    _require_raw_clients(instances, writer, is_declared=is_raw or is_raw_lab or may_share_lab)


async def _require_sql_server(lab: Lab, servers: Sequence[InstanceFacts], writer: Writer) -> None:
    first = servers[0]
    if not any(each.running and not each.paused for each in servers):
        raise _NoConsentError(f"the {writer} requires a running TiDB, but {first.service} is {first.state_text}")
    if not await _has_registered_tidb(lab):
        raise _NoConsentError(f"{first.service} has not registered with this cluster's PD")


async def _has_registered_tidb(lab: Lab) -> bool:
    for prefix in _TIDB_PREFIXES:
        key, end = (base64.b64encode(bound).decode() for bound in (prefix, prefix + b"\xff"))
        response = await lab.pd.request_any("POST", "/v3/kv/range", {"key": key, "range_end": end, "limit": 1}, api="")
        if not response.ok or "header" not in read_mapping(response.body):
            raise _NoConsentError(
                f"failed to query PD for registered TiDB servers ({response.failure})", retryable=not response.decided
            )
        if read_list(response.body.get("kvs")):
            return True
    return False


def _read_client_type(client: InstanceFacts) -> str | None:
    """Return go-ycsb's `tikv.type` from its command line, or None. A properties file may still set it."""
    return read_ycsb_properties(client.command).get("tikv.type")


def _runs_only_transactions(instances: Sequence[InstanceFacts]) -> bool:
    return {_read_client_type(each) for each in instances if each.role is Role.LOAD and each.running} == {"txn"}


def _require_raw_clients(instances: Sequence[InstanceFacts], writer: Writer, *, is_declared: bool) -> None:
    types = {each.service: _read_client_type(each) for each in instances if each.role is Role.LOAD}
    for name, client_type in types.items():
        if client_type == "txn":
            raise _NoConsentError(f"{name} uses transactions, and RawKV writes would corrupt transactional data")
    if not is_declared and "raw" not in types.values():
        raise _NoConsentError(_NOT_KNOWN_RAW_BY_WRITER[writer])
