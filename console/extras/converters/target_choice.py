"""Converts another tool's pod selectors into a console target selector, inferring roles from labels and names."""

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
MAX_SHARE = 50  # percent; a higher value could select more than one of three stores
POD_NAME_KEY = "metadata.name"
_NAME_KEYS = (POD_NAME_KEY, "statefulset.kubernetes.io/pod-name")
_CLUSTER_KEYS = ("app.kubernetes.io/instance", "pingcap.com/cluster", "release", "app.kubernetes.io/part-of")
_POD_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
_LABEL_TERM = re.compile(r"([\w./-]++)\s*(?:(!=|==?)\s*([\w.-]*)|(in|notin)\s*\(([^()]*)\))")
_TERM_SEPARATOR = re.compile(r",(?![^()]{0,1000}\))")
_ANY_MEMBER = "targeting any store or PD member instead"


class PodCondition(Struct, frozen=True):
    """A pod selector condition: the label `key` must be in `values`, or not in them if `excludes` is set.

    `fields` and `name` locate the condition in the file. An unsupported condition has no values.
    """

    fields: ForeignFields
    name: str
    key: str
    values: Sequence[str]
    excludes: bool = False

    def report(self, message: str) -> None:
        """Report a difference for this condition."""
        operator = "notin" if self.excludes else "in"
        values = f" {operator} ({', '.join(self.values)})" if self.values else ""
        self.fields.report(self.name, f"`{self.key}{values}` {message}")


class TargetChoice(Struct, frozen=True):
    """The targets that a file selects, by role (None for any role) or by pod name, and how many of them."""

    role: Role | None = None
    pods: tuple[str, ...] = ()
    count: int = 1  # 0 means all
    percent: float = 0.0  # if nonzero, overrides `count`
    is_empty: bool = False  # the file excludes every component


def parse_label_selector(fields: ForeignFields, name: str) -> list[PodCondition]:
    """Parse a Kubernetes label selector field, such as `a=b,c!=d,e in (f,g)`."""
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
    """Resolve the conditions to a target choice, and report each condition that cannot be preserved.

    Pod names take precedence, then the component label, and then any other label whose value names a role.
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
    """Return the pod names in a condition, and report values that are unknown or only suggest a role."""
    known_values = [value for value in condition.values if guess_role(value)]
    if unknown_values := [value for value in condition.values if value not in known_values]:
        condition.report(f"includes {', '.join(unknown_values)}, which is not part of a TiKV cluster and is skipped")
    if condition.key in _NAME_KEYS and all(map(_POD_NAME.fullmatch, known_values)):
        return known_values
    if condition.key in _NAME_KEYS or not _are_role_names(condition):
        condition.report(f"is interpreted as a role: {BY_ROLE}")
    return []


def choose_selector(fields: ForeignFields, kind: str, choice: TargetChoice) -> str:
    """Return the console selector for a choice, and report any differences on `fields`.

    Converted experiments start with one target, because a wider blast radius requires a confirmed smaller run.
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
    elif choice.percent and role is Role.STORE:  # percentage selectors apply only to stores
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
