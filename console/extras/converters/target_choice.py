"""Turns the targets of another tool's file into a selector, by the role that labels, names or addresses suggest."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec import Struct

from console.model.component import Role
from console.model.fault_catalogue import FAULTS
from console.tikv import names

from .foreign_fields import BY_ROLE, ForeignFields

_ONE_BY_ROLE = {
    Role.STORE: "random:store",
    Role.PD: "random:pd",
    Role.TIDB: "random:tidb",
    Role.LOAD: "load",
    None: "random",
}
_ALL_BY_ROLE = {Role.STORE: "all-stores", Role.PD: "all-pd", Role.TIDB: "all-tidb", Role.LOAD: "load", None: "all"}
MAX_SHARE = 50  # percent; a larger share is more than one store of three
POD_NAME_KEY = "metadata.name"
_NAME_KEYS = (POD_NAME_KEY, "statefulset.kubernetes.io/pod-name")
_CLUSTER_KEYS = ("app.kubernetes.io/instance", "pingcap.com/cluster", "release", "app.kubernetes.io/part-of")
_POD_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
_LABEL_TERM = re.compile(r"([\w./-]++)\s*(?:(!=|==?)\s*([\w.-]*)|(in|notin)\s*\(([^()]*)\))")
_TERM_SEPARATOR = re.compile(r",(?![^()]{0,1000}\))")
_ANY_MEMBER = "targeting any store or PD member instead"


class PodCondition(Struct, frozen=True):
    """A condition on pods: the label `key` has one of the values, or with `excludes` none.

    `fields` and `name` are its place in the file; a condition that is not understood has no values.
    """

    fields: ForeignFields
    name: str
    key: str
    values: Sequence[str]
    excludes: bool = False

    def report(self, message: str) -> None:
        """Note what is different about the condition."""
        operator = "notin" if self.excludes else "in"
        values = f" {operator} ({', '.join(self.values)})" if self.values else ""
        self.fields.report(self.name, f"`{self.key}{values}` {message}")


class TargetChoice(Struct, frozen=True):
    """The components that a file chooses: of a role (None: of any) or by their names, and how many."""

    role: Role | None = None
    pods: tuple[str, ...] = ()
    count: int = 1  # 0: all of them
    percent: float = 0.0  # of them; 0: `count` says how many
    is_empty: bool = False  # the file excludes every component


def parse_label_selector(fields: ForeignFields, name: str) -> list[PodCondition]:
    """Return the conditions of a field in Kubernetes' notation, such as `a=b,c!=d,e in (f,g)`."""
    conditions = []
    for term in filter(None, map(str.strip, _TERM_SEPARATOR.split(str(fields.get_value(name) or "")))):
        if match := _LABEL_TERM.fullmatch(term):
            values = [value.strip() for value in (match[3] or match[5] or "").split(",")]
            conditions.append(PodCondition(fields, name, match[1], values, (match[2] or match[4]) in ("!=", "notin")))
        else:
            conditions.append(PodCondition(fields, name, term, ()))
    return conditions


def guess_role(text: str) -> Role | None:
    """Return the role that a name such as `basic-tikv-0` suggests.

    `tidb` counts only as the last word or with an ordinal, because labels such as `tidb-cluster` are on every pod.
    """
    words = re.split(r"[^a-z0-9]+", text.lower())
    for word in (text, names.extract_service_name(text), words[-1]):
        if (role := names.guess_role(word)) in _ONE_BY_ROLE:
            return role
    roles = (names.guess_role(word) for word in reversed(words))
    return next((role for role in roles if role in _ONE_BY_ROLE and role is not Role.TIDB), None)


def choose_targets(conditions: Sequence[PodCondition]) -> TargetChoice:
    """Return the components that meet all conditions, and note each condition that the choice does not keep.

    Names of pods decide first, then the label of the component, then any other label whose value names a role.
    """
    roles = {Role.STORE, Role.PD, Role.TIDB}
    pods = list[str]()
    deciding: PodCondition | None = None
    for condition in sorted(conditions, key=_rank_condition):
        rank = _rank_condition(condition)
        found = {role for value in condition.values if (role := guess_role(value))}
        if condition.key in _CLUSTER_KEYS:
            condition.report("is ignored; select the cluster with `--kube --cluster NAME`")
        elif not condition.values or (condition.excludes and (rank == 0 or not _are_role_names(condition))):
            condition.report(f"is ignored: {BY_ROLE}")
        elif condition.excludes:
            roles -= found
            condition.report("matches only stores and PD members, or else TiDB servers, but no other pods")
        elif deciding and (rank == 0 or not found & roles or not _are_role_names(condition)):
            condition.report(f"is ignored: {BY_ROLE}")
        elif not found:
            is_last = not any(guess_role(v) for c in conditions if c.key not in _CLUSTER_KEYS for v in c.values)
            condition.report(f"is not part of a TiKV cluster; {_ANY_MEMBER}" if is_last else "is ignored")
        else:
            roles = found & roles if deciding or found != {Role.LOAD} else found
            deciding = deciding or condition
            pods = pods or _read_values(condition)
    pods = [pod for pod in pods if guess_role(pod) in roles]
    if Role.TIDB in roles and len(roles) > 1 and not pods:  # No selector combines TiDB with other roles.
        roles.remove(Role.TIDB)
        if deciding:
            deciding.report("also selects TiDB; test that in a copy of the experiment with `target: random:tidb`")
    return TargetChoice(next(iter(roles)) if len(roles) == 1 else None, tuple(pods), is_empty=not roles)


def _rank_condition(condition: PodCondition) -> int:
    if condition.key in _NAME_KEYS:
        return 0
    return 1 if condition.key.endswith("component") else 2


def _are_role_names(condition: PodCondition) -> bool:
    return all(names.guess_role(value) is not Role.OTHER or not guess_role(value) for value in condition.values)


def _read_values(condition: PodCondition) -> list[str]:
    """Return the pods that a condition names, and note values that name no component or only hint at a role."""
    known_values = [value for value in condition.values if guess_role(value)]
    if unknown_values := [value for value in condition.values if value not in known_values]:
        condition.report(f"includes {', '.join(unknown_values)}, which is not part of a TiKV cluster and is skipped")
    if condition.key in _NAME_KEYS and all(map(_POD_NAME.fullmatch, known_values)):
        return known_values
    if condition.key in _NAME_KEYS or not _are_role_names(condition):
        condition.report(f"is interpreted as a role: {BY_ROLE}")
    return []


def choose_selector(fields: ForeignFields, kind: str, choice: TargetChoice) -> str:
    """Return the selector for a choice, and note at `fields` what is different.

    An experiment begins with one target, because more need a confirmed run with fewer.
    """
    roles = FAULTS[kind].targets
    role = choice.role
    pods = choice.pods
    field = next((name for name in ("mode", "PODS_AFFECTED_PERC") if fields.has_value(name)), "")
    if role is not None and role not in roles:
        role = roles[0]
        pods = ()
        fields.report("", f"{kind} does not work on a {choice.role}; the target is `{_ONE_BY_ROLE[role]}` instead")
    one = pods[0] if pods else _ONE_BY_ROLE[role]
    if role is Role.LOAD or len(pods) == 1:
        if choice.count > 1:
            fields.report(field, f"{choice.count} pods requested, but `{one}` selects only one")
        return one
    if choice.count == 1 and not choice.percent:
        if pods:
            fields.report(field, f"the target is the first of {', '.join(pods)}, and not a random one")
        return one
    if pods:
        several = ",".join(pods[: choice.count if choice.count > 1 else None])
    elif choice.percent and role is Role.STORE:  # a share is one of stores
        several = f"{min(100, max(1, choice.percent)):g}%"
        if choice.percent <= MAX_SHARE:
            return several
    else:
        several = f"{one}:{choice.count}" if choice.count and not choice.percent else _ALL_BY_ROLE[role]
    wanted_count = f"{choice.percent:g}%" if choice.percent else choice.count or "all"
    fields.report(
        field,
        f"the experiment starts with one target instead of {wanted_count}; once confirmed, set `target: {several}`, "
        "raise `max_targets` and run it with `--limit`",
    )
    return one
