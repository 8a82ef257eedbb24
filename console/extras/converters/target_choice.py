"""Converts another tool's pod selectors into a console target selector, inferring roles from labels and names."""

import re
from collections.abc import Sequence

from msgspec import Struct

from console.model.component import Role
from console.model.fault_types import FAULTS
from console.tikv.names import extract_service_name
from console.tikv.names import guess_role as find_service_role
from console.util.structs import replace

from .foreign_fields import BY_ROLE, ForeignFields

_ONE_BY_ROLE = {
    Role.STORE: "random:store",
    Role.PD: "random:pd",
    Role.TIDB: "random:tidb",
    Role.LOAD: "load",
    None: "random",
}
_ALL_BY_ROLE = {Role.STORE: "all-stores", Role.PD: "all-pd", Role.TIDB: "all-tidb", Role.LOAD: "load", None: "all"}
ALL_PODS = 0  # as a `TargetChoice.count`
MAX_SHARE = 50  # percent; a higher value could select more than one of three stores
POD_NAME_KEY = "metadata.name"
_NAME_KEYS = (POD_NAME_KEY, "statefulset.kubernetes.io/pod-name")
_CLUSTER_KEYS = ("app.kubernetes.io/instance", "pingcap.com/cluster", "release", "app.kubernetes.io/part-of")
_POD_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
_LABEL_TERM = re.compile(
    r"(?P<key>[\w./-]++)\s*"
    r"(?:(?P<operator>!=|==?)\s*(?P<value>[\w.-]*)|(?P<set_operator>in|notin)\s*\((?P<values>[^()]*)\))"
)
_TERM_SEPARATOR = re.compile(r",(?![^()]{0,1000}\))")  # a comma outside parentheses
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
    """The targets that a file selects, by role (None for any role) or by pod name, and how many of them.

    The amount is either a percentage, or else a count.
    """

    role: Role | None = None
    pods: tuple[str, ...] = ()
    count: int = 1  # a number of pods, or `ALL_PODS`
    percent: float = 0.0  # 0 if the amount is a count
    is_empty: bool = False  # the file excludes every component

    def describe_amount(self) -> str:
        """Return the requested amount, such as `2`, `50%` or `all`."""
        if self.percent:
            return f"{self.percent:g}%"
        return "all" if self.count == ALL_PODS else str(self.count)


def parse_label_selector(fields: ForeignFields, name: str) -> list[PodCondition]:
    """Parse a Kubernetes label selector field, such as `a=b,c!=d,e in (f,g)`."""
    selector = str(fields.consume_value(name) or "")
    conditions = []
    for term in map(str.strip, _TERM_SEPARATOR.split(selector)):
        if match := _LABEL_TERM.fullmatch(term):
            operator = match["operator"] or match["set_operator"]
            values_text = match["value"] or match["values"] or ""
            values = [value.strip() for value in values_text.split(",")]
            conditions.append(PodCondition(fields, name, match["key"], values, excludes=operator in ("!=", "notin")))
        elif term:
            conditions.append(PodCondition(fields, name, term, ()))
    return conditions


def infer_role(text: str) -> Role | None:
    """Return the role that a name such as `basic-tikv-0` suggests.

    Unlike `find_service_role`, which expects a bare service name such as `tikv0`, this looks at each word.
    `tidb` counts only as the last word or with an ordinal, because labels such as `tidb-cluster` are on every pod.
    """
    words = re.split(r"[^a-z0-9]+", text.lower())
    for word in (text, extract_service_name(text), words[-1]):
        role = find_service_role(word)
        if role in _ONE_BY_ROLE:
            return role
    for word in reversed(words):
        role = find_service_role(word)
        if role in _ONE_BY_ROLE and role is not Role.TIDB:
            return role
    return None


def choose_targets(conditions: Sequence[PodCondition]) -> TargetChoice:
    """Resolve the conditions to a target choice, and report each condition that cannot be preserved.

    Pod names take precedence, then the component label, and then any other label whose value names a role.
    """
    selection = _Selection()
    for condition in sorted(conditions, key=_rank_condition):
        if condition.key in _CLUSTER_KEYS:
            condition.report("is ignored; select the cluster with `--kube --cluster NAME`")
        elif not selection.can_apply(condition):
            condition.report(f"is ignored: {BY_ROLE}")
        elif condition.excludes:
            selection.exclude(condition)
        elif _infer_roles(condition):
            selection.narrow(condition)
        else:
            _report_unknown_pods(condition, conditions)
    return selection.finish()


class _Selection:
    """The roles and pods that the conditions applied so far allow."""

    def __init__(self) -> None:
        self._roles = {Role.STORE, Role.PD, Role.TIDB}
        self._pods: list[str] = []
        self._deciding_condition: PodCondition | None = None  # the first condition that selected a role

    def can_apply(self, condition: PodCondition) -> bool:
        """Return whether a console selector can express the condition.

        The first condition that selects targets may name pods or roles. Exclusions and later conditions are supported
        only if they name whole roles, such as `tikv`.
        """
        if not condition.values:
            return False
        if not condition.excludes and self._deciding_condition is None:
            return True
        if condition.key in _NAME_KEYS or _has_indirect_role(condition):
            return False
        return condition.excludes or bool(_infer_roles(condition) & self._roles)

    def exclude(self, condition: PodCondition) -> None:
        """Remove the roles that the condition names."""
        self._roles -= _infer_roles(condition)
        condition.report("matches only stores and PD members, or else TiDB servers, but no other pods")

    def narrow(self, condition: PodCondition) -> None:
        """Restrict the selection to the roles that the condition names.

        If no earlier condition named any pods, also restrict it to the pods that this one names.
        """
        named_roles = _infer_roles(condition)
        is_deciding = self._deciding_condition is None
        if is_deciding and named_roles == {Role.LOAD}:  # the client is a target only on its own
            self._roles = named_roles
        else:
            self._roles &= named_roles
        if is_deciding:
            self._deciding_condition = condition
        if not self._pods:  # once pods are named, the values of later conditions do not matter
            _report_inexact_values(condition)
            self._pods = _list_pod_names(condition)

    def finish(self) -> TargetChoice:
        """Return the resulting target choice.

        A console selector cannot combine TiDB with other roles. If several roles are selected and no pods are named,
        TiDB is dropped and the difference is reported.
        """
        pods = tuple(pod for pod in self._pods if infer_role(pod) in self._roles)
        roles = set(self._roles)
        if Role.TIDB in roles and len(roles) > 1 and not pods:
            roles.remove(Role.TIDB)
            if self._deciding_condition is not None:
                self._deciding_condition.report(
                    "also selects TiDB; test that in a copy of the experiment with `target: random:tidb`"
                )
        only_role = next(iter(roles)) if len(roles) == 1 else None
        return TargetChoice(only_role, pods, is_empty=not roles)


def _infer_roles(condition: PodCondition) -> set[Role]:
    roles = map(infer_role, condition.values)
    return {role for role in roles if role}


def _report_unknown_pods(condition: PodCondition, conditions: Sequence[PodCondition]) -> None:
    """Report a condition from which no role can be inferred.

    If another condition identifies a role, the message says that this one is ignored. Otherwise it says that the
    selected pods are not part of a TiKV cluster.
    """
    if any(_infer_roles(other) for other in conditions if other.key not in _CLUSTER_KEYS):
        condition.report("is ignored")
    else:
        condition.report(f"is not part of a TiKV cluster; {_ANY_MEMBER}")


def _rank_condition(condition: PodCondition) -> int:
    """Return the sort key that puts pod names first and the component label second."""
    if condition.key in _NAME_KEYS:
        return 0
    return 1 if condition.key.endswith("component") else 2


def _has_indirect_role(condition: PodCondition) -> bool:
    """Return whether any value only suggests a role, as `basic-tikv` does, instead of naming it, as `tikv` does."""
    return any(infer_role(value) and find_service_role(value) is Role.OTHER for value in condition.values)


def _names_valid_pods(condition: PodCondition) -> bool:
    """Return whether the condition selects pods by name, and those names are well formed.

    Values from which no role can be inferred are not checked.
    """
    return condition.key in _NAME_KEYS and all(map(_POD_NAME.fullmatch, _list_known_values(condition)))


def _list_known_values(condition: PodCondition) -> list[str]:
    return [value for value in condition.values if infer_role(value)]


def _list_pod_names(condition: PodCondition) -> list[str]:
    return _list_known_values(condition) if _names_valid_pods(condition) else []


def _report_inexact_values(condition: PodCondition) -> None:
    """Report the values that are skipped, or that select a whole role although they may mean fewer pods."""
    unknown_values = [value for value in condition.values if not infer_role(value)]
    if unknown_values:
        condition.report(f"includes {', '.join(unknown_values)}, which is not part of a TiKV cluster and is skipped")
    if _names_valid_pods(condition):
        return
    if condition.key in _NAME_KEYS or _has_indirect_role(condition):
        condition.report(f"is interpreted as a role: {BY_ROLE}")


def choose_selector(fields: ForeignFields, kind: str, choice: TargetChoice) -> str:
    """Return the console selector for a choice, and report any differences on `fields`.

    A request for several targets is reduced to one, unless it is a percentage of the stores up to `MAX_SHARE`. The
    console allows a wider blast radius only after a smaller run has confirmed the hypothesis.
    """
    supported_roles = FAULTS[kind].targets
    if choice.role is not None and choice.role not in supported_roles:
        role = supported_roles[0]
        fields.report("", f"{kind} does not work on a {choice.role}; the target is `{_ONE_BY_ROLE[role]}` instead")
        choice = replace(choice, role=role, pods=())

    pods = choice.pods
    count_field = _find_count_field(fields)
    single = pods[0] if pods else _ONE_BY_ROLE[choice.role]
    if choice.role is Role.LOAD or len(pods) == 1:
        if choice.count > 1:
            fields.report(count_field, f"{choice.count} pods requested, but `{single}` selects only one")
        return single
    if choice.count == 1 and not choice.percent:
        if pods:
            fields.report(count_field, f"the target is the first of {', '.join(pods)}, and not a random one")
        return single

    full_selector = _build_full_selector(choice)
    if _is_store_percentage(choice) and choice.percent <= MAX_SHARE:
        return full_selector
    requested = choice.describe_amount()
    fields.report(
        count_field,
        f"the experiment starts with one target instead of {requested}; once confirmed, set `target: {full_selector}`, "
        "raise `max_targets` and run it with `--limit`",
    )
    return single


def _find_count_field(fields: ForeignFields) -> str:
    """Return the field that sets the number of targets, or an empty string."""
    for name in ("mode", "PODS_AFFECTED_PERC"):
        if fields.has_value(name):
            return name
    return ""


def _is_store_percentage(choice: TargetChoice) -> bool:
    """Return whether a percentage selector can express the choice. Those selectors apply only to stores."""
    return bool(choice.percent) and choice.role is Role.STORE and not choice.pods


def _build_full_selector(choice: TargetChoice) -> str:
    """Return the selector for all the targets that the file asks for."""
    if choice.pods:
        pods = choice.pods[: choice.count] if choice.count > 1 else choice.pods
        return ",".join(pods)
    if _is_store_percentage(choice):
        return f"{min(100, max(1, choice.percent)):g}%"
    if choice.count != ALL_PODS and not choice.percent:
        return f"{_ONE_BY_ROLE[choice.role]}:{choice.count}"
    return _ALL_BY_ROLE[choice.role]
