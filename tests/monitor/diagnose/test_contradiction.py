"""Test which explanations contradict each other, and that the console can run the test that decides between them."""

import pytest

from console.model.cluster import Cluster
from console.model.incidents.diagnosis import Ambiguity, Diagnosis, Hypothesis
from console.model.view import ComponentDetails
from console.monitor.diagnose.ambiguity import compare_diagnoses, find_ambiguity
from console.monitor.diagnose.signatures import Signature, load_signatures
from console.monitor.observe.addresses import ComponentAddresses
from console.session.diagnosis.deciding_tests import run_deciding_test


def test_exclusive_hypotheses_carry_the_deciding_test() -> None:
    """A port probe decides: a paused process still accepts connections, and a partitioned one does not."""
    ambiguity = find_ambiguity(
        [
            Hypothesis("pause", "tikv1", confidence=0.6),
            Hypothesis("partition", "tikv1", confidence=0.35),
            Hypothesis("unknown", "tikv1", confidence=0.05),
        ]
    )
    assert ambiguity is not None
    assert ambiguity.between == ("pause on tikv1", "partition on tikv1")
    assert ambiguity.probe == "port"
    assert "accepts connections" in ambiguity.test


@pytest.mark.parametrize(
    "ranked",
    [
        [],
        [Hypothesis("kill", "tikv1", confidence=0.97), Hypothesis("stop", "tikv1", confidence=0.02)],
        [Hypothesis("unknown", "cluster", confidence=0.5), Hypothesis("cpu", "cluster", confidence=0.3)],
        [Hypothesis("quorum-loss", "pd", confidence=0.9), Hypothesis("kill", "pd0", confidence=0.9)],
        [Hypothesis("kill", "tikv0,tikv1", confidence=0.9), Hypothesis("pause", "tikv1", confidence=0.9)],
        [Hypothesis("cpu", "tikv1", confidence=0.6), Hypothesis("unknown", "tikv1", confidence=0.4)],
    ],
    ids=[
        "no hypotheses",
        "rival below 10%",
        "unknown ranks first",
        "kill explains the quorum loss",
        "rival is part of a joint failure",
        "unknown is not a rival",
    ],
)
def test_clear_ranking_has_no_ambiguity(ranked: list[Hypothesis]) -> None:
    assert find_ambiguity(ranked) is None


def build_diagnosis(fault: str, component: str) -> Diagnosis:
    return Diagnosis(fault, component, confidence=0.8, narrative="", hypotheses=(), action="")


def test_disagreement_of_rules_and_model_is_an_ambiguity() -> None:
    ambiguity = compare_diagnoses(build_diagnosis("pause", "tikv1"), build_diagnosis("disk-slow", "tikv1"))
    assert ambiguity is not None
    assert ambiguity.between == ("rules: pause on tikv1", "model: disk-slow on tikv1")


@pytest.mark.parametrize("model_fault", ["pause", "unknown"], ids=["agrees", "undecided"])
def test_model_that_does_not_disagree_causes_no_ambiguity(model_fault: str) -> None:
    assert compare_diagnoses(build_diagnosis("pause", "tikv1"), build_diagnosis(model_fault, "tikv1")) is None


@pytest.mark.parametrize("signature", load_signatures().values(), ids=lambda s: s.fault)
async def test_every_signature_names_a_test_and_a_known_probe(signature: Signature) -> None:
    """The console runs every probe that a signature names; a test without a probe is left to the operator."""

    async def find_details(name: str) -> ComponentDetails:
        return ComponentDetails(name, "", ())

    async def run_probe(probe: str) -> str:
        ambiguity = Ambiguity(("one", "another"), "tikv1", signature.confirm, probe)
        return (await run_deciding_test(ambiguity, Cluster(), ComponentAddresses(), find_details)).summary

    result = await run_probe(signature.probe)
    assert signature.confirm
    assert signature.confirm in result

    manual_instructions = await run_probe("unknown")
    was_probed = result != manual_instructions
    assert was_probed == bool(signature.probe)
