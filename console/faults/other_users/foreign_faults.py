"""Uses markers to find the faults of other data directories, for the guard, the kill switch and listings."""

import asyncio
import logging
import shlex
import time
from collections.abc import Iterable, Mapping, Sequence

from console.faults.apply import MAX_PENDING_CALL_S
from console.faults.lab import Lab
from console.faults.platform import get_platform
from console.faults.safety.guard import ForeignRisk
from console.model.clients.builtin_load import is_load_run
from console.model.component import SERVER_ROLES, VOTING_ROLES
from console.model.fault import HIDDEN_NAME, HIDDEN_TITLE, Fault, Injection
from console.model.labs.lab_check import ForeignFault, LabCheck
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.storage import StorageError
from console.storage.journal import Journal
from console.tikv.pd_client import PdClient
from console.util.formatting import format_utc, pluralize
from console.util.own_process import describe_account
from console.util.safe_output import clean_line

from .marker_evidence import (
    CLUSTER_SETTINGS,
    find_target,
    has_timer_ended,
    is_up,
    may_be_active,
    may_be_starting,
    select_limits,
)
from .markers import (
    KEY_PREFIX,
    Marker,
    format_purge_command,
    lacks_marker_api,
    read_markers,
    release_markers,
    request_markers,
    write_marker,
)

CHECK_TIMEOUT_S = 20.0
MAX_MARKING_S = 60.0  # from planning until the platform call, which includes starting the watchdog
LOG = logging.getLogger(__name__)


# -- injecting ------------------------------------------------------------------------------------------------------


def list_resources(fault: Fault, params: Mapping[str, float], targets: Iterable[InstanceFacts]) -> frozenset[str]:
    """Return the instances and cluster-wide settings that a fault changes."""
    resources: set[str] = {setting for setting in CLUSTER_SETTINGS if params.get(setting)}
    if fault.is_pd_wide:
        resources.add(fault.kind)
    if not fault.is_background:
        for target in targets:
            resources.update((target.id, target.name))  # a replaced pod keeps only its name
    return frozenset(resources)


def build_markers(
    lab: Lab, fault: Fault, injections: Sequence[Injection], targets: Sequence[InstanceFacts], *, is_secret: bool
) -> list[Marker]:
    """Return a marker for each injection whose target another console could reach."""
    return [
        Marker(
            id=injection.id,
            kind=injection.kind,
            target=target.service,
            instance=target.id,
            lab=lab.id,
            owner=describe_account(),
            folder=_describe_folder(lab),
            began=int(injection.began_wall),
            expires=int(injection.expires_wall),
            resources=list_resources(fault, injection.params, [target]),
            limits=select_limits(target),
            params=dict(injection.params),
            role=target.role.value,
            is_secret=is_secret,
            starts_by=int(injection.began_wall + (MAX_MARKING_S + MAX_PENDING_CALL_S) * lab.timeout_factor),
        )
        for injection, target in zip(injections, targets, strict=True)
        if not lab.is_embedded and not is_load_run(target.id)
    ]


async def read_claims(lab: Lab, journal: Journal, fault: Fault, *, is_read_only: bool = False) -> list[Marker]:
    """Return the foreign markers that the guard must count. `claim_targets` reports an unavailable etcd.

    Raises PlatformError or StorageError.
    """
    try:
        markers, _ = await read_markers(lab)
    except PlatformError as error:
        # The revert of a stacked limit would make the other user's limit permanent.
        if fault.sets_limit and not lacks_marker_api(error):
            raise PlatformError(describe_unchecked(lab.project, error), error.status) from error
        LOG.warning("failed to read fault markers: %s", error)
        return []
    claims = await select_claims(lab, journal, markers)
    return [claim for claim in claims if is_read_only or not await has_timer_ended(lab, claim)]


def describe_conflict(lab: Lab, claims: Iterable[Marker], resources: frozenset[str]) -> str:
    """Describe the first foreign fault that changes one of these resources, or return an empty string."""
    for marker in claims:
        if marker.resources & resources:
            fault = _describe_marker(lab, marker)
            if fault.is_hidden:
                return f"the request conflicts with {HIDDEN_TITLE} ({fault.id}), {fault.detail}"
            return f"{fault.target} already has the fault {fault.kind} ({fault.id}), {fault.detail}"
    return ""


def list_risks(lab: Lab, claims: Iterable[Marker], instances: Sequence[InstanceFacts]) -> list[ForeignRisk]:
    """Return the servers that count as lost because of these foreign faults."""
    risks = []
    for marker in claims:
        target = find_target(marker, instances)
        role = marker.role if target is None else target.role
        may_vote = not role or role in VOTING_ROLES
        if _may_remove_target(lab, marker) and (target is not None or may_vote):
            risks.append(ForeignRisk("" if target is None else target.service, _describe_marker(lab, marker)))
    return risks


def _may_remove_target(lab: Lab, marker: Marker) -> bool:
    """Assume the worst about a fault type that this console lacks, and about parameters that the marker lacks."""
    kind = get_platform(lab).kinds.get(marker.kind)
    if kind is None:
        return True
    if marker.params is None:
        return kind.spec.removes_target or any(param.can_be_severe for param in kind.spec.params)
    return kind.spec.risks_target(marker.params)


async def claim_targets(lab: Lab, journal: Journal, own_markers: Sequence[Marker]) -> list[Marker]:
    """Write the markers, and return all that were written up to the last of them.

    Each console writes before it reads, so the one that finishes writing later sees all markers of the other.
    Raises PlatformError or StorageError.
    """
    for marker in own_markers:
        await write_marker(lab, marker)
    markers, _ = await read_markers(lab)
    last_revision = {marker.id: marker.revision for marker in markers}.get(own_markers[-1].id)
    if last_revision is None:  # A member without quorum has served an old copy.
        raise PlatformError("the marker could not be read back")
    earlier = [marker for marker in markers if marker.revision <= last_revision]
    return await _release_ended(lab, journal, earlier)


async def select_claims(lab: Lab, journal: Journal, markers: Sequence[Marker]) -> list[Marker]:
    """Return the foreign markers whose fault may be active, or about to start. Raises StorageError."""
    foreign = await _select_foreign(journal, markers)
    return [marker for marker in foreign if may_be_starting(lab, marker) or await may_be_active(lab, marker)]


# -- listing --------------------------------------------------------------------------------------------------------


async def list_foreign_faults(pd: PdClient, lab: Lab | None, journal: Journal | None) -> list[ForeignFault]:
    """Return the foreign faults that may be active. This only reads. Raises PlatformError or StorageError.

    A session without a lab and a journal can rule nothing out, so it gets every marker.
    """
    markers, _ = await request_markers(pd)
    if lab is not None and journal is not None:
        markers = await select_claims(lab, journal, markers)
    return [_describe_marker(lab, marker) for marker in sorted(markers, key=lambda each: each.revision)]


# -- checking a lab -------------------------------------------------------------------------------------------------


async def check_lab(lab: Lab, journal: Journal, *, is_read_only: bool = False) -> LabCheck:
    """Find the faults and stopped servers that the journal does not explain. Failures are part of the result."""
    check = LabCheck()
    timeout_s = CHECK_TIMEOUT_S * lab.timeout_factor
    try:
        async with asyncio.timeout(timeout_s):
            markers = await _inspect_lab(lab, journal, check)
            remaining_ids = {marker.id for marker in await _release_ended(lab, journal, markers, is_read_only)}
            check.faults = [fault for fault in check.faults if fault.id in remaining_ids]
    except (PlatformError, StorageError, TimeoutError) as error:
        check.errors.append(describe_unchecked(lab.project, str(error) or f"no response within {timeout_s:g}s"))
    return check


def describe_unchecked(subject: str, reason: object) -> str:
    return clean_line(f"failed to check {subject} for other users' faults: {reason}", 600)


async def _inspect_lab(lab: Lab, journal: Journal, check: LabCheck) -> list[Marker]:
    """Add findings to `check` step by step, so that they survive a later failure. Return the markers."""
    if lab.is_embedded:
        return []
    servers = [each for each in await lab.list_reachable() if each.role in SERVER_ROLES]
    check.has_servers = any(server.running for server in servers)
    if not check.has_servers:
        if servers:
            check.notes.append(describe_unchecked(lab.project, "all its servers are stopped"))
        return []

    markers = await _read_for_check(lab, check)
    explained = {injection.component for injection in await journal.list_live()}
    for marker in await select_claims(lab, journal, markers):
        check.faults.append(_describe_marker(lab, marker))
        explained.add(marker.target)

    states = {server.service: server.state_text for server in servers if not is_up(server)}
    if not check.faults and not check.errors:
        states |= await _read_unlisted_stores(lab, servers)
    for name, state in states.items():
        if name not in explained:
            check.notes.append(clean_line(f"{lab.project}: {name} is {state}, with no known fault", 300))
    return markers


async def _read_for_check(lab: Lab, check: LabCheck) -> list[Marker]:
    try:
        markers, unread_count = await read_markers(lab)
    except PlatformError as error:
        # If PD works but does not serve etcd's API, nobody can write markers, and that must not fail every revert.
        lacks_api = lacks_marker_api(error) and (await lab.pd.request_any("GET", "/members")).ok
        messages = check.notes if lacks_api else check.errors
        messages.append(describe_unchecked(lab.project, f"cannot read fault markers from {error}"))
        return []
    if unread_count:
        reason = f"PD's etcd has {pluralize(unread_count, 'unreadable key')} under {KEY_PREFIX}"
        remedy = f"when no fault is active, run `{format_purge_command(await lab.find_pd_endpoint())}`"
        check.errors.append(f"{describe_unchecked(lab.project, reason)}; {remedy}")
    return markers


async def _read_unlisted_stores(lab: Lab, servers: Sequence[InstanceFacts]) -> dict[str, str]:
    """Return the state of each lost store that only PD knows, such as a process that this console never saw."""
    names = {server.service for server in servers}
    return {
        f"the store at {row['addr']}": row["state"]
        for row in await lab.pd_queries.list_stores()
        if row["component"] not in names and row["state"] in ("Disconnected", "Down")
    }


# -- judging markers ------------------------------------------------------------------------------------------------


async def _select_foreign(journal: Journal, markers: Sequence[Marker]) -> list[Marker]:
    return [marker for marker in markers if await journal.get(marker.id) is None]


async def _release_ended(
    lab: Lab, journal: Journal, markers: Sequence[Marker], is_read_only: bool = False
) -> list[Marker]:
    """Delete the markers of ended own faults, and of foreign ones whose timer has worked. Return the others."""
    ended_ids = []
    for marker in markers:
        injection = await journal.get(marker.id)
        if injection is None:
            has_ended = not is_read_only and await has_timer_ended(lab, marker)
        else:
            has_ended = not injection.state.live
        if has_ended:
            ended_ids.append(marker.id)
    await release_markers(lab, ended_ids)
    return [marker for marker in markers if marker.id not in ended_ids]


def _describe_folder(lab: Lab) -> str:
    return clean_line(lab.folder.absolute(), 300) if lab.folder else ""


def _describe_marker(lab: Lab | None, marker: Marker) -> ForeignFault:
    owner = clean_line(marker.owner, 80)
    forget_command = f"chaos-console revert {marker.id} --forget"
    now = time.time() if lab is None else lab.read_wall()
    is_overdue = int(now) > marker.expires  # The marker's times are rounded down.
    source = (marker.owner, marker.folder, marker.lab)
    is_lost = lab is not None and source == (describe_account(), _describe_folder(lab), lab.id)
    is_hidden = marker.is_secret and not is_overdue and not is_lost  # A manual revert needs the details.
    if is_lost:
        command = forget_command
        remedy = f"its journal entry is lost, so revert it manually, then run `{command}`"
    else:
        # A backtick would end the quoted command in the message, and could start a forged one.
        folder = shlex.quote(clean_line(marker.folder, 300).replace("`", "?"))
        command = f"CHAOS_CONSOLE_HOME={folder} chaos-console revert {marker.id}"
        remedy = f"as that user, run `{command}`"
        if is_overdue:
            remedy += f", or revert it manually and run `{forget_command}`"
        if is_overdue and not marker.is_answered:
            remedy += " once their host is off or their link has been up for 2m, because their call may still arrive"
    expiry = f"{'overdue since' if is_overdue else 'expires'} {format_utc(marker.expires)}"
    origin = f"injected by {owner}, {expiry}"
    return ForeignFault(
        id=marker.id,
        kind=HIDDEN_NAME if is_hidden else clean_line(marker.kind, 40),
        target=HIDDEN_NAME if is_hidden else clean_line(marker.target, 80),
        owner=owner,
        expires_wall=marker.expires,
        command=command,
        detail=f"{origin}; {remedy}",
        is_lost=is_lost,
        began_wall=marker.began,
        origin=origin,
        is_overdue=is_overdue,
    )
