"""Test that the table of symptoms and the table of detectors agree."""

import pytest

from console.model.incidents.incident import DetectionSource, Finding
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors import DETECTORS
from console.monitor.detect.symptoms import SYMPTOMS, describe_finding


def test_every_symptom_has_a_row_and_a_detector() -> None:
    assert set(SYMPTOMS) == set(Symptom) == {symptom for detector in DETECTORS for symptom in detector.raises}


def test_detectors_run_after_their_dependencies() -> None:
    for n, detector in enumerate(DETECTORS):
        assert set(detector.reads) <= {symptom for earlier in DETECTORS[:n] for symptom in earlier.raises}, detector


@pytest.mark.parametrize("symptom", Symptom)
@pytest.mark.parametrize("is_past", [False, True])
def test_symptom_description_is_one_plain_clause(symptom: Symptom, is_past: bool) -> None:
    """No template syntax, such as `[is|was]` or `{value}`, and no clause separator may remain."""
    finding = Finding(
        DetectionSource.PROBE, symptom, "tikv1", onset=0, seen=0, text="", value=58.3, baseline=1.66, other="tikv2"
    )
    assert not set(describe_finding(finding, is_past=is_past)) & set("[]{}|:;")
