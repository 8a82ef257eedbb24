"""Test the status of a run while it runs: baseline, live value and delta, criteria and gates."""

from __future__ import annotations

from console.experiments.protocol import Execution
from console.experiments.run_state import RunState
from console.experiments.runs.live_status import LiveStatus, read_live_status

from .fake_world import FakeWorld, build_experiment


async def collect_statuses(world: FakeWorld) -> list[LiveStatus]:
    statuses: list[LiveStatus] = []

    def record_status(state: RunState) -> None:
        statuses.append(read_live_status(state))

    await Execution(build_experiment(), world, lambda what, said: None, record_status).run()
    return statuses


async def test_gauges_show_baseline_live_and_delta() -> None:
    statuses = await collect_statuses(FakeWorld(loss=0.6))  # The fault costs 60% of 1,000 ops/s.
    assert {s.phase for s in statuses} == {"baseline", "fault", "recovery"}
    fault = [s for s in statuses if s.phase == "fault"][-1]
    ops = next(g for g in fault.gauges if g.name == "throughput")
    assert (ops.baseline, ops.live, ops.delta) == (1000.0, 400.0, -600.0)
    stores = next(g for g in fault.gauges if g.name == "stores up")
    assert (stores.baseline, stores.live) == (3, 2)
    latency = next(g for g in fault.gauges if g.name == "latency")
    assert (latency.limit, latency.kept) == ("<= 200", True)


async def test_criteria_and_gates_are_not_evaluated_early() -> None:
    statuses = await collect_statuses(FakeWorld(loss=0.6))
    before = next(s for s in statuses if s.phase == "baseline")
    assert before.verdicts == ()
    assert {g.name: g.passed for g in before.gates if g.name != "No Data Corruption"} == dict.fromkeys(
        ("Rollback Complete", "Hypothesis Tested", "Blast Radius Measured", "Safety Observed")
    )
    fault = [s for s in statuses if s.phase == "fault"][-1]
    assert {v.criterion: v.passed for v in fault.verdicts}["throughput >= 50%"] is False
    gates = {g.name: g for g in fault.gates}
    assert gates["Rollback Complete"].passed is None
    assert gates["Blast Radius Measured"].message == "intended tikv1; affected tikv1"
    after = statuses[-1]
    assert {g.name: g.passed for g in after.gates}["Rollback Complete"] is True


async def test_unintended_deviation_is_named() -> None:
    statuses = await collect_statuses(FakeWorld(blame=("tikv0", "tikv1")))
    fault = [s for s in statuses if s.phase == "fault"][-1]
    assert "unintended tikv0" in next(g.message for g in fault.gates if g.name == "Blast Radius Measured")
