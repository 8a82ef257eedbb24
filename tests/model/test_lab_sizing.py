"""Test that the lab's defaults fit official releases and yield to the user's settings."""

import random
import tomllib

import pytest

from console.model.labs.lab_sizing import IDLE_STORE_BYTES, MemoryBudget
from console.model.scratch import ScratchSpec
from console.util.quantity import parse_size


def read_config(server, *settings, host_bytes=0):
    return tomllib.loads(ScratchSpec(settings=settings).format_config(server, MemoryBudget(host_bytes=host_bytes)))


def test_an_idle_release_stays_below_the_high_water_mark():
    # The mark is 90% of the limit. An official TiKV release uses almost 2 GiB when idle.
    assert 0.9 * parse_size(read_config("tikv0")["memory-usage-limit"]) > IDLE_STORE_BYTES


def test_valid_memory_settings_stay_valid_with_the_defaults():
    """The user sets any subset of three consistent sizes, and the lab's defaults fill in the rest.

    The caches must still fit in `memory-usage-limit`, which must fit in the host's memory and the store's hard limit.
    """
    rng = random.Random(1)
    for _ in range(200):
        cache, buffers = (int(2 ** rng.uniform(3, 13)) for _ in range(2))  # 8 MB to 8 GB
        sizes = {
            "storage.block-cache.capacity": cache,
            "rocksdb.write-buffer-limit": buffers,
            "memory-usage-limit": cache + buffers + 8,
        }
        chosen = {key: f"{size}MB" for key, size in sizes.items() if rng.random() < 0.5}
        host_bytes = (cache + buffers + rng.randrange(8, 9000)) * 2**20  # always enough for the sizes above

        config = read_config("tikv0", *(f"{k}={v}" for k, v in chosen.items()), host_bytes=host_bytes)

        caches = parse_size(config["storage"]["block-cache"]["capacity"])
        caches += parse_size(config["rocksdb"].get("write-buffer-limit", "0"))
        available = min(host_bytes, MemoryBudget(host_bytes=host_bytes).compute_store_limit(chosen))
        assert caches <= parse_size(config["memory-usage-limit"]) <= available, chosen


@pytest.mark.parametrize(
    ("server", "setting", "dropped"),
    [
        # The lab's high ratio of 0.98 would exceed the low ratio.
        ("pd0", "pd:schedule.low-space-ratio=0.8", "schedule.high-space-ratio"),
        # The lab's size of 0 would keep merging disabled.
        ("pd0", "pd:schedule.max-merge-region-keys=5", "schedule.max-merge-region-size"),
        # TiKV ignores per-CF sizes if the shared capacity is set.
        ("tikv0", "rocksdb.defaultcf.block-cache-size=1GB", "storage.block-cache.capacity"),
        # In these two cases, TiKV sizes its caches from the host's memory and derives a matching limit.
        ("tikv0", "storage.block-cache.capacity=45%", "memory-usage-limit"),
        ("tikv0", "storage.engine=partitioned-raft-kv", "memory-usage-limit"),
    ],
)
def test_a_conflicting_default_is_dropped(server, setting, dropped):
    assert dropped in ScratchSpec().list_defaults(server)
    assert dropped not in ScratchSpec(settings=(setting,)).list_defaults(server)
