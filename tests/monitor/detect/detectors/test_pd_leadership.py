"""Test that frequent PD leader changes are diagnosed as unstable leadership, and occasional ones are not.

Leadership is unstable after 4 transfers within 5 minutes. A change is a transfer only if the old leader was healthy.
"""

import pytest

from console.model.vocabulary import FaultType
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from tests.monitor.detect.builders import REFUSED_ANSWER, Stream


def run_terms(stream: Stream, pipeline: DiagnosisPipeline, leaders: str, term_s: int, start: int = 20) -> int:
    """Run one term for each digit in `leaders` ("01" is pd0, then pd1), and return the end time."""
    for n, leader in enumerate(leaders):
        stream.leader = f"pd{leader}"
        begin = start + n * term_s
        for observation in stream.run(begin, begin + term_s):
            pipeline.feed(observation)
    return start + len(leaders) * term_s


@pytest.mark.longest
@pytest.mark.parametrize(("term_s", "changes"), [(4, 5), (30, 6), (60, 6)])
def test_unstable_leadership_is_one_incident_that_names_the_leaders(term_s: int, changes: int) -> None:
    """The leader changes 6 times. A change counts once it has held for 4s, so with 4s terms the last is pending."""
    stream = Stream()
    pipeline = DiagnosisPipeline()
    end = run_terms(stream, pipeline, leaders="0120102", term_s=term_s)

    (diagnosis,) = [entry.diagnosis for entry in pipeline.diagnosed if entry.incident.ended is None]
    assert (diagnosis.fault, diagnosis.component) == (FaultType.UNSTABLE_LEADER, "pd")
    assert "pd0, pd1" in diagnosis.narrative
    assert f"changed {changes} times" in diagnosis.narrative

    # The incident ends after two minutes without a leader change.
    incident_count = len(pipeline.diagnosed)
    run_terms(stream, pipeline, leaders="2", term_s=130, start=end)
    assert all(entry.incident.ended is not None for entry in pipeline.diagnosed)
    assert len(pipeline.diagnosed) == incident_count


@pytest.mark.thorough
def test_three_leader_changes_are_not_unstable_leadership() -> None:
    stream = Stream()
    pipeline = DiagnosisPipeline()
    run_terms(stream, pipeline, leaders="01200000", term_s=30)
    assert FaultType.UNSTABLE_LEADER not in {entry.diagnosis.fault for entry in pipeline.diagnosed}


@pytest.mark.thorough
def test_election_after_a_long_outage_is_not_a_transfer() -> None:
    stream = Stream()
    pipeline = DiagnosisPipeline()
    run_terms(stream, pipeline, leaders="0", term_s=10)

    # PD has no leader for 25s, which is longer than the 20s that a failover can take. Then pd1 wins.
    no_leader = {"status": 503, "body": "no leader"}
    stream.broken = {(f"pd{n}", kind): no_leader for n in range(3) for kind in ("stores", "members")}
    run_terms(stream, pipeline, leaders="0", term_s=25, start=30)
    stream.broken.clear()
    run_terms(stream, pipeline, leaders="1", term_s=10, start=55)

    (outage,) = pipeline.diagnosed
    assert outage.diagnosis.fault != FaultType.LEADER_TRANSFER


@pytest.mark.thorough
def test_failovers_are_not_unstable_leadership() -> None:
    stream = Stream()
    pipeline = DiagnosisPipeline()
    start = 20
    for leader, next_leader in ((0, 1), (1, 2), (2, 0), (0, 1), (1, 2)):
        # The leader fails, is replaced 8s later, and returns as a follower after another 8s.
        failed = f"pd{leader}"
        for kind in ("ping", "stores", "members", "health"):
            stream.broken[failed, kind] = REFUSED_ANSWER
        start = run_terms(stream, pipeline, leaders=f"{leader}", term_s=8, start=start)
        start = run_terms(stream, pipeline, leaders=f"{next_leader}", term_s=8, start=start)
        stream.broken.clear()
        start = run_terms(stream, pipeline, leaders=f"{next_leader}", term_s=14, start=start)

    assert FaultType.UNSTABLE_LEADER not in {entry.diagnosis.fault for entry in pipeline.diagnosed}


@pytest.mark.thorough
@pytest.mark.parametrize(("absence_s", "transfers"), [(40, 1), (200, 2)], ids=["back within 180s", "back after 180s"])
def test_transfer_back_belongs_to_the_first_transfer(absence_s: int, transfers: int) -> None:
    stream = Stream()
    pipeline = DiagnosisPipeline()

    moved_at = run_terms(stream, pipeline, leaders="0", term_s=20)
    returned_at = run_terms(stream, pipeline, leaders="1", term_s=absence_s, start=moved_at)
    run_terms(stream, pipeline, leaders="0", term_s=20, start=returned_at)

    assert [entry.diagnosis.fault for entry in pipeline.diagnosed] == [FaultType.LEADER_TRANSFER] * transfers
    assert pipeline.diagnosed[0].diagnosis.component == "pd0"


@pytest.mark.thorough
def test_stale_response_with_old_leader_is_not_a_leader_change() -> None:
    stream = Stream()
    pipeline = DiagnosisPipeline()
    run_terms(stream, pipeline, leaders="0", term_s=20)

    # pd1 takes over at 40s, but pd0 claims to be the leader for another 2s.
    stream.broken["pd0", "members"] = {"status": 200, "body": {"leader": "pd0", "n": 3}}
    run_terms(stream, pipeline, leaders="1", term_s=2, start=40)
    stream.broken.clear()
    run_terms(stream, pipeline, leaders="1", term_s=20, start=42)

    assert pipeline.cluster.leader_since == 40
    assert [entry.diagnosis.fault for entry in pipeline.diagnosed] == [FaultType.LEADER_TRANSFER]
