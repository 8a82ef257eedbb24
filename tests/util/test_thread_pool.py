"""Test that hung blocking calls delay neither other calls, nor a revert, nor the exit.

`run_async` installs an executor that gives each function its own limited set of threads, named after the function.
"""

import asyncio
import subprocess
import sys
import threading

import pytest

from console.cli.running import run_async
from console.util.revert_priority import prioritize_revert
from console.util.thread_pool import MAX_THREADS_PER_FUNCTION

HUNG_COMMAND = """
import asyncio, threading
from console.util import thread_pool
from console.cli.running import run_async

async def main():
    await asyncio.wait([asyncio.create_task(asyncio.to_thread(threading.Event().wait))], timeout=0.1)

thread_pool.SHUTDOWN_TIMEOUT_S = 0.1
run_async(main())
"""


def test_hung_calls_are_bounded_and_block_only_their_own_queue() -> None:
    is_mounted = threading.Event()  # Until it is set, reads hang as on a dead NFS mount.

    def read_file(*, hangs: bool) -> bool:
        return not hangs or is_mounted.wait()

    async def run() -> None:
        hung = asyncio.gather(*(asyncio.to_thread(read_file, hangs=True) for _ in range(50)))
        await asyncio.sleep(0)
        try:
            assert sum(t.name.endswith("read_file") for t in threading.enumerate()) == MAX_THREADS_PER_FUNCTION

            # Another function still gets a thread, and so does the same function during a revert.
            with pytest.raises(ValueError, match="invalid literal"):  # The error proves that `int` ran.
                await asyncio.to_thread(int, "x")
            with prioritize_revert():
                assert await asyncio.to_thread(read_file, hangs=False)
        finally:
            is_mounted.set()
        assert await hung == [True] * 50

    run_async(asyncio.wait_for(run(), 30))


@pytest.mark.thorough
def test_a_command_exits_despite_a_hung_call() -> None:
    result = subprocess.run([sys.executable, "-c", HUNG_COMMAND], capture_output=True, timeout=120, check=False)
    assert result.returncode == 0
    assert result.stderr == b""
