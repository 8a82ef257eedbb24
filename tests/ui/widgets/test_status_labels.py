"""Test the header status and source staleness.

The header has a label for the console's own state, which is empty while it only observes, and a cluster summary.
The sample states include "injected" (1s after a store kill), "explained" (22s after it, with reduced throughput),
"stuck" (its revert failed) and "blind" (Docker has been failing for 14s, and PD for 9s, but probes still work).
"""

import pytest

from console.model.consistency import Analysis, CheckPhase, CheckState, Verdict
from console.model.fault import InjectionState
from console.model.health.cluster_level import Level
from console.model.view import DrillSheet, Mode
from console.monitor.impact.cluster_status import build_cluster_status
from console.ui.status_labels import (
    choose_console_word,
    find_stalest_source,
    has_active_faults,
    is_source_stale,
    measure_staleness_s,
)
from console.ui.styled_text import get_plain_text
from console.ui.widgets.header import build_header_fields, compose_header
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.kill_samples import build_injection


@pytest.mark.parametrize(
    ("state", "status"),
    [
        ("healthy", ""),
        ("starting", "STARTING"),
        ("injected", "FAULT ACTIVE"),
        ("reverting", "REVERTING"),
        ("disarmed", "DISARMED"),
        ("stuck", "NOT REVERTED"),
        ("blind", ""),
        ("replay", "PLAYING"),
        ("paused", "PAUSED"),
        ("read_only", ""),
    ],
)
def test_header_status_follows_console_state(state: str, status: str) -> None:
    assert choose_console_word(fakes.STATES[state])[0] == status


def test_console_without_a_session_is_not_called_safe() -> None:
    assert choose_console_word(fakes.build_view(), failed=True)[0] == "NO SESSION"


@pytest.mark.parametrize(
    ("state", "words"),
    [("healthy", "healthy"), ("injected", "1 store down"), ("explained", "clients slowed"), ("blind", "state unknown")],
)
def test_summary_follows_the_cluster_state(state: str, words: str) -> None:
    assert build_cluster_status(fakes.STATES[state]).state.summary == words


def test_unhealthy_cluster_is_not_called_healthy_without_an_injection() -> None:
    view = replace(fakes.build_injected(), injections=(), fault_records=())
    assert build_cluster_status(view).state.summary == "1 store down"
    assert build_cluster_status(replace(fakes.build_view(), level=Level.YELLOW)).state.summary == "degraded"


def test_violation_stays_shown_after_its_check_has_ended() -> None:
    view = fakes.build_view()
    check = CheckState("run", CheckPhase.ENDED, analysis=Analysis(Verdict.VIOLATED))
    view = replace(view, cluster=replace(view.cluster, consistency=check))
    assert build_cluster_status(view).state.summary == "consistency violated"


def test_header_shows_drill_status() -> None:
    view = replace(fakes.build_view(), drill=DrillSheet(name="cut", title="Cut", level="easy", goal=""))
    assert choose_console_word(view)[0] == "DRILL"


def test_every_live_injection_state_counts_as_active() -> None:
    assert not has_active_faults(fakes.build_view())
    for state in InjectionState:
        assert has_active_faults(fakes.build_view(injections=(build_injection(state),))) is state.live


def test_failing_sources_are_stale() -> None:
    view = fakes.build_blind()
    stalest = find_stalest_source(view, ("docker",))

    assert stalest is not None
    source, age_s = stalest
    assert source.name == "docker"
    assert age_s == pytest.approx(14.0)
    assert is_source_stale(view, "pd")
    assert not is_source_stale(view, "probes")


def test_polled_sources_go_stale_but_event_streams_do_not() -> None:
    view = fakes.build_blind()
    quiet = replace(view.cluster.sources["docker events"], ok=True, last_ok=view.now - 500)
    assert measure_staleness_s(view, quiet) is None
    hung = replace(view.cluster.sources["ycsb"], ok=True, last_ok=view.now - 30)
    assert measure_staleness_s(view, hung) == pytest.approx(30)


def test_sparse_recording_has_no_stale_sources() -> None:
    """A sparse recording omits repeated responses, so a gap does not mean that a source was silent."""
    view = fakes.build_blind()
    record = replace(view, mode=Mode.REPLAY, cluster=replace(view.cluster, sparse=True))
    assert find_stalest_source(record, ("docker",)) is None


@pytest.mark.parametrize("columns", [80, 120, 160])
def test_header_layout_is_stable_when_a_fault_begins(columns: int) -> None:
    def draw_header(view) -> str:
        fields = build_header_fields(view, connected=True, failed=False, quiet=0, read_only=False, clock="12:34")
        return get_plain_text(compose_header(fields, kill_style="kill", columns=columns))

    healthy = draw_header(fakes.build_view())
    faulted = draw_header(fakes.build_explained())

    assert healthy.index("HEALTHY") == faulted.index("CLIENTS SLOWED")
    assert healthy[: healthy.index("HEALTHY")] == faulted[: healthy.index("HEALTHY")]
    assert healthy.index("12:34") == faulted.index("12:34")
