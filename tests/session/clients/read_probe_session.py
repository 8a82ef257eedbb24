"""Runs a session with read probes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options


@asynccontextmanager
async def run_session(options: Options) -> AsyncIterator[Session]:
    session = await open_session(options)
    try:
        await session.start()
        yield session
    finally:
        await session.close("the test is over")
