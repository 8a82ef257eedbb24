"""Uses markers to find the faults of other data directories, and to keep two of them off the same target."""

from __future__ import annotations

import asyncio
import logging
import shlex
from collections.abc import Iterable, Mapping, Sequence
from http import HTTPStatus

from console.model.builtin_load import is_load_run
from console.model.component import SERVER_ROLES
from console.model.fault import Fault, Injection
from console.model.lab_check import ForeignFault, LabCheck
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.observe.instance_facts import InstanceFacts
from console.storage import StorageError
from console.storage.journal import Journal
from console.util.formatting import format_utc, pluralize
from console.util.own_process import describe_account
from console.util.safe_output import clean_line

from .apply import MAX_PENDING_CALL_S
from .lab import Lab
from .log_limit import LOG_LIMIT
from .markers import KEY_PREFIX, Marker, read_markers, release_markers, write_marker
from .pd.down_time import DOWN_TIME
from .platform import get_platform

CHECK_TIMEOUT_S = 20.0
SELF_END_S = 120.0  # covers the delay of a fault's own timer after its expiry
LOG = logging.getLogger(__name__)
_CLUSTER_SETTINGS = frozenset((DOWN_TIME, LOG_LIMIT))
# An instance's state or limits show whether these faults are active.
_STATE_KINDS = (FaultType.KILL, FaultType.STOP, FaultType.PAUSE, FaultType.QUORUM_LOSS, FaultType.CLIENT_PAUSED)
_LIMIT_KINDS = (FaultType.CPU, FaultType.MEMORY)
_TRANSIENT_STATUSES = (None, 429, 500, 502, 503, 504)  # None means no response


# -- injecting ------------------------------------------------------------------------------------------------------


def list_resources(fault: Fault, params: Mapping[str, float], targets: Iterable[InstanceFacts]) -> frozenset[str]:
    """Return the instances and cluster-wide settings that a fault changes."""
    resources: set[str] = {setting for setting in _CLUSTER_SETTINGS if params.get(setting)}
    if fault.is_pd_wide:
        resources.add(fault.kind)
    if not fault.is_background:
        for target in targets:
            resources.update((target.id, target.name))  # a replaced pod keeps only its name
    return frozenset(resources)


def build_markers(
    lab: Lab, fault: Fault, injections: Sequence[Injection], targets: Sequence[InstanceFacts]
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
            limits=_select_limits(target),
        )
        for injection, target in zip(injections, targets, strict=True)
        if not lab.is_embedded and not is_load_run(target.id)
    ]


async def read_claims(lab: Lab, journal: Journal, fault: Fault) -> list[Marker]:
    """Return the foreign markers that block injections. `claim_targets` reports an unavailable etcd.

    Raises PlatformError or StorageError.
    """
    try:
        markers, _ = await read_markers(lab)
    except PlatformError as error:
        # The revert of a stacked limit would make the other user's limit permanent.
        if fault.kind in _LIMIT_KINDS and error.status in _TRANSIENT_STATUSES:
            raise PlatformError(describe_unchecked(lab.project, error), error.status) from error
        LOG.warning("failed to read fault markers: %s", error)
        return []
    return await _select_claims(lab, journal, markers)


def describe_conflict(lab: Lab, claims: Iterable[Marker], resources: frozenset[str]) -> str:
    """Describe the first foreign fault that changes one of these resources, or return an empty string."""
    for marker in claims:
        if marker.resources & resources:
            fault = _describe_marker(lab, marker)
            return f"{fault.target} already has the fault {fault.kind} ({fault.id}), {fault.detail}"
    return ""


async def claim_targets(lab: Lab, journal: Journal, own_markers: Sequence[Marker]) -> str:
    """Write the markers, and describe a conflicting one that was written earlier, or return an empty string.

    Each console writes before it reads, so the later of two always sees the earlier one.
    Raises PlatformError or StorageError.
    """
    if not own_markers:
        return ""
    for marker in own_markers:
        await write_marker(lab, marker)
    markers, _ = await read_markers(lab)
    await _release_ended(lab, journal, markers)
    claims = await _select_claims(lab, journal, markers)
    revisions = {marker.id: marker.revision for marker in markers}
    for marker in own_markers:
        earlier = [claim for claim in claims if claim.revision <= revisions.get(marker.id, claim.revision)]
        conflict = describe_conflict(lab, earlier, marker.resources)
        if conflict:
            return conflict
    return ""


async def _select_claims(lab: Lab, journal: Journal, markers: Sequence[Marker]) -> list[Marker]:
    claims = []
    for marker in await _select_foreign(journal, markers):
        may_be_starting = lab.read_wall() < min(marker.began + MAX_PENDING_CALL_S, marker.expires)
        if may_be_starting or await _may_be_active(lab, marker):
            claims.append(marker)
    return claims


# -- checking a lab -------------------------------------------------------------------------------------------------


async def check_lab(lab: Lab, journal: Journal) -> LabCheck:
    """Find the faults and stopped servers that the journal does not explain. Failures are part of the result."""
    check = LabCheck()
    timeout_s = CHECK_TIMEOUT_S * lab.timeout_factor
    try:
        async with asyncio.timeout(timeout_s):
            await _inspect_lab(lab, journal, check)
    except (PlatformError, StorageError, TimeoutError) as error:
        check.errors.append(describe_unchecked(lab.project, str(error) or f"no response within {timeout_s:g}s"))
    return check


def describe_unchecked(subject: str, reason: object) -> str:
    return clean_line(f"failed to check {subject} for other users' faults: {reason}", 600)


async def _inspect_lab(lab: Lab, journal: Journal, check: LabCheck) -> None:
    """Add findings to `check` step by step, so that they survive a later failure."""
    if lab.is_embedded:
        return
    servers = [each for each in await lab.list_reachable() if each.role in SERVER_ROLES]
    check.has_servers = any(server.running for server in servers)
    if not check.has_servers:
        if servers:
            check.notes.append(describe_unchecked(lab.project, "all its servers are stopped"))
        return

    markers = await _read_for_check(lab, check)
    explained = {injection.component for injection in await journal.list_live()}
    for marker in await _select_foreign(journal, markers):
        if await _may_be_active(lab, marker):
            check.faults.append(_describe_marker(lab, marker))
            explained.add(marker.target)

    states = {server.service: server.state_text for server in servers if not _is_up(server)}
    if not check.faults and not check.errors:
        states |= await _read_unlisted_stores(lab, servers)
    for name, state in states.items():
        if name not in explained:
            check.notes.append(clean_line(f"{lab.project}: {name} is {state}, with no known fault", 300))
    await _release_ended(lab, journal, markers)


async def _read_for_check(lab: Lab, check: LabCheck) -> list[Marker]:
    try:
        markers, unread_count = await read_markers(lab)
    except PlatformError as error:
        # If PD works but does not serve etcd's API, nobody can write markers, and that must not fail every revert.
        is_denied = error.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
        lacks_api = (
            not is_denied
            and error.status not in _TRANSIENT_STATUSES
            and (await lab.pd.request_any("GET", "/members")).ok
        )
        messages = check.notes if lacks_api else check.errors
        messages.append(describe_unchecked(lab.project, f"cannot read fault markers from {error}"))
        return []
    if unread_count:
        reason = f"PD's etcd has {pluralize(unread_count, 'unreadable key')} under {KEY_PREFIX}; delete with etcdctl"
        check.errors.append(describe_unchecked(lab.project, reason))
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


async def _release_ended(lab: Lab, journal: Journal, markers: Sequence[Marker]) -> None:
    injections = [await journal.get(marker.id) for marker in markers]
    await release_markers(lab, [each.id for each in injections if each is not None and not each.state.live])


async def _may_be_active(lab: Lab, marker: Marker) -> bool:
    """Return False only with evidence that the fault has ended. Expiry is not enough: its owner may have crashed."""
    kind = get_platform(lab).kinds.get(marker.kind)
    if kind is None or marker.resources & _CLUSTER_SETTINGS:
        return True
    has_timer = kind.ends_by_itself or kind.spec.momentary
    has_run_out = has_timer and lab.read_wall() > marker.expires + SELF_END_S
    if has_run_out and marker.kind != FaultType.RESTART:  # an interrupted restart leaves its target stopped
        return False
    if kind.outlives_instance:
        return True
    try:
        instances = {each.id: each for each in await lab.list_instances()}
    except PlatformError:
        return True
    target = instances.get(marker.instance)
    if target is None:
        return not (lab.lists_stopped_instances and marker.lab == lab.id)
    if not _is_up(target):
        return True
    if has_timer:
        return not has_run_out
    if marker.kind in _LIMIT_KINDS:
        return _select_limits(target) != marker.limits
    return marker.kind not in _STATE_KINDS


def _is_up(instance: InstanceFacts) -> bool:
    return instance.running and not instance.paused and not instance.stopping


def _select_limits(instance: InstanceFacts) -> dict[str, int]:
    return {name: limit for name, limit in instance.limits.items() if limit > 0}  # 0 and -1 both mean unlimited


def _describe_folder(lab: Lab) -> str:
    return clean_line(lab.folder.absolute(), 300) if lab.folder else ""


def _describe_marker(lab: Lab, marker: Marker) -> ForeignFault:
    owner = clean_line(marker.owner, 80)
    forget_command = f"chaos-console revert {marker.id} --forget"
    is_overdue = lab.read_wall() > marker.expires
    is_lost = (marker.owner, marker.folder, marker.lab) == (describe_account(), _describe_folder(lab), lab.id)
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
    expiry = f"{'overdue since' if is_overdue else 'expires'} {format_utc(marker.expires)}"
    return ForeignFault(
        id=marker.id,
        kind=clean_line(marker.kind, 40),
        target=clean_line(marker.target, 80),
        owner=owner,
        expires_wall=marker.expires,
        command=command,
        detail=f"injected by {owner}, {expiry}; {remedy}",
        is_lost=is_lost,
    )
