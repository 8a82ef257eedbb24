"""Test the status of a run while it runs: baseline, live value and delta, criteria and gates.

The experiment kills tikv1, one of three stores, and requires "throughput >= 50%". The mock client runs at 1,000 ops/s
with 1.5ms latency, and loses the fraction `loss` during the fault. Gates are checks that apply to every run.
"""

from console.experiments.protocol import Execution
from console.experiments.run_state import RunState
from console.experiments.runs.live_status import LiveStatus, read_live_status

from .fake_world import FakeWorld, build_experiment


async def collect_statuses(world: FakeWorld) -> list[LiveStatus]:
    statuses: list[LiveStatus] = []

    def record_status(state: RunState) -> None:
        statuses.append(read_live_status(state))

    await Execution(build_experiment(), world, lambda *_: None, record_status).run()
    return statuses


def get_last_during_fault(statuses: list[LiveStatus]) -> LiveStatus:
    return [status for status in statuses if status.phase == "fault"][-1]


async def test_gauges_show_baseline_live_and_delta() -> None:
    statuses = await collect_statuses(FakeWorld(loss=0.6))
    assert {status.phase for status in statuses} == {"baseline", "fault", "recovery"}

    gauges = {gauge.name: gauge for gauge in get_last_during_fault(statuses).gauges}

    assert gauges["throughput"].baseline == 1000.0
    assert gauges["throughput"].live == 400.0
    assert gauges["throughput"].delta == -600.0
    assert (gauges["stores up"].baseline, gauges["stores up"].live) == (3, 2)
    assert gauges["latency"].limit == "<= 200"  # the steady-state limit, in ms
    assert gauges["latency"].kept is True


async def test_criteria_and_gates_are_not_evaluated_early() -> None:
    """`passed` is None until the run reaches the phase that decides it."""
    statuses = await collect_statuses(FakeWorld(loss=0.6))
    before = next(status for status in statuses if status.phase == "baseline")
    assert before.verdicts == ()
    assert {g.name: g.passed for g in before.gates if g.name != "No Data Corruption"} == {
        "Rollback Complete": None,
        "Hypothesis Tested": None,
        "Blast Radius Measured": None,
        "Safety Observed": None,
    }

    fault = get_last_during_fault(statuses)
    assert {verdict.criterion: verdict.passed for verdict in fault.verdicts}["throughput >= 50%"] is False

    gates = {gate.name: gate for gate in fault.gates}
    assert gates["Rollback Complete"].passed is None
    assert gates["Blast Radius Measured"].message == "intended tikv1; affected tikv1"

    after = statuses[-1]
    assert {gate.name: gate.passed for gate in after.gates}["Rollback Complete"] is True


async def test_unintended_deviation_is_named() -> None:
    statuses = await collect_statuses(FakeWorld(blame=("tikv0", "tikv1")))  # The incident names both stores.
    fault = get_last_during_fault(statuses)
    assert "unintended tikv0" in next(gate.message for gate in fault.gates if gate.name == "Blast Radius Measured")
