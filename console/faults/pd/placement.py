"""Placement faults: an unsatisfiable placement rule, and a store that is missing a location label.

Both only change PD settings. They are refused if PD would respond by copying or moving replicas.
"""

from collections.abc import Iterable, Mapping
from typing import Any, ClassVar

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    MarkedUndo,
    NoEffectError,
    Undo,
    build_undo,
    find_lost_effect,
)
from console.faults.lab import Lab
from console.model.component import Role
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.address import PD_PORT
from console.tikv.pd_responses import reduce_rules

from . import admin as pd_admin
from .control import StoreUndo

RULE_GROUP = "chaos-console"  # a dedicated group that contains only the console's rules


class RuleUndo(MarkedUndo):
    """The revert plan of a placement rule. The rule ID is the injection ID."""

    replicas: int  # total required by all rules
    stores: int


class LabelUndo(StoreUndo):
    label: str
    value: str


class _PlacementFault[UndoT: Undo](FaultKind[Lab, UndoT]):
    """Base class for faults that require a reachable PD with placement rules enabled (the default)."""

    outlives_instance: ClassVar[bool] = True
    writes_to_cluster: ClassVar[bool] = True
    is_platform_independent: ClassVar[bool] = True

    async def check_availability(self, lab: Lab) -> Availability:
        instances = await lab.pd_queries.list_recent_instances()
        if not any(c.role is Role.PD and c.build_url(PD_PORT) for c in instances):
            return Availability(ok=False, reason="no PD member publishes port 2379 on a reachable address")
        try:
            replication = await pd_admin.request_pd(lab, "GET", "/config/replicate")
        except PlatformError as error:
            return Availability(ok=False, reason=str(error))
        if isinstance(replication, dict) and str(replication.get("enable-placement-rules")).lower() != "true":
            return Availability(ok=False, reason="PD placement rules are disabled (enable-placement-rules)")
        return Availability(ok=True)


class PlacementConflict(_PlacementFault[RuleUndo]):
    """Adds a placement rule that requires more replicas than there are stores."""

    spec = FAULTS[FaultType.PLACEMENT_CONFLICT].with_mechanism(
        f"POST /config/rule in a dedicated rule group ({RULE_GROUP}): one more replica than there are stores"
    )

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> RuleUndo:
        replicas = int(reduce_rules(await list_rules(lab))["replicas"])
        stores = await _count_candidate_stores(lab)
        if stores > replicas:
            raise PlatformError(f"{stores} stores for {replicas} replicas: PD would copy data to a spare store")
        return {**build_undo(target), "id": spec.id, "replicas": replicas + 1, "stores": stores}

    async def apply(self, lab: Lab, undo: RuleUndo) -> None:
        rule = {"group_id": RULE_GROUP, "id": undo["id"], "start_key": "", "end_key": "", "role": "voter", "count": 1}
        await pd_admin.request_pd(lab, "POST", "/config/rule", rule)

    async def check_effect(self, lab: Lab, undo: RuleUndo) -> str:
        if not await self._has_rule(lab, undo):
            raise NoEffectError("PD does not list the rule")
        return f"the rule requires {undo['replicas']} replicas per region, and PD has {undo['stores']} stores"

    async def find_end(self, lab: Lab, undo: RuleUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: Lab, undo: RuleUndo) -> None:
        if await self._has_rule(lab, undo):
            await pd_admin.request_pd(lab, "DELETE", f"/config/rule/{RULE_GROUP}/{undo['id']}")

    async def verify(self, lab: Lab, undo: RuleUndo) -> list[Check]:
        exists = await self._has_rule(lab, undo)
        message = "PD still lists the rule" if exists else "PD placement rules restored"
        return [Check(not exists, message, final=not exists)]

    async def _has_rule(self, lab: Lab, undo: RuleUndo) -> bool:
        return any(rule.get("id") == undo["id"] for rule in await list_rules(lab, RULE_GROUP))

    def describe_revert(self, undo: RuleUndo) -> str:
        return f"DELETE /config/rule/{RULE_GROUP}/{undo['id']}"


class MissingLabel(_PlacementFault[LabelUndo]):
    """Removes a store's location label, so that PD no longer knows the store's location."""

    spec = FAULTS[FaultType.MISSING_LABEL].with_mechanism(
        "DELETE /store/{id}/label: the first location label the store has, else its first label"
    )

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> LabelUndo:
        labels = (await lab.pd_queries.read_store_labels()).get(target.service) or {}
        location_labels = await lab.pd_queries.read_location_labels()
        candidates = [name for name in location_labels if name in labels] or sorted(labels)
        if not candidates:
            raise PlatformError(f"{target.service} has no label to remove (set one with `tikv-server --labels`)")
        key = candidates[0]

        rules = await list_rules(lab)
        has_spare_store = await _count_candidate_stores(lab) > reduce_rules(rules)["replicas"]
        if has_spare_store and key in _list_constrained_labels(rules):
            raise PlatformError(f"a placement rule requires {key} and spare stores exist: PD would move replicas")
        return {
            **build_undo(target),
            "store": await lab.pd_queries.find_store_id(target.service),
            "label": key,
            "value": labels[key],
        }

    async def apply(self, lab: Lab, undo: LabelUndo) -> None:
        await pd_admin.request_pd(lab, "DELETE", f"/store/{undo['store']}/label", undo["label"])

    async def check_effect(self, lab: Lab, undo: LabelUndo) -> str:
        if await self._read_label(lab, undo) is not None:
            raise NoEffectError(f"PD still reports the label {undo['label']} on {undo['service']}")
        return f"PD has no {undo['label']} label for store {undo['store']} ({undo['service']})"

    async def find_end(self, lab: Lab, undo: LabelUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: Lab, undo: LabelUndo) -> None:
        if await self._read_label(lab, undo) != undo["value"]:
            await pd_admin.request_pd(lab, "POST", f"/store/{undo['store']}/label", {undo["label"]: undo["value"]})

    async def verify(self, lab: Lab, undo: LabelUndo) -> list[Check]:
        is_restored = await self._read_label(lab, undo) == undo["value"]
        state = f"{undo['label']}={undo['value']} restored" if is_restored else f"label {undo['label']} not restored"
        return [Check(is_restored, f"store {undo['store']} ({undo['service']}): {state}", final=is_restored)]

    async def _read_label(self, lab: Lab, undo: LabelUndo) -> str | None:
        response = await pd_admin.request_pd(lab, "GET", f"/store/{undo['store']}")
        store = response.get("store") if isinstance(response, dict) else None
        labels = store.get("labels") if isinstance(store, dict) else None
        for label in labels or ():
            if isinstance(label, dict) and label.get("key") == undo["label"]:
                return str(label.get("value"))
        return None

    def describe_revert(self, undo: LabelUndo) -> str:
        return f"POST /store/{undo['store']}/label with {undo['label']}={undo['value']}"


async def list_rules(lab: Lab, group: str = "") -> list[Mapping[str, Any]]:
    """Return the placement rules of one group, or of all groups by default. Raises PlatformError."""
    path = f"/config/rules/group/{group}" if group else "/config/rules"
    response = await pd_admin.request_pd(lab, "GET", path)
    if not isinstance(response, list):
        return []
    return [rule for rule in response if isinstance(rule, dict)]


def _list_constrained_labels(rules: Iterable[Mapping[str, Any]]) -> set[str]:
    labels = set()
    for rule in rules:
        for constraint in rule.get("label_constraints") or ():
            if isinstance(constraint, dict):
                labels.add(str(constraint.get("key")))
    return labels


async def _count_candidate_stores(lab: Lab) -> int:
    """Return how many stores could hold a replica."""
    return sum(
        row["state"] in ("Up", "Disconnected", "Down") and not row["engine"]
        for row in await lab.pd_queries.list_stores()
    )


PLACEMENT_KINDS: tuple[FaultKind[Lab, Any], ...] = (PlacementConflict(), MissingLabel())
