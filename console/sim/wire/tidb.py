"""A TiDB server's HTTP status port: `/status` and `/metrics`."""

from aiohttp import web

from console.sim.physics.network.fabric import draw_wire_delay
from console.sim.physics.sql.server import SQL_STATUS_PORT, TidbServer

from .clock import SimClock
from .http import TEXT_TYPE, MetricsPage, WireResponse, answer_not_found, build_pretty_response, build_response
from .listener import PortListener

VERSION = "8.0.11-TiDB-v8.5.5"


class TidbStatusPort:
    def __init__(self, clock: SimClock, server: TidbServer) -> None:
        self._clock = clock
        self._kernel = clock.world.kernel
        self._server = server

    async def handle(self, listener: PortListener, request: web.BaseRequest) -> web.StreamResponse:
        """Handle an HTTP request, applying the simulated network delay and the port state."""
        container = self._server.container
        path = self._clock.world.fabric.find_path(None, container, SQL_STATUS_PORT)
        await self._clock.sleep(draw_wire_delay(path, self._kernel.chance("wire")))
        await listener.wait_until_open(request.transport)
        self._clock.sync()
        return build_response(self.answer_request(request.path), container.read_clock(self._kernel))

    def answer_request(self, path: str) -> WireResponse:
        """Return the response, without any delay."""
        if path == "/status":
            return build_pretty_response({"version": VERSION})
        if path == "/metrics":
            return WireResponse(200, self._render_metrics().encode(), TEXT_TYPE)
        return answer_not_found()

    def _render_metrics(self) -> str:
        counters = self._server.counters
        failed = counters.errors.total()
        sets = counters.set_statements
        page = MetricsPage()
        page.add_sample(
            "process_start_time_seconds", int(self._kernel.get_wall_time(self._server.container.started_at))
        )
        for code, count in counters.errors.items():
            page.add_sample("tidb_server_execute_error_total", count, {"type": f"{code.error_class}:{code.number}"})
        page.add_sample("tidb_server_handle_query_duration_seconds_sum", round(counters.seconds, 3))
        page.add_sample("tidb_server_handle_query_duration_seconds_count", counters.statements - sets)
        page.add_sample("tidb_server_handle_query_duration_seconds_count", sets, {"sql_type": "Set"})
        page.add_sample("tidb_executor_statement_total", sets, {"type": "Set"})
        page.add_sample("tidb_server_query_total", failed, {"result": "Error", "type": "Query"})
        page.add_sample("tidb_server_query_total", counters.statements - failed, {"result": "OK", "type": "Query"})
        page.add_sample("tidb_server_handshake_error_total", counters.failed_logins)
        page.add_sample("tidb_server_tokens", counters.in_flight)
        page.add_sample("tidb_server_connections", counters.count_connections())
        page.add_sample("resource_manager_client_request_success_sum", counters.throttled_s, {"name": "default"})
        page.add_sample(
            "tidb_tikvclient_lock_resolver_actions_total", int(counters.lock_wait_s), {"type": "not_expired"}
        )
        for store, count in counters.store_requests.items():
            page.add_sample("tidb_tikvclient_request_seconds_count", count, {"scope": "false", "store": str(store)})
        return page.render()
