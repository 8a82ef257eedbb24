"""The rules that decide whether a load tool or app uses the cluster. `runs/test_client_use.py` has real processes."""

from random import Random

import pytest

from console.experiments.client_evidence import check_workload_use, has_added_requests
from console.model.checks import CheckStatus
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.load_tool import LoadToolState, ToolPhase
from console.monitor.impact.attribution import summarize_span
from console.monitor.impact.impact_text import summarize_impact
from console.monitor.impact.measurement import ImpactLog
from console.util.structs import replace
from tests.monitor.impact.clusters import DURING_FAULT, FAULT_AT, build_cluster

from .fake_world import FakeWorld, build_experiment, run_experiment

TOOL = LoadToolState("sysbench", ToolPhase.RUNNING)
TRIALS = 300


def count_matches(background_ops: float, noise: float, added_ops: float, reported_ops: float) -> int:
    """Return in how many seeded trials five noisy counters are taken to show the client."""
    random = Random(1)

    def draw(extra_ops: float) -> dict[int, float]:
        rates = {counter: max(0.0, random.gauss(background_ops, noise)) for counter in range(5)}
        return rates | {0: rates[0] + extra_ops}

    return sum(
        has_added_requests([draw(0) for _ in range(5)], [draw(added_ops) for _ in range(6)], reported_ops)
        for _ in range(TRIALS)
    )


@pytest.mark.parametrize(("background_ops", "noise"), [(0, 0), (5, 2), (1000, 30), (1000, 500)])
def test_other_clients_never_pose_as_the_client(background_ops: float, noise: float) -> None:
    assert count_matches(background_ops, noise, added_ops=0, reported_ops=4) == 0


@pytest.mark.parametrize(("background_ops", "noise", "ops"), [(0, 0, 4), (1000, 30, 500)])
def test_client_that_exceeds_the_noise_is_found(background_ops: float, noise: float, ops: float) -> None:
    assert count_matches(background_ops, noise, added_ops=ops, reported_ops=ops) == TRIALS


def test_a_trickle_does_not_explain_the_reported_throughput() -> None:
    assert count_matches(0, 0, added_ops=2, reported_ops=200) == 0


def test_client_that_started_meanwhile_is_not_mistaken_for_a_paused_one() -> None:
    quiet, busy = {"total": 0.0}, {"total": 500.0}
    assert not has_added_requests([quiet] * 5, [quiet] * 3 + [busy] * 3, reported_ops=200)


@pytest.mark.parametrize(
    ("ops", "errors", "is_proven"),
    [
        pytest.param([100] * 20, (), False, id="no impact"),
        pytest.param([0] * 8 + [100] * 12, (), True, id="stall at the injection"),
        pytest.param([100] * 12 + [0] * 4 + [100] * 4, (), False, id="unrelated stall"),
        pytest.param([60] * 20, (), False, id="slowdown"),
        pytest.param([100] * 20, [8] + [0] * 19, True, id="errors at the injection"),
        pytest.param([100] * 20, [1] + [0] * 19, False, id="one error"),
    ],
)
def test_unseen_tool_is_proven_only_by_its_reaction(ops: list[float], errors: list[int], is_proven: bool) -> None:
    cluster = replace(build_cluster(ops, errors=errors), load_tool=TOOL, client_use={"client": False})
    log = ImpactLog()
    log.injected = DURING_FAULT
    impact = log.update(cluster)

    assert (check_workload_use(cluster, impact).status is CheckStatus.PASS) is is_proven
    assert "unaffected" not in summarize_impact(summarize_span(impact, FAULT_AT), is_final=True)


def test_tool_that_already_had_errors_proves_nothing_by_more() -> None:
    cluster = build_cluster([100] * 20, errors=[8] + [0] * 19)
    intervals = tuple(replace(each, errors=2) if each.t == 15 else each for each in cluster.workload.intervals)
    cluster = replace(cluster, workload=replace(cluster.workload, intervals=intervals))
    log = ImpactLog()
    log.injected = DURING_FAULT
    assert log.update(replace(cluster, load_tool=TOOL, client_use={"client": False})).is_client_unproven


@pytest.mark.parametrize(
    ("client_use", "code"),
    [({"client": True}, ExitCode.OK), ({"client": False}, ExitCode.NOT_RUN), ({}, ExitCode.NOT_RUN)],
)
async def test_run_needs_evidence_of_its_tool(client_use: dict[str, bool], code: ExitCode) -> None:
    class ToolWorld(FakeWorld):
        def cluster(self) -> Cluster:
            return replace(super().cluster(), load_tool=TOOL, client_use=client_use)

    run = await run_experiment(ToolWorld(loss=0), build_experiment(success_criteria=["throughput >= 50%"]))
    assert run.exit_code == code, run.why
    if client_use == {"client": False}:
        assert run.why.startswith("nothing shows that sysbench uses this cluster")
        assert (run.outage_s, run.outage) == (None, "Client impact was not measured")
        assert [verdict.passed for verdict in run.verdicts] == [None]
        assert "{sql_host}" in run.advice[0]
