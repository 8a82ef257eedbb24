"""Validates an experiment file. Each problem is a file error or a safety refusal, with its file, line and field."""

import os
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from console.model.exit_codes import ExitCode
from console.model.experiment import (
    CONTEXT_LABELS,
    ENVIRONMENTS,
    EXPERIMENT_SCOPES,
    EXPERIMENT_TYPES,
    MAX_DURATION_S,
    Experiment,
    SteadyStateLimits,
    Step,
)
from console.model.fault_types import FAULTS
from console.model.injections import abort_conditions
from console.model.results.experiment_titles import resolve_title
from console.model.scratch import ScratchSpec, ScratchSpecError, ServerSetting, parse_lab_block, parse_online_settings
from console.util.formatting import find_nearest
from console.util.input import text_file
from console.util.input.shapes import read_list

from . import criteria
from .criterion_metrics import CHECK_METRICS
from .file_format import EXTENSION_NAME, FAULT_PHASE, FILL_IN, KNOWN_FIELDS, REQUIRED_FIELDS, RESTORE_PHASE, STALE_READS
from .parser import REFUSED_CODE, ExperimentDocument, FileProblem, sort_by_line
from .runtime_block import read_runtime
from .step_reader import StepReader, read_quantity
from .substitution import Substitution

_DEFAULT_BASELINE_S = 12.0
_DEFAULT_RECOVERY_S = 120.0
_UNIT_BY_ENDING = {"_ms": "ms", "_percent": "%", "_s": "s"}  # By suffix of a steady-state limit name.
_HYPOTHESIS_PATTERN = re.compile(r"\bwhen\b.+\bshould\b.+", re.IGNORECASE | re.DOTALL)


def check_experiment(
    document: ExperimentDocument, overrides: Mapping[str, Any] | None = None
) -> Experiment | list[FileProblem]:
    """Return the validated experiment, or all problems sorted by line number.

    Third-party activities are validated separately by `chaoslib_runner.list_complaints`.

    Args:
        overrides: `Runtime` fields from the command line.
    """
    checker = _Validator(document, overrides or {})
    experiment = checker.check_file()
    if checker.problems or experiment is None:
        return sort_by_line(checker.problems)
    return experiment


class _Validator:
    """Builds an experiment and collects all validation problems instead of stopping at the first."""

    def __init__(self, document: ExperimentDocument, overrides: Mapping[str, Any]) -> None:
        self.document = document
        self.data = document.data
        self.problems: list[FileProblem] = []
        self.own_path, own_block = self._find_extension()
        self.own_block = _convert_quantities(own_block)
        self.runtime, runtime_problems = read_runtime(self.data, overrides)
        self.substitution = Substitution(self.data, self.runtime.variables)
        for path, message in runtime_problems:
            self.add_problem(path, message)

    def add_problem(self, path: str, message: str, exit_code: ExitCode = ExitCode.USAGE, code: str = "INVALID") -> None:
        """Report a problem, unless the field still holds the `FILL IN` placeholder from an import.

        Such a field is reported separately as missing.
        """
        if self.own_block.get(path) != FILL_IN:
            self._append_problem(path, message, exit_code, code)

    def _add_missing(self, path: str, expected: str) -> None:
        self._append_problem(path, f"missing: {expected}", ExitCode.USAGE, "INVALID")

    def _append_problem(self, path: str, message: str, exit_code: ExitCode, code: str) -> None:
        # Paths of fields in the console's extension block are relative to that block, and all others to the file.
        is_in_own_block = self.own_path and path.partition("/")[0] in self.own_block
        if is_in_own_block:
            location = self.document.locate_field(f"{self.own_path}/{path}")
        else:
            location = self.document.locate_field(path or self.own_path)
        self.problems.append(FileProblem(location, path or "extensions", message, exit_code, code))

    def _find_extension(self) -> tuple[str, Mapping[str, Any]]:
        for n, block in enumerate(read_list(self.data.get("extensions"))):
            if isinstance(block, dict) and block.get("name") == EXTENSION_NAME:
                return f"extensions/{n}", block
        return "", {}

    def check_file(self) -> Experiment | None:
        for name in ("title", "description"):
            if not isinstance(self.data.get(name), str) or not self.data[name].strip():
                self._add_missing(name, "a string")
        if not isinstance(self.data.get("method"), list):
            self._add_missing("method", "a list of activities")
        if not self.own_path:
            self.add_problem("", f"missing {EXTENSION_NAME} block with the fields {', '.join(REQUIRED_FIELDS)}")
            return None
        for name, description in REQUIRED_FIELDS.items():
            value = self.own_block.get(name)
            if value in (None, "", [], {}) or value == FILL_IN:
                self._add_missing(name, description)
        self._check_own_block()
        self._check_known("", self.own_block, KNOWN_FIELDS)
        reader = StepReader(
            data=self.data,
            default_target=str(self.own_block.get("target_component") or ""),
            substitution=self.substitution,
            add_problem=self.add_problem,
        )
        steps = reader.read_method()
        rollbacks = reader.read_rollbacks()
        return None if self.problems else self._build_experiment(steps, rollbacks)

    def _check_own_block(self) -> None:
        own_block = self.own_block
        self._check_choice("experiment_type", EXPERIMENT_TYPES)
        self._check_choice("environment", ENVIRONMENTS)
        self._check_choice("scope", EXPERIMENT_SCOPES)
        hypothesis = own_block.get("hypothesis")
        is_testable = isinstance(hypothesis, str) and _HYPOTHESIS_PATTERN.search(hypothesis)
        if hypothesis and not is_testable:
            self.add_problem("hypothesis", 'must have the form "When ..., the system should ..." to be testable')
        self._check_safety_rules()

        self._check_number("duration", 1, MAX_DURATION_S)
        self._check_number("baseline_s", 2, 300)
        self._check_number("recovery_s", 5, 600)
        if own_block.get("blast_radius") is not None and self._read_max_targets() is None:
            self.add_problem("blast_radius", "expected only {max_targets: N}, where N is a positive integer")
        for name in ("rollback_plan", *CONTEXT_LABELS):
            self._read_texts(name)
        self._check_each("success_criteria", criteria.parse_criterion, criteria.CriterionError)
        consistency = own_block.get("consistency")
        if consistency not in (None, True, False, STALE_READS):
            self.add_problem("consistency", f"{consistency!r} is not one of true, false, {STALE_READS}")
        self._check_abort_conditions()
        self._check_limits()
        self._read_lab()
        self._read_online_settings()
        for n, file in enumerate(self._read_texts("files")):
            if not text_file.has_file(Path(self.document.source).parent / os.path.expanduser(file)):
                self.add_problem("files", f"entry {n + 1}: {file} does not exist")

    def _check_safety_rules(self) -> None:
        own_block = self.own_block
        if own_block.get("environment") == "production":
            self.add_problem(
                "environment", "fault injection is never allowed in production", REFUSED_CODE, "ENV_PRODUCTION"
            )
        if own_block.get("experiment_type") == "Data" and not own_block.get("approved_by"):
            self.add_problem(
                "experiment_type",
                "a Data experiment requires an approver: set approved_by or pass `--approve NAME`",
                REFUSED_CODE,
                "DATA_MODIFY",
            )
        if own_block.get("security") and not own_block.get("approved_by"):
            self.add_problem(
                "security",
                "a security-sensitive experiment requires approved_by or `--approve NAME`",
                REFUSED_CODE,
                "SECURITY",
            )

    def _check_known(self, field_path: str, block: Mapping[Any, Any], known_fields: Collection[str]) -> None:
        """Report unknown fields, which are probably misspelled and would be ignored."""
        for name in block:
            if name not in known_fields:
                nearest_name = find_nearest(str(name), known_fields)
                if nearest_name:
                    hint = f"did you mean {nearest_name}?"
                else:
                    hint = f"valid fields: {', '.join(sorted(known_fields))}"
                self.add_problem(f"{field_path}{name}", f"unknown field; {hint}")

    def _check_choice(self, name: str, allowed_values: Sequence[str]) -> None:
        value = self.own_block.get(name)
        if value is not None and str(value) not in allowed_values:
            self.add_problem(name, f"{value!r} is not one of {', '.join(allowed_values)}")

    def _check_number(self, name: str, minimum: float, maximum: float) -> None:
        value = self.own_block.get(name)
        if value is None:
            return
        if isinstance(value, bool) or not isinstance(value, (int, float)) or not minimum <= value <= maximum:
            self.add_problem(name, f"{value!r} is not a number of seconds from {minimum:g} to {maximum:g}")

    def _read_texts(self, name: str) -> list[str]:
        value = self.own_block.get(name)
        if value is None:
            return []
        if not isinstance(value, list) or not all(isinstance(v, str) and v.strip() for v in value):
            self.add_problem(name, "expected a list of strings")
            return []
        return value

    def _check_each(self, name: str, parse: Callable[[str], Any], error_type: type[Exception]) -> None:
        for n, text in enumerate(self._read_texts(name)):
            try:
                parse(text)
            except error_type as error:
                self.add_problem(name, f"entry {n + 1}: {error}")

    def _check_abort_conditions(self) -> None:
        """Check that each entry is a condition, or `{if: CONDITION, phase: fault | after_restore}`."""
        conditions = self.own_block.get("abort_if") or []
        if not isinstance(conditions, list):
            self.add_problem("abort_if", "expected a list of conditions")
            return
        for n, entry in enumerate(conditions):
            try:
                condition, _ = _read_condition(entry)
                abort_conditions.parse_condition(condition)
            except (abort_conditions.AbortError, ValueError) as error:
                self.add_problem("abort_if", f"entry {n + 1}: {error}")

    def _list_abort_conditions(self, phase: str) -> tuple[str, ...]:
        entries = [_read_condition(e) for e in self.own_block.get("abort_if") or ()]
        return tuple(condition for condition, entry_phase in entries if entry_phase == phase)

    def _check_limits(self) -> None:
        limits = self.own_block.get("steady_state")
        if limits is None:
            return
        limit_names = set(SteadyStateLimits.__struct_fields__)
        if not isinstance(limits, dict):
            self.add_problem("steady_state", f"expected any of {', '.join(sorted(limit_names))}")
        elif not set(limits) <= limit_names:
            self._check_known("steady_state/", limits, limit_names)
        elif not all(isinstance(v, (int, float)) and not isinstance(v, bool) for v in limits.values()):
            self.add_problem("steady_state", "limits must be numbers")

    def _read_lab(self) -> ScratchSpec | None:
        try:
            return parse_lab_block(self.own_block["lab"]) if "lab" in self.own_block else None
        except ScratchSpecError as error:
            self.add_problem("lab", str(error))
            return None

    def _read_online_settings(self) -> tuple[ServerSetting, ...]:
        texts = self._read_texts("set_online")
        try:
            return parse_online_settings(texts, self._read_lab()) if texts else ()
        except ScratchSpecError as error:
            self.add_problem("set_online", str(error))
            return ()

    def _read_max_targets(self) -> int | None:
        """Return the limit from `blast_radius: N` or `blast_radius: {max_targets: N}`, or None if it is invalid."""
        value = self.own_block.get("blast_radius")
        if isinstance(value, dict):
            if set(value) != {"max_targets"}:
                return None
            value = value["max_targets"]
        if isinstance(value, bool) or not isinstance(value, int) or value < 1:
            return None
        return value

    def _build_experiment(self, steps: tuple[Step, ...], rollbacks: tuple[Step, ...]) -> Experiment:
        own_block = self.own_block
        data = self.data
        metrics = {criteria.parse_criterion(text).metric for text in own_block.get("success_criteria") or ()}
        return Experiment(
            title=resolve_title(self.substitution.fill_title(str(data["title"]))),
            description=str(data["description"]),
            type=str(own_block["experiment_type"]),
            target=str(own_block["target_component"]),
            hypothesis=" ".join(str(own_block["hypothesis"]).split()),
            environment=str(own_block["environment"]),
            max_targets=self._read_max_targets() or 1,
            duration_s=float(own_block["duration"]),
            rollback_plan=tuple(own_block["rollback_plan"]),
            method=steps,
            raw=data,
            rollbacks=rollbacks,
            source=self.document.source,
            scope=str(own_block.get("scope") or ""),
            failure_type=_find_failure_type(steps),
            criteria=tuple(own_block.get("success_criteria") or ()),
            abort_if=self._list_abort_conditions(FAULT_PHASE),
            abort_after=self._list_abort_conditions(RESTORE_PHASE),
            limits=SteadyStateLimits(**{k: float(v) for k, v in (own_block.get("steady_state") or {}).items()}),
            baseline_s=_get_or_default(own_block.get("baseline_s"), _DEFAULT_BASELINE_S),
            recovery_s=_get_or_default(own_block.get("recovery_s"), _DEFAULT_RECOVERY_S),
            allow_quorum_loss=bool(own_block.get("allow_quorum_loss", False)),
            tags=tuple(str(tag) for tag in read_list(data.get("tags"))),
            on_call=str(own_block.get("on_call") or ""),
            approved_by=str(own_block.get("approved_by") or ""),
            files=tuple(own_block.get("files") or ()),
            canary=own_block.get("canary") is not False,
            needs_canary=own_block.get("canary") is True,
            consistency=bool(own_block.get("consistency") or metrics & CHECK_METRICS.keys()),
            stale_reads=own_block.get("consistency") == STALE_READS,
            widens=resolve_title(str(own_block.get("widens") or "")),
            lab=self._read_lab(),
            online_settings=self._read_online_settings(),
            runtime=self.runtime,
            context={name: tuple(own_block[name]) for name in CONTEXT_LABELS if own_block.get(name)},
        )


def _convert_quantities(own_block: Mapping[str, Any]) -> dict[str, Any]:
    """Return the block with values such as `5m`, `100ms` and `10%` converted to numbers in each field's unit."""
    block = dict(own_block)
    for name in ("duration", "baseline_s", "recovery_s"):
        if name in block:
            block[name] = read_quantity(block[name], "s")
    limits = block.get("steady_state")
    if isinstance(limits, dict):
        block["steady_state"] = {name: read_quantity(value, _find_unit(str(name))) for name, value in limits.items()}
    return block


def _find_unit(limit_name: str) -> str:
    for suffix, unit in _UNIT_BY_ENDING.items():
        if limit_name.endswith(suffix):
            return unit
    return ""


def _get_or_default(value: Any, otherwise: float) -> float:
    return otherwise if value is None else float(value)


def _read_condition(entry: Any) -> tuple[str, str]:
    """Return an `abort_if` entry's condition and phase. Raises ValueError if the entry is invalid."""
    if isinstance(entry, str) and entry.strip():
        return entry, FAULT_PHASE
    if not isinstance(entry, dict) or not set(entry) <= {"if", "phase"} or not isinstance(entry.get("if"), str):
        raise ValueError(f"expected a condition, or {{if: CONDITION, phase: {FAULT_PHASE} or {RESTORE_PHASE}}}")
    phase = entry.get("phase", FAULT_PHASE)
    if phase not in (FAULT_PHASE, RESTORE_PHASE):
        raise ValueError(f"phase {phase!r} is not one of {FAULT_PHASE}, {RESTORE_PHASE}")
    return entry["if"], phase


def _find_failure_type(steps: Sequence[Step]) -> str:
    for step in steps:
        if step.injects:
            return FAULTS[step.kind].failure_type
    return "none"
