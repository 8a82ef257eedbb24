"""Runs `--check` and `--verify` commands, with a limit on concurrent processes.

A process that is blocked on a dead FUSE or NFS mount survives SIGKILL. A check therefore keeps its slot until all its
processes have exited, even after its probe has timed out or the app has been restarted.
"""

import asyncio
from collections.abc import Mapping, Sequence

from console.util.input.cpu_budget import CpuBudget

from .logs import CappedLog
from .program import Program, ProgramError, start_program

MAX_CHECKS = 10
SLOT_TIMEOUT_S = 1.0  # a check that has just timed out needs a moment to exit
OUTPUT_CPU_SHARE = 0.05  # fraction of one core for processing the output of all checks


class CheckRunner:
    def __init__(self) -> None:
        self._slots = asyncio.Semaphore(MAX_CHECKS)
        self._running: set[Program] = set()
        self._output_budget = CpuBudget(OUTPUT_CPU_SHARE)

    async def stop(self) -> None:
        """Terminate all checks, and wait a limited time for them to exit."""
        await asyncio.gather(*(check.stop() for check in self._running))

    async def start(
        self, command: Sequence[str], variables: Mapping[str, str], log: CappedLog | None = None
    ) -> Program:
        """Start a check, which the caller must terminate. Raises `ProgramError` if it cannot start."""
        try:
            async with asyncio.timeout(SLOT_TIMEOUT_S):
                await self._slots.acquire()
        except TimeoutError:
            raise ProgramError(f"{MAX_CHECKS} earlier checks are hung; probing resumes when one exits") from None
        try:
            check = await start_program(command, variables, output_budget=self._output_budget, log=log)
        except BaseException:
            self._slots.release()
            raise
        self._running.add(check)
        check.call_on_exit(self._release_slot)
        return check

    def _release_slot(self, check: Program) -> None:
        self._running.remove(check)
        self._slots.release()
