"""Test the counters that are read from an engine's statistics."""

import pytest

from console.platforms.docker.source import reduce_stats


@pytest.mark.parametrize(
    ("stats", "used"),
    [
        pytest.param({}, 900, id="cache not reported"),
        pytest.param({"total_inactive_file": 300, "inactive_file": 5}, 900 - 300, id="cgroup v1 uses the total"),
        pytest.param({"inactive_file": 200}, 900 - 200, id="cgroup v2"),
        pytest.param({"inactive_file": 1000}, 900, id="cache larger than the usage is ignored"),
    ],
)
def test_memory_is_counted_without_the_page_cache(stats: dict[str, int], used: int) -> None:
    assert reduce_stats({"memory_stats": {"usage": 900, "limit": 1000, "stats": stats}})["mem"] == used
