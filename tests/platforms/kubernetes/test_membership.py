"""Test that servers that share a PD are one cluster, and that a fault names those that it cannot reach.

`kube` is the simulated Kubernetes API server. Its pods are all in one TidbCluster until a test changes their labels.
"""

from pathlib import Path

import pytest

from console.faults.platform import LabSelector
from console.model.checks import CheckStatus, check_reach
from console.model.component import Role
from console.model.fault import InjectionRequest, Refusal
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.kubernetes.membership import CLUSTER_ID_LABEL, Membership
from console.platforms.kubernetes.platform import KubePlatform
from console.platforms.kubernetes.pods import CLUSTER_LABEL
from console.session.factory import open_session
from console.session.options import Options
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer
from console.tikv.address import find_component_at
from tests.faults.journal_file import kill_watchdog

from .conftest import ADDRESS, TIMEOUT_S


def build_pod(project: str, role: Role, cluster_id: str = "") -> InstanceFacts:
    name = f"{project}-{role.traits.family}-0"
    return InstanceFacts(name, name, name, role, project, labels={CLUSTER_ID_LABEL: cluster_id} if cluster_id else {})


def list_projects(membership: Membership, pods: list[InstanceFacts]) -> set[str]:
    return {pod.project for pod in membership.select_members(pods)}


MAIN = [build_pod("main", Role.PD, "1"), build_pod("main", Role.TIDB)]
JOINED = [build_pod("hot", Role.STORE, "1"), build_pod("sql", Role.TIDB, "1")]
UNRELATED = [build_pod("other", Role.PD, "2"), build_pod("other", Role.STORE, "2")]


@pytest.mark.parametrize("name", ["main", "hot", "sql"])
def test_any_tidbcluster_selects_all_that_share_its_pd(name: str) -> None:
    assert list_projects(Membership(name), MAIN + JOINED + UNRELATED) == {"main", "hot", "sql"}


def test_stores_of_a_pd_in_another_namespace_stay_out() -> None:
    assert list_projects(Membership(""), [*MAIN, *JOINED, build_pod("guest", Role.STORE, "3")]) == {
        "main",
        "hot",
        "sql",
    }


def test_replaced_pod_stays_a_member_until_it_is_labeled() -> None:
    membership = Membership("main")
    membership.select_members(MAIN + JOINED)
    pods = [*MAIN, build_pod("hot", Role.STORE), build_pod("new", Role.STORE)]
    assert list_projects(membership, pods) == {"main", "hot"}


@pytest.mark.parametrize(
    ("address", "component"),
    [("a-0.peer.here.svc.east.test:20160", "a-0"), ("a-0.peer.there.svc:20160", None), ("a-0.example.test:1", "a-0")],
)
def test_pod_of_the_same_name_in_another_namespace_is_another_server(address: str, component: str | None) -> None:
    pod = InstanceFacts("uid", "a-0", "a-0", Role.STORE, "a", addresses=("a-0", "a-0.peer.here.svc"))
    assert find_component_at(address, [pod]) == component


async def test_pd_identifies_pods_without_a_cluster_id_label(server: SimServer, kube: KubeServer) -> None:
    def add_tidbclusters() -> None:
        store = kube.state.objects["pods"]["tikv2"]
        for name, project in (("tikv2", "joined"), ("unrelated-tikv", "unrelated")):
            labels = {**store["metadata"]["labels"], CLUSTER_LABEL: project}
            pod = {**store, "metadata": {"name": name, "uid": name, "labels": labels}}
            if name == "unrelated-tikv":
                pod |= {"spec": {"containers": []}, "status": {}}
            kube.state.put("pods", pod)

    server.call(lambda _: add_tidbclusters())
    lab = await KubePlatform().find_lab(LabSelector(f"{ADDRESS}joined"))
    try:
        names = {each.name for each in await lab.list_instances()}
        assert {"pd0", "tikv0", "tikv2"} <= names
        assert "unrelated-tikv" not in names
        assert await lab.inspect_instance("unrelated-tikv") is not None  # as a revert needs, whatever PD says
    finally:
        await lab.disconnect()


@pytest.mark.thorough
@pytest.mark.parametrize("remote", [[], ["tikv2"]], ids=["all in reach", "store in another namespace"])
async def test_fault_names_what_it_leaves_out_and_cannot_pass(
    server: SimServer, kube: KubeServer, tmp_path: Path, remote: list[str]
) -> None:
    """The simulated stores have no zone label in PD, so one without a pod may be in any zone."""
    server.call(lambda _: [kube.state.drop("pods", name) for name in remote])
    session = await open_session(Options(address=ADDRESS, home=tmp_path))
    try:
        await session.start()
        assert await session.wait_until(lambda: len(session.cluster.stores) == 3, TIMEOUT_S)
        request = InjectionRequest("latency", "zone:a", exceed_limit=True)
        preview = await session.operations.preview(request)
        injections = await session.operations.inject(request)
        await session.operations.revert_all("enough", disarm=False)
    finally:
        await session.close("the test is over")
        kill_watchdog(tmp_path / "console.db")

    assert preview.left_out == tuple(f"{name}:20160" for name in remote)
    assert not isinstance(injections, Refusal), injections
    assert [check.status for check in check_reach(injections)] == [CheckStatus.UNKNOWN] * len(remote)
