"""The HTTP endpoints of `watch`: `/metrics` for Prometheus, `/health` (it runs), `/ready` (the cluster answered)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from aiohttp import web
from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest

from .figures import MetricsCollector

IDLE_TIMEOUT_S = 15.0  # until a connection without requests is closed


@asynccontextmanager
async def serve_status(
    host: str, port: int, figures: MetricsCollector, extra_routes: Sequence[web.RouteDef] = ()
) -> AsyncIterator[None]:
    """Serve the endpoints while the context is open. `extra_routes`: further ones. Raises OSError if the port is in
    use."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(figures)
    ProcessCollector(registry=registry)

    async def answer_metrics(_: web.Request) -> web.Response:
        return web.Response(body=generate_latest(registry), headers={"Content-Type": "text/plain; version=0.0.4"})

    async def answer_health(_: web.Request) -> web.Response:
        return web.Response(text="ok\n")

    async def answer_ready(_: web.Request) -> web.Response:
        waiting = figures.read_view().starting
        return web.Response(status=503 if waiting else 200, text=f"waiting for {waiting}\n" if waiting else "ready\n")

    app = web.Application(client_max_size=1024)
    app.add_routes(
        [
            web.get("/metrics", answer_metrics),
            web.get("/health", answer_health),
            web.get("/ready", answer_ready),
            *extra_routes,
        ]
    )
    runner = web.AppRunner(app, access_log=None, keepalive_timeout=IDLE_TIMEOUT_S)
    await runner.setup()
    try:
        await web.TCPSite(runner, host, port).start()
        yield
    finally:
        await runner.cleanup()
