"""Test that replaying a recording reproduces the session's incidents and diagnoses exactly."""

import asyncio
import tempfile
from functools import partial
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.fault import InjectionRequest
from console.monitor.observe.record import read_record
from console.reports.incident_report import evaluate_record
from console.session.history.flight_recorder import Recording
from console.session.resources import SessionResources

pytestmark = pytest.mark.thorough

KINDS = ("kill", "pause", "partition", "isolate-pd", "isolate-peers", "loss", "latency", "cpu", "disk-slow")
# (fault type, target, duration in seconds)
FAULTS = st.tuples(st.sampled_from(KINDS), st.sampled_from(["tikv0", "tikv2", "pd-leader"]), st.floats(1, 25))


@pytest.mark.longest
@settings(max_examples=12, phases=[Phase.generate])
@given(seed=st.integers(0, 1000), blind=st.booleans(), faults=st.lists(FAULTS, min_size=1, max_size=2))
def test_replay_finds_the_incidents_of_its_session(
    seed: int, blind: bool, faults: list[tuple[str, str, float]]
) -> None:
    async def run_session(recording: Recording) -> object:
        async with open_virtual_session(seed, blind=blind) as session:
            # The final kill guarantees at least one incident to compare.
            for kind, target, seconds in [*faults, ("kill", "tikv1", 5.0)]:
                await asyncio.sleep(15)
                await session.operations.inject(InjectionRequest(kind, target, allow_quorum_loss=True))
                await asyncio.sleep(seconds)
                await session.operations.revert_all("enough", disarm=False)
        recording.close()
        return session.diagnosed

    with tempfile.TemporaryDirectory() as folder:
        recording = Recording(Path(folder), "lab", {}, megabytes=32)
        # A virtual session normally has no recording.
        with mock.patch(
            "console.demo.tape.virtual_session.SessionResources", partial(SessionResources, recording=recording)
        ):
            diagnosed = run_in_virtual_time(run_session(recording))
        assert diagnosed
        replayed = evaluate_record(read_record(recording.path), blind=blind).diagnosed

    for before, after in zip(diagnosed, replayed, strict=True):
        assert (after.incident, after.diagnosis) == (before.incident, before.diagnosis)
        # Only the session keeps its injections out of the baseline, and not just their incidents.
        assert after.impact.stalled_s == pytest.approx(before.impact.stalled_s, abs=0.1)
        assert after.impact.errors == before.impact.errors
