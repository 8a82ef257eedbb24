"""Reverts injections and arms labs from the command line, using the journal instead of a running console."""

import asyncio
import contextlib
import logging
import os
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

from console.faults.lab import Lab
from console.faults.other_users.markers import release_markers
from console.faults.platform import describe_sweep, find_platform, get_platform, list_swept_injections
from console.faults.registry import Registry
from console.faults.revert import revert_procedure
from console.faults.revert.loop import RevertLoop
from console.faults.revert.result_recorder import get_pending_seconds
from console.faults.watchdog import ensure_watchdog_running
from console.model.fault import Injection, InjectionEvent, InjectionState, Outcome, Refusal, Revert, select_fault
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import MEMBERS_MARK, PlatformError
from console.settings import Settings, SettingsError, get_state_dir, load_settings
from console.storage import Database, StorageError
from console.storage.audit_log.audit import AuditTrail
from console.storage.check_keys import forget_keys
from console.storage.database import open_database
from console.storage.deferred.backlogs import flush_backlogs, has_backlog
from console.storage.fault_times import end_reverted_tickets
from console.storage.journal import Journal, acknowledge_damages, list_unacknowledged_damages
from console.storage.labs import (
    EMBEDDED_PREFIX,
    KnownLab,
    close_ended_simulations,
    has_run_in_progress,
    is_ended_simulation,
    list_disarmed_labs,
    list_labs,
    list_labs_with_live,
    set_disarmed,
)
from console.tikv.tls import TlsError
from console.util.correlation import correlate_call
from console.util.installation import has_source_changed
from console.util.own_process import build_own_command, build_own_environment, describe_operator
from console.util.safe_output import clean_line
from console.workloads.consistency.config import remove_abandoned_keys

from .journal_access import open_journal

ARM_HINT = "check the cluster, then run `chaos-console arm REASON`"
_REQUESTED_STATES = (InjectionState.REVERTING, InjectionState.WATCHED)


@dataclass
class RevertReport:
    """The results of reverting one or more labs. Each message list has one line per item."""

    results: list[Revert] = field(default_factory=list)
    # Failures in labs whose engine was reachable.
    failed: list[str] = field(default_factory=list)
    unreachable: list[str] = field(default_factory=list)  # engines that did not respond
    unreachable_labs: set[str] = field(default_factory=set)  # the IDs of those labs, and of the `unchecked` ones
    # Problems that did not prevent the revert: an unwritable audit log, arming state or journal, or unreadable
    # settings.
    write_errors: list[str] = field(default_factory=list)
    swept: list[str] = field(default_factory=list)  # removed leftovers that had no journal entry
    unchecked: list[str] = field(default_factory=list)  # unreachable labs that had no injections
    # Unacknowledged warnings about a corrupt journal.
    damages: list[str] = field(default_factory=list)
    disarmed: list[str] = field(default_factory=list)  # projects that were disarmed
    is_record_deferred: bool = False  # The database is locked, so the results are in its backlog.


@correlate_call
async def revert_labs(
    injection: str | None,
    *,
    project: str | None = None,
    disarm: bool = True,
    reason: str = "revert from the command line",
) -> RevertReport:
    """Revert one injection, or all injections if `injection` is None, optionally limited to one project.

    Reverting all is the kill switch. It disarms the labs, which blocks new injections, unless `disarm` is False. It
    also removes fault resources, such as helper containers, that the console tagged but the journal does not list. A
    failing lab or an unwritable journal does not stop the other reverts.

    Args:
        reason: The revert reason for the journal and the audit log.

    Raises:
        StorageError: The journal cannot be read.
    """
    reverts = RevertReport()
    async with open_journal(repair=True) as db:
        if db.untrusted:
            reverts.failed.append(db.untrusted)
            return reverts
        if db.unwritable and not db.is_locked:
            reverts.write_errors.append(f"failed to write the journal: {db.unwritable}")

        async def revert_lab(lab: KnownLab) -> None:
            try:
                await _revert_lab(db, lab, injection, reason, disarm=disarm and injection is None, reverts=reverts)
            except StorageError as error:
                reverts.failed.append(f"{lab.project}: {error}")

        labs = [lab for lab in await _list_labs_to_revert(db) if _is_of(lab.project, project)]
        await asyncio.gather(*map(revert_lab, labs))  # An unreachable lab must not delay the others.
        if injection is None:
            await _sweep_labs(db, project, reverts)
        reverts.damages += await list_damage_warnings(db)
        if db.is_suspect and not db.unwritable:
            reverts.damages.append(f"{db.path} is damaged; close all consoles, and run `chaos-console revert` again")
        elif reverts.results and db.is_locked:
            reverts.is_record_deferred = True
        elif reverts.results and not reverts.write_errors:
            with contextlib.suppress(StorageError):  # otherwise the next console ends them once the cluster is healthy
                await end_reverted_tickets(db)
    return reverts


async def revert_faults_of(project: str, reason: str) -> list[str]:
    """Revert all faults of a lab that is about to be removed, and return a line for each result and each failure.

    Raises StorageError.
    """
    result = await revert_labs(None, project=project, disarm=False, reason=reason)
    results = [f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in result.results]
    return [*results, *result.failed, *result.unreachable, *result.write_errors]


async def list_damage_warnings(db: Database) -> list[str]:
    """Return the unacknowledged warnings about a corrupt journal, which every command that reads it shows."""
    return [f"{damage}; {ARM_HINT}" for damage in await list_unacknowledged_damages(db)]


def spawn_revert() -> None:
    """Run `chaos-console revert` in a detached process that survives this one.

    If the source has changed, that process might not start, so the calling thread reverts instead. It must not be
    running an event loop.
    """
    if has_source_changed():
        try:
            asyncio.run(revert_labs(None, reason="kill switch"))
        except Exception:  # such as an import for another lab's platform
            logging.getLogger(__name__).exception("the kill switch failed")
        return
    subprocess.Popen(
        build_own_command("console", "revert"),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
        cwd="/",
        env=build_own_environment(),
    )


async def _list_labs_to_revert(db: Database) -> list[KnownLab]:
    """Return the labs with active injections or a run in progress, excluding simulations that have ended."""
    with contextlib.suppress(StorageError):
        await close_ended_simulations(db)
    faulted = [lab for lab in await list_labs_with_live(db) if not await is_ended_simulation(db, lab)]
    running = [lab for lab in await list_labs(db) if lab not in faulted and await has_run_in_progress(db, lab.id)]
    return [*running, *faulted]


async def _revert_lab(
    db: Database, known_lab: KnownLab, injection: str | None, reason: str, disarm: bool, reverts: RevertReport
) -> None:
    """Revert one lab's injections. Write errors are reported but never block a revert."""
    journal = Journal(db, known_lab.id)
    due = await journal.list_live()
    if injection is not None:
        due = select_fault(due, injection)
    trail = AuditTrail(db, describe_operator())
    trail.failed = lambda why: reverts.write_errors.append(f"{known_lab.project}: audit log: {why}")
    if disarm:
        try:
            await set_disarmed(db, known_lab.id, disarmed=True, reason=reason, actor=describe_operator())
            reverts.disarmed.append(known_lab.project)
        except StorageError as error:
            reverts.write_errors.append(f"{known_lab.project}: failed to disarm: {error}")
    if not due:
        return
    registry = Registry(journal)
    for each in due:  # Journal the request first, so that it outlasts this command and an unreachable lab.
        registry.put(each)
        with contextlib.suppress(StorageError):
            registry.put(await revert_procedure.request_revert(journal, each, reason))
    for each in [i for i in due if not registry[i.id].state.live]:  # It never started, so there is nothing to undo.
        due.remove(each)
        detail = revert_procedure.NOT_BEGUN_REASON
        reverts.results.append(Revert(each.id, each.kind, each.component, Outcome.COMPLETE, detail, reason=reason))
        row = {"lab": known_lab.id, "id": each.id, "kind": each.kind, "reason": reason}
        await trail.append("revert", {**row, "outcome": Outcome.COMPLETE, "detail": detail})
    failure = ""
    try:
        async with open_known_lab(db, known_lab, load_revert_settings(reverts)) as lab:
            loop = RevertLoop(lab, db, registry, trail, owner="")
            async with contextlib.aclosing(loop):
                results = await loop.revert([each.id for each in due], reason)
            reverts.results += results
    except (PlatformError, TlsError) as error:
        failure = f"{known_lab.project}: {error}"
        reverts.unreachable_labs.add(known_lab.id)
        await trail.append("revert-requested", {"lab": known_lab.id, "ids": [i.id for i in due], "reason": reason})
    finally:
        is_handed_over = await _hand_over(db, known_lab, journal, reverts)
    if failure:
        is_requested = is_handed_over and all(each.state in _REQUESTED_STATES for each in registry.live)
        sequel = "the watchdog retries until it responds" if is_requested else "rerun `chaos-console revert`"
        reverts.unreachable.append(f"{failure}; faults may still be active; {sequel}")


@contextlib.asynccontextmanager
async def open_known_lab(db: Database, known: KnownLab, settings: Settings) -> AsyncIterator[Lab]:
    """Open a lab and check that its engine responds. Raises PlatformError or TlsError."""
    lab = find_platform(known.engine_url).open_lab(known.id, known.engine_url, known.project, settings)
    lab.folder = db.path.parent
    try:
        try:
            await lab.list_machines()
        except PlatformError as error:
            problem = "is unavailable" if error.status else "is unreachable"
            raise PlatformError(f"{lab.controller} at {clean_line(known.engine_url)} {problem}: {error}") from error
        yield lab
    finally:
        await lab.disconnect()


async def list_shared_labs(db: Database) -> list[KnownLab]:
    """Return the known labs, except for the simulations that run inside a console."""
    return [known for known in await list_labs(db) if not known.id.startswith(EMBEDDED_PREFIX)]


def _is_of(lab: str, project: str | None) -> bool:
    """Return whether a lab is this project or one of its clusters. None matches every project."""
    return project in (None, lab, lab.partition(MEMBERS_MARK)[0])


async def _sweep_labs(db: Database, project: str | None, reverts: RevertReport) -> None:
    """Remove the tagged fault resources, such as helper containers, and the keys that crashed consoles left behind.

    If the journal was corrupt, also report untagged changes, such as a paused container, because they may be faults
    whose entries were lost. This runs after all reverts, so it cannot delay them.
    """
    has_damages = bool(await list_unacknowledged_damages(db))
    for known in await list_shared_labs(db):
        if not _is_of(known.project, project):
            continue
        if known.id in reverts.unreachable_labs:
            continue  # this engine is already reported
        live = await Journal(db, known.id).list_live()
        live_ids = {injection.id for injection in live}
        targets = set[str]()
        for injection in live:
            targets.update(target.container_id for target in injection.targets)

        try:
            async with open_known_lab(db, known, load_revert_settings(reverts)) as lab:
                platform = get_platform(lab)
                swept = await platform.sweep(lab, live_ids, targets)
                await release_markers(lab, list_swept_injections(swept))
                sweep_messages = describe_sweep(swept)
                key_messages = await remove_abandoned_keys(lab, db, load_revert_settings(reverts))
                for message, failed in (*sweep_messages, *key_messages):
                    report_lines = reverts.failed if failed else reverts.swept
                    report_lines.append(f"{known.project}: {message}")
                if has_damages:
                    reverts.damages += [f"{known.project}: {text}" for text in await platform.find_drift(lab)]
        except (PlatformError, TlsError) as error:
            reverts.unchecked.append(f"{known.project}: {error}")
            reverts.unreachable_labs.add(known.id)


async def close_removed_lab(project: str, *, with_data: bool) -> list[Injection]:
    """Close the journal entries of the injections that ended when a lab's instances were removed.

    Returns the injections that persist in PD's data. Raises StorageError or PlatformError.
    """
    leftovers: list[Injection] = []
    async with open_database(get_state_dir(), repair=True) as db:
        if db.untrusted:  # its owner's next revert closes the entries
            return leftovers
        for known in await list_labs_with_live(db):
            if _is_of(known.project, project) and not await is_ended_simulation(db, known):
                journal = Journal(db, known.id)
                async with open_known_lab(db, known, Settings()) as lab:
                    await revert_procedure.close_removed(lab, journal, await journal.list_live(), with_data=with_data)
                leftovers += await journal.list_live()
        if with_data:
            for known in await list_labs(db):
                if _is_of(known.project, project):
                    await forget_keys(db, known.id)
    return leftovers


async def _hand_over(db: Database, lab: KnownLab, journal: Journal, reverts: RevertReport) -> bool:
    """Start a watchdog for whatever is unfinished. If that fails, ask the user to rerun the revert and return False."""
    with contextlib.suppress(StorageError):
        await flush_backlogs(db)
    leftovers = await journal.list_unfinished()
    is_record_waiting = db.is_locked and has_backlog(db)
    if not (leftovers or is_record_waiting) or lab.id.startswith(EMBEDDED_PREFIX):  # Only its console can reach that.
        return True
    try:
        if db.unsaved:  # The watchdog knows only what is on the disk.
            raise OSError("the journal is not writable")
        await ensure_watchdog_running(db, db.path, lab.engine_url, lab.project, lab.id)
    except (OSError, StorageError) as error:
        if names := ", ".join(i.component for i in leftovers if i.state.live):
            seconds = max(map(get_pending_seconds, leftovers))
            reason = f"faults may still affect {names}, and nothing retries, because no watchdog can run ({error})"
            reverts.failed.append(f"{lab.project}: {reason}: rerun `chaos-console revert` in {seconds:.0f}s")
        return False
    return True


@correlate_call
async def forget_injection(injection: str) -> list[Injection]:
    """End the attempts to revert a fault, and return its forgotten injections. Raises StorageError.

    A fault whose revert nobody has requested yet is left alone.
    """
    forgotten = []
    async with open_journal(repair=True) as db:
        for lab in [] if db.untrusted else await list_labs(db):
            journal = Journal(db, lab.id)
            for each in select_fault(await journal.list_unfinished(), injection):
                if not each.state.live:
                    await journal.set_pending(each.id, 0.0)
                if not (each.state.stuck or each.state in _REQUESTED_STATES):
                    continue
                note = f"forgotten by {describe_operator()}; its revert was not verified"
                forgotten.append(await journal.transition(each, InjectionEvent.FORGOTTEN, note, pending_until_boot=0.0))
                row = {"lab": lab.id, "id": each.id, "kind": each.kind, "target": each.component}
                await AuditTrail(db, describe_operator()).append("forget-revert", row)
    return forgotten


def load_revert_settings(reverts: RevertReport) -> Settings:
    """Load the settings. On failure, report it and use the defaults, so that the revert can proceed."""
    try:
        return load_settings()
    except SettingsError as error:
        reason = f"failed to read settings, using defaults: {error}"
        if reason not in reverts.write_errors:
            reverts.write_errors.append(reason)
        return Settings()


async def list_injections(everything: bool) -> list[Injection]:
    """Return the injections of all labs, newest first. Raises StorageError.

    Unless `everything` is true, only injections that may still be active are included.
    """
    async with open_journal() as db:
        with contextlib.suppress(StorageError):
            await close_ended_simulations(db)
        injections: list[Injection] = []
        for lab in await list_labs(db):
            if not everything and await is_ended_simulation(db, lab):
                continue
            journal = Journal(db, lab.id)
            injections += await journal.list_recent(200) if everything else await journal.list_live()
        return sorted(injections, key=lambda i: -i.began_wall)


async def find_injection(injection: str) -> Injection | None:
    """Find an active or finished injection in any lab. Raises StorageError."""
    async with open_journal() as db:
        for lab in await list_labs(db):
            if (journalled := await Journal(db, lab.id).get(injection)) is not None:
                return journalled
    return None


async def read_damage_warnings() -> list[str]:
    """Return why the result of `list_injections` may be incomplete. Raises StorageError."""
    async with open_journal() as db:
        return await list_damage_warnings(db)


@correlate_call
async def arm_labs(reason: str, project: str | None) -> list[str] | Refusal:
    """Allow injections again in all labs, or in those of one project, and acknowledge any journal corruption.

    Returns one line per action taken, or a refusal if `reason` is blank. Raises StorageError.
    """
    if not reason.strip():
        return Refusal(RefusalCode.NO_REASON, "arming requires a reason for the audit log")
    async with open_database(get_state_dir(), repair=True) as db:
        messages = [
            f"acknowledged: {damage}" for damage in await acknowledge_damages(db, describe_operator(), reason.strip())
        ]
        trail = AuditTrail(db, describe_operator())
        for lab in await list_disarmed_labs(db):
            if _is_of(lab.project, project):
                await set_disarmed(db, lab.id, disarmed=False, reason=reason.strip(), actor=describe_operator())
                await trail.append("arm", {"lab": lab.id, "reason": reason.strip(), "pid": os.getpid()})
                messages.append(f"armed: {lab.project} {await _describe_location(db, lab)}")
        return list(dict.fromkeys(messages))


async def _describe_location(db: Database, lab: KnownLab) -> str:
    """Return the location of a lab, which distinguishes it from others of the same name."""
    if await is_ended_simulation(db, lab):
        return "in stopped simulated clusters"
    return f"at {clean_line(lab.engine_url, 200)}"
