"""Test that a read-only console sends only the requests that the manual lists, when healthy and during incidents."""

import re
from fnmatch import fnmatchcase
from pathlib import Path
from unittest.mock import Mock

import grpclib.client
import pytest
from aiohttp import web

from console.model.sql.sql_evidence import InspectionTopic
from console.session.options import Options
from console.session.simulation.sql_evaluation import run_sql_outage
from console.sim import sql_driver
from console.sim.evaluate.sql_outages import OutsideClient
from console.sim.server import SimServer
from console.tidb.sql_inspection import inspect_sessions
from console.util.virtual_time import run_in_virtual_time
from tests.platforms.kubernetes.conftest import ADDRESS, TIMEOUT_S

from .clients.read_probe_session import run_session

MANUAL = Path(__file__).parents[2] / "docs" / "reference" / "security.md"
PATH_PREFIX = re.compile(r"^/v1\.[0-9]+|^/api/v1/namespaces/[^/]+/pods/[^/]+/proxy")
SIGKILL_EXIT_CODE = 137
TLS_HANDSHAKE = "UNKNOWN /"  # aiohttp cannot parse it. The console tries one if its first request times out.


def list_documented(pattern: str) -> set[str]:
    """Return the code spans in the manual's table that match the pattern."""
    section = MANUAL.read_text().partition("## Requests of a read-only console")[2].partition("\n## ")[0]
    table = "\n".join(line for line in section.splitlines() if line.startswith("|"))
    return set(re.findall(f"`({pattern})`", table))


def list_undocumented(requests: set[str]) -> list[str]:
    patterns = list_documented("[A-Z]+ /[^`]*")
    return sorted(request for request in requests if not any(fnmatchcase(request, each) for each in patterns))


@pytest.fixture
def requests(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The HTTP requests that any simulated server has received, without Docker's API version or a pod proxy's path."""
    received = set()
    initialize = web.BaseRequest.__init__

    def record(request: web.BaseRequest, *args, **kwargs) -> None:
        initialize(request, *args, **kwargs)
        received.add(f"{request.method} {PATH_PREFIX.sub('', request.path)}")

    monkeypatch.setattr(web.BaseRequest, "__init__", record)
    return received


def test_table_does_not_cover_writes() -> None:
    writes = {"POST /pd/api/v1/config", "POST /v3/kv/put", "POST /containers/1/exec", "DELETE /api/v1/namespaces/a"}
    assert list_undocumented(writes | {"GET /pd/api/v1/stores"}) == sorted(writes)


@pytest.mark.thorough
@pytest.mark.parametrize("platform", ["docker", "kubernetes", "pd"])
async def test_http_requests_are_documented(platform: str, requests: set[str], tmp_path: Path, monkeypatch) -> None:
    open_channel = Mock(side_effect=AssertionError("a read-only console sends no gRPC requests"))
    monkeypatch.setattr(grpclib.client.Channel, "__init__", open_channel)
    cluster = {"kube": True} if platform == "kubernetes" else {"tidb": 2}
    with SimServer(seed=3, speed=5.0, warmup=30.0, **cluster) as server:
        monkeypatch.setenv("KUBECONFIG", server.addresses.kubeconfig)
        target = {
            "docker": {"address": server.addresses.docker_host},
            "kubernetes": {"address": ADDRESS},
            "pd": {"pd": tuple(server.addresses.pd.values())},
        }[platform]
        async with run_session(Options(home=tmp_path, read_only=True, **target)) as session:
            assert await session.wait_until(lambda: bool(session.cluster.stores) and session.now() > 3, TIMEOUT_S)
            server.call(lambda world: world.crash(world.find_container("tikv1"), SIGKILL_EXIT_CODE))
            assert await session.wait_until(lambda: bool(session.diagnosed) and session.now() > 6, TIMEOUT_S)

    assert "GET /pd/api/v1/stores" in requests
    assert list_undocumented(requests - {TLS_HANDSHAKE}) == []
    open_channel.assert_not_called()


@pytest.mark.thorough
def test_sql_statements_are_documented(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A blocking transaction calls for every query."""
    clients = set()
    statements = set()
    connect = OutsideClient.connect
    execute = sql_driver.SimulatedConnection.execute

    async def connect_client(client):
        connection = await connect(client)
        clients.add(connection)
        return connection

    async def record(connection, text, values=None):
        if connection not in clients:
            statements.add(text)
        await execute(connection, text, values)

    monkeypatch.setattr(OutsideClient, "connect", connect_client)
    monkeypatch.setattr(sql_driver.SimulatedConnection, "execute", record)
    run_in_virtual_time(run_sql_outage("blocking transaction", seed=1, home=tmp_path))

    async def list_running(text, *_values):  # The simulator lists no running statements, so none was looked up.
        statements.add(text)
        return [("ab" * 32, "app", 4, 9)] if "digest, user" in text else []

    run_in_virtual_time(inspect_sessions(Mock(execute=list_running), [InspectionTopic.STATEMENTS]))

    assert all(text.startswith("SELECT ") and "FOR UPDATE" not in text for text in statements - {"SHOW GRANTS"})
    sources = set(re.findall(r"\b(?:FROM|JOIN) (?!\()(\S+)", " ".join(statements)))
    assert sources == {f"information_schema.{table}" for table in list_documented("[a-z]+(?:_[a-z]+)+|processlist")}
