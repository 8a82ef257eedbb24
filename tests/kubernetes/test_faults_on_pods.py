"""Test faults of pods: each kind is injected by an object, felt, and taken back so that its recovery is proven."""

from __future__ import annotations

from unittest import mock

import pytest

from console.diagnose.evidence import gather_evidence
from console.faults import apply
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.vocabulary import Symptom
from console.runs.experiment import SessionContext
from console.session.live import Session
from console.sim.server import SimServer
from console.sim.wire.kubernetes.kube_server import KubeServer

from .conftest import PATIENCE_S

KINDS = (
    "kill", "partition", "isolate-pd", "isolate-peers", "isolate-clients", "one-way", "loss", "latency", "reorder",
    "duplicate", "corrupt", "bandwidth", "dns", "cpu-stress", "disk-slow", "disk-full",
    "clock-skew",
)  # fmt: skip


async def inject(session: Session, kind: str, target: str = "tikv1") -> str:
    done = await session.operations.inject(InjectionRequest(kind, target))
    assert not isinstance(done, Refusal), done
    return done[0].id


def count_objects(server: SimServer, kube: KubeServer) -> int:
    return server.call(lambda _: sum(len(v) for k, v in kube.state.objects.items() if k != "pods"))


@pytest.mark.parametrize("kind", KINDS)
async def test_a_fault_is_injected_and_taken_back(
    session: Session, server: SimServer, kube: KubeServer, kind: str
) -> None:
    injection = await inject(session, kind)
    assert count_objects(server, kube) == 1
    result = await session.operations.revert(injection)
    assert result.outcome is Outcome.COMPLETE, result
    assert count_objects(server, kube) == 0


@pytest.mark.parametrize("kind", ["stop", "restart"])
async def test_a_process_that_ends_comes_back_by_itself(
    session: Session, server: SimServer, kube: KubeServer, kind: str
) -> None:
    await inject(session, kind)
    assert count_objects(server, kube) == 0
    assert await session.wait_until(lambda: any("tikv1 exited" in e.text for e in session.timeline.events), PATIENCE_S)
    assert await session.wait_until(lambda: session.view().cluster.containers["tikv1"].state == "running", PATIENCE_S)


async def test_what_does_not_recover_is_said_with_the_reason(
    session: Session, server: SimServer, kube: KubeServer
) -> None:
    injection = await inject(session, "partition")

    def break_recovery(why: str) -> None:
        kube.chaos.failure = why

    server.call(lambda _: break_recovery("cannot find the container: its daemon is gone"))
    result = await session.operations.revert(injection)
    assert result.outcome is Outcome.PARTIAL
    assert "its daemon is gone" in str(result)
    server.call(lambda _: break_recovery(""))
    assert (await session.operations.revert(injection)).outcome is Outcome.COMPLETE


async def test_without_chaos_mesh_a_pod_can_still_be_stopped(
    session: Session, server: SimServer, kube: KubeServer
) -> None:
    def remove() -> None:
        kube.has_chaos_mesh = False

    server.call(lambda _: remove())
    refused = await session.operations.inject(InjectionRequest("partition", "tikv1"))
    assert "Chaos Mesh is not installed" in str(refused)
    await inject(session, "stop")


async def test_a_namespace_has_to_allow_faults(session: Session, server: SimServer, kube: KubeServer) -> None:
    server.call(lambda _: kube.namespace_labels.clear())
    refused = await session.operations.inject(InjectionRequest("partition", "tikv1"))
    assert isinstance(refused, Refusal)
    assert "chaos-console/allow" in refused.reason


async def test_a_pd_member_is_ill_for_less_time_than_its_operator_waits(session: Session) -> None:
    short, long = [
        await session.operations.preview(InjectionRequest("kill", "pd0", duration_s=seconds)) for seconds in (None, 300)
    ]
    assert (short.refusal, short.expires_s) == (None, 240)
    assert long.refusal is not None
    assert "240 s is the most" in long.refusal.reason


async def test_a_stop_may_take_its_whole_grace(
    session: Session, server: SimServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(apply, "EFFECT_TIMEOUT_S", 0.0)
    process = server.call(lambda world: world.find_container("tikv1").process)
    monkeypatch.setattr(process, "handle_signal", lambda _: None)
    assert not isinstance(await session.operations.inject(InjectionRequest("stop", "tikv1", duration_s=1)), Refusal)


async def test_a_pod_that_is_cut_off_is_unreachable(session: Session) -> None:
    """It is not frozen: the console's own bridge accepts the connection."""
    await inject(session, "partition")

    def is_found() -> bool:
        return any(f.text == "tikv1 cannot be reached" for i in session.view().incidents for f in i.findings)

    assert await session.wait_until(is_found, PATIENCE_S)
    view = session.view()
    evidence = gather_evidence(view.incidents[-1], view.cluster, "tikv1", blind=False)
    assert Symptom.SILENT not in evidence.clues
    assert not evidence.is_missing(Symptom.NO_NETWORK)


async def test_a_pod_that_is_replaced_ends_its_fault(session: Session, server: SimServer, kube: KubeServer) -> None:
    before = session.view().cluster.containers["tikv1"].id
    injection = await inject(session, "latency")
    server.call(lambda world: kube.state.replace_pod(world.find_container("tikv1"), 0))
    assert await session.wait_until(lambda: session.view().cluster.containers["tikv1"].id != before, PATIENCE_S)
    result = await session.operations.revert(injection)
    assert (result.outcome, count_objects(server, kube)) == (Outcome.COMPLETE, 0)
    assert "was replaced" in result.detail


async def test_an_experiment_goes_on_without_its_canary(session: Session) -> None:
    written, reason = await SessionContext(session, mock.Mock(raw={})).write_canary()
    assert written is None
    assert "commands in a pod are not run" in reason
