"""The entry point for check and workload subprocesses: reads the config, opens the lab, and reports the state."""

import asyncio
import contextlib
import logging
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

import msgspec

from console.faults.lab import Lab
from console.faults.platform import Platform, load_platform
from console.model.platform import PlatformError
from console.storage import Database, StorageError
from console.tikv.tls import TlsError
from console.util.safe_output import clean_line

from .config import CheckConfig

MAX_ERROR_LENGTH = 400


class Work[StateT: msgspec.Struct](Protocol):
    """A consistency check or a built-in workload."""

    async def run(self, commands: asyncio.StreamReader) -> StateT:
        """Run until the command stream closes, and return the final state."""

    def stop(self) -> None:
        """Request a graceful shutdown."""


def join_errors(earlier_error: str, text: str) -> str:
    return "; ".join(filter(None, (earlier_error, clean_line(text, MAX_ERROR_LENGTH))))


def write_state(state: msgspec.Struct) -> None:
    """Write a state line to stdout. Errors are ignored, because the console may have exited."""
    with contextlib.suppress(OSError):
        os.write(sys.stdout.fileno(), msgspec.json.encode(state) + b"\n")


def run_child[ConfigT: CheckConfig](
    config_type: type[ConfigT],
    build_work: Callable[[ConfigT, Lab, Database], Work[msgspec.Struct]],
    build_failure: Callable[[ConfigT, str], msgspec.Struct],
) -> None:
    """Run one check or workload, configured by the first line of stdin.

    Args:
        build_failure: Builds the final state if the work cannot start.
    """

    async def run_config() -> msgspec.Struct:
        loop = asyncio.get_running_loop()
        commands = asyncio.StreamReader()
        await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
        config = msgspec.json.decode(await commands.readline(), type=config_type)
        try:
            async with contextlib.AsyncExitStack() as stack:
                lab = _open_lab(config)
                stack.push_async_callback(lab.disconnect)
                db = await Database.open(Path(config.database), repair=False)
                stack.push_async_callback(db.close)
                work = build_work(config, lab, db)
                loop.add_signal_handler(signal.SIGTERM, work.stop)
                return await work.run(commands)
        except (PlatformError, StorageError, TlsError) as error:
            return build_failure(config, join_errors("", str(error)))

    logging.basicConfig(format="%(asctime)s %(message)s")
    write_state(asyncio.run(run_config()))


def _open_lab(config: CheckConfig) -> Lab:
    platform: Platform[Lab] = load_platform(config.platform)
    if config.simulated_at:
        return platform.open_simulated(config.lab, config.simulated_at, config.project)
    return platform.open_lab(config.lab, config.address, config.project, config.settings)
