"""Converts Chaos Mesh faults, schedules and workflows (docs/facts/other-tools.md 1).

Every `consume_*` call marks its fields as handled. Fields that stay unhandled are reported as differences.
"""

from collections.abc import Callable, Sequence
from functools import partial

from console.model.component import Role
from console.model.fault_types.resource import DISK_RATE_TIMES_DELAY
from console.model.vocabulary import FaultType
from console.util.input.shapes import read_list
from console.util.quantity import parse_quantity
from console.util.structs import replace

from .conversion import DEFAULT_DURATION_S, LIST_OF_FAULTS, Conversion, ForeignFault, can_repeat_kill
from .foreign_fields import CHOOSE_NAMESPACE, IN_TURN, RUNS_ONCE, FieldLedger, ForeignFields
from .target_choice import ALL_PODS, POD_NAME_KEY, PodCondition, TargetChoice, choose_targets

_SELECTOR_MODES = ("one", "all", "fixed", "fixed-percent", "random-max-percent")
DISK_FULL_ERROR = 28  # ENOSPC
_DIRECTIONS = ("from", "to", "both")  # the index is the value of the console's `direction` parameter
# The fault type for each (role that gets the fault, role that it is partitioned from).
_PARTITION_BY_ROLES: dict[tuple[Role | None, Role | None], FaultType] = {
    (Role.STORE, Role.STORE): FaultType.ISOLATE_PEERS,
    (Role.PD, Role.PD): FaultType.ISOLATE_PEERS,
    (Role.STORE, Role.PD): FaultType.ISOLATE_PD,
    (Role.STORE, Role.LOAD): FaultType.ISOLATE_CLIENTS,
    (Role.PD, Role.LOAD): FaultType.ISOLATE_CLIENTS,
    (Role.TIDB, Role.LOAD): FaultType.ISOLATE_CLIENTS,
    (Role.STORE, Role.TIDB): FaultType.ISOLATE_CLIENTS,
    (Role.PD, Role.TIDB): FaultType.ISOLATE_CLIENTS,
}
MAX_TEMPLATES = 100  # a template counts once per use
_INTERVAL_PREFIX = "@every "
_LEFT_OUT = {
    "Task": "its container and dependent steps are skipped; use an activity of type process to run a command",
    "StatusCheck": "write the request as a probe of `steady-state-hypothesis` (docs/reference/experiment-format.md)",
}


def consume_choice(spec: ForeignFields) -> TargetChoice:
    """Convert `selector`, `mode` and `value` to a target choice."""
    conditions = _list_conditions(spec.open_fields("selector"))
    containers = [str(name) for name in read_list(spec.data.get("containerNames"))]
    if containers in (["tikv"], ["pd"], ["tidb"]):
        spec.mark_handled("containerNames")
        conditions.append(PodCondition(spec, "containerNames", "container", containers))
    choice = choose_targets(conditions)

    mode = spec.consume_word("mode", _SELECTOR_MODES, "one")
    if mode == "one":
        return replace(choice, count=1)
    if mode == "all":
        return replace(choice, count=ALL_PODS)

    value = spec.consume_number("value", "" if mode == "fixed" else "%", 1)
    if value < 1:
        spec.report("value", f"{value:g} selects no pods; targeting one instead")
        return choice
    if mode == "fixed":
        return replace(choice, count=int(value))
    if choice.role is Role.STORE and not choice.pods:
        mode_text = "is rounded up" if mode == "fixed-percent" else "caps a random percentage"
        spec.report("value", f"{value:g}% {mode_text} in Chaos Mesh; converted to a fixed percentage, rounded down")
    return replace(choice, percent=value)


def _peek_choice(spec: ForeignFields) -> TargetChoice:
    """Like `consume_choice`, but without marking or reporting any field."""
    return consume_choice(ForeignFields(FieldLedger(), spec.place, spec.data))


def _list_conditions(selector: ForeignFields) -> list[PodCondition]:
    """Return a selector's conditions. If `pods` is set, Chaos Mesh ignores all other selector fields."""
    pods = selector.open_fields("pods")
    named_pods = []
    for namespace in pods:
        named_pods += [str(name) for name in read_list(pods.data[namespace])]
    if named_pods:
        selector.report("pods", f"{', '.join(map(str, pods))}: {CHOOSE_NAMESPACE}")
        return [PodCondition(selector, "pods", POD_NAME_KEY, named_pods)]

    conditions = []
    for labels in (selector.open_fields("labelSelectors"), selector.open_fields("fieldSelectors")):
        conditions += [PodCondition(labels, key, str(key), [str(labels.consume_value(key))]) for key in labels]
    for expression in selector.open_list("expressionSelectors"):
        key = expression.consume_text("key")
        operator = expression.consume_text("operator")
        if operator in ("In", "NotIn"):
            values = [str(value) for value in read_list(expression.consume_value("values"))]
            conditions.append(PodCondition(expression, "", key, values, excludes=operator == "NotIn"))
        else:
            conditions.append(PodCondition(expression, "", f"{key} {operator}", ()))
    return conditions


def add_chaos(
    conversion: Conversion, kind: str, spec: ForeignFields, deadline_s: float | None = None, every_s: float = 0.0
) -> float | None:
    """Convert a chaos spec of the given kind, and return its duration in seconds, or None if it is unlimited.

    Args:
        deadline_s: The time limit set by an enclosing workflow, if any.
        every_s: The interval at which a kill is repeated until that limit.
    """
    convert = _CONVERTER_BY_NAME.get(kind)
    if convert is None:
        spec.leave_out(f"no equivalent fault for {kind}; {LIST_OF_FAULTS}")
        return 0.0

    duration_s = None if every_s else spec.consume_seconds("duration")
    if deadline_s is not None and duration_s is not None and deadline_s < duration_s:
        spec.report("duration", f"a deadline ends the fault after {deadline_s:g}s, not {duration_s:g}s")
    duration_s = _find_shortest(deadline_s, duration_s)
    times = int((duration_s or 0) // every_s) if every_s else 1
    convert(
        ForeignFault(
            conversion=conversion,
            fields=spec,
            choice=consume_choice(spec),
            duration_s=duration_s,
            every_s=every_s,
            times=times,
        )
    )
    return duration_s


def _find_shortest(*limits_s: float | None) -> float | None:
    """Return the shortest of the time limits that are set and nonzero, or None."""
    return min((limit_s for limit_s in limits_s if limit_s), default=None)


def _convert_pod_chaos(fault: ForeignFault) -> None:
    spec = fault.fields
    action = fault.fields.consume_text("action", "pod-kill")
    if action == "pod-failure":
        fault.convert_to(FaultType.KILL)
    elif action == "container-kill":
        fault.convert_kill(0)
    elif action == "pod-kill":
        spec.report("action", "the process is restarted; its pod is not deleted")
        fault.convert_kill(spec.consume_number("gracePeriod", "s", 0))
    else:
        spec.leave_out(f"no equivalent fault for action {action}; {LIST_OF_FAULTS}")


def _convert_network_chaos(fault: ForeignFault) -> None:
    spec = fault.fields
    action = fault.fields.consume_text("action", "delay")
    if action == "partition":
        _convert_partition(fault)
        return

    available_parts = [name for name in _NETWORK_CONVERTERS if spec.has_value(name)]
    if action == "netem":  # combines several actions
        parts = [name for name in available_parts if name != "bandwidth"]
    else:
        parts = [action] if action in available_parts else []
    if not parts:
        spec.leave_out(f"action {action} has no values or no equivalent fault; {LIST_OF_FAULTS}")
        return
    if len(parts) > 1:
        spec.report("action", f"concurrent {' and '.join(parts)}: {IN_TURN}")
    for name in parts:
        _NETWORK_CONVERTERS[name](fault, spec.open_fields(name))


def _convert_delay(fault: ForeignFault, part: ForeignFields) -> None:
    delay = part.consume_number("latency", "ms", 50)
    reorder = part.open_fields("reorder")
    if reorder.data:
        percent = reorder.consume_number("reorder", "%", 25)
        fault.convert_to(FaultType.REORDER, part, percent=percent, delay=delay)
    else:
        fault.convert_to(FaultType.LATENCY, part, delay=delay, jitter=part.consume_number("jitter", "ms", 0))


def _convert_loss(fault: ForeignFault, part: ForeignFields) -> None:
    direction = _DIRECTIONS.index(fault.fields.consume_word("direction", _DIRECTIONS, "to"))
    fault.convert_to(FaultType.LOSS, part, percent=part.consume_number("loss", "%", 30), direction=direction)


def _convert_share(kind: FaultType, fault: ForeignFault, part: ForeignFields) -> None:
    fault.convert_to(kind, part, percent=part.consume_number(str(kind), "%", 20))


def _convert_bandwidth(fault: ForeignFault, part: ForeignFields) -> None:
    fault.convert_to(FaultType.BANDWIDTH, part, rate=part.consume_rate("rate"))


_NETWORK_CONVERTERS: dict[str, Callable[[ForeignFault, ForeignFields], None]] = {
    "delay": _convert_delay,
    "loss": _convert_loss,
    "duplicate": partial(_convert_share, FaultType.DUPLICATE),
    "corrupt": partial(_convert_share, FaultType.CORRUPT),
    "bandwidth": _convert_bandwidth,
    "rate": _convert_bandwidth,
}


def _convert_partition(fault: ForeignFault) -> None:
    """Convert a partition, choosing the fault type from the roles of its two sides."""
    spec = fault.fields
    selector_choice = fault.choice
    direction = spec.consume_word("direction", _DIRECTIONS, "to")
    target = spec.open_fields("target")
    target_choice = _peek_choice(target)  # the target is consumed only if a fault type can express it
    is_reversed = _is_partition_reversed(selector_choice, target_choice)
    if is_reversed:
        kind = _PARTITION_BY_ROLES.get((target_choice.role, selector_choice.role))
    else:
        kind = _PARTITION_BY_ROLES.get((selector_choice.role, target_choice.role))

    if kind is None:
        for name in filter(spec.has_value, ("target", "externalTargets")):
            spec.report_value(name, "the target is fully partitioned")
    else:
        consume_choice(target)
        if is_reversed:
            fault = replace(fault, choice=target_choice)
        elif not _selects_whole_role(target_choice):
            message = "the target is partitioned from that entire role, regardless of `mode` and names"
            spec.report_value("target", message)

    if kind is FaultType.ISOLATE_PEERS and direction != "both":
        fault.convert_to(FaultType.ONE_WAY, direction=_DIRECTIONS.index(direction))
        return
    if direction != "both":
        spec.report("direction", f"{direction!r} is one-way; converted to a two-way partition")
    fault.convert_to(kind or FaultType.PARTITION)


def _is_partition_reversed(selector_choice: TargetChoice, target_choice: TargetChoice) -> bool:
    """Return whether the fault belongs on the partition's `target` side instead of its `selector` side."""
    if selector_choice.role is Role.TIDB and _selects_whole_role(target_choice):
        return False  # TiDB loses access to the entire other role, so TiDB is the target.
    return (selector_choice.role, target_choice.role) not in _PARTITION_BY_ROLES and _selects_whole_role(
        selector_choice
    )


def _selects_whole_role(choice: TargetChoice) -> bool:
    return choice.count == ALL_PODS and not choice.pods


def _convert_stress_chaos(fault: ForeignFault) -> None:
    stressors = fault.fields.open_fields("stressors")
    cpu = stressors.open_fields("cpu")
    memory = stressors.open_fields("memory")
    if cpu.data and memory.data:
        stressors.report("", f"concurrent cpu and memory: {IN_TURN}")
    if cpu.data:
        fault.convert_to(FaultType.CPU_STRESS, cpu, workers=cpu.consume_number("workers", "", 1))
    if memory.data:
        fault.convert_to(FaultType.MEMORY, memory)
        memory.report("", "lowers the container memory limit instead of allocating memory")


def _convert_io_chaos(fault: ForeignFault) -> None:
    spec = fault.fields
    action = fault.fields.consume_text("action", "latency")
    if action == "latency":
        delay_ms = spec.consume_number("delay", "ms", 100)
        fault.convert_to(FaultType.DISK_SLOW, kilobytes=round(DISK_RATE_TIMES_DELAY / max(1.0, delay_ms)))
        spec.report("delay", f"throttles writes instead of delaying each call by {delay_ms:g}ms")
    elif action == "fault":
        errno = spec.consume_number("errno", "", DISK_FULL_ERROR)
        if errno != DISK_FULL_ERROR:
            spec.report("errno", f"fills the disk instead of failing calls with errno {errno:g}")
        fault.convert_to(FaultType.DISK_FULL)
    else:
        spec.leave_out(f"no equivalent fault for action {action}; see `disk-slow` and `disk-full`")


def _convert_dns_chaos(fault: ForeignFault) -> None:
    if fault.fields.consume_word("action", ("error", "random"), "error") == "random":
        fault.fields.report("action", "DNS lookups fail instead of returning wrong addresses")
    fault.convert_to(FaultType.DNS)


def _convert_time_chaos(fault: ForeignFault) -> None:
    fault.convert_to(FaultType.CLOCK_SKEW, offset=fault.fields.consume_number("timeOffset", "s", -600))


_CONVERTER_BY_NAME: dict[str, Callable[[ForeignFault], None]] = {
    "PodChaos": _convert_pod_chaos,
    "NetworkChaos": _convert_network_chaos,
    "StressChaos": _convert_stress_chaos,
    "IOChaos": _convert_io_chaos,
    "DNSChaos": _convert_dns_chaos,
    "TimeChaos": _convert_time_chaos,
}


def convert_chaos_mesh(conversion: Conversion, objects: Sequence[ForeignFields]) -> None:
    """Convert each Chaos Mesh object and add its faults to `conversion`."""
    for resource in objects:
        kind = resource.consume_text("kind")
        spec = resource.open_fields("spec")
        faults_before = len(conversion.faults)
        if kind == "Schedule":
            _add_schedule(conversion, spec)
        elif kind == "Workflow":
            _Workflow(conversion, spec).add_faults()
        else:
            add_chaos(conversion, kind, spec)

        has_added_faults = len(conversion.faults) > faults_before
        if faults_before and has_added_faults:
            resource.report("kind", f"the original objects run concurrently: {IN_TURN}")
        if spec.open_fields("selector").has_value("namespaces"):
            resource.open_fields("metadata").ignore("namespace")


def _add_schedule(conversion: Conversion, spec: ForeignFields, deadline_s: float | None = None) -> None:
    """Convert a Chaos Mesh `Schedule`.

    The converted fault runs only once, unless it is a kill at an interval that the `crash-loop` fault supports.
    """
    kind = spec.consume_text("type")
    text = spec.consume_text("schedule")
    every_s = _parse_interval_s(text)
    embedded_spec = _open_embedded(spec, kind)
    is_kill = kind == "PodChaos" and embedded_spec.data.get("action") != "pod-failure"
    is_repeated = is_kill and can_repeat_kill(every_s)
    if not is_repeated:
        spec.report("schedule", f"{text!r}: {RUNS_ONCE}")
    elif deadline_s is None:
        deadline_s = DEFAULT_DURATION_S
        spec.report("schedule", f"{text!r} repeats indefinitely; limited to {deadline_s:g}s")

    if kind == "Workflow":
        _Workflow(conversion, embedded_spec).add_faults(deadline_s)
    else:
        add_chaos(conversion, kind, embedded_spec, deadline_s, every_s if is_repeated else 0.0)
    spec.ignore("historyLimit", "startingDeadlineSeconds")


def _parse_interval_s(schedule: str) -> float:
    """Return the interval of an `@every` schedule, or 0 for any other schedule."""
    if not schedule.startswith(_INTERVAL_PREFIX):
        return 0.0
    try:
        return parse_quantity(schedule.removeprefix(_INTERVAL_PREFIX), "s")
    except ValueError:
        return 0.0


def _open_embedded(fields: ForeignFields, kind: str) -> ForeignFields:
    """Return the embedded spec for a kind, such as the `podChaos` field for `PodChaos`."""
    for name in fields:
        if str(name).lower() == kind.lower():
            return fields.open_fields(name)
    return fields.open_fields(kind)


class _Workflow:
    """Converts a workflow's templates into a sequence of faults."""

    def __init__(self, conversion: Conversion, spec: ForeignFields) -> None:
        self._conversion = conversion
        self._spec = spec
        self._templates = spec.open_list("templates")
        # Reversed, so that the first of several templates with the same name wins.
        self._template_by_name = {template.consume_text("name"): template for template in reversed(self._templates)}
        self._used_templates: list[ForeignFields] = []

    def add_faults(self, limit_s: float | None = None) -> None:
        """Add the faults reachable from the entry template, and report any unreachable templates."""
        self._add_template(self._spec.consume_text("entry"), self._spec, "entry", limit_s)
        for template in self._templates:
            if template not in self._used_templates:
                template.leave_out(f"{template.consume_text('name')!r} is skipped: unreachable in the workflow")

    def _add_template(self, name: str, parent: ForeignFields, field: str, limit_s: float | None) -> float:
        """Add a template's faults and return its duration in seconds.

        Args:
            parent: The fields that refer to this template through `field`, used for reporting.
            limit_s: The time remaining under the enclosing templates' deadlines, or None if there are none.
        """
        template = self._template_by_name.get(name)
        if template is None or len(self._used_templates) >= MAX_TEMPLATES:  # templates can form a cycle
            reason = f"there are more than {MAX_TEMPLATES} templates" if template else "template not found"
            parent.report(field, f"{name!r} is skipped: {reason}")
            return 0.0
        self._used_templates.append(template)

        kind = template.consume_text("templateType")
        own_deadline_s = template.consume_seconds("deadline")
        deadline_s = _find_shortest(own_deadline_s, limit_s)  # the one that applies; None if there is neither
        if own_deadline_s is not None and deadline_s != own_deadline_s:
            template.report("deadline", f"an outer deadline ends it after {deadline_s:g}s, not {own_deadline_s:g}s")

        if kind in ("Serial", "Parallel"):
            return self._add_children(template, deadline_s, is_serial=kind == "Serial")
        if kind in _LEFT_OUT:
            template.leave_out(f"{kind}: {_LEFT_OUT[kind]}")
            return 0.0
        if kind == "Suspend":
            self._conversion.add_pause(deadline_s or 0.0)
            return deadline_s or 0.0
        if kind == "Schedule":
            _add_schedule(self._conversion, template.open_fields("schedule"), deadline_s)
            return deadline_s or 0.0
        spec = _open_embedded(template, kind)
        if own_deadline_s is None or deadline_s is None:
            return self._add_open_ended_chaos(kind, spec, deadline_s)
        return self._add_timed_chaos(kind, spec, deadline_s)

    def _add_open_ended_chaos(self, kind: str, spec: ForeignFields, limit_s: float | None) -> float:
        """Add the fault of a workflow template that has no deadline, and return the template's duration in seconds.

        Such a template ends when its fault ends.
        """
        is_kill = str(spec.data.get("action")).endswith("-kill")  # a kill ends immediately, whatever time remains
        return add_chaos(self._conversion, kind, spec, None if is_kill else limit_s) or 0.0

    def _add_timed_chaos(self, kind: str, spec: ForeignFields, deadline_s: float) -> float:
        """Add a template that lasts until its deadline, even if its fault ends earlier. Return its duration."""
        fault_s = add_chaos(self._conversion, kind, spec, deadline_s) or 0.0
        self._conversion.add_pause(deadline_s - fault_s)
        return deadline_s

    def _add_children(self, template: ForeignFields, deadline_s: float | None, *, is_serial: bool) -> float:
        """Add the faults of a template's children, and return their total duration in seconds."""
        children = read_list(template.data.get("children"))
        elapsed_s = 0.0
        if children:
            template.mark_handled("children")
        if not is_serial and len(children) > 1:
            template.report("templateType", f"Parallel: {IN_TURN}")

        for child in children:
            remaining_s = deadline_s
            if is_serial and deadline_s is not None:
                remaining_s = deadline_s - elapsed_s
            if remaining_s is not None and remaining_s <= 0:
                template.report("children", f"{child!r} is skipped: the deadline expires before it starts")
                continue
            child_s = self._add_template(str(child), template, "children", remaining_s)
            elapsed_s = elapsed_s + child_s if is_serial else max(elapsed_s, child_s)
        return elapsed_s
