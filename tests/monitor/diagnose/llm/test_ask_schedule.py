"""Test when the model is asked about an incident, as the evidence and its own answers change."""

from random import Random

import pytest

from console.model.cluster import Cluster
from console.model.incidents.diagnosis import Diagnosis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.vocabulary import FaultType, Symptom
from console.monitor.diagnose.llm.ask_schedule import MAX_ASKS, AskSchedule
from console.monitor.diagnose.pipeline import DiagnosedIncident


def diagnose(fault: str, confidence: float = 0.9) -> Diagnosis:
    return Diagnosis(fault, "tikv1", confidence, "", (), "")


UNKNOWN, LOSS, LATENCY = diagnose("unknown"), diagnose("loss"), diagnose("latency")


def list_ask_times(answers, rules=lambda _: UNKNOWN, symptoms=lambda _: [Symptom.SLOW], fault=None, cause_ended=None):
    schedule, times, answers = AskSchedule(), [], iter(answers)
    for t in range(1, 120):
        findings = tuple(Finding(DetectionSource.PROBE, each, "tikv1", 0, 0, "", fault=fault) for each in symptoms(t))
        ended = cause_ended if cause_ended is not None and t >= cause_ended else None
        diagnosed = DiagnosedIncident(Incident("i1", 0, 0, findings, cause_ended=ended), rules(t))
        if schedule.is_due(diagnosed, Cluster(t)):
            schedule.note_ask(diagnosed, Cluster(t))
            schedule.answer = next(answers)
            times.append(t)
    return times


def test_fact_is_asked_about_immediately_and_once() -> None:
    kill = diagnose("kill")
    assert list_ask_times([kill], rules=lambda _: kill, fault=FaultType.KILL) == [1]


def test_first_ask_waits_for_the_evidence_to_settle_but_not_forever() -> None:
    assert list_ask_times([LOSS]) == [4]
    assert list_ask_times([None], symptoms=lambda t: list(Symptom)[:t]) == [8]


def test_unsure_answer_is_followed_up_until_the_limit() -> None:
    assert list_ask_times([UNKNOWN, diagnose("loss", 0.5), UNKNOWN]) == [4, 14, 34]
    assert list_ask_times([UNKNOWN, LOSS]) == [4, 14]
    assert list_ask_times([UNKNOWN], cause_ended=10) == [4]


def test_newly_established_cause_is_asked_about_unless_the_model_has_named_it() -> None:
    def rules(t: int) -> Diagnosis:
        return LOSS if t >= 7 else UNKNOWN

    assert list_ask_times([LATENCY, LATENCY], rules) == [4, 7]
    assert list_ask_times([LOSS], rules) == [4]


def test_new_symptom_is_asked_about() -> None:
    assert list_ask_times([LATENCY, LOSS], symptoms=lambda t: [Symptom.SLOW, Symptom.RESENDS][: 1 + t // 50]) == [4, 50]


def test_failed_or_canceled_ask_is_not_repeated() -> None:
    assert list_ask_times([None], rules=lambda t: LOSS if t > 20 else UNKNOWN) == [4]


@pytest.mark.parametrize("seed", range(20))
def test_asks_are_bounded(seed: int) -> None:
    random = Random(seed)
    causes = [UNKNOWN, LOSS, LATENCY]
    times = list_ask_times(
        random.choices(causes, k=99), lambda _: random.choice(causes), lambda _: random.sample(list(Symptom), 2)
    )
    assert 1 <= len(times) <= MAX_ASKS
