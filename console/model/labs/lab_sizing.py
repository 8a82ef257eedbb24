"""Memory sizing and default settings for lab servers.

An official TiKV release decompresses its debug sections at startup and keeps them resident, so an idle store uses about
1.9 GB (docs/reference/platforms.md). The defaults leave room for that, and adapt to the user's settings.
"""

from collections.abc import Mapping

from msgspec import Struct

from console.util.quantity import parse_size

IDLE_STORE_BYTES = 2 << 30
SHARED_BYTES = 1 << 30  # three PD members, the workload and the operating system
STORE_LIMIT_BYTES = 4 << 30
IDLE_TIDB_BYTES = 512 << 20
TIDB_LIMIT_BYTES = 4 << 30
BLOCK_CACHE_BYTES = 128 << 20
USAGE_RATIO = 0.75  # TiKV's default ratio of `memory-usage-limit` to the available memory
USAGE_KEY = "memory-usage-limit"
CACHE_KEY = "storage.block-cache.capacity"
OPEN_FILES_KEYS = ("rocksdb.max-open-files", "raftdb.max-open-files")
_WRITE_BUFFER_KEY = "rocksdb.write-buffer-limit"
_LEGACY_CACHE_SUFFIX = "cf.block-cache-size"  # TiKV adds these up only if `CACHE_KEY` is unset
_MERGE_KEYS = ("schedule.max-merge-region-size", "schedule.max-merge-region-keys")
_HIGH_SPACE_RATIO = 0.98
Settings = Mapping[str, object]


class MemoryBudget(Struct, frozen=True):
    store_bytes: int = STORE_LIMIT_BYTES  # the limit of one store with default settings
    host_bytes: int = 0  # of the host or the Docker engine; 0 if unknown
    tidb_bytes: int = TIDB_LIMIT_BYTES  # the limit of one TiDB server

    def compute_usage_limit(self, chosen: Settings) -> int:
        """Return `memory-usage-limit` for a store. TiKV rejects a value above the host's memory."""
        if explicit := _read_size(chosen, USAGE_KEY):
            return explicit
        wanted = int(self.store_bytes * USAGE_RATIO) + sum_cache_sizes(chosen)
        return min(wanted, self.host_bytes or wanted)

    def compute_store_limit(self, chosen: Settings) -> int:
        """Return the hard memory limit for a store with the user's settings."""
        return max(self.store_bytes, int(self.compute_usage_limit(chosen) / USAGE_RATIO))


DEFAULT_BUDGET = MemoryBudget()


def estimate_lab_memory(stores: int, store_bytes: int = IDLE_STORE_BYTES, *, tidb: int = 0) -> int:
    """Return the memory that an idle lab needs, by default with official releases."""
    return stores * store_bytes + tidb * IDLE_TIDB_BYTES + SHARED_BYTES


def format_megabytes(size_bytes: float) -> str:
    """Format a size for a TiKV config file, where `MB` means MiB."""
    return f"{int(size_bytes) >> 20}MB"


def sum_cache_sizes(chosen: Settings) -> int:
    """Return the bytes that the user's settings assign to the block cache and the write buffers."""
    legacy_bytes = sum(_read_size(chosen, key) for key in chosen if key.endswith(_LEGACY_CACHE_SUFFIX))
    return (_read_size(chosen, CACHE_KEY) or legacy_bytes) + _read_size(chosen, _WRITE_BUFFER_KEY)


def build_store_defaults(chosen: Settings, budget: MemoryBudget) -> dict[str, object]:
    """Return the lab's TiKV defaults, adjusted so that they do not conflict with the user's settings."""
    usage_bytes = budget.compute_usage_limit(chosen)
    spare_bytes = max(0, usage_bytes - _read_size(chosen, _WRITE_BUFFER_KEY))
    defaults: dict[str, object] = {
        USAGE_KEY: format_megabytes(usage_bytes),
        CACHE_KEY: format_megabytes(min(BLOCK_CACHE_BYTES, spare_bytes // 2)),
        "storage.reserve-space": "0MB",
        "storage.reserve-raft-space": "0MB",
        **dict.fromkeys(OPEN_FILES_KEYS, 256),
    }
    if any(key.endswith(_LEGACY_CACHE_SUFFIX) for key in chosen):
        del defaults[CACHE_KEY]
    # In both cases TiKV sizes its caches from the host's memory, and derives a matching limit.
    is_relative = str(chosen.get(CACHE_KEY)).endswith("%")
    if is_relative or chosen.get("storage.engine", "raft-kv") != "raft-kv":
        del defaults[USAGE_KEY]
    return defaults


def build_member_defaults(chosen: Settings, replicas: int) -> dict[str, object]:
    """Return the lab's PD defaults, without those that conflict with the user's settings."""
    # The lab shares its disk with the host, and PD places no replicas on a store that is low on space.
    defaults: dict[str, object] = {"replication.max-replicas": replicas, "schedule.low-space-ratio": 0.99}
    low_ratio = chosen.get("schedule.low-space-ratio")
    if not isinstance(low_ratio, int | float) or low_ratio > _HIGH_SPACE_RATIO:
        defaults["schedule.high-space-ratio"] = _HIGH_SPACE_RATIO
    if chosen.keys().isdisjoint(_MERGE_KEYS):  # PD would merge the lab's empty regions.
        defaults |= dict.fromkeys(_MERGE_KEYS, 0)
    return defaults


def build_tidb_defaults() -> dict[str, object]:
    """Return the lab's TiDB defaults. The stock defaults would leave a socket and a directory in /tmp."""
    return {
        "enable-telemetry": False,
        "socket": "",
        "tmp-storage-path": "tmp",  # relative to the working directory
        "tikv-client.copr-cache.capacity-mb": 64.0,
    }


def _read_size(chosen: Settings, key: str) -> int:
    return int(min(parse_size(str(chosen.get(key))) or 0, 1 << 60))
