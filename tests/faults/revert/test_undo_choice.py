"""Test the decision whether to undo a fault, for every state and trigger."""

from itertools import product

import pytest

from console.faults.revert.moment import Moment
from console.faults.revert.undo_choice import Choice, Facts, Trigger, choose_undo
from console.model.fault import CONSOLE_HOST, Injection, InjectionState
from console.util.structs import replace

ACTIVE = Injection(
    id="x1",
    lab="lab",
    kind="kill",
    targets=(),
    state=InjectionState.VERIFIED,
    boot="first",
    expires_boot=100,
    expires_wall=9000,
    undo={CONSOLE_HOST: "a"},
)
HERE = Moment("a", "first", boot_s=50, wall=8950)
OTHER_HOST = Moment("b", "other", boot_s=7777, wall=8950)


@pytest.mark.parametrize(
    ("now", "facts", "is_due"),
    [
        pytest.param(HERE, Facts(), False, id="active"),
        pytest.param(replace(HERE, wall=99999), Facts(), False, id="clock jump"),
        pytest.param(replace(HERE, host="renamed", boot_s=100), Facts(), True, id="expired"),
        pytest.param(replace(HERE, boot_s=102), Facts(is_own=False), False, id="owner's head start"),
        pytest.param(HERE, Facts(has_owner=False), True, id="console exited"),
        pytest.param(replace(HERE, boot="second"), Facts(), True, id="rebooted"),
        pytest.param(OTHER_HOST, Facts(), False, id="other host"),
        pytest.param(replace(OTHER_HOST, wall=9009), Facts(), False, id="own host's head start"),
        pytest.param(replace(OTHER_HOST, boot_s=1, wall=9010), Facts(), True, id="overdue on other host"),
    ],
)
def test_fault_is_undone_unasked_only_when_it_is_due(now: Moment, facts: Facts, is_due: bool) -> None:
    assert choose_undo(ACTIVE, Trigger.POLL, now, facts) is (Choice.UNDO if is_due else Choice.LEAVE)


def test_only_a_rehearsal_undoes_a_fault_that_has_ended() -> None:
    ended = [replace(ACTIVE, state=state) for state in InjectionState if not state.live]
    cases = product(ended, Trigger, (HERE, replace(HERE, boot="second")))
    undone = {(each.state, trigger) for each, trigger, now in cases if choose_undo(each, trigger, now) is Choice.UNDO}
    assert undone == {(InjectionState.REVERTED, Trigger.REHEARSAL), (InjectionState.GONE, Trigger.REHEARSAL)}


def test_one_shot_fault_is_verified_once_and_never_undone() -> None:
    restart = replace(ACTIVE, kind="restart", state=InjectionState.REVERTED)
    assert choose_undo(restart, Trigger.REQUEST, HERE) is Choice.VERIFY
    assert choose_undo(restart, Trigger.REQUEST, HERE, Facts(has_newer_fault=True)) is Choice.LEAVE
    assert choose_undo(replace(restart, verified=("running",)), Trigger.REQUEST, HERE) is Choice.LEAVE


@pytest.mark.parametrize("facts", [Facts(has_newer_fault=True), Facts(is_same_lab=False)])
def test_undo_that_would_hit_something_else_is_never_chosen(facts: Facts) -> None:
    for state, trigger in product(InjectionState, Trigger):
        assert choose_undo(replace(ACTIVE, state=state), trigger, HERE, facts) is not Choice.UNDO


def test_exit_leaves_the_faults_of_other_hosts_but_the_kill_switch_does_not() -> None:
    assert choose_undo(ACTIVE, Trigger.EXIT, HERE) is Choice.UNDO
    assert choose_undo(ACTIVE, Trigger.EXIT, OTHER_HOST) is Choice.LEAVE
    assert choose_undo(ACTIVE, Trigger.REQUEST, OTHER_HOST) is Choice.UNDO


def test_retry_repeats_an_accepted_undo_only_if_it_starts_nothing() -> None:
    partial = replace(ACTIVE, state=InjectionState.PARTIAL, verified=("accepted",))
    assert choose_undo(partial, Trigger.RETRY, HERE) is Choice.VERIFY
    assert choose_undo(partial, Trigger.RETRY, HERE, Facts(has_nothing_to_start=True)) is Choice.UNDO
    assert choose_undo(partial, Trigger.REQUEST, HERE) is Choice.UNDO


def test_pending_call_is_timed_on_any_host() -> None:
    pending = replace(ACTIVE, pending_until_boot=80)
    assert [now.get_pending_seconds(pending) for now in (HERE, OTHER_HOST, replace(HERE, boot="second"))] == [30, 30, 0]
