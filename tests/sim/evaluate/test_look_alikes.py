"""Test the diagnosis of faults that resemble other faults or are visible only in PD."""

import pytest

from console.model.vocabulary import FaultType
from console.sim.evaluate.eval_case import EvalCase
from console.sim.evaluate.flight import FlightResult, run_flight
from console.sim.evaluate.score import score_flight

MODES = ("host-aware", "data-plane")  # with and without Docker's commands, limits and statistics


def simulate_fault(fault: FaultType, target: str = "store", lasts_s: float = 40.0) -> FlightResult:
    case = EvalCase(
        name=fault,
        act=fault,
        target=target,
        severity="full",
        load="target",
        seed=77,
        lasts_s=lasts_s,
        component="target",
        faults=(fault,),
    )
    return run_flight(case)


@pytest.mark.longest
@pytest.mark.parametrize(
    ("fault", "diagnosis"),
    [
        pytest.param(FaultType.CORRUPT, FaultType.LOSS, id="corrupt packets are dropped"),
        pytest.param(FaultType.REORDER, FaultType.LATENCY, id="reordered packets arrive late"),
        pytest.param(FaultType.STORE_LIMIT, FaultType.STORE_LIMIT, id="PD shows the store limit"),
    ],
)
def test_look_alike_gets_expected_diagnosis(fault: FaultType, diagnosis: FaultType) -> None:
    """The score accepts another fault type if both have the same symptoms."""
    flight = simulate_fault(fault)
    for mode in MODES:
        scored = score_flight(flight, mode)
        assert scored.right is True
        assert scored.live_right is True  # already correct before the revert
        assert scored.false_alarms == 0
        assert scored.said == diagnosis


@pytest.mark.thorough
@pytest.mark.parametrize("fault", [FaultType.DUPLICATE, FaultType.CPU_STRESS])
def test_invisible_fault_raises_no_incident(fault: FaultType) -> None:
    """These fault types usually have no symptoms, so the score does not count them as missed."""
    flight = simulate_fault(fault)
    assert all(view.incidents == () for view in flight.results_by_mode.values())
    assert not any(score_flight(flight, mode).has_fault for mode in MODES)


@pytest.mark.longest
def test_rolling_restart_is_diagnosed_as_a_restart_in_every_mode() -> None:
    """Each store restarts in its own container. `planned` is only for instances that were replaced by new ones."""
    flight = simulate_fault(FaultType.ROLLING_RESTART, "all-stores", lasts_s=90.0)
    for mode in MODES:
        scored = score_flight(flight, mode)
        assert scored.right
        assert scored.said == "restart"


@pytest.mark.thorough
def test_restored_store_limit_ends_the_incident() -> None:
    (incident,) = simulate_fault(FaultType.STORE_LIMIT, lasts_s=20.0).results_by_mode["data-plane"].incidents
    assert incident.ended is not None
    assert incident.ended < 30.0  # within 10s of the revert at 20s
