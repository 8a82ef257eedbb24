"""Test injecting, detecting and reverting each fault type on Kubernetes pods.

`server` is the simulator, and `server.call` runs a function in its thread. `kube` is the simulated Kubernetes API
server, with the pods in the namespace `tidb`. `count_objects` counts its Chaos Mesh objects, which the console names
`cc-INJECTION_ID`.
"""

from unittest import mock

import pytest
import yaml

from console.experiments.runs.experiment import SessionContext
from console.experiments.runs.harness import RunHarness
from console.faults import apply
from console.faults.other_users.foreign_faults import check_lab
from console.faults.platform import get_platform
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.incidents.diagnosis import MIN_STATED_CONFIDENCE
from console.model.vocabulary import Symptom
from console.monitor.diagnose.evidence import gather_evidence
from console.monitor.observe.record import read_record
from console.monitor.observe.record_truth import list_injections
from console.platforms.kubernetes.checks import ROLE_FILE
from console.session.live import Session
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer
from console.storage.journal import Journal
from tests.support.source_copy import ROOT

from .api_objects import count_objects
from .conftest import TIMEOUT_S

pytestmark = pytest.mark.thorough

KINDS = (
    "kill", "partition", "isolate-pd", "isolate-peers", "isolate-clients", "one-way", "loss", "latency", "reorder",
    "duplicate", "corrupt", "bandwidth", "dns", "cpu-stress", "disk-slow", "clock-skew",
    "disk-hang", "long-absence",
)  # fmt: skip


async def inject(session: Session, kind: str, target: str = "tikv1") -> str:
    injections = await session.operations.inject(InjectionRequest(kind, target))
    assert not isinstance(injections, Refusal), injections
    return injections[0].id


@pytest.mark.parametrize("kind", KINDS)
async def test_fault_is_injected_and_reverted(session: Session, server: SimServer, kube: KubeServer, kind: str) -> None:
    injection = await inject(session, kind)
    assert count_objects(server, kube) == (2 if kind == "loss" else 1)  # one for each direction
    result = await session.operations.revert(injection)
    assert result.outcome is Outcome.COMPLETE, result
    assert count_objects(server, kube) == 0


@pytest.mark.parametrize("kind", ["stop", "restart"])
async def test_exited_process_restarts_automatically(
    session: Session, server: SimServer, kube: KubeServer, kind: str
) -> None:
    """These faults need no Chaos Mesh object, and Kubernetes restarts the store without a revert."""
    await inject(session, kind)
    assert count_objects(server, kube) == 0
    assert await session.wait_until(lambda: any("tikv1 exited" in e.text for e in session.timeline.events), TIMEOUT_S)
    assert await session.wait_until(lambda: session.view().cluster.instances["tikv1"].state == "running", TIMEOUT_S)


async def test_failed_recovery_is_reported_with_its_reason(
    session: Session, server: SimServer, kube: KubeServer
) -> None:
    injection = await inject(session, "partition")

    def set_recovery_error(why: str) -> None:
        kube.chaos.recovery_error = why

    server.call(lambda _: set_recovery_error("cannot find the container: its daemon is gone"))
    result = await session.operations.revert(injection)
    assert result.outcome is Outcome.PARTIAL
    assert "its daemon is gone" in str(result)

    server.call(lambda _: set_recovery_error(""))
    assert (await session.operations.revert(injection)).outcome is Outcome.COMPLETE


async def test_without_chaos_mesh_a_pod_can_still_be_stopped(
    session: Session, server: SimServer, kube: KubeServer
) -> None:
    def uninstall_chaos_mesh() -> None:
        kube.has_chaos_mesh = False

    server.call(lambda _: uninstall_chaos_mesh())
    refused = await session.operations.inject(InjectionRequest("partition", "tikv1"))
    assert "Chaos Mesh is not installed" in str(refused)
    await inject(session, "stop")


async def test_namespace_without_allow_label_is_refused(session: Session, server: SimServer, kube: KubeServer) -> None:
    server.call(lambda _: kube.namespace_labels.clear())
    refused = await session.operations.inject(InjectionRequest("partition", "tikv1"))
    assert isinstance(refused, Refusal)
    assert "chaos-console/allow" in refused.reason


async def test_pd_fault_is_shorter_than_the_operator_failover(session: Session) -> None:
    """TiDB Operator replaces a PD member and its data after five unhealthy minutes."""
    # Quorum loss is allowed only because other members can appear down on an overloaded host.
    default = await session.operations.preview(InjectionRequest("kill", "pd0", allow_quorum_loss=True))
    too_long = await session.operations.preview(InjectionRequest("kill", "pd0", duration_s=300, allow_quorum_loss=True))

    assert default.refusal is None
    assert default.expires_s == 240
    assert too_long.refusal is not None
    assert "the maximum is 240s" in too_long.refusal.reason


async def test_stop_may_use_full_grace_period(
    session: Session, server: SimServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The wait for the exit includes the grace period, even with no other time allowed for the effect."""
    monkeypatch.setattr(apply, "EFFECT_TIMEOUT_S", 0.0)
    process = server.call(lambda world: world.find_container("tikv1").process)
    monkeypatch.setattr(process, "handle_signal", lambda _: None)  # the store ignores SIGTERM

    result = await session.operations.inject(InjectionRequest("stop", "tikv1", duration_s=1))

    assert not isinstance(result, Refusal)


async def test_partitioned_pod_is_unreachable(session: Session) -> None:
    """The console's local port forwarder still accepts connections, which must not make the pod look paused."""
    await inject(session, "partition")

    def is_found() -> bool:
        return any(f.text == "tikv1 is unreachable" for i in session.view().incidents for f in i.findings)

    assert await session.wait_until(is_found, TIMEOUT_S)

    view = session.view()
    evidence = gather_evidence(view.incidents[-1], view.cluster, "tikv1", blind=False)
    assert Symptom.SILENT not in evidence.clues  # accepting connections without responding
    # A partitioned pod stays attached to its network, which must not count against the diagnosis.
    assert not evidence.is_missing(Symptom.NO_NETWORK)

    # Nor can the API server's proxy rule out a pause.
    assert await session.wait_until(lambda: session.diagnosed[-1].diagnosis.fault == "partition", TIMEOUT_S)
    diagnosis = session.diagnosed[-1].diagnosis
    assert diagnosis.confidence < MIN_STATED_CONFIDENCE
    assert diagnosis.narrative.startswith("tikv1 has not responded")
    assert "It may be a network partition or a paused process." in diagnosis.narrative


async def test_pod_replacement_ends_fault_early(session: Session, server: SimServer, kube: KubeServer) -> None:
    before = session.view().cluster.instances["tikv1"].id
    injection = await inject(session, "latency")
    server.call(lambda world: kube.state.replace_pod(world.find_container("tikv1"), grace_s=0))
    assert await session.wait_until(lambda: session.view().cluster.instances["tikv1"].id != before, TIMEOUT_S)
    assert "ended early: the pod tikv1 was replaced" in await wait_until_ended(session, injection)
    assert count_objects(server, kube) == 0


async def wait_until_ended(session: Session, injection: str) -> str:
    """Return the journal's note of a fault that nobody reverts."""
    assert await session.wait_until(lambda: not session.operations.actor.live, TIMEOUT_S)
    return session.operations.actor.registry[injection].note


async def test_killed_pod_is_not_reported_as_crashed(session: Session) -> None:
    """Chaos Mesh kills a pod by swapping in a pause image. The resulting exit code 128 is not a TiKV crash."""
    injection = await inject(session, "kill")
    assert await session.wait_until(lambda: any(j.diagnosis.fault == "kill" for j in session.diagnosed), TIMEOUT_S)
    diagnosis = session.diagnosed[-1].diagnosis
    assert "Its container was switched to a pause image." in diagnosis.narrative
    assert diagnosis.commands == ("kubectl describe pod tikv1 -n tidb",)
    assert diagnosis.hypotheses[0].supporting[0].startswith("pods +0.0s")  # the evidence source and its time offset

    await session.operations.revert(injection)
    assert [j.diagnosis.fault for j in session.diagnosed if j.diagnosis.component == "tikv1"] == ["kill"]


async def test_disk_full_ends_early_when_container_restarts(
    session: Session, server: SimServer, kube: KubeServer
) -> None:
    """On Kubernetes, this fault fails every write. TiKV crashes, and the container restart removes the fault."""
    note = await wait_until_ended(session, await inject(session, "disk-full"))
    assert "ended early: the container of tikv1 was restarted" in note
    assert any("disk-full on tikv1 ended early" in event.text for event in session.timeline.events)
    assert count_objects(server, kube) == 0


async def test_quorum_guard_applies_to_disk_full(session: Session, server: SimServer, kube: KubeServer) -> None:
    """The fault would crash tikv1 while tikv0 is already down."""
    server.call(lambda world: kube.chaos._apply_pod_action({"action": "pod-failure"}, world.find_container("tikv0")))
    assert await session.wait_until(lambda: session.view().cluster.instances["tikv0"].state != "running", TIMEOUT_S)
    preview = await session.operations.preview(InjectionRequest("disk-full", "tikv1"))
    assert preview.refusal.code == "QUORUM"


async def test_deleting_chaos_object_ends_fault(session: Session, server: SimServer, kube: KubeServer) -> None:
    injection = await inject(session, "partition")
    server.call(lambda _: kube.chaos.handle_deleted("networkchaos", f"cc-{injection}"))
    assert f"the object cc-{injection} was deleted" in await wait_until_ended(session, injection)


@pytest.mark.parametrize(
    ("kind", "failure", "is_daemon_down", "cause"),
    [
        ("latency", "unable to set tcs for pod tikv1", False, "may lack sch_netem"),
        ("disk-slow", "toda startup takes too long or an error occurs", False, "FUSE"),
        ("partition", "expected docker:// but got containerd://", True, "another container runtime"),
    ],
)
async def test_a_fault_that_the_node_cannot_apply_is_withdrawn(
    session: Session, server: SimServer, kube: KubeServer, kind: str, failure: str, is_daemon_down: bool, cause: str
) -> None:
    foreign = {"metadata": {"name": "tikv1"}, "spec": {"tcs": [{"source": "tidb/theirs"}]}}
    server.call(lambda _: kube.state.put("podnetworkchaos", foreign))
    kube.chaos.apply_error = failure
    kube.chaos.is_daemon_down = is_daemon_down

    refused = await session.operations.inject(InjectionRequest(kind, "tikv1"))

    assert failure in refused.reason
    assert cause in refused.reason
    assert "all injected faults were reverted" in refused.reason

    # Our chaos objects are removed, and another user's rule is kept.
    assert not any(kube.state.objects.get(resource) for resource in ("networkchaos", "iochaos"))
    assert kube.state.objects["podnetworkchaos"]["tikv1"]["spec"] == foreign["spec"]

    # The attempt is recorded as failed, not as an injection, and blocks no later fault.
    assert not any("missed" in event.text for event in session.timeline.events)
    written = read_record(session.resources.recording.path).observations
    failures = [each for each in written if each.src == "lab" and failure in each.data.get("failed", "")]
    assert [each.kind for each in failures] == ["inject", "reverted"]
    assert not list_injections(written)
    assert (await session.operations.preview(InjectionRequest("partition", "tikv2"))).refusal is None


async def test_missing_withdraw_permission_reports_manual_fix(session: Session, kube: KubeServer) -> None:
    """Withdrawing a fault that failed to apply requires patching the pod's PodNetworkChaos object."""
    kube.chaos.apply_error = "unable to set tcs for pod tikv1"
    kube.denied.add("patch podnetworkchaos")
    refused = await session.operations.inject(InjectionRequest("latency", "tikv1"))
    assert "kubectl -n tidb edit podnetworkchaos tikv1" in refused.reason
    kube.denied.clear()
    assert [r.outcome for r in await session.operations.revert_all("the right is there")] == [Outcome.COMPLETE]


async def test_shipped_role_can_pause_a_fault(session: Session, kube: KubeServer) -> None:
    """The Chaos Mesh webhook requires `update` for a PATCH. Without it, a revert must delete the object and wait."""
    role, _ = yaml.safe_load_all((ROOT / ROLE_FILE).read_text())
    granted = {f"{verb} {each}" for rule in role["rules"] for verb in rule["verbs"] for each in rule["resources"]}
    kube.denied.update({f"{verb} networkchaos" for verb in ("get", "create", "patch", "update", "delete")} - granted)
    await session.operations.inject(InjectionRequest("latency", "tikv1"))

    with mock.patch.object(kube.chaos, "handle_changed", wraps=kube.chaos.handle_changed) as handle_pause:
        assert [r.outcome for r in await session.operations.revert_all("kill switch")] == [Outcome.COMPLETE]
    handle_pause.assert_called()


async def test_a_bandwidth_cap_queues_for_less_than_a_second(session: Session, kube: KubeServer) -> None:
    (injection,) = await session.operations.inject(InjectionRequest("bandwidth", "tikv1", {"rate": 100}))
    bucket = kube.state.objects["networkchaos"][f"cc-{injection.id}"]["spec"]["bandwidth"]
    assert bucket["rate"] == "12500bps"  # 100 kbit/s, in bytes per second
    queued_bytes = bucket["limit"] - bucket["buffer"]
    assert 0 < queued_bytes < 12500  # A longer queue would act like a partition.


async def test_canary_is_skipped_without_container_exec(session: Session) -> None:
    """Experiments write their data-integrity records (the canary) by running a client inside a container."""
    harness = RunHarness(session, session.resources.database.path.parent)
    context = SessionContext(harness, mock.Mock(raw={}))

    written, reason = await context.write_canary()

    assert written is None
    assert "container exec is not supported" in reason


@pytest.mark.parametrize("kind", ["kill", "eviction"])
async def test_fault_is_visible_without_its_journal(session: Session, kind: str) -> None:
    assert session.actor is not None
    other_journal = Journal(session.actor.db, "another lab ID")
    injection = await inject(session, kind)
    assert [fault.id for fault in (await check_lab(session.actor.lab, other_journal)).faults] == [injection]
    await session.operations.revert(injection)
    assert (await check_lab(session.actor.lab, other_journal)).list_messages() == []


async def test_chaos_object_is_a_trace_until_it_is_gone(session: Session) -> None:
    lab = session.actor.lab
    injection = await inject(session, "latency")
    (target,) = [each for each in await lab.list_instances() if each.service == "tikv1"]
    assert await get_platform(lab).has_traces(lab, injection, "latency", target)
    assert not await get_platform(lab).has_traces(lab, "another", "latency", target)
    await session.operations.revert(injection)
    assert not await get_platform(lab).has_traces(lab, injection, "latency", target)
