"""Test the client state that the header shows after a SQL stall."""

from collections import Counter

from console.diagnose.pipeline import DiagnosisPipeline
from console.impact.cluster_status import build_cluster_status
from console.model.observation import Observation
from console.ui.host import BLANK_VIEW
from console.util.structs import replace
from tests.detect.sql_metrics import HUNG, NORMAL


def list_effects_after_stall(after: dict) -> list[str]:
    """Stall the clients for 15s, and return the effect on them in each of the next 20 seconds."""
    pipeline = DiagnosisPipeline()
    servers = [{"addr": "tidb0:4000", "alive": True}]
    pipeline.feed(Observation(0.1, "pd0", "sql-servers", {"status": 200, "body": servers}))
    totals = Counter()
    effects = []
    for t, changes in enumerate([NORMAL] * 30 + [HUNG] * 15 + [after] * 20, start=1):
        metrics = NORMAL | changes
        totals.update(metrics)
        pipeline.feed(Observation(t, "tidb0", "status", {"status": 200, "rtt_ms": 1}))
        pipeline.feed(Observation(t, "tidb0", "sql-metrics", {**totals, "sql_in_flight": metrics["sql_in_flight"]}))
        view = replace(
            BLANK_VIEW,
            cluster=pipeline.cluster,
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
