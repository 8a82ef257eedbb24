"""Test which explanations contradict each other, and that the console can run the test that decides between them."""

from __future__ import annotations

import pytest

from console.diagnose.ambiguity import compare_diagnoses, find_ambiguity
from console.diagnose.signatures import Signature, load_signatures
from console.model.cluster import Cluster
from console.model.diagnosis import Ambiguity, Diagnosis, Hypothesis
from console.model.view import ComponentDetails
from console.observe.addresses import ComponentAddresses
from console.session.deciding_tests import run_deciding_test


def build_hypothesis(fault: str, component: str, confidence: float) -> Hypothesis:
    return Hypothesis(fault, component, confidence)


def test_exclusive_hypotheses_carry_the_deciding_test() -> None:
    ambiguity = find_ambiguity(
        [
            build_hypothesis("pause", "tikv1", 0.6),
            build_hypothesis("partition", "tikv1", 0.35),
            build_hypothesis("unknown", "tikv1", 0.05),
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
        [build_hypothesis("kill", "tikv1", 0.97), build_hypothesis("stop", "tikv1", 0.02)],
        [build_hypothesis("unknown", "cluster", 0.5), build_hypothesis("cpu", "cluster", 0.3)],
        [build_hypothesis("quorum-loss", "pd", 0.9), build_hypothesis("kill", "pd0", 0.9)],
        [build_hypothesis("kill", "tikv0,tikv1", 0.9), build_hypothesis("pause", "tikv1", 0.9)],
        [build_hypothesis("cpu", "tikv1", 0.6), build_hypothesis("unknown", "tikv1", 0.4)],
    ],
    ids=["nothing", "no rival", "unknown leads", "majority", "parts of a whole", "only doubt"],
)
def test_clear_ranking_has_no_ambiguity(ranked: list[Hypothesis]) -> None:
    assert find_ambiguity(ranked) is None


def build_diagnosis(fault: str, component: str) -> Diagnosis:
    return Diagnosis(fault, component, 0.8, "", (), "")


def test_disagreement_of_rules_and_model_is_an_ambiguity() -> None:
    ambiguity = compare_diagnoses(build_diagnosis("pause", "tikv1"), build_diagnosis("disk-slow", "tikv1"))
    assert ambiguity is not None
    assert ambiguity.between == ("rules: pause on tikv1", "model: disk-slow on tikv1")
    assert compare_diagnoses(build_diagnosis("pause", "tikv1"), build_diagnosis("pause", "tikv1")) is None
    assert compare_diagnoses(build_diagnosis("pause", "tikv1"), build_diagnosis("unknown", "tikv1")) is None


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
    assert (result == await run_probe("unknown")) is (signature.probe == "")
