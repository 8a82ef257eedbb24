"""Test the client state that the header shows after a SQL stall."""

from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.impact.cluster_status import build_cluster_status
from console.ui.host import BLANK_VIEW
from console.util.structs import replace
from tests.monitor.detect.sql_metrics import HUNG, NORMAL, TidbFeed


def list_effects_after_stall(after: dict) -> list[str]:
    """Stall the clients for 15s, and return the effect on them in each of the next 20 seconds."""
    pipeline = DiagnosisPipeline()
    tidb = TidbFeed(pipeline)
    effects = []
    for t, changes in enumerate([NORMAL] * 30 + [HUNG] * 15 + [after] * 20, start=1):
        tidb.add_second(t, changes)
        view = replace(
            BLANK_VIEW,
            cluster=pipeline.cluster,
            impact=pipeline.measure_impact(),
            incidents=tuple(each.incident for each in pipeline.diagnosed),
            verdicts={each.incident.id: each.diagnosis for each in pipeline.diagnosed},
        )
        state = build_cluster_status(view).client_state
        effects.append(state.effect if state else "")
    assert effects[-21].startswith("stalled")
    return effects[-20:]


def test_recovered_clients_are_not_shown_as_slowed() -> None:
    assert "slowed" not in list_effects_after_stall(NORMAL)


def test_statements_that_still_wait_are_shown_as_slowed() -> None:
    assert list_effects_after_stall({"sql_in_flight": 6, "sql_lock_waits": 5})[-1] == "slowed"
