"""Test the status and exit code of every experiment outcome.

`FakeWorld` is a mock cluster with a virtual clock. By default, `run_experiment` kills tikv1 on it for 40s, which costs
the fraction `loss` of its 1,000 ops/s. "put back" is the recorded name of a revert.

Other `FakeWorld` fields: `sick_after` keeps tikv1 down after the revert, `halt_at` is when the kill switch is pressed,
`outcome` is the revert's result, `canary` is the data integrity result, and `blame` lists the incident's components.

The default criteria include "throughput >= 50%" and "recovery < 120s". A run is REJECTED if the cluster fails a
criterion or abort condition, and FAILED if the run itself went wrong and is inconclusive.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
import yaml

from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.file_format import build_action
from console.experiments.hardening import advise_on_outage
from console.experiments.parser import ExperimentDocument, parse_document
from console.experiments.protocol import Execution
from console.experiments.run_state import RunInterruptedError
from console.experiments.validation import check_experiment
from console.model.clients.impact_summary import ImpactSummary
from console.model.clients.workload import Workload
from console.model.cluster import Cluster, SourceHealth
from console.model.consistency import CheckState
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Runtime, Status, Step
from console.model.fault import Outcome, Refusal, Revert
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.injections.refusal_code import RefusalCode
from console.model.servers.election_advice import ElectionSettings
from console.model.servers.election_settings import RaftSettings
from console.model.vocabulary import Symptom
from console.reports.run_plot import draw_plot
from console.reports.run_report import build_report
from console.util.secrets import redact_secrets
from console.util.structs import replace

from .fake_world import EXPERIMENT_TEXT, FakeWorld, build_experiment, run_experiment


async def test_confirmed_run_has_all_phases_and_consistent_metrics() -> None:
    """All phases run in order, and the report, journal and plot show the same values."""
    world = FakeWorld()

    run = await run_experiment(world)

    assert (run.status, run.rollback, run.exit_code) == (Status.CONFIRMED, Outcome.COMPLETE, ExitCode.OK), run.why
    assert [mark.what for mark in run.marks] == ["steady state", "injected", "putting back", "put back", "recovered"]
    assert world.calls == ["hypothesis", "canary written", "inject kill n-1", "put back", "hypothesis"]
    assert run.detection_s == pytest.approx(0.3)  # FakeWorld opens its incident after 0.3s.
    assert {sample.phase for sample in run.samples} == {"baseline", "fault", "recovery"}
    assert all(gate.passed for gate in run.gates if gate.mandatory)

    report = build_report(run)
    for section in ("Hypothesis", "Execution Summary", "Results", "Unexpected Behaviors", "Recommendations", "Gates"):
        assert f"## {section}" in report
    assert "| median of | baseline | fault | recovery | delta |" in report
    for verdict in run.verdicts:
        assert verdict.meaning
        assert f"{verdict.meaning} | " in report
        assert f"| {verdict.actual.replace(' ', '')} | PASS |" in report
    # In FakeWorld, only the probe detects the fault, and the diagnosis has a fixed confidence.
    assert "| probe (direct requests to every port) | 0.30s |" in report
    assert "| PD (control plane) | not detected |" in report
    assert "diagnosed kill of tikv1 (0.97); injected kill of tikv1" in report

    journal = build_journal(run)
    assert journal["status"] == "completed"
    assert journal["deviated"] is False
    assert journal["steady_states"]["after"]["steady_state_met"] is True

    svg = draw_plot("N-1", build_journal(run)["chaos-console"])
    assert svg.startswith("<svg")
    assert svg.rstrip().endswith("</svg>")
    assert "injected" in svg


@pytest.mark.thorough
async def test_cluster_that_stays_unhealthy_is_rejected_with_its_diagnosis() -> None:
    run = await run_experiment(FakeWorld(sick_after=True), build_experiment(success_criteria=["throughput >= 50%"]))
    assert run.status is Status.REJECTED
    assert run.why.endswith("open incident: tikv1; the diagnosis is kill of tikv1")


async def test_recovery_is_not_evaluated_after_destructive_fault() -> None:
    """lying-disk destroys data, so the lab is rebuilt. The new lab says nothing about the old one's recovery."""
    baseline = build_experiment(success_criteria=["throughput >= 50%"], canary=False)
    destructive = replace(baseline, method=(replace(baseline.method[0], kind="lying-disk"),))
    run = await run_experiment(FakeWorld(sick_after=True), destructive)

    assert run.status == Status.CONFIRMED, run.why
    assert run.steady_after is None, run.why
    assert run.recovery_s is None, run.why
    assert "steady state" not in run.why


@pytest.mark.parametrize(
    ("world_fields", "status", "code", "why"),
    [
        pytest.param(
            {"loss": 0.9}, Status.REJECTED, ExitCode.CHECK_FAILED, "throughput >= 50% failed: 10%", id="throughput"
        ),
        pytest.param(
            {"sick_after": True}, Status.REJECTED, ExitCode.CHECK_FAILED, "recovery < 120 s", id="no recovery"
        ),
        pytest.param({"outcome": Outcome.PARTIAL}, Status.FAILED, ExitCode.ROLLBACK, "Rollback Complete", id="partial"),
        pytest.param({"outcome": Outcome.FAILED}, Status.FAILED, ExitCode.ROLLBACK, "Rollback Complete", id="failed"),
        pytest.param(
            {"refusal": Refusal(RefusalCode.QUORUM, "no")}, Status.FAILED, ExitCode.REFUSED, "QUORUM: no", id="refused"
        ),
        pytest.param({"halt_at": 20}, Status.FAILED, ExitCode.NOT_RUN, "the kill switch", id="halted"),
        pytest.param(
            {"canary": (False, "2 of 8 missing")}, Status.FAILED, ExitCode.NOT_RUN, "2 of 8 missing", id="data lost"
        ),
        pytest.param({"canary": (None, "no client")}, Status.FAILED, ExitCode.NOT_RUN, "no client", id="unknown data"),
    ],
)
async def test_each_unconfirmed_run_has_its_status_and_exit_code(
    world_fields: dict[str, Any], status: Status, code: int, why: str
) -> None:
    run = await run_experiment(FakeWorld(**world_fields))

    unmet_criteria = [verdict.criterion for verdict in run.verdicts if verdict.passed is not True]

    assert (run.status, run.exit_code) == (status, code), run.why
    assert why in run.why or any(why in criterion for criterion in unmet_criteria)
    assert build_report(run)
    assert draw_plot("N-1", build_journal(run)["chaos-console"])
    assert build_journal(run)["chaos-console"]["exit_code"] == code


REASONS: list[tuple[FakeWorld, dict[str, Any], str]] = [
    (FakeWorld(), {}, "duration expired"),
    (FakeWorld(halt_at=20), {}, "the kill switch"),
    (FakeWorld(loss=0.9), {"abort_if": ["throughput < 20% for 3 s"]}, "abort condition: throughput < 20% for 3s"),
]


@pytest.mark.parametrize(("world", "changes", "reason"), REASONS, ids=["duration", "kill switch", "abort condition"])
async def test_revert_reason_says_why_the_faults_ended(world: FakeWorld, changes: dict[str, Any], reason: str) -> None:
    run = await run_experiment(world, build_experiment(**changes))
    assert world.revert_reason.startswith(reason)

    (message,) = [mark.message for mark in run.marks if mark.what == "putting back"]
    assert message == f"1 injection: {world.revert_reason}"


async def test_unsteady_cluster_gets_no_injection() -> None:
    """The mock client's latency is always 1.5ms, so the baseline exceeds a 1ms limit."""
    world = FakeWorld()
    run = await run_experiment(world, build_experiment(steady_state={"latency_ms": 1}))

    assert run.exit_code == ExitCode.REFUSED
    assert run.refused == "NOT_STEADY"
    assert run.rollback == Outcome.COMPLETE
    assert "latency 1.5ms is over 1ms" in run.why
    assert world.calls == []


@pytest.mark.parametrize(("is_confirmed", "status"), [(False, Status.CONFIRMED), (True, Status.FAILED)])
async def test_baseline_waits_only_for_unconfirmed_incident(is_confirmed: bool, status: Status) -> None:
    """The baseline waits for an unconfirmed incident to end. A confirmed one means that the cluster is not steady."""

    class EarlyIncidentWorld(FakeWorld):
        def list_incidents(self) -> Sequence[Incident]:
            silence = Finding(DetectionSource.PROBE, Symptom.SILENT, "tikv0", onset=0.0, seen=0.0, text="silent")
            early = Incident(
                "i0", began=0.0, opened=0.0, findings=(silence,), components=("tikv0",), is_confirmed=is_confirmed
            )
            return [early] if self.t < 30 else super().list_incidents()

    run = await run_experiment(EarlyIncidentWorld())
    assert run.status is status, run.why


async def test_run_without_load_generator_skips_canary_check() -> None:
    world = FakeWorld(canary_missing="no load generator is running", has_client=False)
    run = await run_experiment(world)
    assert (run.exit_code, run.refused) == (ExitCode.OK, "")

    (gate,) = [gate for gate in run.gates if gate.name == "No Data Corruption"]
    assert gate.passed is True
    assert gate.message == "not checked: no load generator is running"
    assert "| No Data Corruption | mandatory | NOT CHECKED |" in build_report(run)


@pytest.mark.parametrize(
    ("has_client", "changes"),
    [(True, {}), (False, {"canary": True})],
    ids=["client fails to write them", "no client, but the file requires them"],
)
async def test_run_without_canary_records_is_refused(has_client: bool, changes: dict[str, Any]) -> None:
    world = FakeWorld(canary_missing="no load generator is running", has_client=has_client)
    run = await run_experiment(world, build_experiment(**changes))

    assert run.exit_code == ExitCode.REFUSED
    assert run.refused == "NO_CANARY"
    assert run.rollback == Outcome.COMPLETE
    assert "no load generator is running; skip this check with `--no-canary`" in run.why
    assert "inject kill n-1" not in world.calls


async def test_abort_condition_ends_the_run_and_is_named() -> None:
    world = FakeWorld(loss=0.9)
    run = await run_experiment(world, build_experiment(abort_if=["throughput < 20% for 3 s"]))

    assert (run.status, run.exit_code) == (Status.REJECTED, ExitCode.CHECK_FAILED)
    assert "abort condition: throughput < 20% for 3s" in run.why
    assert world.reverted_at is not None
    assert world.injected is not None
    assert world.reverted_at - world.injected < 10, "the fault was reverted early"


async def test_abort_condition_can_apply_only_after_restore() -> None:
    """The condition is ignored during the fault, and afterwards ends the wait for a recovery."""
    condition = {"if": "throughput < 50% for 5 s", "phase": "after_restore"}
    world = FakeWorld(loss=0.9, sick_after=True)
    run = await run_experiment(world, build_experiment(abort_if=[condition]))

    assert (run.status, run.exit_code, run.rollback) == (Status.REJECTED, ExitCode.CHECK_FAILED, Outcome.COMPLETE)
    assert "abort condition after the restore: throughput < 50% for 5s" in run.why
    assert world.injected is not None
    assert world.reverted_at is not None
    assert world.reverted_at - world.injected == pytest.approx(40, abs=2), "the fault lasted as long as it was meant to"
    assert world.t - world.reverted_at < 20, "the run did not wait the full two minutes"


async def test_abort_condition_after_restore_does_not_trip_on_a_recovered_cluster() -> None:
    condition = {"if": "throughput < 50% for 5 s", "phase": "after_restore"}
    run = await run_experiment(FakeWorld(), build_experiment(abort_if=["errors > 50%", condition]))
    assert run.status is Status.CONFIRMED, run.why


async def test_failing_activity_ends_the_run_and_reverts_all() -> None:
    data = yaml.safe_load(EXPERIMENT_TEXT)
    data["method"].append({"type": "action", "name": "theirs", "provider": {"type": "process", "path": "false"}})
    experiment = check_experiment(parse_document(yaml.safe_dump(data).encode(), "x.yaml"))

    assert isinstance(experiment, Experiment)
    world = FakeWorld()
    run = await run_experiment(world, experiment)
    assert (run.status, run.exit_code) == (Status.FAILED, ExitCode.NOT_RUN)
    assert "theirs does not work" in run.why  # FakeWorld raises this for every custom activity.
    assert world.calls[-2:] == ["put back", "hypothesis"]


async def test_cancelled_run_reverts_first() -> None:
    world = FakeWorld()
    execution = Execution(build_experiment(), world, lambda what, message: None)
    task = asyncio.create_task(execution.run())
    while world.injected is None:  # noqa: ASYNC110 - the fake clock moves when others sleep
        await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task

    assert world.calls[-1] == "put back"
    assert world.revert_reason.startswith("the run was interrupted")
    assert world.reverted_at is not None
    assert world.t - world.reverted_at < 5, "a stopped run does not wait for recovery"


async def test_deviating_components_are_measured() -> None:
    run = await run_experiment(FakeWorld(blame=("tikv1", "tikv2")))

    assert run.intended == ("tikv1",)
    assert run.deviated == ("tikv1", "tikv2")
    assert "Unintended: tikv2" in build_report(run)
    assert any("failure domains" in advice for advice in run.advice)


async def test_untrusted_text_stays_text_in_the_report() -> None:
    run = await run_experiment(FakeWorld())
    hostile = replace(
        run, unexpected=("\x1b[31m<script>alert(1)</script>|",), experiment=replace(run.experiment, title="a\n# b")
    )
    text = build_report(hostile)

    assert "\x1b" not in text
    assert "<script" not in text
    assert "\n# b" not in text


async def test_impact_survives_the_end_of_the_check() -> None:
    """Stopping the consistency check clears the workload's samples here, but the outage must still be reported."""

    class CheckedWorld(FakeWorld):
        has_stopped_check = False

        def cluster(self) -> Cluster:
            cluster = super().cluster()
            return replace(cluster, workload=Workload()) if self.has_stopped_check else cluster

        async def start_check(self) -> CheckState:
            return CheckState("run")

        async def stop_check(self) -> None:
            self.has_stopped_check = True
            for _ in range(5):
                await self.sleep(1.0)

    run = await run_experiment(CheckedWorld(loss=1.0), replace(build_experiment(), consistency=True))
    assert run.outage.startswith("Clients stalled for")


async def test_outage_is_reported_with_its_cost() -> None:
    """The gap is reported in seconds, with the operations that the baseline would have done, and with advice."""
    world = FakeWorld(loss=1.0)
    run = await run_experiment(world, build_experiment(success_criteria=["detection < 60 s"]))
    (gap,) = [message for message in run.unexpected if "stalled" in message]
    seconds = sum(not interval.ops for interval in world.intervals)

    assert gap.startswith(f"clients stalled for {seconds:.0f}s")
    assert f"{round(seconds * 1000):,}" in gap  # The baseline is 1,000 ops/s.
    assert any("add a success criterion for throughput" in advice for advice in run.advice)
    assert gap in build_report(run)


async def test_slowdown_is_reported_with_advice_to_balance_leaders() -> None:
    run = await run_experiment(FakeWorld(loss=0.7), build_experiment(success_criteria=["throughput >= 10%"]))
    assert any("clients slowed for" in message for message in run.unexpected)
    assert any("balance leaders" in advice for advice in run.advice)
    assert not any("success criterion" in advice for advice in run.advice)


async def test_small_throughput_loss_is_not_reported() -> None:
    run = await run_experiment(FakeWorld(loss=0.1))
    assert not run.unexpected


@pytest.mark.parametrize(
    ("duration", "store", "advice"),
    [
        (14, RaftSettings(), "raft-base-tick-interval=200ms and raftstore.raft-store-max-leader-lease=1800ms"),
        (24, RaftSettings(), "raft-base-tick-interval=200ms"),  # a 23s stall: the 20s timeout plus the 3s margin
        (25, RaftSettings(), "outlasted the election timeout (10–20s)"),
        (3, RaftSettings(), "shorter than the election timeout"),
        (14, RaftSettings(tick_s=0.2, lease_s=1.8), "outlasted the election timeout (2–4s)"),
        (3, RaftSettings(tick_s=0.2, lease_s=1.8), "already short"),
        (14, None, "`chaos-console experiment tune` tests shorter ones"),  # The store's settings are unknown.
    ],
)
async def test_settings_are_recommended_only_for_a_stall_that_they_account_for(duration, store, advice) -> None:
    """Clients stall for `duration` - 1s. The election timeout is 10 to 20 ticks, and the default tick is 1s."""
    run = await run_experiment(FakeWorld(loss=1.0), build_experiment(duration=duration))
    (text,) = advise_on_outage(ImpactSummary(periods=run.periods), ElectionSettings({"tikv0": store} if store else {}))
    assert advice in text
    assert ("=200ms" in text) == ("=200ms" in advice)
    assert text in build_report(replace(run, advice=(text,))), "a rollout procedure ends with its warnings"


async def test_missing_metric_fails_run_without_rejecting_it() -> None:
    """Monitoring data goes stale during the fault. This aborts the run, but says nothing about the hypothesis."""

    class StaleMonitoringWorld(FakeWorld):
        def cluster(self) -> Cluster:
            cluster = super().cluster()
            if self.injected is None or self.reverted_at is not None:
                return cluster
            old = SourceHealth("docker", ok=True, since=self.injected, at=self.injected, last_ok=self.injected)
            return replace(cluster, sources={"docker": old})

    run = await run_experiment(StaleMonitoringWorld())
    assert (run.status, run.exit_code) == (Status.FAILED, ExitCode.NOT_RUN)
    assert "stale" in run.why


async def test_refused_run_reports_blast_radius_as_not_measured() -> None:
    """The run is refused because the mock client's 1.5ms latency exceeds the steady-state limit."""
    run = await run_experiment(FakeWorld(), build_experiment(steady_state={"latency_ms": 1}))
    (gate,) = [gate for gate in run.gates if gate.name == "Blast Radius Measured"]
    assert gate.passed is None
    assert gate.message == "not measured: nothing was injected"

    text = build_report(run)
    assert "not measured: nothing was injected" in text
    assert "not checked: the method did not start" in text


async def test_affected_components_are_compared_with_the_intended() -> None:
    run = await run_experiment(FakeWorld(blame=("tikv1", "ycsb")))
    assert (
        "Verdict: intended tikv1; affected tikv1, ycsb: beyond the intended radius by 1 component(s)"
        in build_report(run)
    )

    (gate,) = [gate for gate in run.gates if gate.name == "Blast Radius Measured"]
    assert gate.message.endswith("intended tikv1; affected tikv1, ycsb")


async def test_run_that_affects_only_its_target_is_within_the_intended_radius() -> None:
    run = await run_experiment(FakeWorld())
    assert "affected tikv1: within the intended radius" in build_report(run)


async def test_controls_wrap_every_level() -> None:
    world = FakeWorld()
    await run_experiment(world)
    assert world.controls == [
        "before experiment", "before method", "before activity kill-one-store", "after activity kill-one-store",
        "after method", "before rollback", "after rollback", "after experiment",
    ]  # fmt: skip


async def test_control_interrupts_the_run_and_faults_are_reverted() -> None:
    class InterruptingWorld(FakeWorld):
        async def apply_controls(
            self, level: str, scope: str, step: Step | None = None, state: Mapping[str, Any] | None = None
        ) -> None:
            if (level, scope) == ("activity", "after"):
                raise RunInterruptedError("it has been enough")

    world = InterruptingWorld()
    run = await run_experiment(world)

    assert (run.status, run.exit_code, run.rollback) == (Status.FAILED, ExitCode.NOT_RUN, Outcome.COMPLETE)
    assert "interrupted by a control" in run.why
    assert world.reverted_at is not None
    assert build_journal(run)["status"] == "interrupted"


@pytest.mark.parametrize("strategy", ["never", "deviated"])
async def test_injections_are_reverted_with_any_rollback_strategy(strategy: str) -> None:
    data = yaml.safe_load(EXPERIMENT_TEXT)
    data["runtime"] = {"rollbacks": {"strategy": strategy}}
    experiment = check_experiment(parse_document(yaml.safe_dump(data).encode(), "x.yaml"))

    assert isinstance(experiment, Experiment)
    world = FakeWorld()
    run = await run_experiment(world, experiment)
    assert (run.status, run.rollback) == (Status.CONFIRMED, Outcome.COMPLETE)
    assert world.reverted_at is not None
    (message,) = [mark.message for mark in run.marks if mark.what == "rollbacks"]
    assert message.endswith("injected faults are always reverted")


async def test_dry_run_injects_nothing_and_evaluates_no_criteria() -> None:
    experiment = build_experiment()
    world = FakeWorld()
    run = await run_experiment(world, replace(experiment, runtime=Runtime(dry="actions")))

    assert run.status == Status.CONFIRMED
    assert world.injected is None
    assert "nothing was injected: a dry run (actions); no criteria were evaluated" in run.why
    assert "Dry run: actions were skipped" in build_report(run)
    assert build_journal(run)["chaos-console"]["dry"] == "actions"


async def test_count_of_logged_secrets_is_not_redacted() -> None:
    """The sentence mentions secrets, so redaction could mistake the count for one."""
    run = await run_experiment(FakeWorld())
    text = build_report(replace(run, effects=run.effects._replace(secret_lines=2)))
    assert "Possible secrets found in 2 lines" in redact_secrets(text)


async def test_a_slow_revert_does_not_count_as_service_during_the_fault() -> None:
    """Throughput is 0 until the early abort, then normal during the 30s that the revert takes to return."""

    class SlowRevertWorld(FakeWorld):
        async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
            reverts = await super().revert(reason)
            for _ in range(30):
                await self.sleep(1.0)
            return reverts

    experiment = build_experiment(abort_if=["throughput < 90% for 2 s"], success_criteria=["throughput >= 50%"])
    run = await run_experiment(SlowRevertWorld(loss=1.0), experiment)
    assert [(verdict.actual, verdict.passed) for verdict in run.verdicts] == [("0%", False)]


def build_document_with_revert_step(reverted_kind: str) -> ExperimentDocument:
    method = [
        build_action("shuffle", "inject", {"kind": "shuffle-leader", "target": "pd-leader"}),
        build_action("kill", "inject", {"kind": "kill", "target": "tikv1"}),
        build_action("return", "revert", {"kind": reverted_kind}),
    ]
    return ExperimentDocument("x.yaml", {**build_experiment().raw, "method": method})


async def test_revert_step_reverts_only_given_fault_type() -> None:
    experiment = check_experiment(build_document_with_revert_step("kill"))
    world = FakeWorld()

    await run_experiment(world, experiment)

    reverts = [call for call in world.calls if call.startswith("put back")]
    assert reverts == ["put back kill", "put back"]  # the step, then the final revert of all faults


def test_revert_step_with_unknown_fault_type_is_invalid() -> None:
    (problem,) = check_experiment(build_document_with_revert_step("kil"))
    assert "the fault type to revert" in str(problem)


@pytest.mark.thorough
async def test_an_abort_reverts_while_a_control_hangs() -> None:
    is_reverted = asyncio.Event()

    class HangingWorld(FakeWorld):
        async def apply_controls(self, *_: object, **__: object) -> None:
            if self.hurt:  # while the fault is active
                await is_reverted.wait()

        async def sleep(self, seconds: float) -> None:
            await super().sleep(seconds)
            await asyncio.sleep(0.01 if self.hurt else 0)

        async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
            is_reverted.set()
            return await super().revert(reason, kind)

    experiment = build_experiment(abort_if=["throughput < 50%"])
    run = await asyncio.wait_for(run_experiment(HangingWorld(loss=0.9), experiment), 60)
    assert [mark.what for mark in run.marks][1:5] == ["injected", "aborted", "putting back", "put back"]
    assert run.rollback is Outcome.COMPLETE
