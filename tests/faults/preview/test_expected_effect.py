"""Test that a preview warns when a fault will have no effect, and suggests an effective value.

`has_impact` is whether an effect is expected, and `offer` holds the suggested parameters.
"""

import pytest

from console.faults.preview.expected_effect import TargetUse, predict_effect
from console.faults.safety.guard import describe_wrong_parameter
from console.model.fault_types import FAULTS
from console.util.structs import replace

GIB = 1 << 30
IDLE = TargetUse(
    "tikv1",
    cpu_percent=8.0,
    cpu_limit=1.5,
    cores=8,
    memory_mb=100.0,
    written_kb=300.0,
    sent_kbit=900.0,
    free_bytes=99 * GIB,
    capacity_bytes=100 * GIB,
    reserve_bytes=5 * GIB,
)


def list_defaults(kind: str) -> dict[str, float]:
    return {param.name: param.default for param in FAULTS[kind].params}


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        pytest.param("cpu", "tikv1 uses 8% of a core now", id="default limit is 10%"),
        pytest.param("cpu-stress", "tikv1 may use 1.5 of 8 cores", id="default 2 workers, but 3 needed"),
        pytest.param("memory", "tikv1 uses 100 MB now", id="default limit is 128 MB"),
        pytest.param("disk-slow", "tikv1 writes 300 kB/s now", id="default limit is 512 kB/s"),
        pytest.param("bandwidth", "tikv1 sends 900 kbit/s now", id="default limit is 1000 kbit/s"),
        pytest.param("disk-full", "this fills 1% of the 99 GiB free on tikv1", id="default size is 1 GiB"),
    ],
)
def test_ineffective_default_suggests_effective_value(kind: str, message: str) -> None:
    effect = predict_effect(FAULTS[kind], list_defaults(kind), IDLE)
    assert effect.text.startswith(message)
    assert not effect.has_impact
    assert effect.offer
    assert describe_wrong_parameter(FAULTS[kind], effect.offer) is None
    assert predict_effect(FAULTS[kind], effect.offer, IDLE).has_impact


@pytest.mark.parametrize(
    ("kind", "use"),
    [
        # Using up a 1.5-core quota takes 3 busy workers, each on its own core.
        ("cpu-stress", replace(IDLE, cores=2)),
        ("disk-slow", replace(IDLE, written_kb=0.0)),  # No limit is below zero.
        # A store rejects writes only within its reserve, and the fault always leaves 2 GiB free.
        ("disk-full", replace(IDLE, capacity_bytes=4 * GIB, reserve_bytes=GIB)),
        ("disk-full", replace(IDLE, reserve_bytes=0)),  # a scratch lab, whose stores share the host's large disk
    ],
)
def test_no_value_is_offered_if_none_has_an_effect(kind: str, use: TargetUse) -> None:
    effect = predict_effect(FAULTS[kind], list_defaults(kind), use)
    assert "expect no effect at any value" in effect.text
    assert effect.has_impact is False
    assert effect.offer == {}


def test_store_without_leaders_has_little_effect() -> None:
    effect = predict_effect(FAULTS["latency"], list_defaults("latency"), replace(IDLE, leads_nothing=True))
    assert effect.text == "tikv1 has no region leaders, so expect little client impact"
    assert effect.has_impact is False


@pytest.mark.parametrize("kind", FAULTS)
def test_unknown_target_usage_gives_no_prediction(kind: str) -> None:
    assert predict_effect(FAULTS[kind], list_defaults(kind), TargetUse("tikv1")).text == ""
