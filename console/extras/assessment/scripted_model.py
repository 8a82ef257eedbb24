"""A mock model with scripted answers, served over the real API protocol for end-to-end testing."""

import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from console.sim.wire.anthropic.server import ModelEndpoint

ScriptedAnswer = Callable[[dict[str, Any]], str]
_FACT_PATTERN = re.compile(
    r"^\[(?P<id>S\d+)\] \([^\n]*?\) (?P<text>.*?)(?=^\[S\d+\] \(|^SAID BEFORE|^FILE |^</|\Z)", re.M | re.S
)


@asynccontextmanager
async def serve_model(says: ScriptedAnswer) -> AsyncIterator[str]:
    """Serve the mock model for the duration of the context, and yield its URL."""
    endpoint = ModelEndpoint(pace_s=0, write_text=says)
    runner = web.ServerRunner(web.Server(endpoint.handle))
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


def answer_from_facts(request: dict[str, Any]) -> str:
    """Answer by repeating every fact in the prompt with its citation."""
    return "\n\n".join(f"[{m['id']}] {m['text'].strip()}" for m in _FACT_PATTERN.finditer(_read_prompt(request)))


def _read_prompt(request: dict[str, Any]) -> str:
    return str(request["messages"][-1]["content"])
