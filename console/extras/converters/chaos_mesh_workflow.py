"""Converts files of Chaos Mesh: single faults, and what its schedules and workflows put together."""

from __future__ import annotations

from collections.abc import Sequence

from console.boundary.shapes import read_list
from console.model.quantity import parse_quantity

from .chaos_mesh import add_chaos
from .conversion import DEFAULT_DURATION_S, Conversion, can_repeat_kill
from .foreign_fields import IN_TURN, RUNS_ONCE, ForeignFields

MAX_TEMPLATES = 100  # each counts as often as it is used
_INTERVAL_PREFIX = "@every "


def convert_chaos_mesh(conversion: Conversion, objects: Sequence[ForeignFields]) -> None:
    """Add the faults of the objects."""
    for thing in objects:
        kind, spec = thing.get_text("kind"), thing.open_fields("spec")
        faults_before = len(conversion.faults)
        if kind == "Schedule":
            _add_schedule(conversion, spec)
        elif kind == "Workflow":
            _Workflow(conversion, spec).add_faults()
        else:
            add_chaos(conversion, kind, spec)
        if 0 < faults_before < len(conversion.faults):
            thing.report("kind", f"the objects of a file act at once: {IN_TURN}")
        if spec.open_fields("selector").has_value("namespaces"):
            thing.open_fields("metadata").ignore("namespace")


def _add_schedule(conversion: Conversion, spec: ForeignFields, deadline_s: float | None = None) -> None:
    """Add what a schedule repeats: once, or again and again if it kills every few seconds."""
    kind, text = spec.get_text("type"), spec.get_text("schedule")
    try:
        every_s = parse_quantity(text.removeprefix(_INTERVAL_PREFIX), "s") if text.startswith(_INTERVAL_PREFIX) else 0.0
    except ValueError:
        every_s = 0.0
    embedded = _open_embedded(spec, kind)
    kills = kind == "PodChaos" and embedded.data.get("action") != "pod-failure" and can_repeat_kill(every_s)
    if not kills:
        spec.report("schedule", f"{text!r}: {RUNS_ONCE}")
    elif deadline_s is None:
        deadline_s = DEFAULT_DURATION_S
        spec.report("schedule", f"{text!r} has no end there; here it ends after {deadline_s:g} s")
    if kind == "Workflow":
        _Workflow(conversion, embedded).add_faults(deadline_s)
    else:
        add_chaos(conversion, kind, embedded, deadline_s, every_s if kills else 0.0)
    spec.ignore("historyLimit", "startingDeadlineSeconds")


def _open_embedded(fields: ForeignFields, kind: str) -> ForeignFields:
    """Return the specification of a kind, which is in a field of its name: `podChaos`, `ioChaos`."""
    return fields.open_fields(next((name for name in fields if str(name).lower() == kind.lower()), kind))


class _Workflow:
    """Adds a workflow's faults in the order of its templates."""

    def __init__(self, conversion: Conversion, spec: ForeignFields) -> None:
        self._conversion, self._spec = conversion, spec
        self._templates = spec.open_list("templates")
        self._template_by_name = {template.get_text("name"): template for template in reversed(self._templates)}
        self._used: list[ForeignFields] = []

    def add_faults(self, limit_s: float | None = None) -> None:
        """Add the faults from the entry on, and note the templates that are not reached."""
        self._add_template(self._spec.get_text("entry"), self._spec, "entry", limit_s)
        for template in self._templates:
            if template not in self._used:
                template.leave_out(f"{template.get_text('name')!r} is left out: the workflow does not reach it")

    def _add_template(self, name: str, parent: ForeignFields, field: str, limit_s: float | None) -> float:
        """Add the faults of a template, which `field` of its parent names, and return the seconds that it takes.
        `limit_s`: the time that the deadlines of the templates around it leave."""
        template = self._template_by_name.get(name)
        if template is None or len(self._used) >= MAX_TEMPLATES:  # templates may name each other, without end
            reason = f"there are more than {MAX_TEMPLATES} templates" if template else "there is no such template"
            parent.report(field, f"{name!r} is left out: {reason}")
            return 0.0
        self._used.append(template)
        kind, own_s = template.get_text("templateType"), template.get_seconds("deadline")
        deadline_s = min(filter(None, (own_s, limit_s)), default=None)
        if own_s is not None and deadline_s != own_s:
            template.report("deadline", f"an outer deadline ends it after {deadline_s:g} s, not {own_s:g} s")
        if kind in ("Serial", "Parallel"):
            return self._add_children(template, deadline_s, is_serial=kind == "Serial")
        if kind in _LEFT_OUT:
            template.leave_out(f"{kind}: {_LEFT_OUT[kind]}")
            return 0.0
        if kind == "Suspend":
            self._conversion.pause_s += deadline_s or 0.0
        elif kind == "Schedule":
            _add_schedule(self._conversion, template.open_fields("schedule"), deadline_s)
        else:
            embedded = _open_embedded(template, kind)
            if own_s is None and str(embedded.data.get("action")).endswith("-kill"):
                deadline_s = None  # a kill without a deadline of its own is over at once
            lasts_s = add_chaos(self._conversion, kind, embedded, deadline_s) or 0.0
            if own_s is None:
                return lasts_s
            self._conversion.pause_s += (deadline_s or 0.0) - lasts_s
        return deadline_s or 0.0

    def _add_children(self, template: ForeignFields, deadline_s: float | None, *, is_serial: bool) -> float:
        """Add the faults of a template's children, and return the seconds that they take."""
        children, elapsed_s = read_list(template.data.get("children")), 0.0
        if children:
            template.get_value("children")
        if not is_serial and len(children) > 1:
            template.report("templateType", f"Parallel: {IN_TURN}")
        for child in children:
            left_s = deadline_s - elapsed_s if is_serial and deadline_s is not None else deadline_s
            if left_s is not None and left_s <= 0:
                template.report("children", f"{child!r} is left out: the deadline has passed before it begins")
                continue
            took_s = self._add_template(str(child), template, "children", left_s)
            elapsed_s = elapsed_s + took_s if is_serial else max(elapsed_s, took_s)
        return elapsed_s


_LEFT_OUT = {
    "Task": "its container is not run, nor what depends on it; write a command as an activity of type process",
    "StatusCheck": "write the request as a probe of `steady-state-hypothesis`, as in docs/chaostoolkit.md",
}
