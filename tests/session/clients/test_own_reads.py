"""Test read probes over real sockets: when they run, and that they neither write nor count as workload.

In each round, the console reads from the stores and requests a timestamp (TSO) from PD. The simulator has 3 stores.
"""

from pathlib import Path

import pytest

from console.model.cluster import Cluster
from console.session.clients.own_reads import NOT_ALLOWED, TURNED_OFF
from console.session.live import Session
from console.session.options import Options
from console.settings import ObserveSettings, Settings
from console.sim.physics.store.numbers import STATUS_PORT, STORE_PORT
from console.sim.physics.world import World
from console.sim.server import SimServer
from tests.monitor.observe.conftest import pki  # noqa: F401  (a fixture)
from tests.platforms.kubernetes.conftest import ADDRESS, TIMEOUT_S
from tests.platforms.kubernetes.settings import build_settings
from tests.support.pki import build_server_context

from .read_probe_session import run_session

pytestmark = pytest.mark.thorough


def is_read_stalled(cluster: Cluster) -> bool | None:
    """Return None if there is no recent probe round."""
    latest = cluster.reads.find_present_round(cluster.t)
    return None if latest is None else latest.is_stall


def is_tso_stalled(cluster: Cluster) -> bool | None:
    """Return None if no recent round requested a timestamp."""
    latest = cluster.reads.find_present_round(cluster.t)
    return None if latest is None or latest.timestamp_waited_s is None else latest.is_timestamp_stall


async def wait_for_healthy_round(session: Session) -> bool:
    return await session.wait_until(lambda: is_read_stalled(session.view().cluster) is False, TIMEOUT_S)


async def wait_for_timestamp(session: Session) -> bool:
    return await session.wait_until(lambda: is_tso_stalled(session.view().cluster) is False, TIMEOUT_S)


async def wait_for_pause(session: Session, reason: str) -> bool:
    """Wait until the read probes are suspended for this reason."""
    return await session.wait_until(lambda: session.view().cluster.reads.pause_reason == reason, TIMEOUT_S)


async def pause_instance(session: Session, name: str) -> None:
    """Pause a container directly, without an injection."""
    container_id = session.view().cluster.instances[name].id
    await session.operations.actor.lab.find_control("").pause(container_id)


async def test_read_probes_run_by_default_and_detect_paused_store(tmp_path: Path) -> None:
    with SimServer(speed=1.0, warmup=30.0) as server:
        async with run_session(Options(address=server.addresses.docker_host, home=tmp_path)) as session:
            assert await wait_for_healthy_round(session)
            assert len({read.store for read in session.view().cluster.reads.rounds[-1].served}) == 3

            await pause_instance(session, "tikv1")
            assert await session.wait_until(lambda: bool(is_read_stalled(session.view().cluster)), TIMEOUT_S)
            cluster = session.view().cluster
            assert set(cluster.reads.rounds[-1].stalled) == {cluster.stores["tikv1"].pd.id}
        assert server.call(lambda world: world.raw.committed) == {}  # nothing was written


@pytest.mark.parametrize(
    ("options", "reason"),
    [({"read_only": True}, NOT_ALLOWED), ({"settings": Settings(observe=ObserveSettings(reads="off"))}, TURNED_OFF)],
    ids=["read-only session", "disabled in the settings"],
)
async def test_read_probes_are_opt_in_where_faults_are_not_allowed(tmp_path: Path, options: dict, reason: str) -> None:
    with SimServer(speed=4.0, warmup=30.0) as server:
        async with run_session(Options(address=server.addresses.docker_host, home=tmp_path, **options)) as session:
            assert await wait_for_pause(session, reason)
            # Reads wake hibernated regions, which is why they are opt-in. None has been woken.
            assert server.call(lambda world: {region.awake_until for region in world.raft.regions.values()}) == {0.0}
            assert session.set_own_reads(is_wanted=True) == "read probes on"
            assert await wait_for_healthy_round(session)

            session.set_own_reads(is_wanted=False)
            assert await wait_for_pause(session, TURNED_OFF)


async def test_read_probes_reach_tls_pods(pki: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    with SimServer(speed=2.0, warmup=30.0, kube=True, tls=build_server_context(pki)) as server:
        monkeypatch.setenv("KUBECONFIG", server.addresses.kubeconfig)
        async with run_session(Options(address=ADDRESS, home=tmp_path, settings=build_settings(pki))) as session:
            assert await wait_for_healthy_round(session)
            assert await wait_for_timestamp(session)


@pytest.mark.longest
async def test_tso_stalls_until_paused_pd_leader_is_replaced(tmp_path: Path) -> None:
    with SimServer(speed=2.0, warmup=30.0) as server:
        async with run_session(Options(address=server.addresses.docker_host, home=tmp_path)) as session:
            assert await wait_for_timestamp(session)
            assert await session.wait_until(lambda: session.view().cluster.leader is not None, TIMEOUT_S)

            await pause_instance(session, session.view().cluster.leader)
            assert await session.wait_until(lambda: bool(is_tso_stalled(session.view().cluster)), TIMEOUT_S)
            # The old leader stays paused, so the next timestamp comes from its successor.
            assert await wait_for_timestamp(session)


def advertise_published_ports(world: World) -> None:
    """Let PD list each store at its loopback ports, since a simulated store's name has no address on this machine."""
    for store_id, meta in world.pd.stores.metas.items():
        ports = world.stores[store_id].container.ports
        meta.address = f"127.0.0.1:{ports[STORE_PORT]}"
        meta.status_address = f"127.0.0.1:{ports[STATUS_PORT]}"


async def test_tso_is_probed_in_pd_only_session(tmp_path: Path) -> None:
    settings = Settings(observe=ObserveSettings(reads="on"))
    with SimServer(speed=2.0, warmup=30.0) as server:
        server.call(advertise_published_ports)
        options = Options(pd=tuple(server.addresses.pd.values()), home=tmp_path, settings=settings)
        async with run_session(options) as session:
            assert await wait_for_timestamp(session)
