"""The memory that the manual asks for must pass the check, although Docker Desktop reports less than it was given."""

import re
from pathlib import Path

from console.model.labs.lab_sizing import estimate_lab_memory
from console.model.scratch import DEFAULT_STORES

REPORTED_SHARE = 7.65 / 8
PAGE = Path(__file__).parents[2] / "docs/reference/platforms.md"


def test_documented_memory_suffices() -> None:
    default_gb, sql_gb = map(
        int, re.search(r"Allocate (\d+) GB .* or (\d+) GB for a lab with TiDB", PAGE.read_text()).groups()
    )
    assert estimate_lab_memory(DEFAULT_STORES) <= REPORTED_SHARE * (default_gb << 30)
    assert (
        REPORTED_SHARE * (default_gb << 30)
        < estimate_lab_memory(DEFAULT_STORES, tidb=2)
        <= REPORTED_SHARE * (sql_gb << 30)
    )
