"""Test the retries, deadlines and outcomes of a revert in virtual time, with a mock platform and journal.

By default, the undo and its verification succeed immediately. `test_reverting.py` covers real fault types.
"""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from console.faults.cross_platform.log_limit import LOG_LIMIT
from console.faults.kind import Check, ExitedAtStartError, NotConfirmedError, RevertUnderWayError, TargetGoneError
from console.faults.lab import read_loop_time
from console.faults.pd.down_time import DOWN_TIME
from console.faults.revert import moment, result_recorder, revert_procedure
from console.faults.revert.result_recorder import get_pending_seconds
from console.faults.revert.revert_procedure import (
    RevertPace,
    close_removed,
    find_early_end,
    find_worst_outcome,
    is_healthy,
    revert_one,
)
from console.faults.revert.undo_choice import Facts, Trigger
from console.model.fault import Injection, InjectionEvent, InjectionState, Outcome, Revert, Target
from console.model.platform import PlatformError
from console.storage import StorageError
from console.storage.deferred.injection_change import ConcurrentUpdateError
from console.tikv.cluster_identity import ClusterReplacedError
from console.util.structs import replace
from console.util.virtual_time import run_in_virtual_time

BOOT_CLOCK_S = 10.0
START_S = 7.0  # A clock that starts at 0 would hide a confusion of times and durations.
UNDO = {"service": "tikv0", "container": "c0", "host": "host-a"}
ACTIVE = Injection(
    "x1", "lab", "pause", (Target("tikv0", "c0", "tikv0", ""),), state=InjectionState.VERIFIED, boot="b", undo=UNDO
)
HEALTHY = Check(ok=True, message="running")
STARTING = Check(ok=False, message="starting", final=False)
EXITED = Check(ok=False, message="exited")
DENIED = PlatformError("denied")
BUSY = PlatformError("busy", retryable=True)
MOVING = RevertUnderWayError("moving")
REMOVED = TargetGoneError("removed")
REPLACED = ClusterReplacedError("new ID")
HANG = object()


class Call:
    """An async function that returns or raises each response in turn, and then repeats the last one."""

    def __init__(self, *responses: object, delay_s: float = 0.0) -> None:
        self.responses = responses
        self.delay_s = delay_s
        self.times: list[float] = []

    async def __call__(self, *_args: object, **_kwargs: object) -> object:
        response = self.responses[min(len(self.times), len(self.responses) - 1)]
        self.times.append(read_loop_time() - START_S)
        await asyncio.sleep(3600 if response is HANG else self.delay_s)
        if isinstance(response, Exception):
            raise response
        return response


class Harness:
    """The mocks around the procedure. A test replaces those that it is about."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._monkeypatch = monkeypatch
        self.kind = SimpleNamespace(
            revert=Call(None),
            verify=Call([HEALTHY]),
            spec=SimpleNamespace(destroys_data=False),
            extra_revert_s=0,
            ends_by_itself=False,
            outlives_instance=False,
        )
        self.lab = SimpleNamespace(
            project="lab",
            controller="Docker",
            hosts=["host-a"],
            timeout_factor=1,
            timeout_hint="",
            at_host=lambda _: self.lab,
            inspect_instance=Call("running"),
        )
        self.start, self.end = self._begin, AsyncMock()  # the writes before and after the undo
        self.journal = SimpleNamespace(
            untrusted="", find_revert_reason=Call(""), transition=self._write, get=Call(None)
        )
        self.identity = SimpleNamespace(refute=Call(None))
        self.release_markers = AsyncMock(return_value=True)
        self.undone: list[Injection] = []
        self.patch(
            find_kind=lambda *_: self.kind,
            build_identity=lambda _: self.identity,
            release_markers=self.release_markers,
            release_store=Call([]),
            describe_eviction=Call(""),
            read_facts=Call(Facts()),
            read_boot_id=lambda: "b",
            read_boot_clock=lambda: BOOT_CLOCK_S,
        )

    async def _write(self, injection: Injection, event: InjectionEvent, note: str, **changes) -> Injection:
        is_start = event in (InjectionEvent.WITHDRAWN, InjectionEvent.REVERT_BEGAN)
        return await (self.start if is_start else self.end)(injection, event, note, **changes)

    async def _begin(self, injection: Injection, event: InjectionEvent, _note: str, **_changes) -> Injection:
        return replace(injection, state=event.after)

    def patch(self, **functions: object) -> None:
        for name, function in functions.items():
            modules = [module for module in (revert_procedure, result_recorder, moment) if hasattr(module, name)]
            assert modules, name
            for module in modules:
                self._monkeypatch.setattr(module, name, function)

    def revert(self, reason: str = "", **fields: object) -> Revert:
        """Revert `ACTIVE`, with these fields replaced."""

        async def run() -> Revert:
            await asyncio.sleep(START_S)
            return await revert_one(
                self.lab,
                self.journal,
                replace(ACTIVE, **fields),
                reason,
                trigger=Trigger.REQUEST if reason else Trigger.RETRY,
                on_undone=self.undone.append,
            )

        return run_in_virtual_time(run())

    @property
    def stored_state(self) -> str:
        return self.end.call_args.args[1].after.name


@pytest.fixture
def harness(monkeypatch: pytest.MonkeyPatch) -> Harness:
    return Harness(monkeypatch)


@pytest.mark.parametrize(
    ("responses", "outcome", "state", "seconds", "detail"),
    [
        ([None], "COMPLETE", "REVERTED", 2, "reverted and verified"),
        ([DENIED, BUSY, DENIED, None], "COMPLETE", "REVERTED", 3.75, "reverted and verified"),
        ([DENIED, DENIED, DENIED, None], "FAILED", "FAILED", 1.75, "denied"),
        ([DENIED, HANG], "FAILED", "FAILED", 25, "denied"),
        ([NotConfirmedError("pending")], "PARTIAL", "PARTIAL", 1.75, "not confirmed"),
        ([BUSY], "FAILED", "REVERTING", 25, "busy; retrying until Docker responds; this fault does not expire"),
        ([HANG], "FAILED", "REVERTING", 25, "timed out after 25s waiting for Docker;"),
        ([TimeoutError(), None], "COMPLETE", "REVERTED", 2.25, "reverted and verified"),
        ([MOVING], "PARTIAL", "REVERTING", 65, "under way: moving"),
        ([MOVING, HANG], "PARTIAL", "REVERTING", 65, "under way: moving"),
        ([REMOVED], "COMPLETE", "GONE", 0, "removed"),
        ([REPLACED], "COMPLETE", "GONE", 0, "replaced"),
    ],
)
def test_undo_is_retried_according_to_its_error(harness, responses, outcome, state, seconds, detail) -> None:
    harness.kind.revert = Call(*responses)
    result = harness.revert()
    assert (result.outcome, harness.stored_state, result.seconds) == (outcome, state, seconds)
    assert detail in result.detail
    assert bool(harness.undone) == (state == "REVERTED")
    assert harness.release_markers.called == (outcome == "COMPLETE")


def test_retries_back_off_until_the_deadline_of_the_fault_type(harness) -> None:
    harness.kind.revert = Call(BUSY)
    harness.kind.extra_revert_s = 5
    assert harness.revert().seconds == 30
    assert harness.kind.revert.times[:6] == [0, 0.25, 0.75, 1.75, 3.75, 5.75]
    assert harness.kind.revert.times[-1] == 29.75


@pytest.mark.parametrize(
    ("step", "detail"),
    [("revert", "after 75s waiting for Docker (host-a); raise it"), ("verify", "timed out after 120s; raise it")],
)
def test_slow_platform_gets_longer_timeouts(harness, step, detail) -> None:
    vars(harness.lab).update(timeout_factor=3, timeout_hint="; raise it", hosts=["host-a", "host-b"])
    setattr(harness.kind, step, Call(HANG))
    assert detail in harness.revert().detail


@pytest.mark.parametrize(
    ("polls", "outcome", "seconds", "verified"),
    [
        pytest.param([[HEALTHY]] * 7 + [[STARTING], [HEALTHY]], "COMPLETE", 4, ("running",), id="restarts once"),
        pytest.param([BUSY, [HEALTHY]], "COMPLETE", 2.25, ("running",), id="one failed poll"),
        pytest.param([TimeoutError(), [HEALTHY]], "COMPLETE", 2.25, ("running",), id="one timeout"),
        pytest.param([[HEALTHY, STARTING]], "PARTIAL", 40, ("running",), id="never ready"),
        pytest.param([[HEALTHY, EXITED]], "PARTIAL", 0, ("running",), id="final failure"),
        pytest.param([BUSY], "PARTIAL", 40, (), id="unreadable"),
        pytest.param([HANG], "PARTIAL", 40, (), id="no response"),
    ],
)
def test_verification_ends_as_soon_as_its_result_is_known(harness, polls, outcome, seconds, verified) -> None:
    harness.kind.verify = Call(*polls)
    result = harness.revert()
    assert (result.outcome, result.seconds, result.verified) == (outcome, seconds, verified)


def test_slow_polls_verify_a_revert(harness) -> None:
    harness.kind.verify = Call([HEALTHY], [HEALTHY], [EXITED], delay_s=20)
    assert harness.revert().outcome == "COMPLETE"


@pytest.mark.parametrize("step", ["verify_down_time", "verify_log_limit", "release_store"])
def test_cluster_setting_that_is_not_restored_makes_the_revert_partial(harness, step) -> None:
    harness.patch(**{step: Call([Check(ok=False, message="still set")])}, describe_eviction=Call("evicted"))
    result = harness.revert()
    assert (result.outcome, result.detail, result.remains) == ("PARTIAL", "still set; evicted", "evicted")


def test_only_the_first_revert_reports_evictions_and_snapshots(harness) -> None:
    harness.patch(release_store=Call([Check(ok=True, message="released")]), describe_snapshots=Call("3 snapshots"))
    first = harness.revert()
    repeat = harness.revert(state=InjectionState.WATCHED)
    assert (first.detail, first.verified) == ("reverted and verified; 3 snapshots", ("running", "released"))
    assert (repeat.detail, repeat.verified) == ("reverted and verified", ("running",))


@pytest.mark.parametrize(("check", "state"), [(HEALTHY, "REVERTED"), (EXITED, "GONE")])
def test_cluster_replaced_during_verification_explains_a_failed_check(harness, check, state) -> None:
    harness.identity.refute = Call(None, REPLACED)
    harness.kind.verify = Call([check])
    harness.revert()
    assert harness.stored_state == state


@pytest.mark.parametrize(("destroys_data", "locks"), [(False, [{"is_shared": True}]), (True, [])])
def test_reverts_share_the_lab_lock_unless_they_rebuild_the_lab(harness, destroys_data, locks) -> None:
    lock = Mock(return_value=nullcontext())
    harness.patch(lock_lab=lock)
    harness.kind.spec.destroys_data = destroys_data
    harness.revert()
    assert [call.kwargs for call in lock.call_args_list] == locks


@pytest.mark.parametrize(
    ("state", "stored", "requested", "reason"),
    [
        (InjectionState.VERIFIED, "expired", "exit", "exit"),
        (InjectionState.FAILED, "expired", "exit", "exit"),
        (InjectionState.FAILED, "expired", "", "expired"),
        (InjectionState.REVERTING, "expired", "exit", "expired"),
        (InjectionState.REVERTING, "", "exit", "exit"),
        (InjectionState.WATCHED, "", "exit", ""),
    ],
)
def test_continued_revert_keeps_its_reason(harness, state, stored, requested, reason) -> None:
    harness.journal.find_revert_reason = Call(stored)
    assert harness.revert(requested, state=state).reason == reason
    assert harness.end.call_args.args[2].endswith(f"; reason: {reason}") == bool(reason)


@pytest.mark.parametrize("response", [None, StorageError("disk full")])
def test_fault_that_never_started_is_not_undone(harness, response) -> None:
    harness.start = Call(response)
    assert harness.revert(state=InjectionState.INTENT).outcome == "COMPLETE"
    assert harness.kind.revert.times == []
    assert harness.release_markers.called


@pytest.mark.parametrize(
    ("reloaded", "state"),
    [(replace(ACTIVE, pending_until_boot=BOOT_CLOCK_S + 5), "WATCHED"), (None, "REVERTED")],
)
def test_fault_that_starts_during_its_withdrawal_is_undone(harness, reloaded, state) -> None:
    harness.start = Call(ConcurrentUpdateError("applying"), StorageError("disk full"))
    harness.journal.get = Call(reloaded)
    harness.revert(state=InjectionState.INTENT)
    assert (harness.kind.revert.times, harness.stored_state) == ([0], state)


@pytest.mark.parametrize(
    ("write", "error", "detail"),
    [
        ("start", StorageError("disk full"), "reverted and verified"),
        ("end", StorageError("disk full"), "reverted and verified (the journal could not be written: disk full)"),
        ("start", ConcurrentUpdateError("closed"), "another process reverted it"),
        ("end", ConcurrentUpdateError("closed"), "another process reverted it"),
    ],
)
def test_failed_journal_write_does_not_fail_the_revert(harness, write, error, detail) -> None:
    setattr(harness, write, AsyncMock(side_effect=error))
    result = harness.revert()
    assert (result.outcome, result.detail, len(harness.undone)) == ("COMPLETE", detail, 1)


def test_revert_without_a_usable_plan_fails(harness) -> None:
    assert harness.revert(undo={}).detail == "the journal has no revert data for it; revert it manually"
    assert harness.revert(undo={}, note="corrupt row").detail == "corrupt row; revert it manually"
    harness.journal.untrusted = "wrong owner"
    assert harness.revert().outcome == "FAILED"
    assert harness.kind.revert.times == []


@pytest.mark.parametrize(("error", "outcome"), [(None, "FAILED"), (ConcurrentUpdateError("closed"), "COMPLETE")])
def test_unknown_fault_type_fails_unless_another_process_reverted_it(harness, error, outcome) -> None:
    harness.kind = None
    harness.end.side_effect = error
    assert harness.revert().outcome == outcome


@pytest.mark.parametrize(
    ("boot", "pending_until_boot", "seconds"), [("b", 35, 25), ("b", 5, 0), ("a", 35, 0), ("c", 35, 0)]
)
@pytest.mark.usefixtures("harness")
def test_pending_call_ends_at_its_deadline_or_a_reboot(boot, pending_until_boot, seconds) -> None:
    assert get_pending_seconds(replace(ACTIVE, boot=boot, pending_until_boot=pending_until_boot)) == seconds


@pytest.mark.parametrize(
    ("response", "instance", "state", "is_monitored"),
    [
        (None, "running", "WATCHED", True),
        (DENIED, "running", "REVERTING", True),
        (BUSY, "running", "REVERTING", False),
        (REMOVED, None, "GONE", False),
    ],
)
def test_pending_call_keeps_the_injection_live(harness, response, instance, state, is_monitored) -> None:
    harness.kind.revert = Call(response)
    harness.lab.inspect_instance = Call(instance)
    result = harness.revert(pending_until_boot=BOOT_CLOCK_S + 1)
    assert harness.stored_state == state
    assert ("monitoring for another 1s" in result.detail) == is_monitored


def test_failed_revert_is_retried_if_the_call_expired_meanwhile(harness) -> None:
    harness.kind.revert = Call(DENIED)
    harness.patch(read_boot_clock=lambda: BOOT_CLOCK_S + 2 * len(harness.kind.revert.times))
    result = harness.revert(pending_until_boot=BOOT_CLOCK_S + 1)
    assert harness.stored_state == "REVERTING"
    assert result.detail.endswith("may have taken effect during the revert: the revert will be retried")


@pytest.mark.parametrize(("grace_s", "outcome"), [(10, Outcome.PARTIAL), (0, Outcome.COMPLETE)])
def test_pending_graceful_shutdown_is_not_reported_as_reverted(harness, grace_s, outcome) -> None:
    undo = {**ACTIVE.undo, "params": {"grace": grace_s}}
    assert harness.revert(pending_until_boot=BOOT_CLOCK_S + 1, undo=undo).outcome is outcome
    assert harness.stored_state == "WATCHED"


@pytest.mark.parametrize(("pending_until_boot", "is_pending"), [(BOOT_CLOCK_S - 1, True), (0.0, False)])
def test_call_stays_pending_while_the_platform_is_unreachable(harness, pending_until_boot, is_pending) -> None:
    harness.kind.revert = Call(BUSY)
    stored = []

    async def end(_injection, _event, _note, **changes) -> None:
        stored.append(changes["pending_until_boot"])

    harness.end = end
    harness.revert(pending_until_boot=pending_until_boot)
    assert [each > BOOT_CLOCK_S for each in stored] == [is_pending]


@pytest.mark.parametrize(
    ("poll", "expected"), [([HEALTHY], True), ([HEALTHY, EXITED], False), (REMOVED, True), (BUSY, False)]
)
def test_health_check_only_reads(harness, poll, expected) -> None:
    harness.kind.verify = Call(poll)
    assert run_in_virtual_time(is_healthy(harness.lab, ACTIVE, RevertPace())) == expected
    assert harness.kind.revert.times == []


@pytest.mark.parametrize(("poll", "state"), [(BUSY, "REVERTING"), (HANG, "REVERTING"), (DENIED, "PARTIAL")])
def test_unreachable_platform_does_not_fail_the_verification(harness, poll, state) -> None:
    harness.kind.verify = Call(poll)
    assert ("retrying" in harness.revert().detail) == (state == "REVERTING")
    assert harness.stored_state == state


def test_undo_is_repeated_during_verification_only_if_a_call_is_pending(harness) -> None:
    harness.kind.verify = Call(*[[STARTING]] * 16, [HEALTHY])
    harness.revert(pending_until_boot=BOOT_CLOCK_S + 60)
    assert harness.kind.revert.times == [0, 3]

    harness.kind.revert = Call(None)
    harness.kind.verify = Call(*[[STARTING]] * 16, [HEALTHY])
    harness.revert()
    assert harness.kind.revert.times == [0]


def test_server_that_exits_at_its_start_is_partial(harness) -> None:
    harness.kind.revert = Call(ExitedAtStartError("exited"))
    assert (harness.revert().outcome, harness.stored_state) == ("PARTIAL", "PARTIAL")


def test_attempt_stops_once_another_process_has_ended_the_injection(harness) -> None:
    harness.kind.revert = Call(BUSY)
    harness.journal.get = Call(ACTIVE, replace(ACTIVE, state=InjectionState.FORGOTTEN))
    assert harness.revert().outcome == "FAILED"
    assert len(harness.kind.revert.times) == 2


@pytest.mark.parametrize(
    ("state", "response", "delay_s", "reason"),
    [
        (InjectionState.VERIFIED, "resumed", 2.9, "resumed"),
        (InjectionState.VERIFIED, "resumed", 3.1, ""),
        (InjectionState.VERIFIED, REMOVED, 0, "removed"),
        (InjectionState.VERIFIED, BUSY, 0, ""),
        (InjectionState.APPLYING, "resumed", 0, ""),
        (InjectionState.WATCHED, "resumed", 0, ""),
    ],
)
def test_early_end_requires_evidence_about_an_active_fault(harness, state, response, delay_s, reason) -> None:
    harness.kind.find_end = Call(response, delay_s=delay_s)
    assert run_in_virtual_time(find_early_end(harness.lab, replace(ACTIVE, state=state))) == reason


@pytest.mark.parametrize(
    ("undo", "instance", "count"), [(UNDO, None, 1), (UNDO, "running", 0), (UNDO, BUSY, 0), ({}, None, 0)]
)
def test_fault_is_closed_only_if_its_instance_is_known_to_be_removed(harness, undo, instance, count) -> None:
    harness.lab.inspect_instance = Call(instance)
    assert len(run_in_virtual_time(close_removed(harness.lab, harness.journal, [replace(ACTIVE, undo=undo)]))) == count


@pytest.mark.parametrize(
    ("outlives_instance", "settings"), [(True, {}), (False, {DOWN_TIME: 1}), (False, {LOG_LIMIT: 1})]
)
def test_fault_stored_in_the_cluster_ends_only_with_its_data(harness, outlives_instance, settings) -> None:
    harness.lab.inspect_instance = Call(None)
    harness.kind.outlives_instance = outlives_instance
    injection = replace(ACTIVE, undo=UNDO | settings)
    assert not run_in_virtual_time(revert_procedure.is_instance_removed(harness.lab, injection))
    assert not run_in_virtual_time(close_removed(harness.lab, harness.journal, [injection]))
    assert run_in_virtual_time(close_removed(harness.lab, harness.journal, [injection], with_data=True))


@pytest.mark.parametrize(
    ("outcomes", "worst"), [("", "COMPLETE"), ("COMPLETE PARTIAL", "PARTIAL"), ("PARTIAL FAILED", "FAILED")]
)
def test_worst_outcome_wins(outcomes, worst) -> None:
    assert find_worst_outcome([Revert("x1", "pause", "tikv0", Outcome(each), "") for each in outcomes.split()]) == worst
