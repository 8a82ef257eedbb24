"""Test PD of a cluster that uses TLS inside: it is reached by port-forward, with the client certificate."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from console.faults.kubernetes.kube_lab import KubeLab
from console.faults.kubernetes.preconditions import TUNNEL_RIGHTS, check_all
from console.model.component import Role
from console.model.component_health import judge_components
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.observe import probe
from console.observe.kubernetes.kube_pods import KubePods
from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings, TlsSettings
from console.sim.server import SimServer
from console.sim.wire.kubernetes.kube_server import KubeServer
from console.tikv.ports import PD_PORT
from tests.observe.conftest import pki  # noqa: F401  (a fixture)
from tests.observe.test_cluster_tls import serve_tls
from tests.pki import build_server_context

from ..faults.journal_file import kill_watchdog
from .conftest import ADDRESS, PATIENCE_S


def build_settings(pki: Path) -> Settings:  # noqa: F811
    return Settings(tls=TlsSettings(ca=str(pki / "ca.pem"), cert=str(pki / "cert.pem"), key=str(pki / "key.pem")))


@pytest_asyncio.fixture
async def lab(server: SimServer, pki: Path) -> AsyncIterator[KubeLab]:  # noqa: F811
    opened = KubeLab.create(KubePods.find(ADDRESS), build_settings(pki))
    yield opened
    await opened.disconnect()


async def find_member(lab: KubeLab) -> str:
    """Return the address of a PD member as the console asks it."""
    member = next(c for c in await lab.list_containers() if c.role is Role.PD)
    return member.build_url(PD_PORT, lab.pd.tls.scheme) or ""


def set_port(server: SimServer, port: int) -> None:
    """Let another server answer for the PD members."""

    def change(world: object) -> None:
        assert server.kube is not None
        for name in ("pd0", "pd1", "pd2"):
            server.kube.state.find_container(name).ports[2379] = port  # type: ignore[union-attr]

    server.call(change)


async def test_a_member_that_wants_a_client_certificate_answers(
    lab: KubeLab,
    server: SimServer,
    pki: Path,  # noqa: F811
) -> None:
    url = await find_member(lab)
    async with serve_tls(pki, mutual=True) as port:
        set_port(server, port)
        assert (await probe.get(url, "/x", 10.0, lab.pd.tls))["status"] == 200
        assert (await lab.pd.ask_any("GET", "/x")).body == {}


async def test_a_closed_port_hangs_up(lab: KubeLab, server: SimServer) -> None:
    url = await find_member(lab)
    set_port(server, 1)
    answer = await probe.get(url, "/x", 10.0, lab.pd.tls)
    assert answer["error"] not in (None, "ReadTimeout", "ConnectTimeout"), answer


async def start_tls_front(pki: Path, port: int) -> asyncio.Server:  # noqa: F811
    """Serve a plain port over TLS, to clients with a certificate."""
    context = build_server_context(pki)

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while piece := await reader.read(65536):
                writer.write(piece)
                await writer.drain()
        writer.close()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        behind, to_behind = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(copy(reader, to_behind), copy(behind, writer))

    return await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)


async def test_the_console_sees_such_a_cluster_and_gives_pd_orders(
    server: SimServer,
    pki: Path,  # noqa: F811
    tmp_path: Path,
) -> None:
    assert server.kube is not None
    fronts = []
    for name in ("pd0", "pd1", "pd2", "tikv0", "tikv1", "tikv2"):
        container = server.kube.state.find_container(name)
        assert container is not None
        for port, local in [*container.ports.items()]:
            fronts.append(await start_tls_front(pki, local))
            container.ports[port] = fronts[-1].sockets[0].getsockname()[1]
    session = await open_session(Options(docker_host=ADDRESS, home=tmp_path, settings=build_settings(pki)))
    try:
        await session.start()

        def count_well() -> list[int]:
            return [sum(h.well for h in judge_components(session.view().cluster, r)) for r in (Role.PD, Role.STORE)]

        assert await session.wait_until(lambda: count_well() == [3, 3], PATIENCE_S), session.view().cluster
        done = await session.operations.inject(InjectionRequest("eviction", "tikv1"))
        assert not isinstance(done, Refusal), done
        (result,) = await session.operations.revert_all("enough", disarm=False)
        assert result.outcome is Outcome.COMPLETE, result
    finally:
        await session.close("the test is over")
        kill_watchdog(tmp_path / "console.db")
        for front in fronts:
            front.close()


@pytest.mark.parametrize("right", TUNNEL_RIGHTS, ids=lambda r: r.verb)
async def test_the_right_to_it_is_asked_for(lab: KubeLab, server: SimServer, kube: KubeServer, right: object) -> None:
    server.call(lambda _: kube.denied.add(f"{right.verb} {right.resource}"))  # type: ignore[attr-defined]
    (missing,) = [p for p in await check_all(lab) if p.name == "rights"]
    assert f"resources: [pods/portforward], verbs: [{right.verb}]" in missing.remedy  # type: ignore[attr-defined]
