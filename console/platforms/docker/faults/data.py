"""Data faults: a second store with a duplicate address, and a corrupted record.

The second store has its own empty data directory, which is removed with its container. The corrupted record is one of
the console's canary records, and no other data is modified.
"""

import asyncio
from typing import Any, ClassVar

from console.faults.canary_access import LabCanaryAccess
from console.faults.kind import Check, FaultKind, InjectionSpec, MarkedUndo, NoEffectError, build_undo
from console.faults.pd import admin as pd_admin
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError
from console.tikv.canary import Canary, CanaryError

from ..lab import DockerLab
from . import second_container
from .helper import build_helper_name

TWIN_ROLE = "twin"
PD_REFUSAL = "duplicated store address"  # PD's error, as it appears in the rejected store's log
REFUSAL_TIMEOUT_S = 40.0  # a store initializes its directories before PD can reject it
REFUSAL_POLL_S = 0.25
COUNTED_STATES = ("Up", "Disconnected", "Down", "Offline")  # the states other than Tombstone


class TwinUndo(second_container.SecondStoreUndo):
    store: int  # the original store's ID
    address: str  # advertised by both stores


class DuplicateStore(FaultKind[DockerLab, TwinUndo]):
    """Starts a second store that advertises the target's address. PD is expected to reject it."""

    outlives_instance: ClassVar[bool] = True
    writes_to_cluster: ClassVar[bool] = True
    spec = FAULTS[FaultType.DUPLICATE_STORE].with_mechanism(
        "a second container with the store's image, command and address, and no data"
    )

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> TwinUndo:
        row = await lab.pd_queries.find_store(target.service)
        if row is None or row["state"] != "Up":
            raise EngineError(f"PD does not report {target.service} as Up: it might accept a second store in its place")
        store_id = await lab.pd_queries.find_store_id(target.service)
        stores = await lab.pd_queries.list_stores()
        matching_stores = (store for store in stores if store["id"] == store_id)
        address = str(next(matching_stores)["addr"])
        return {**await second_container.plan_store(lab, target, spec), "store": store_id, "address": address}

    async def apply(self, lab: DockerLab, undo: TwinUndo) -> None:
        await second_container.start_container(lab, undo, TWIN_ROLE, undo["memory"])
        # The second store exits when PD rejects it. `check_effect` reports a timeout.
        for _ in range(round(REFUSAL_TIMEOUT_S / REFUSAL_POLL_S)):
            if not await self._is_running(lab, undo):
                break
            await asyncio.sleep(REFUSAL_POLL_S)

    async def _is_running(self, lab: DockerLab, undo: TwinUndo) -> bool:
        try:
            return bool((await second_container.read_state(lab, undo, TWIN_ROLE)).get("Running"))
        except EngineError as error:
            if not error.missing:
                raise
            raise EngineError("the second store was removed while starting; use a longer duration") from error

    async def check_effect(self, lab: DockerLab, undo: TwinUndo) -> str:
        if await self._list_accepted_twins(lab, undo):
            raise NoEffectError(f"PD accepted a second store at {undo['address']}")
        if await self._is_running(lab, undo):
            raise NoEffectError(f"PD did not reject the second store within {REFUSAL_TIMEOUT_S:g}s")
        log = await lab.engine.read_log_tail(build_helper_name(undo["id"], TWIN_ROLE), 40)
        if PD_REFUSAL not in log:
            last = (log.strip().splitlines() or ["no output"])[-1]
            raise NoEffectError(f"the second store exited before PD rejected it: {last[:160]}")
        return f"PD rejected a second store at {undo['address']}: {PD_REFUSAL}"

    async def _list_accepted_twins(self, lab: DockerLab, undo: TwinUndo) -> list[int]:
        """Return the IDs of the other stores that PD lists at the original store's address."""
        rows = [
            r
            for r in await lab.pd_queries.list_stores()
            if r["addr"] == undo["address"] and r["state"] in COUNTED_STATES
        ]
        return [int(r["id"]) for r in rows if r["id"] != undo["store"]]

    async def revert(self, lab: DockerLab, undo: TwinUndo) -> None:
        await lab.engine.remove(build_helper_name(undo["id"], TWIN_ROLE))
        for twin_id in await self._list_accepted_twins(lab, undo):
            await pd_admin.request_pd(lab, "DELETE", f"/store/{twin_id}?force")

    async def verify(self, lab: DockerLab, undo: TwinUndo) -> list[Check]:
        helpers = await lab.engine.list_containers({HELPER_LABEL: undo["id"]})
        store_text = "the second store still exists" if helpers else "the second store was removed"
        twins = await self._list_accepted_twins(lab, undo)
        pd_text = f"PD also lists store {twins[0]} at {undo['address']}" if twins else "PD lists one store there"
        return [Check(not helpers, store_text, final=not helpers), Check(not twins, pd_text, final=not twins)]

    def describe_revert(self, undo: TwinUndo) -> str:
        return f"docker rm -f {build_helper_name(undo['id'], TWIN_ROLE)}"


class CorruptRecord(FaultKind[DockerLab, MarkedUndo]):
    """Corrupts one of eight canary records."""

    outlives_instance: ClassVar[bool] = True
    writes_to_cluster: ClassVar[bool] = True
    spec = FAULTS[FaultType.CORRUPT_RECORD].with_mechanism(
        "eight canary records through `go-ycsb shell`, one of them overwritten without updating its checksum"
    )

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> MarkedUndo:
        access = LabCanaryAccess(lab)
        if await access.find_load_client() is None:
            raise EngineError("writing records requires a running load generator")
        consent = await access.request_consent()
        if consent.refusal:
            raise EngineError(f"canary records are not allowed: {consent.refusal}", retryable=consent.is_transient)
        return {**build_undo(target), "id": spec.id}

    async def apply(self, lab: DockerLab, undo: MarkedUndo) -> None:
        canary = Canary(undo["id"])
        access = LabCanaryAccess(lab)
        try:
            await canary.write(access)
            await canary.overwrite_record(access)
        except CanaryError as error:
            raise EngineError(str(error)) from error

    async def check_effect(self, lab: DockerLab, undo: MarkedUndo) -> str:
        intact, message = await Canary(undo["id"]).read(LabCanaryAccess(lab))
        if intact is not False:  # None means that the records could not be read
            raise NoEffectError(message)
        return f"detected by checksum: {message}"

    async def revert(self, lab: DockerLab, undo: MarkedUndo) -> None:
        """Rewrite the canary records with their correct values, and then remove them.

        Rewriting them first verifies that the correct values can be read back, which a delete alone would not show.
        """
        canary = Canary(undo["id"])
        access = LabCanaryAccess(lab)
        if await self._count_records(lab, undo) == 0:
            return
        try:
            await canary.write(access)
        except CanaryError as error:
            raise EngineError(str(error)) from error
        await canary.remove(access)

    async def verify(self, lab: DockerLab, undo: MarkedUndo) -> list[Check]:
        record_count = await self._count_records(lab, undo)
        message = (
            f"{record_count} canary records are left"
            if record_count
            else "the canary records were restored and removed"
        )
        return [Check(not record_count, message, final=not record_count)]

    async def _count_records(self, lab: DockerLab, undo: MarkedUndo) -> int:
        try:
            return await Canary(undo["id"]).count_records(LabCanaryAccess(lab))
        except CanaryError as error:
            raise EngineError(str(error)) from error

    def describe_revert(self, undo: MarkedUndo) -> str:
        return f"rewrite, verify and remove the canary records {Canary(undo['id']).prefix}*"


DATA_KINDS: tuple[FaultKind[DockerLab, Any], ...] = (DuplicateStore(), CorruptRecord())
