"""Test the console lifecycle: fault expiry, the lab lease, revert on exit and the shared kill switch.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `sessions()` starts a console.
`shell` runs `chaos-console` commands.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest, Refusal
from console.session.live import Session
from console.storage.leases import CONSOLE_LEASE, find_holder
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Sessions
from tests.faults.injecting import inject_or_fail, wait_until_observed
from tests.faults.journal_file import map_states, read_revert_reason
from tests.faults.shell import Shell


def get_journal_path(session: Session) -> Path:
    assert session.resources.recording is not None
    return session.resources.recording.path.parents[1] / "console.db"


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "target"), [("pause", "tikv1"), ("partition", "tikv2")])
async def test_fault_expires_automatically(lab_env: LabEnv, sessions: Sessions, kind: str, target: str) -> None:
    """At the end of its duration the fault is reverted without an operator."""
    session = await sessions()
    await wait_until_observed(session)
    before = await lab_env.snapshot_service(target)
    injection = await inject_or_fail(session, kind, target, seconds=lab_env.lasting_s)
    assert await lab_env.snapshot_service(target) != before

    async def is_reverted() -> bool:
        return any(": COMPLETE, reverted" in event.text for event in session.view().timeline)

    await lab_env.wait_until(is_reverted, "the revert in the timeline")
    assert map_states(get_journal_path(session))[injection.id] == "reverted"
    assert await lab_env.snapshot_service(target) == before
    texts = [event.text for event in session.view().timeline]
    assert f"{injection.kind} on {injection.component} expired" in texts


async def _do_nothing(session: Session) -> None:
    """Leave the fault to end automatically."""


# The expected reason, the options of a pause on one of the three stores, and the action that ends it.
REASONS: list[tuple[str, dict[str, Any], Callable[[Session], Awaitable[object]]]] = [
    ("requested", {}, lambda session: session.operations.revert(session.view().active[0].id)),
    ("duration expired", {"duration_s": 6}, _do_nothing),
    ("abort condition: stores < 3", {"abort_if": ("stores < 3",)}, _do_nothing),
    ("kill switch", {}, lambda session: session.operations.revert_all("kill switch")),
    ("quit", {}, lambda session: session.close("quit")),
]


@pytest.mark.thorough
@pytest.mark.parametrize(("reason", "options", "end"), REASONS, ids=[r[0] for r in REASONS])
async def test_journal_records_the_revert_reason(
    lab_env: LabEnv,
    sessions: Sessions,
    reason: str,
    options: dict[str, Any],
    end: Callable[[Session], Awaitable[object]],
) -> None:
    session = await sessions()
    await wait_until_observed(session)
    injections = await session.operations.inject(InjectionRequest("pause", "tikv1", **options))
    assert not isinstance(injections, Refusal), injections

    database = get_journal_path(session)
    await end(session)

    async def is_reverted() -> bool:
        return map_states(database)[injections[0].id] == "reverted"

    await lab_env.wait_until(is_reverted, "the revert")
    assert read_revert_reason(database, injections[0].id).startswith(reason)


@pytest.mark.thorough
async def test_second_console_is_read_only(lab_env: LabEnv, sessions: Sessions) -> None:
    """One console per lab may inject; the next is read-only, names the first, and may take over later."""
    first = await sessions()
    second = await sessions(record=False)
    view = second.view()
    assert view.read_only
    assert first.resources.actor is not None
    assert first.resources.actor.policy.owner in view.read_only_reason

    # The second console cannot inject.
    await asyncio.gather(wait_until_observed(first), wait_until_observed(second))
    began = await lab_env.read_time()
    refused = await second.operations.inject(InjectionRequest("pause", "tikv1"))
    assert isinstance(refused, Refusal)
    assert refused.code == "READ_ONLY"
    assert await lab_env.list_changes(began) == []

    # It sees the first console's fault, and does not revert it on exit.
    injection = await inject_or_fail(first, "pause", "tikv1")

    async def is_known() -> bool:
        return injection.id in {each.id for each in second.view().active}

    await lab_env.wait_until(is_known, "the first console's injection on the second")
    await second.close("only looking")
    assert (await lab_env.inspect("tikv1"))["State"]["Paused"], "a read-only console reverted another console's fault"

    # Closing the first console releases the lab.
    await first.close("done")
    third = await sessions(record=False)
    assert not third.view().read_only


@pytest.mark.thorough
async def test_fault_outlives_a_console_only_if_detached(lab_env: LabEnv, sessions: Sessions) -> None:
    """After `:detach` the next console finds the fault and can revert it."""
    first = await sessions()
    await wait_until_observed(first)
    injection = await inject_or_fail(first, "pause", "tikv1", seconds=60)
    is_detached, message = await first.operations.detach()
    assert is_detached
    assert message.startswith("still active: pause on tikv1; auto-revert within ")
    assert await first.close("quit") == (), "nothing is reverted"
    assert (await lab_env.inspect("tikv1"))["State"]["Paused"]

    second = await sessions(record=False)
    assert [each.id for each in second.view().active] == [injection.id]

    await second.operations.revert_all("enough")
    assert not (await lab_env.inspect("tikv1"))["State"]["Paused"]


@pytest.mark.thorough
async def test_refusal_names_the_owner_of_the_lab(lab_env: LabEnv, sessions: Sessions, shell: Shell) -> None:
    """The message gives the process that holds the lease, its owner and the next step."""
    await sessions(record=False)
    # That console runs in this process and holds the lease, which a rehearsal also needs.
    refused = await shell.run("experiment", "rehearse", "tier-client", *shell.cluster_options)

    assert refused.code == ExitCode.REFUSED
    assert refused.out == ""
    (line,) = refused.err.strip().splitlines()
    assert line.startswith("chaos-console: READ_ONLY: this lab is locked by console ")
    for message in (f"(process {os.getpid()} of ", "`q` in that console", "`chaos-console revert`"):
        assert message in line


@pytest.mark.thorough
async def test_closing_the_session_reverts_its_faults(lab_env: LabEnv, sessions: Sessions) -> None:
    """Quitting reverts the faults, and its report agrees with docker."""
    session = await sessions()
    await wait_until_observed(session)
    before = await lab_env.snapshot_service("pd1")
    await inject_or_fail(session, "kill", "pd1")
    results = await session.close("quit")

    assert [result.outcome.value for result in results] == ["COMPLETE"]
    assert await lab_env.snapshot_service("pd1") == before
    assert await session.close("quit again") == results


@pytest.mark.thorough
@pytest.mark.parametrize("seconds", [0.1, 0.25, 0.4, 0.7])
async def test_immediate_close_leaves_no_helper(lab_env: LabEnv, sessions: Sessions, seconds: float) -> None:
    """Closing the session during preflight checks removes their helper containers."""
    session = await sessions(record=False)
    await asyncio.sleep(seconds)
    await session.close("a mistake")
    assert await lab_env.list_helpers() == []


@pytest.mark.thorough
async def test_the_kill_switch_is_obeyed_by_the_other_console(lab_env: LabEnv, sessions: Sessions) -> None:
    """Disarming and rearming are both visible in the other console."""
    first, second = await sessions(), await sessions(record=False)
    await asyncio.gather(wait_until_observed(first), wait_until_observed(second))
    await inject_or_fail(first, "pause", "tikv0")
    await first.operations.revert_all("too loud")  # the kill switch: it reverts and disarms
    assert (await lab_env.inspect("tikv0"))["State"]["Status"] == "running"

    async def wait_for_kill_switch(engaged: bool) -> None:
        async def has_propagated() -> bool:
            return bool(second.view().disarmed) == engaged

        await lab_env.wait_until(has_propagated, "the kill switch on the other console")

    await wait_for_kill_switch(engaged=True)
    assert "too loud" in second.view().disarmed
    assert await first.operations.arm("quiet now") is None, "arming is not refused"

    await wait_for_kill_switch(engaged=False)
    await inject_or_fail(first, "pause", "tikv0")


@pytest.mark.thorough
async def test_injection_renews_expired_console_lease(sessions: Sessions) -> None:
    """On an overloaded host the lease can expire, and the watchdog would treat the new fault as orphaned."""
    session = await sessions()
    await wait_until_observed(session)
    actor = session.resources.actor
    await actor.db.execute("UPDATE leases SET expires = 0 WHERE name = ?", (CONSOLE_LEASE,))
    await inject_or_fail(session, "pause", "tikv1")

    assert (await find_holder(actor.db, actor.lab.id, CONSOLE_LEASE)).alive
