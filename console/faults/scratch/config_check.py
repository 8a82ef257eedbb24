"""Finds settings that a server would silently ignore."""

import logging
import re

from console.model.platform import PlatformError
from console.model.scratch import MEMBER_NAMES, get_kind
from console.tikv.address import PD_API
from console.tikv.pd_client import PdClient
from console.util.formatting import join_words
from console.util.input.shapes import read_mapping

from .host import ProgressListener, ScratchHost
from .record import ScratchRecord

LOG = logging.getLogger(__name__)
CONFIG_DEADLINE_S = 10.0
MAX_NAMED_KEYS = 20
_REJECTED_KEYS = re.compile(r"(?:unknown configuration options|contains undefined item): ([\w.?, -]+)")
_INVALID = re.compile(r"failed to validate config|invalid configuration")
_PARSED = re.compile(r"config check successful|deprecated")  # PD prints its warnings instead of the success line
# TiKV's `--config-check` accepts any key in these tables (`serde(flatten)`), so it cannot detect a typo there.
_UNCHECKED_TABLES = ("raftstore.", "raft-engine.")
# Valid or retired raftstore keys that `/config` omits (components/raftstore/src/store/config.rs).
_HIDDEN_RAFTSTORE_KEYS = frozenset((
    "check-peers-availability-interval", "check-request-snapshot-interval", "check-then-compact-force-bottommost-level",
    "check-then-compact-top-n", "clean-stale-peer-delay", "compaction-filter-enabled",
    "enable-partitioned-raft-kv-compatible-learner", "inspect-network-interval", "raft-msg-flush-interval",
    "raft-reject-transfer-leader-duration", "region-compact-check-interval", "region-compact-check-step",
    "region-compact-min-redundant-rows", "region-compact-min-tombstones", "region-compact-redundant-rows-percent",
    "region-compact-tombstones-percent", "region-max-size", "region-split-size", "sync-log",
))  # fmt: skip


async def check_settings(host: ScratchHost, record: ScratchRecord, pd: PdClient, emit: ProgressListener) -> None:
    """Raise PlatformError if any configured setting is unknown to its server.

    `/config` omits aliases and deprecated keys, so keys missing from it are checked with `--config-check`. TiDB is the
    exception, because its `/config` lists all keys.
    """
    seen: set[tuple[str, str]] = set()
    unknown: list[str] = []
    unlisted: list[str] = []
    for server in record.spec.server_names:
        kind = get_kind(server)
        keys = [key for key in await _list_unlisted_keys(record, pd, server) if (kind, key) not in seen]
        output = await host.run_config_check(record, server) if keys and kind != "tidb" else ""
        for key in keys:
            seen.add((kind, key))
            (unlisted if is_accepted(key, output) else unknown).append(f"{server}:{key}")
    if unknown:
        raise PlatformError(f"unknown setting {join_words(unknown[:MAX_NAMED_KEYS])}; correct or remove it")
    if unlisted:
        emit(
            f"note: accepted, but not listed in /config (renamed or deprecated): {', '.join(unlisted[:MAX_NAMED_KEYS])}"
        )


async def find_config_error(host: ScratchHost, record: ScratchRecord, server: str) -> str:
    """Return the output of a server's `--config-check` if it rejects a value, or else an empty string."""
    try:
        output = await host.run_config_check(record, server)
    except PlatformError as error:  # Do not mask the startup failure that the caller is reporting.
        LOG.warning("config check of %s failed: %s", server, error)
        return ""
    return output if _INVALID.search(output) else ""


def is_accepted(key: str, output: str) -> bool:
    """Return whether the output of `--config-check` shows that the server knows a key."""
    if key.startswith(_UNCHECKED_TABLES):
        return key.removeprefix("raftstore.") in _HIDDEN_RAFTSTORE_KEYS
    match = _REJECTED_KEYS.search(output)
    if match is None:
        return _PARSED.search(output) is not None
    # TiKV names only the table if the whole table is unknown, and writes `?` for an optional level.
    rejected = (name.strip().replace(".?", "") for name in match[1].split(","))
    return not any(f"{key}.".startswith(f"{name}.") for name in rejected)


async def _list_unlisted_keys(record: ScratchRecord, pd: PdClient, server: str) -> list[str]:
    chosen = record.spec.list_chosen(server)
    if not chosen:
        return []
    if server in MEMBER_NAMES:
        url = f"{record.pd_urls[server]}{PD_API}/config"
    else:
        url = f"http://127.0.0.1:{record.ports[server].second}/config?full=true"
    response = await pd.request_member(server, url, "GET", "", deadline_s=CONFIG_DEADLINE_S)
    return [key for key in chosen if not _has_key(response.body, key)]


def _has_key(config: object, key: str) -> bool:
    for part in key.split("."):
        table = read_mapping(config)
        if part not in table:
            return False
        config = table[part]
    return True
