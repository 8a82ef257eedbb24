"""Test the state word of the header, and which sources count as stale."""

from __future__ import annotations

import pytest

from console.model.changed_copy import replace
from console.model.fault import InjectionState
from console.model.view import DrillSheet, Level, Mode
from console.ui.status_words import (
    choose_state_word,
    find_stalest_source,
    has_active_faults,
    is_source_stale,
    measure_staleness_s,
)

from . import fakes
from .happenings import build_injection


@pytest.mark.parametrize(
    ("state", "says"),
    [
        ("healthy", "SAFE"),
        ("starting", "STARTING"),
        ("injected", "FAULT LIVE"),
        ("reverting", "REVERTING"),
        ("disarmed", "DISARMED"),
        ("stuck", "NOT REVERTED"),
        ("blind", "BLIND"),
        ("replay", "PLAYING"),
        ("paused", "PAUSED"),
        ("read_only", "SAFE"),
    ],
)
def test_the_word(state: str, says: str) -> None:
    assert choose_state_word(fakes.STATES[state])[0] == says


def test_without_a_session_nothing_is_called_safe() -> None:
    assert choose_state_word(fakes.build_view(), failed=True)[0] == "NO SESSION"


def test_a_cluster_in_trouble_is_not_called_safe_because_nobody_here_did_it() -> None:
    view = replace(fakes.build_diagnosed(), injections=(), revert=None, disarmed="")
    assert any(i.ended is None for i in view.incidents)
    assert choose_state_word(view)[0] == "INCIDENT"


def test_the_word_and_the_level_never_contradict_each_other() -> None:
    """Nothing is called safe beside an orange level, nor an incident beside a green one."""
    view = replace(fakes.build_diagnosed(), injections=(), revert=None, disarmed="")
    unsure = tuple(replace(i, sure=False) for i in view.incidents)
    assert choose_state_word(replace(view, incidents=unsure, level=Level.GREEN))[0] == "SAFE"
    assert choose_state_word(replace(view, incidents=(), level=Level.ORANGE))[0] == "NO FAULT"
    assert choose_state_word(replace(view, incidents=(), drill=DrillSheet("cut", "Cut", "easy", "")))[0] == "DRILL"


def test_the_kill_switch_is_red_while_anything_may_be_in_the_system() -> None:
    assert not has_active_faults(fakes.build_view())
    for state in InjectionState:
        assert has_active_faults(fakes.build_view(injections=(build_injection(state),))) is state.live


def test_what_is_stale_and_what_only_listens() -> None:
    view = fakes.build_blind()
    found = find_stalest_source(view, ("docker",))
    assert found is not None
    assert found[0].name == "docker"
    assert found[1] == pytest.approx(14.0)
    assert is_source_stale(view, "pd")
    assert not is_source_stale(view, "probes")
    quiet = replace(view.cluster.sources["docker events"], ok=True, last_ok=view.now - 500)
    assert measure_staleness_s(view, quiet) is None
    hung = replace(view.cluster.sources["ycsb"], ok=True, last_ok=view.now - 30)
    assert measure_staleness_s(view, hung) == pytest.approx(30)


def test_absence_is_not_staleness_in_a_sparse_record() -> None:
    view = fakes.build_blind()
    record = replace(view, mode=Mode.REPLAY, cluster=replace(view.cluster, sparse=True))
    assert find_stalest_source(record, ("docker",)) is None
