"""Reads which pods an object of Chaos Mesh chooses (docs/facts/other-tools.md 1.1)."""

from __future__ import annotations

from dataclasses import replace

from console.boundary.shapes import read_list
from console.model.component import Role

from .field_reasons import CHOOSE_NAMESPACE
from .foreign_fields import ForeignFields
from .target_choice import POD_NAME_KEY, PodCondition, TargetChoice, choose_targets

_SELECTOR_MODES = ("one", "all", "fixed", "fixed-percent", "random-max-percent")


def read_choice(spec: ForeignFields) -> TargetChoice:
    """Return the components that `selector`, `mode` and `value` choose."""
    conditions = _list_conditions(spec.open_fields("selector"))
    containers = [str(name) for name in read_list(spec.data.get("containerNames"))]
    if containers in (["tikv"], ["pd"]):
        spec.get_value("containerNames")
        conditions.append(PodCondition(spec, "containerNames", "container", containers))
    choice, mode = choose_targets(conditions), spec.get_word("mode", _SELECTOR_MODES, "one")
    if mode in ("one", "all"):
        return replace(choice, count=int(mode == "one"))
    value = spec.get_number("value", "" if mode == "fixed" else "%", 1)
    if value < 1:
        spec.report("value", f"{value:g} chooses no pod; one is the target instead")
        return choice
    if mode == "fixed":
        return replace(choice, count=int(value))
    if choice.role is Role.STORE and not choice.pods:
        there = "is rounded up" if mode == "fixed-percent" else "is the limit of a random share"
        spec.report("value", f"{value:g} % {there} there; here it is a fixed share, rounded down")
    return replace(choice, percent=value)


def _list_conditions(selector: ForeignFields) -> list[PodCondition]:
    """Return the conditions of a selector. If it names pods, Chaos Mesh reads none of its other fields."""
    pods = selector.open_fields("pods")
    if named := [str(name) for namespace in pods for name in read_list(pods.data[namespace])]:
        selector.report("pods", f"{', '.join(map(str, pods))}: {CHOOSE_NAMESPACE}")
        return [PodCondition(selector, "pods", POD_NAME_KEY, named)]
    conditions = []
    for labels in (selector.open_fields("labelSelectors"), selector.open_fields("fieldSelectors")):
        conditions += [PodCondition(labels, key, str(key), [str(labels.get_value(key))]) for key in labels]
    for expression in selector.open_list("expressionSelectors"):
        key, operator = expression.get_text("key"), expression.get_text("operator")
        if operator in ("In", "NotIn"):
            values = [str(value) for value in read_list(expression.get_value("values"))]
            conditions.append(PodCondition(expression, "", key, values, operator == "NotIn"))
        else:
            conditions.append(PodCondition(expression, "", f"{key} {operator}", ()))
    return conditions
