"""Chooses the labs in which `revert` and `injections` look for other users' faults."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from console.faults.lab import Lab
from console.faults.other_users.foreign_faults import (
    CHECK_TIMEOUT_S,
    check_lab,
    describe_unchecked,
    list_foreign_faults,
)
from console.faults.other_users.markers import delete_marker
from console.model.component import SERVER_ROLES
from console.model.labs.lab_check import LabCheck
from console.model.platform import (
    EmptyPlatformError,
    NoClusterError,
    OpenError,
    PlatformError,
    list_platform_names,
    load_traits,
)
from console.session.lab_opening import find_wanted_lab
from console.session.options import Options
from console.storage import Database
from console.storage.audit_log.audit import AuditTrail
from console.storage.journal import Journal
from console.storage.labs import KnownLab
from console.tikv.tls import TlsError
from console.util.own_process import describe_operator

from .journal_access import open_journal
from .offline_revert import RevertReport, list_shared_labs, load_revert_settings, open_known_lab

_Inspect = Callable[[Lab], Awaitable[LabCheck]]


async def check_labs(
    report: RevertReport,
    *,
    address: str = "",
    project: str | None = None,
    cluster: str = "",
    forget: str = "",
    only_lists: bool = False,
) -> LabCheck:
    """Check the named lab. Raises StorageError.

    Without a name, check the labs that this data directory has used and the one that other commands would open. If
    none of those is running, check the cluster that runs on this host.

    Args:
        report: The preceding reverts. Labs that they could not reach are not tried again.
        forget: The ID of an overdue fault whose marker is deleted.
        only_lists: Only read the markers. Nothing is audited or deleted, and the servers are not checked.
    """
    settings = load_revert_settings(report)
    options = Options(address=address, project=project, cluster=cluster, settings=settings)
    async with open_journal() as db:
        inspect_lab = partial(_list_faults, db) if only_lists else partial(_inspect_and_audit, db, forget)
        inspect = partial(_inspect_once, db, set(), inspect_lab)
        if address or project:
            return await _check_wanted(options, inspect)

        known_labs = [] if db.untrusted else await list_shared_labs(db)
        reachable = [known for known in known_labs if known.id not in report.unreachable_labs]
        check = LabCheck()
        for result in await asyncio.gather(*(_check_known(db, known, options, inspect) for known in reachable)):
            check.add(result)
        default = await _check_wanted(options, inspect)
        if not check.has_servers and not default.has_servers:
            for nearby in await asyncio.to_thread(list_nearby_addresses):
                check.add(await _check_wanted(Options(address=nearby, settings=settings), inspect))
        # Someone who works with another lab may have no default one, or no access to Docker.
        if check.has_servers and not default.has_servers:
            default = LabCheck(notes=default.errors)
        check.add(default)
        return check


def list_nearby_addresses() -> list[str]:
    """Return the address of each platform that has servers running on this host."""
    addresses = [load_traits(name).find_nearby() for name in list_platform_names()]
    return [address for address in addresses if address]


async def _check_known(db: Database, known: KnownLab, options: Options, inspect: _Inspect) -> LabCheck:
    try:
        async with open_known_lab(db, known, options.settings) as lab:
            return await inspect(lab)
    except (PlatformError, TlsError) as error:  # It may have been removed long ago.
        return LabCheck(notes=[describe_unchecked(known.project, error)])


async def _check_wanted(options: Options, inspect: _Inspect) -> LabCheck:
    try:
        async with asyncio.timeout(CHECK_TIMEOUT_S):
            lab = await find_wanted_lab(options)
    except (OpenError, TimeoutError) as error:
        if _proves_absence(error):
            return LabCheck()
        return LabCheck(errors=[describe_unchecked("the cluster", str(error) or "no response")])
    try:
        return await inspect(lab)
    finally:
        await lab.disconnect()


def _proves_absence(error: BaseException) -> bool:
    """Return whether the search found no cluster, as opposed to being unable to look."""
    while error.__cause__ is not None:
        error = error.__cause__
    return isinstance(error, NoClusterError | EmptyPlatformError)


async def _inspect_once(db: Database, seen_ids: set[str], inspect: _Inspect, lab: Lab) -> LabCheck:
    if lab.id in seen_ids:
        return LabCheck()
    seen_ids.add(lab.id)
    lab.folder = db.path.parent
    return await inspect(lab)


async def _list_faults(db: Database, lab: Lab) -> LabCheck:
    try:
        async with asyncio.timeout(CHECK_TIMEOUT_S * lab.timeout_factor):
            if not any(each.running and each.role in SERVER_ROLES for each in await lab.list_reachable()):
                return LabCheck(notes=[describe_unchecked(lab.project, "no server is running")])
            return LabCheck(await list_foreign_faults(lab.pd, lab, Journal(db, lab.id)), has_servers=True)
    except (PlatformError, TimeoutError) as error:
        return LabCheck(errors=[describe_unchecked(lab.project, str(error) or "no response")])


async def _inspect_and_audit(db: Database, forget: str, lab: Lab) -> LabCheck:
    check = await check_lab(lab, Journal(db, lab.id))
    trail = AuditTrail(db, describe_operator())
    for fault in tuple(check.faults):
        row = {"lab": lab.id, "id": fault.id, "kind": fault.kind, "target": fault.target, "owner": fault.owner}
        is_abandoned = fault.is_lost or fault.is_overdue
        if fault.id != forget or not is_abandoned:
            await trail.append("foreign-fault", row)
            continue
        try:
            await delete_marker(lab, fault.id)
        except PlatformError as error:
            check.errors.append(f"failed to delete the marker of {fault.id}: {error}")
            continue
        check.faults.remove(fault)
        check.has_forgotten = True
        await trail.append("forget", row)
    return check
