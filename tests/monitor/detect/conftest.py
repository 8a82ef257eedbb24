"""Checks in every detector test that detectors report only the symptoms they declare."""

from collections.abc import Iterator
from typing import Any

import pytest

from console.model.cluster import Cluster
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors import DETECTORS
from console.monitor.detect.ledger import Detector, Ledger


@pytest.fixture(autouse=True)
def _check_declared_symptoms(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Assert during teardown, because the detection loop would catch the error and just disable the detector."""
    running: list[Detector] = []
    undeclared: set[str] = set()
    report = Ledger.report

    def check_report(ledger: Ledger, symptom: Symptom, *arguments: Any, **details: Any) -> None:
        if running and symptom not in running[-1].raises:
            undeclared.add(f"add {symptom!r} to `raises` of {type(running[-1]).__name__}")
        report(ledger, symptom, *arguments, **details)

    monkeypatch.setattr(Ledger, "report", check_report)
    for kind in DETECTORS:

        def run_watched(detector: Detector, cluster: Cluster, ledger: Ledger, run: Any = kind.update_findings) -> None:
            running.append(detector)
            try:
                run(detector, cluster, ledger)
            finally:
                running.pop()

        monkeypatch.setattr(kind, "update_findings", run_watched)
    yield
    assert not undeclared, sorted(undeclared)
