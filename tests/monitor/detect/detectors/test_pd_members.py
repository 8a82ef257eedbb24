"""Test which PD responses count as a report about a member."""

import pytest

from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.observation import Observation
from console.model.vocabulary import Symptom
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from tests.monitor.detect.builders import Stream


@pytest.mark.parametrize(("is_reporter_healthy", "expected"), [(True, {"pd0", "pd2"}), (False, set())])
def test_health_report_counts_only_if_the_reporter_passes_it(is_reporter_healthy: bool, expected: set[str]) -> None:
    """Before PD 8.5.5, a member without a leader reports every member as unhealthy, including itself."""
    pipeline = DiagnosisPipeline()
    for observation in Stream().run(0, 3):
        pipeline.feed(observation)

    health = {"pd0": False, "pd1": is_reporter_healthy, "pd2": False}
    for t in (4.0, 5.0, 6.0):
        pipeline.feed(Observation(t, "pd1", "health", {"status": 200, "body": health}))

    findings = pipeline.detection.active_findings
    assert {finding.component for finding in findings if finding.symptom is Symptom.UNHEALTHY} == expected


@pytest.mark.parametrize("symptom", [Symptom.REFUSED, Symptom.SILENT])
def test_failed_request_to_a_member_is_not_a_pd_report(symptom: Symptom) -> None:
    """Both findings come from polling PD, but the console only infers the first. PD itself states the second."""
    failed_request = Finding(DetectionSource.PD, symptom, "pd0", onset=10.0, seen=10.2, text="")
    report = Finding(DetectionSource.PD, Symptom.UNHEALTHY, "pd0", onset=11.0, seen=11.0, text="")
    incident = Incident("i1", began=10.0, opened=10.2, findings=(failed_request, report), components=("pd0",))
    assert incident.filter_to_pd_reports().findings == (report,)
