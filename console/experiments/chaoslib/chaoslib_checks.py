"""Validates an experiment file with Chaos Toolkit's rules, and reports every error with its field path.

chaoslib stops at the first error, so each part is validated separately, followed by the whole file. Validation imports
the modules that the file references, so it runs in a subprocess (see `chaoslib_child.py`).
"""

import copy
import importlib
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

lazy from chaoslib.activity import ensure_activity_is_valid
lazy from chaoslib.configuration import load_configuration
lazy from chaoslib.control import validate_controls
lazy from chaoslib.exceptions import ChaosException
lazy from chaoslib.experiment import ensure_experiment_is_valid
lazy from chaoslib.extension import validate_extensions
lazy from chaoslib.hypothesis import ensure_hypothesis_is_valid, ensure_hypothesis_tolerance_is_valid
lazy from chaoslib.secret import load_secrets

from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

FieldProblem = tuple[str, str]  # (field path such as `method/0/provider`, message)

_HYPOTHESIS = "steady-state-hypothesis"
# The activity field that a chaoslib error refers to, by a keyword in its message. The first match wins.
_FIELD_BY_KEYWORD = {
    "timeout": "timeout",
    "pause": "pauses",
    "background": "background",
    "argument": "provider/arguments",
    "module": "provider/module",
    "function": "provider/func",
    "path": "provider/path",
    "URL": "provider/url",
    "provider": "provider",
    "activity type": "type",
}


def list_complaints(experiment: Mapping[str, Any], variables: Mapping[str, Any]) -> list[FieldProblem]:
    """Return all chaoslib validation errors, in file order.

    No activity is run, but the modules that the file references are imported.

    Args:
        variables: The `configuration` and `secrets` passed on the command line.
    """
    problems = [
        *_check_top_level(experiment),
        *_check_variables(experiment, variables),
        *_check_hypothesis(experiment),
        *_check_activities(experiment),
        *_check_controls(experiment),
    ]
    return problems or list(_check_whole(experiment, variables))


def _run_check(path: str, check: Callable[[], Any]) -> Iterator[FieldProblem]:
    """Run a check and yield any exception as a problem. Arbitrary input can make chaoslib raise any exception type."""
    try:
        check()
    except Exception as error:  # noqa: BLE001 - chaoslib does not expect null instead of an object
        yield path, _describe_error(error)


def _describe_error(error: Exception) -> str:
    message = clean_line(" ".join(str(error).split()), 300)
    if isinstance(error, ChaosException) and message:
        return message
    if isinstance(error, KeyError):
        return f"missing field {message}"
    return f"{type(error).__name__}: {message}" if message else type(error).__name__


def _check_top_level(experiment: Mapping[str, Any]) -> Iterator[FieldProblem]:
    for name, kind, description in (
        ("configuration", dict, "a mapping"),
        ("secrets", dict, "a mapping"),
        ("tags", list, "a list"),
        (_HYPOTHESIS, dict, "a mapping"),
        ("method", list, "a list"),
        ("rollbacks", list, "a list"),
        ("controls", list, "a list"),
        ("extensions", list, "a list"),
        ("runtime", dict, "a mapping"),
    ):
        value = experiment.get(name)
        if value is not None and not isinstance(value, kind):
            yield name, f"expected {description}"
    for n, tag in enumerate(read_list(experiment.get("tags"))):
        if not isinstance(tag, str) or not tag:
            yield f"tags/{n}", "experiment tags must be a non-empty string"
    for n, block in enumerate(read_list(experiment.get("extensions"))):
        yield from _run_check(f"extensions/{n}", partial(validate_extensions, {"extensions": [block]}))


def _check_variables(experiment: Mapping[str, Any], variables: Mapping[str, Any]) -> Iterator[FieldProblem]:
    given_configuration = dict(variables.get("configuration") or {})
    secrets = dict(variables.get("secrets") or {})
    for key, value in read_mapping(experiment.get("configuration")).items():
        path = f"configuration/{key}"
        yield from _run_check(path, partial(load_configuration, {key: copy.deepcopy(value)}, dict(given_configuration)))
        if isinstance(value, dict) and value.get("type") == "probe":
            yield from _check_activity(path, value)
    for key, value in read_mapping(experiment.get("secrets")).items():
        # An entry is either one secret, or a named group of secrets, which are checked individually.
        if not isinstance(value, dict) or "type" in value:
            yield from _run_check(f"secrets/{key}", partial(load_secrets, {key: value}, {}, secrets))
            continue
        given_group = secrets.get(key)
        for name, secret in value.items():
            overrides = given_group if isinstance(given_group, dict) else {}
            yield from _run_check(f"secrets/{key}/{name}", partial(load_secrets, {name: secret}, {}, overrides))


def _check_hypothesis(experiment: Mapping[str, Any]) -> Iterator[FieldProblem]:
    block = experiment.get(_HYPOTHESIS)
    if not isinstance(block, dict):
        return
    yield from _run_check(_HYPOTHESIS, lambda: ensure_hypothesis_is_valid({_HYPOTHESIS: {**block, "probes": []}}))
    if block.get("probes") is not None and not isinstance(block["probes"], list):
        yield f"{_HYPOTHESIS}/probes", "expected a list"
    for n, probe in enumerate(read_list(block.get("probes"))):
        path = f"{_HYPOTHESIS}/probes/{n}"
        yield from _check_activity(path, probe)
        if not isinstance(probe, dict):
            continue
        if "tolerance" not in probe:
            yield path, "hypothesis probe must have a tolerance entry"
            continue
        tolerance = probe["tolerance"]
        yield from _run_check(f"{path}/tolerance", partial(ensure_hypothesis_tolerance_is_valid, tolerance))


def _check_activities(experiment: Mapping[str, Any]) -> Iterator[FieldProblem]:
    names = _collect_referable_names(experiment)
    for part in ("method", "rollbacks"):
        for n, activity in enumerate(read_list(experiment.get(part))):
            yield from _check_activity(f"{part}/{n}", activity)
            ref = activity.get("ref") if isinstance(activity, dict) else None
            if isinstance(ref, str) and ref and ref not in names:
                yield f"{part}/{n}/ref", f"referenced activity {ref!r} could not be found in the experiment"


def _collect_referable_names(experiment: Mapping[str, Any]) -> set[str]:
    """Return the activity names that a `ref` can point to: those in the method and the hypothesis."""
    hypothesis = read_mapping(experiment.get(_HYPOTHESIS))
    names = set()
    for activity in (*read_list(experiment.get("method")), *read_list(hypothesis.get("probes"))):
        if isinstance(activity, dict) and isinstance(activity.get("name"), str):
            names.add(activity["name"])
    return names


def _check_activity(path: str, activity: Any) -> Iterator[FieldProblem]:
    if not isinstance(activity, dict):
        yield path, "an activity must be a mapping"
        return
    if activity.get("provider") is not None and not isinstance(activity["provider"], dict):
        yield f"{path}/provider", "a provider must be a mapping"
        return
    problems = []
    for _, message in _run_check(path, partial(ensure_activity_is_valid, activity)):
        problems.append((f"{path}{_find_field(message, activity)}", message))
    yield from problems
    timeout = read_mapping(activity.get("provider")).get("timeout")
    if not problems and timeout is not None and not isinstance(timeout, (int, float, list)):
        # chaoslib would not detect this until it runs the activity, during the fault.
        yield f"{path}/provider/timeout", f"provider timeout must be a number of seconds, not {timeout!r}"


def _find_field(message: str, activity: Mapping[str, Any]) -> str:
    """Guess from an error message which field it refers to, so that the reported line number is accurate."""
    for keyword, field in _FIELD_BY_KEYWORD.items():
        if keyword in message and _has_field(activity, field):
            return f"/{field}"
    if message.startswith("a ") and "activity must have a" in message:
        return "/provider"
    return ""


def _has_field(activity: Mapping[str, Any], path: str) -> bool:
    value: Any = activity
    for name in path.split("/"):
        if not isinstance(value, dict):
            return False
        value = value.get(name)
    return value is not None


def _check_controls(experiment: Mapping[str, Any]) -> Iterator[FieldProblem]:
    declared_controls: list[tuple[str, Any]] = []
    for prefix, owner in _iterate_control_owners(experiment):
        controls = read_mapping(owner).get("controls")
        is_top_level = not prefix  # Already covered by `_check_top_level`.
        if not is_top_level and controls is not None and not isinstance(controls, list):
            yield f"{prefix}controls", "expected a list"
        for n, control in enumerate(read_list(controls)):
            declared_controls.append((f"{prefix}controls/{n}", control))

    names = []
    for _, control in declared_controls:
        if isinstance(control, dict) and "ref" not in control:
            names.append(control.get("name"))
    for path, control in declared_controls:
        yield from _check_control(path, control, names)


def _iterate_control_owners(experiment: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield each part of the file that may declare controls, with its field path prefix."""
    hypothesis = read_mapping(experiment.get(_HYPOTHESIS))
    yield "", experiment
    yield f"{_HYPOTHESIS}/", hypothesis
    for n, probe in enumerate(read_list(hypothesis.get("probes"))):
        yield f"{_HYPOTHESIS}/probes/{n}/", probe
    for part in ("method", "rollbacks"):
        for n, activity in enumerate(read_list(experiment.get(part))):
            yield f"{part}/{n}/", activity


def _check_control(path: str, control: Any, names: list[Any]) -> Iterator[FieldProblem]:
    if not isinstance(control, dict):
        yield path, "a control must be a mapping"
        return
    if "ref" in control and control["ref"] not in names:
        yield f"{path}/ref", f"control {control['ref']!r} not found"
        return
    inline_control = {k: v for k, v in control.items() if k != "ref"}
    problems = list(_run_check(path, lambda: validate_controls({"controls": [inline_control]})))
    yield from problems
    provider = control.get("provider")
    if problems or not isinstance(provider, dict):
        return
    if provider.get("type") != "python":
        yield f"{path}/provider", f"unsupported control type {provider.get('type')!r}; only python is supported"
        return
    # chaoslib silently skips a control that fails to import, so report it here.
    for _, message in _run_check(path, lambda: importlib.import_module(str(provider.get("module")))):
        yield f"{path}/provider/module", f"failed to import: {message}"


def _check_whole(experiment: Mapping[str, Any], variables: Mapping[str, Any]) -> Iterator[FieldProblem]:
    """Validate the whole file, to catch errors that the per-part checks miss."""
    given_configuration = variables.get("configuration") or {}
    kept_configuration = {
        k: v for k, v in read_mapping(experiment.get("configuration")).items() if k not in given_configuration
    }
    # Null means that a field is absent, but chaoslib would try to iterate over it.
    whole_experiment = {k: v for k, v in experiment.items() if v is not None}
    whole_experiment["configuration"] = kept_configuration
    whole_experiment["secrets"] = {}
    block = whole_experiment.get(_HYPOTHESIS)
    if isinstance(block, dict) and block.get("probes") is None:
        whole_experiment[_HYPOTHESIS] = {**block, "probes": []}
    yield from _run_check("", lambda: ensure_experiment_is_valid(copy.deepcopy(whole_experiment)))
