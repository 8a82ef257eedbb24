"""Test the shipped RBAC role on a real API server. `.ci/kube` finds the binaries and runs these tests.

Only kube-apiserver and etcd are real. A simulator provides the pods and Chaos Mesh. The console uses the shipped role,
and `api_server.admin` has full access.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
import yaml

from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.observation import KUBE
from console.monitor.observe.instance_source import SourceSink
from console.monitor.observe.pace import FIXED_PACE
from console.platforms.kubernetes.checks import NEEDED_PERMISSIONS, PROXY_PERMISSIONS, ROLE_FILE, check_all
from console.platforms.kubernetes.lab import KubeLab
from console.platforms.kubernetes.namespace import KubePods
from console.platforms.kubernetes.source import OutdatedError, PodSource
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.settings import Settings
from console.sim.server import SimServer
from tests.faults.journal_file import kill_watchdog
from tests.support.relaxed_timeouts import relax_deadlines

from .conftest import ADDRESS
from .real_api_server import CUTS, PODS, TIMEOUT_S, RealApiServer, wait_until

PROGRAMS = os.environ.get("CHAOS_KUBE_PROGRAMS", "")
PERMISSIONS_PATH = "/apis/rbac.authorization.k8s.io/v1/namespaces/tidb"
ROLE, BINDING = yaml.safe_load_all((Path(__file__).parents[3] / ROLE_FILE).read_text())
pytestmark = [
    pytest.mark.skipif(not PROGRAMS, reason="a real Kubernetes API server is started by .ci/kube"),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(600),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def api_server(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[RealApiServer]:
    with SimServer(seed=3, kube=True) as simulated, pytest.MonkeyPatch.context() as environment:
        server = RealApiServer(Path(PROGRAMS), tmp_path_factory.mktemp("kube"), Path(simulated.addresses.kubeconfig))
        environment.setenv("KUBECONFIG", str(server.kubeconfig))
        try:
            await server.start()
            await server.admin.request("POST", f"{PERMISSIONS_PATH}/roles", ROLE)
            await server.admin.request("POST", f"{PERMISSIONS_PATH}/rolebindings", BINDING)
            await wait_for_doctor(missing_rules=[])
            yield server
        finally:
            await server.close()


@pytest_asyncio.fixture(loop_scope="module")
async def session(api_server: RealApiServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Session]:
    relax_deadlines(monkeypatch.setattr)
    opened = await open_session(Options(address=ADDRESS, home=tmp_path))
    await opened.start()

    def all_stores_respond() -> bool:
        cluster = opened.view().cluster
        return sum(bool(store.pd and cluster.get_port_probe(n).last_ok) for n, store in cluster.stores.items()) == 3

    assert await opened.wait_until(all_stores_respond, TIMEOUT_S)
    yield opened
    await opened.close("the test is over")
    kill_watchdog(tmp_path / "console.db")


async def wait_for_doctor(*, missing_rules: list[str]) -> None:
    """Wait until `doctor` asks for exactly these RBAC rules, or fail with a timeout. Without rules, it must pass.

    A changed role takes a moment to take effect.
    """
    lab = KubeLab.create(KubePods.find(ADDRESS), Settings())

    async def remedies_match() -> bool:
        failures = [check for check in await check_all(lab) if check.ok is False]
        # Without permission for the pod proxy, the routes to the servers fail too.
        remedies = [check.remedy for check in failures if check.name != "routes" or not missing_rules]
        return len(remedies) == len(missing_rules) and all(rule in "".join(remedies) for rule in missing_rules)

    try:
        await wait_until(remedies_match)
    finally:
        await lab.disconnect()


async def test_each_missing_permission_is_reported(api_server: RealApiServer) -> None:
    """Grant all permissions but one, for each in turn, and then restore the shipped role."""
    permissions = (*NEEDED_PERMISSIONS, *PROXY_PERMISSIONS)
    path = f"{PERMISSIONS_PATH}/roles/chaos-console"
    for missing in permissions:
        rules = [
            {"apiGroups": [r.group], "resources": [r.resource], "verbs": [r.verb]} for r in permissions if r != missing
        ]
        await api_server.admin.request("PATCH", path, {"rules": rules})
        await wait_for_doctor(missing_rules=[f"resources: [{missing.resource}], verbs: [{missing.verb}]"])
    await api_server.admin.request("PATCH", path, {"rules": ROLE["rules"]})
    await wait_for_doctor(missing_rules=[])


@pytest.mark.parametrize("kind", ["eviction", "partition"])
async def test_a_fault_is_injected_and_reverted(api_server: RealApiServer, session: Session, kind: str) -> None:
    injections = await session.operations.inject(InjectionRequest(kind, "tikv1", allow_quorum_loss=True))
    assert not isinstance(injections, Refusal), injections
    result = await session.operations.revert(injections[0].id)
    assert result.outcome is Outcome.COMPLETE, result
    assert (await api_server.admin.request("GET", CUTS))["items"] == []  # no NetworkChaos objects remain


async def test_resource_version_expires_on_server_restart(api_server: RealApiServer, session: Session) -> None:
    """A restarted API server has no change history, so it cannot resume a watch from before the last change."""
    pods = session.resources.plan.instances.pods
    _, version = await pods.list_pods()
    await api_server.admin.request("PATCH", f"{PODS}/tikv0", {"metadata": {"labels": {"changed": "yes"}}})
    api_server.kill_program("kube-apiserver")
    await api_server.start_server()
    source = PodSource(pods, SourceSink(session.sources.directory, session.resources.clock, print, FIXED_PACE))

    async def resume_watch() -> None:
        async with asyncio.timeout(TIMEOUT_S):
            # Until its cache is filled, the server responds with 429, and `_watch` returns the version unchanged.
            while await source._watch(version) == version:
                continue

    with pytest.raises(OutdatedError):
        await resume_watch()


async def test_the_watch_outlives_the_server(api_server: RealApiServer, session: Session) -> None:
    api_server.kill_program("kube-apiserver")
    assert await session.wait_until(lambda: not session.view().cluster.sources[KUBE].ok, TIMEOUT_S)

    await api_server.start_server()
    assert await session.wait_until(lambda: session.view().cluster.sources[KUBE].ok, TIMEOUT_S)
    # The API server outage must not be reported as a pod closing its connection.
    assert not [event.text for event in session.timeline.events if "connection closed" in event.text]

    await api_server.admin.request("DELETE", f"{PODS}/tikv2", parameters={"gracePeriodSeconds": "0"})
    assert await session.wait_until(lambda: any("tikv2 exited" in e.text for e in session.timeline.events), TIMEOUT_S)
