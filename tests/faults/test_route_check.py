"""Test that `doctor` names each port that faults need and that this host cannot reach."""

import socket

import pytest

from console.faults import route_check
from console.model.component import Role
from console.monitor.observe.instance_facts import InstanceFacts


def describe(name: str, role: Role, listener: socket.socket, **fields: object) -> InstanceFacts:
    return InstanceFacts(name, name, name, role, "lab", published={role.health_port: listener.getsockname()}, **fields)


async def test_open_ports_pass_and_stopped_servers_are_skipped() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        servers = [describe("pd0", Role.PD, listening), describe("tikv0", Role.STORE, closed, running=False)]
        (check,) = await route_check.check_routes(servers)
    assert check.ok


@pytest.mark.parametrize(("role", "ok"), [(Role.STORE, False), (Role.PD, False), (Role.TIDB, None)])
async def test_refused_port_is_named(role: Role, ok: bool | None) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        (check,) = await route_check.check_routes([describe("server0", role, closed)])
        assert f"server0 is running, but 127.0.0.1:{closed.getsockname()[1]} refuses connections" in check.message
    assert check.ok is ok


async def test_dropped_connection_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """Linux drops connection requests once the accept queue is full."""
    monkeypatch.setattr(route_check, "CONNECT_TIMEOUT_S", 0.1)
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        (check,) = await route_check.check_routes([describe("tikv0", Role.STORE, full)])
    assert (check.ok, "times out" in check.message) == (False, True)


async def test_unpublished_status_port_is_named_with_a_fix() -> None:
    server = InstanceFacts("tidb0", "tidb0", "tidb0", Role.TIDB, "lab", published={"4000/tcp": ("127.0.0.1", 4000)})
    (check,) = await route_check.check_routes([server])
    assert check.ok is None
    assert "does not publish port 10080, so its status port cannot be probed" in check.message
    assert check.remedy
