"""Test the counters that are read from an engine's statistics."""

from __future__ import annotations

import pytest

from console.platforms.docker.source import reduce_stats


@pytest.mark.parametrize(
    ("stats", "used"),
    [({}, 900), ({"total_inactive_file": 300, "inactive_file": 5}, 600), ({"inactive_file": 200}, 700),
     ({"inactive_file": 1000}, 900)],
    ids=["neither", "version 1", "version 2", "not a part of it"],
)  # fmt: skip
def test_memory_is_counted_without_the_page_cache(stats: dict[str, int], used: int) -> None:
    assert reduce_stats({"memory_stats": {"usage": 900, "limit": 1000, "stats": stats}})["mem"] == used
