"""Test that a cause which begins like another is not named until the evidence tells them apart."""

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.incidents.diagnosis import Diagnosis, Hypothesis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.servers.state import Instance, Store
from console.model.vocabulary import FaultType, Symptom
from console.monitor.diagnose.confidence import find_lookalike, may_replace
from console.monitor.diagnose.evidence import Evidence
from console.monitor.diagnose.narrative import diagnose
from console.monitor.diagnose.rules import rank_hypotheses
from console.monitor.diagnose.signatures import load_signatures, parse_signature

ONSET = 100.0


def build_finding(symptom: str, **fields: object) -> Finding:
    return Finding(DetectionSource.PROBE, Symptom(symptom), "tikv1", ONSET, ONSET + 1, symptom, **fields)


def diagnose_after(seconds: float, *findings: Finding, stated: tuple[str, str] | None = None) -> Diagnosis:
    instances = {"tikv1": Instance("lab-tikv1-1", "tikv1", Role.STORE, "running")}
    cluster = Cluster(t=ONSET + seconds, stores={"tikv1": Store("tikv1")}, instances=instances)
    incident = Incident("1", ONSET, ONSET + 1, findings, components=("tikv1",))
    return diagnose(incident, cluster, rank_hypotheses(incident, cluster, blind=True, stated=stated))


@pytest.mark.parametrize(
    ("symptom", "fault", "measured", "causes"),
    [
        ("unreachable", "partition", "tikv1 has been unreachable for 5s", "a network partition or a flapping link"),
        ("far", "latency", "Round trips to tikv1 have been slow for 5s", "added latency or a bandwidth cap"),
        (
            "resends",
            "loss",
            "Packets on the link to tikv1 have been retransmitted for 5s",
            "packet loss or a bandwidth cap",
        ),
    ],
)
def test_only_the_measurement_is_stated_at_first(symptom: str, fault: str, measured: str, causes: str) -> None:
    early = diagnose_after(5, build_finding(symptom))
    assert (early.confident_cause, early.headline, early.sections.cause[0]) == (None, measured, "Unknown.")
    assert f"It may be {causes}." in early.narrative

    assert diagnose_after(15, build_finding(symptom)).confident_cause == (fault, "tikv1")


@pytest.mark.parametrize(("symptom", "fault"), [("no-network", FaultType.PARTITION), ("cpu-limited", FaultType.CPU)])
def test_reported_cause_is_stated_immediately(symptom: str, fault: FaultType) -> None:
    assert diagnose_after(1, build_finding(symptom, fault=fault)).confident_cause == (fault, "tikv1")


def test_stated_cause_does_not_meet_the_conditions_again() -> None:
    stated = ("partition", "tikv1")
    assert diagnose_after(5, build_finding("unreachable"), stated=stated).confident_cause == stated
    assert diagnose_after(5, build_finding("far"), stated=stated).confident_cause is None


@pytest.mark.parametrize(
    ("fault", "clues", "proof", "lasted_s", "lookalike"),
    [
        ("partition", "unreachable", build_finding("unreachable"), 9, None),
        ("partition", "unreachable", build_finding("unreachable", cleared=ONSET + 5), 20, "flapping"),
        ("partition", "unreachable", build_finding("unreachable", times=2, again=ONSET + 11), 15, "flapping"),
        ("partition", "alive-but-refused lost-while-running", build_finding("closed"), 9, "kill"),
        ("partition", "alive-but-refused lost-while-running", build_finding("closed"), 13, None),
        ("partition", "unreachable hidden-by-proxy", build_finding("unreachable"), 600, "pause"),
        ("loss", "resends patchy", build_finding("resends"), 2, None),
        ("loss", "resends", build_finding("resends", cleared=ONSET + 1), 30, "bandwidth"),
        ("overload", "foreign-load", build_finding("foreign-load"), 600, "hot-keys"),
        ("overload", "foreign-load all-busy", build_finding("foreign-load"), 2, None),
        ("cpu", "cpu-waits", build_finding("cpu-waits"), 8, "shuffle-leader"),
        ("cpu", "throttled", build_finding("throttled"), 2, None),
    ],
)
def test_lookalike_is_ruled_out_by_a_clue_or_by_unbroken_evidence(fault, clues, proof, lasted_s, lookalike) -> None:
    incident = Incident("1", ONSET, ONSET + 1, (proof,), components=("tikv1",))
    evidence = Evidence("tikv1", Role.STORE, lasted_s, dict.fromkeys(clues.split(), ""))

    assert find_lookalike(load_signatures()[fault], evidence, incident, is_fact=False) == lookalike


@pytest.mark.parametrize(
    ("shown", "best", "is_overlapped", "is_replaced"),
    [
        (("latency", 0.8), ("bandwidth", 0.5), False, True),
        (("latency", 0.8), ("bandwidth", 0.5), True, False),
        (("latency", 0.55), ("bandwidth", 0.8), True, True),
        (("latency", 0.55), ("unknown", 0.8), True, False),
        (("unknown", 0.8), ("latency", 0.55), True, True),
        (("latency", 0.92), ("bandwidth", 0.98), False, False),
        (("latency", 0.98), ("latency", 0.8), False, False),
        (("latency", 0.98), ("latency", 0.92), False, True),
    ],
)
def test_sure_or_overlapped_diagnosis_gives_way_only_to_one_as_good(shown, best, is_overlapped, is_replaced) -> None:
    before, after = (Hypothesis(fault, "tikv1", confidence) for fault, confidence in (shown, best))

    assert may_replace(before, after, is_overlapped=is_overlapped) is is_replaced


@pytest.mark.parametrize(
    ("lookalike", "error"),
    [({"fault": "loss"}, "when.ambiguous"), ({"fault": "loss", "ruled_out_by": ["typo"]}, "typo is neither")],
)
def test_invalid_lookalike_is_refused(lookalike: dict[str, object], error: str) -> None:
    table = {**dict.fromkeys(("noun", "during", "after", "action"), ""), "lookalikes": [lookalike]}

    with pytest.raises(ValueError, match=error):
        parse_signature("latency", table, {})
