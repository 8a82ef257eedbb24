"""Test that freed buffers stop counting as resident memory, even if later allocations are still in use."""

import platform
import subprocess
import sys

import pytest

SCRIPT = """
import psutil
from console.util.own_process import keep_large_buffers_off_heap

{setup}
bytes(16_000_000)  # Freeing this raises glibc's default threshold.
before = psutil.Process().memory_info().rss
pages = [b"x" * 2_000_000 for _ in range(20)]
del pages[:-1]
print(psutil.Process().memory_info().rss - before)
"""


@pytest.mark.thorough
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="it needs glibc")
@pytest.mark.parametrize(("setup", "is_released"), [("keep_large_buffers_off_heap()", True), ("", False)])
def test_freed_buffers_are_returned_to_the_system(setup: str, is_released: bool) -> None:
    retained_bytes = int(subprocess.check_output([sys.executable, "-c", SCRIPT.format(setup=setup)], timeout=60))
    assert (retained_bytes < 10_000_000) is is_released
