"""Test that a postmortem draft contains only known facts and no personal names."""

from console.reports.postmortem import PostmortemCase, build_postmortem
from console.util.structs import replace

from .postmortems import HISTORY, INCIDENT_REPORT, TICKET


def test_postmortem_has_the_facts_and_names_no_person() -> None:
    text = build_postmortem(PostmortemCase(TICKET, HISTORY, INCIDENT_REPORT))
    for expected in (
        "Missed operations: 12,345",  # a stall of 12.345s at 1,000 ops/s
        "full outage of 12s",
        "| pd | never |",  # PD is not in `detected`
        "PD never detected it",
        "**memory** on tikv1, confidence 0.05",
        "against: OOMKilled is false",
        "What was the root cause?",  # asked unless the ticket names an injection
    ):
        assert expected in text, expected
    assert not {"ann@box", "bob@box"} & set(text.split())
    assert "<b>" not in text, "a note is untrusted text"
    assert "restarted it \\|" in text
    assert "injected" not in text.lower(), "the injection stays secret until it is revealed"


def test_postmortem_names_the_injection_after_the_reveal() -> None:
    """An injection can be kept secret from responders. Revealing it sets the ticket's `injection`."""
    text = build_postmortem(PostmortemCase(replace(TICKET, injection="kill on tikv1"), HISTORY, INCIDENT_REPORT))
    assert "Injected fault: kill on tikv1." in text
    assert "kill on tikv1: injected" in text
    assert "What was the root cause?" not in text


def test_postmortem_without_recording_marks_unknowns() -> None:
    text = build_postmortem(
        PostmortemCase(
            replace(TICKET, over_wall=None), HISTORY[:1], report=None, why_no_report="there is no flight record of it"
        )
    )
    for expected in ("Not measured", "Unknown: there is no flight record", "still open", "No throughput was recorded"):
        assert expected in text, expected
