"""Test the pod watch: reconnection, expired resource versions and recreated pods.

`server` is the simulator, and `server.call` runs a function in its thread. `kube` is the simulated Kubernetes API
server, and `session` monitors it. pd0 and tikv0 run on node1 in zone-a, pd1 and tikv1 on node2 in zone-b, and so on.
"""

import asyncio
from unittest import mock

import pytest

from console.model.fault import InjectionRequest, Refusal
from console.platforms.kubernetes import source as pod_source
from console.platforms.kubernetes.namespace import KubePods
from console.platforms.kubernetes.pods import parse_pod
from console.session.live import Session
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer

from .conftest import ADDRESS, TIMEOUT_S


@pytest.mark.thorough
async def test_pods_have_the_names_and_nodes_that_pd_and_kubernetes_use(session: Session) -> None:
    assert await session.wait_until(lambda: len(session.view().cluster.stores) == 3, TIMEOUT_S)
    cluster = session.view().cluster
    assert sorted(cluster.stores) == ["tikv0", "tikv1", "tikv2"]
    assert {instance.host for instance in cluster.instances.values()} == {"node1", "node2", "node3"}


@pytest.mark.thorough
async def test_expired_watch_is_restarted(session: Session, server: SimServer, kube: KubeServer) -> None:
    def expire_watches() -> None:
        """Overflow the change history and end all watches, so that their resource versions expire."""
        for _ in range(kube.state.changes.maxlen or 0):
            kube.state.put("podchaos", {"metadata": {"name": "busy"}, "spec": {}, "status": {}})
        kube.lists.end_watches()

    server.call(lambda _: expire_watches())
    server.call(lambda world: world.calls.kill(world.find_container("tikv2")))
    assert await session.wait_until(lambda: any("tikv2 exited" in e.text for e in session.timeline.events), TIMEOUT_S)


@pytest.mark.thorough
async def test_recreated_pod_is_another_instance(session: Session) -> None:
    """On Kubernetes, `stop` deletes the pod. Its controller creates one with the same name and a new UID."""
    before = session.view().cluster.instances["tikv0"].id
    injections = await session.operations.inject(InjectionRequest("stop", "tikv0", params={"grace": 1}))
    assert not isinstance(injections, Refusal), injections

    def is_new_pod_running() -> bool:
        pod = session.view().cluster.instances["tikv0"]
        return pod.id != before and pod.state == "running"

    assert await session.wait_until(is_new_pod_running, TIMEOUT_S)


@pytest.mark.thorough
async def test_a_pod_has_the_zone_of_its_node(session: Session) -> None:
    zones = {name: instance.zone for name, instance in session.view().cluster.instances.items()}
    assert zones["pd0"] == "zone-a"
    assert zones["tikv1"] == "zone-b"
    assert zones["tikv2"] == "zone-c"
    preview = await session.operations.preview(InjectionRequest("partition", "zone:zone-b"))
    assert [target.service for target in preview.targets] == ["pd1", "tikv1"]


async def test_pods_are_listed_without_node_permission(server: SimServer, kube: KubeServer) -> None:
    """Zones come from node labels, so they are unknown."""
    server.call(lambda _: kube.denied.add("list nodes"))
    pods = KubePods.find(ADDRESS)
    try:
        assert {instance.zone for instance in await pods.list_instances()} == {""}
    finally:
        await pods.close()


async def test_nodes_are_listed_once(server: SimServer) -> None:
    pods = KubePods.find(ADDRESS)
    with mock.patch.object(pods.api, "request", wraps=pods.api.request) as request_spy:
        assert await pods.list_instances() == await pods.list_instances()
    await pods.close()
    assert [call.args[1] for call in request_spy.call_args_list].count("/api/v1/nodes") == 1


def test_store_running_pause_image_counts_as_exited() -> None:
    """Chaos Mesh's pod-failure swaps in this image, so the container is running but TiKV is not."""
    state = {"name": "tikv", "image": "google-containers/pause:latest", "state": {"running": {"startedAt": "now"}}}
    pod = {"spec": {"containers": [{"name": "tikv"}]}, "status": {"containerStatuses": [state]}}
    assert parse_pod(pod, {}).state == "exited"


@pytest.mark.thorough
async def test_silent_watch_times_out(session: Session, server: SimServer, kube: KubeServer) -> None:
    """A silently dropped connection delivers neither events nor EOF."""
    is_silent = asyncio.Event()

    async def stay_silent(*_: object) -> None:
        is_silent.set()
        await asyncio.Event().wait()

    with (
        mock.patch.multiple(pod_source, WATCH_S=0, WATCH_GRACE_S=0.5),
        mock.patch.object(pod_source.PodSource, "_watch", stay_silent),
    ):
        # End the real watch, so that the source reconnects through the silent mock.
        while not is_silent.is_set():
            server.call(lambda _: kube.lists.end_watches())
            await asyncio.sleep(0.05)

        # No event arrives. The source can notice the deletion only by giving up on the watch after 0.5s.
        server.call(lambda _: kube.state.drop("pods", "tikv2"))
        assert await session.wait_until(
            lambda: any("tikv2 exited" in event.text for event in session.timeline.events), TIMEOUT_S
        )
