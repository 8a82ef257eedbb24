"""Validates a campaign file and expands its matrix into runs. Each problem reports its file, line and field."""

import copy
import itertools
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any
lazy import hashlib

from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, SteadyStateLimits
from console.model.fault_types import FAULTS
from console.model.results.campaign import STOP_ON, Axes, Budget, Campaign, CampaignItem, Slo, format_item_name
from console.util.formatting import find_nearest
from console.util.input import caps, text_file

from . import library
from .file_format import EXTENSION_NAME
from .parser import ExperimentDocument, FileProblem, ReadingError, read_document, sort_by_line
from .validation import check_experiment

TARGET_AXIS = "target"
DURATION_AXIS = "duration"
CAMPAIGN_FIELDS = ("title", "description", "experiments", "matrix", "budget", "stop_on")
ENTRY_FIELDS = ("name", "file", "repeat", "matrix")
BUDGET_FIELDS = ("time", "blast_radius", "slo", "error_budget")
BLAST_RADIUS_FIELDS = ("max_targets", "target_seconds")
SLO_FIELDS = ("availability", "window", "latency_ms", "errors_percent", "coverage_percent", "throughput_percent")
MAX_REPEAT = 100
MAX_ITEMS = 500
MAX_TIME_S = 7 * 86400.0
MAX_TARGET_SECONDS = 1e7
Matrix = dict[str, list[Any]]


class AxisError(ValueError):
    """A matrix axis does not apply to the experiment, or its value is invalid."""

    def __init__(self, message: str, exit_code: ExitCode = ExitCode.USAGE, code: str = "INVALID") -> None:
        super().__init__(message)
        self.exit_code = exit_code
        self.code = code


def list_combinations(matrix: Mapping[str, Sequence[Any]]) -> list[dict[str, Any]]:
    """Return every combination of axis values, with the last axis varying fastest.

    An empty matrix yields one empty combination.
    """
    return [dict(zip(matrix, values, strict=True)) for values in itertools.product(*matrix.values())]


def build_variant(e: Experiment, axes: Axes) -> Experiment:
    """Return the experiment with these axis values applied. Raises AxisError if one is invalid."""
    if not axes:
        return e
    raw: dict[str, Any] = copy.deepcopy(dict(e.raw))
    for axis, value in axes.items():
        _set_axis(e, raw, axis, value)
    # Give the variant a distinct title, so that its result does not count for the base experiment in trends or when
    # widening the blast radius.
    raw["title"] = f"{e.title} [{format_item_name('', axes).strip()}]"
    result = check_experiment(ExperimentDocument(e.source, raw))
    if isinstance(result, Experiment):
        return result
    raise _build_axis_error(result)


def _build_axis_error(problems: list[FileProblem]) -> AxisError:
    worst = problems[0]
    return AxisError(f"{worst.field}: {worst.message}", worst.exit_code, worst.code)


def _find_extension(document: dict[str, Any]) -> dict[str, Any]:
    """Return the console's extension block of a validated experiment."""
    for block in document["extensions"]:
        if isinstance(block, dict) and block.get("name") == EXTENSION_NAME:
            return block
    raise AssertionError("validation requires the extension block")


def _set_axis(experiment: Experiment, document: dict[str, Any], axis: str, value: Any) -> None:
    """Apply one axis value to `document`, which is a copy of the experiment's raw data."""
    injection_arguments = []
    for step, activity in zip(experiment.method, document["method"], strict=True):
        if step.injects:
            injection_arguments.append(activity["provider"]["arguments"])
    block = _find_extension(document)
    if not injection_arguments:
        raise AxisError(f"{axis}: {experiment.name} has no injection to vary")
    if axis == TARGET_AXIS:
        targets = {step.target for step in experiment.method if step.injects}
        if len(targets) > 1:
            raise AxisError(f"{axis}: {experiment.name} has multiple targets; this axis requires a single target")
        block["target_component"] = value
        for arguments in injection_arguments:
            arguments["target"] = value
    elif axis == DURATION_AXIS:
        count = len(injection_arguments)
        if count > 1:
            raise AxisError(f"{axis}: {experiment.name} injects {count} times, so its pauses determine the duration")
        block["duration"] = value
        injection_arguments[0]["duration"] = value
    else:
        _set_parameter(experiment, injection_arguments, axis, value)


def _set_parameter(experiment: Experiment, injection_arguments: list[dict[str, Any]], axis: str, value: Any) -> None:
    """Set a fault parameter in every injection that accepts it. Raises AxisError if none does."""
    parameter_names: list[str] = []
    for arguments in injection_arguments:
        accepted_names = [parameter.name for parameter in FAULTS[str(arguments["kind"])].params]
        if axis in accepted_names:
            arguments["params"] = {**(arguments.get("params") or {}), axis: value}
        parameter_names += accepted_names

    if axis not in parameter_names:
        valid_axes = [TARGET_AXIS, DURATION_AXIS, *dict.fromkeys(parameter_names)]
        raise AxisError(f"{axis}: valid axes for {experiment.name} are {', '.join(valid_axes)}")


def check_campaign(document: ExperimentDocument, digest: str = "") -> Campaign | list[FileProblem]:
    """Return the validated campaign, or all problems sorted by line number."""
    checker = _Validator(document)
    campaign = checker.build_campaign(digest)
    if checker.problems:
        return sort_by_line(checker.problems)
    return campaign


class _Validator:
    """Builds a campaign and collects all validation problems instead of stopping at the first."""

    def __init__(self, document: ExperimentDocument) -> None:
        self.document = document
        self.data = document.data
        self.problems: list[FileProblem] = []
        self.experiment_by_file: dict[Path, Experiment | None] = {}

    def add_problem(self, path: str, message: str, exit_code: ExitCode = ExitCode.USAGE, code: str = "INVALID") -> None:
        self.problems.append(FileProblem(self.document.locate_field(path), path, message, exit_code, code))

    def build_campaign(self, digest: str) -> Campaign:
        self._check_fields("", self.data, CAMPAIGN_FIELDS)
        title = self.data.get("title")
        description = self.data.get("description", "")
        if not isinstance(title, str) or not title.strip():
            self.add_problem("title", "missing: a string")
        if not isinstance(description, str):
            self.add_problem("description", "expected a string")
        budget = self._read_budget()
        items = self._read_items(budget)
        if len(items) > MAX_ITEMS:
            self.add_problem("experiments", f"the matrix expands to {len(items)} runs; the limit is {MAX_ITEMS}")
        return Campaign(
            title=str(title),
            description=str(description),
            items=tuple(order_items(items)),
            budget=budget,
            stop_on=self._read_stop_on(),
            source=self.document.source,
            digest=digest,
        )

    def _check_fields(self, path: str, table: Any, allowed_fields: Sequence[str]) -> Mapping[str, Any]:
        """Report unknown field names and return the mapping. If `table` is not a mapping, report that and return {}."""
        if not isinstance(table, dict):
            self.add_problem(path, f"expected a mapping with any of {', '.join(allowed_fields)}")
            return {}
        for name in table:
            if name not in allowed_fields:
                nearest_name = find_nearest(str(name), allowed_fields)
                hint = (
                    f"did you mean {nearest_name}?" if nearest_name else (f"valid fields: {', '.join(allowed_fields)}")
                )
                self.add_problem(f"{path}/{name}".lstrip("/"), f"unknown field; {hint}")
        return table

    # Experiments

    def _read_items(self, budget: Budget) -> list[CampaignItem]:
        entries = self.data.get("experiments")
        if not isinstance(entries, list) or not entries:
            self.add_problem("experiments", "missing: a list of library experiment names or paths")
            return []
        common = self._read_matrix("matrix", self.data.get("matrix", {}))
        items: list[CampaignItem] = []
        for index, entry in enumerate(entries):
            items += self._read_entry(f"experiments/{index}", entry, common, budget)
        return items

    def _read_entry(self, path: str, entry: Any, common: Matrix, budget: Budget) -> list[CampaignItem]:
        entry_fields = self._check_fields(path, entry, ENTRY_FIELDS) if isinstance(entry, dict) else {"name": entry}
        references = [entry_fields[k] for k in ("name", "file") if k in entry_fields]
        if len(references) != 1 or not isinstance(references[0], str) or not references[0].strip():
            self.add_problem(path, "expected an experiment name or {name or file, repeat, matrix}")
            return []
        repeat = entry_fields.get("repeat", 1)
        if not _is_whole_number(repeat) or not 1 <= repeat <= MAX_REPEAT:
            self.add_problem(f"{path}/repeat", f"{repeat!r} is not an integer from 1 to {MAX_REPEAT}")
            return []

        if "matrix" in entry_fields:
            matrix_path = f"{path}/matrix"
            matrix = self._read_matrix(matrix_path, entry_fields["matrix"])
        else:
            matrix_path = "matrix" if common else path
            matrix = common

        # A bare string may be a library name or a path, but an explicit `name` field refers only to the library.
        library_only = isinstance(entry, dict) and "name" in entry
        experiment = self._find_experiment(path, references[0], library_only=library_only)
        if experiment is None:
            return []
        return self._build_variants(path, matrix_path, experiment, matrix, repeat, budget)

    def _build_variants(
        self, path: str, matrix_path: str, experiment: Experiment, matrix: Matrix, repeat: int, budget: Budget
    ) -> list[CampaignItem]:
        items: list[CampaignItem] = []
        for axes in list_combinations(matrix)[: MAX_ITEMS + 1]:
            try:
                variant = build_variant(experiment, axes)
            except AxisError as error:
                self.add_problem(matrix_path, f"{experiment.name}: {error}", error.exit_code, error.code)
                return []
            items += [CampaignItem(experiment.name, axes, variant)] * repeat
        if budget.max_targets is not None and experiment.max_targets > budget.max_targets:
            excess = (
                f"{experiment.name} affects up to {experiment.max_targets} targets; the campaign's blast_radius allows "
                f"{budget.max_targets}"
            )
            self.add_problem(path, excess, ExitCode.REFUSED, "BLAST_RADIUS")
        return items

    def _find_experiment(self, path: str, name: str, *, library_only: bool) -> Experiment | None:
        """Find an experiment by library name, or by path relative to the campaign file."""
        local_file = Path(self.document.source).parent / os.path.expanduser(name)
        file = library.find_experiment(name)
        if file is None and not library_only:
            file = local_file
        if file is None or not text_file.has_file(file):
            nearest_name = find_nearest(name, (p.stem for p in library.list_files()))
            hint = f"; did you mean {nearest_name}?" if nearest_name else ""
            self.add_problem(path, f"experiment {name!r} not found in the library or at {local_file}{hint}")
            return None
        if file not in self.experiment_by_file:
            self.experiment_by_file[file] = self._read_experiment(path, file)
        return self.experiment_by_file[file]

    def _read_experiment(self, path: str, file: Path) -> Experiment | None:
        try:
            result = check_experiment(read_document(file))
        except ReadingError as error:
            self.add_problem(path, str(error))
            return None
        if isinstance(result, Experiment):
            return result
        for problem in result:
            self.add_problem(path, str(problem), problem.exit_code, problem.code)
        return None

    def _read_matrix(self, path: str, table: Any) -> Matrix:
        if not isinstance(table, dict) or not all(isinstance(k, str) for k in table):
            self.add_problem(
                path, "expected a list of values per axis, such as {target: [tikv0, tikv1], duration: [10, 30]}"
            )
            return {}
        axes: Matrix = {}
        for axis, values in table.items():
            is_scalar_list = isinstance(values, list) and all(isinstance(v, (str, int, float)) for v in values)
            if is_scalar_list and values and len(set(values)) == len(values):
                axes[axis] = values
            else:
                self.add_problem(f"{path}/{axis}", "expected a list of unique names or numbers")
        return axes

    # Budget

    def _read_budget(self) -> Budget:
        budget_fields = self._check_fields("budget", self.data.get("budget", {}), BUDGET_FIELDS)
        radius_fields = self._check_fields(
            "budget/blast_radius", budget_fields.get("blast_radius", {}), BLAST_RADIUS_FIELDS
        )
        max_targets = self._read_max_targets(radius_fields.get("max_targets"))
        time_s = self._read_number("budget/time", budget_fields.get("time"), 1, MAX_TIME_S, "seconds")
        target_s = self._read_number(
            "budget/blast_radius/target_seconds", radius_fields.get("target_seconds"), 1, MAX_TARGET_SECONDS, "seconds"
        )

        error_budget_percent = self._read_number(
            "budget/error_budget", budget_fields.get("error_budget"), 0.1, 100, "percent of the SLO error budget"
        )
        slo = self._read_slo(budget_fields["slo"]) if "slo" in budget_fields else None
        if error_budget_percent is None:
            error_budget_percent = 100.0
        elif slo is None:
            self.add_problem("budget/error_budget", "requires budget/slo, which defines the error budget")
        return Budget(time_s, max_targets, target_s, slo, error_budget_percent)

    def _read_max_targets(self, value: Any) -> int | None:
        if value is None:
            return None
        is_integer = _is_whole_number(value)
        if not is_integer or value < 1:
            self.add_problem("budget/blast_radius/max_targets", f"{value!r} is not a positive integer")
        return int(value) if is_integer else None

    def _read_slo(self, table: Any) -> Slo:
        slo_fields = self._check_fields("budget/slo", table, SLO_FIELDS)
        defaults = SteadyStateLimits()

        # A default of None marks a required field. If it is missing or invalid, the problem is reported and the minimum
        # stands in, so that validation can continue.
        def read_number(name: str, minimum: float, maximum: float, unit: str, default: float | None) -> float:
            if default is None and name not in slo_fields:
                self.add_problem("budget/slo", f"{name} is missing: {unit}")
            value = self._read_number(f"budget/slo/{name}", slo_fields.get(name), minimum, maximum, unit)
            return (default or minimum) if value is None else value

        return Slo(
            read_number("availability", 50, 99.9999, "percent of the window, such as 99.9", None),
            read_number("window", 60, 366 * 86400, "window in seconds, such as 86400", None),
            SteadyStateLimits(
                read_number("latency_ms", 0.001, 1e6, "ms", defaults.latency_ms),
                read_number("errors_percent", 0, 100, "percent", defaults.errors_percent),
                read_number("coverage_percent", 0, 100, "percent", defaults.coverage_percent),
            ),
            read_number("throughput_percent", 0, 100, "percent of the baseline", 50.0),
        )

    def _read_number(self, path: str, value: Any, minimum: float, maximum: float, unit: str) -> float | None:
        if value is None:
            return None
        if isinstance(value, bool) or not isinstance(value, (int, float)) or not minimum <= value <= maximum:
            self.add_problem(path, f"{value!r} is not a number from {minimum:g} to {maximum:g} ({unit})")
            return None
        return float(value)

    def _read_stop_on(self) -> tuple[str, ...]:
        stop_on = self.data.get("stop_on", [])
        words = [stop_on] if isinstance(stop_on, str) else stop_on
        if not isinstance(words, list) or not all(w in STOP_ON for w in words):
            always = "a rollback that is not COMPLETE always stops the campaign"
            self.add_problem("stop_on", f"expected any of {', '.join(STOP_ON)}; {always}")
            return ()
        return tuple(words)


def load_campaign(path: Path) -> Campaign | list[FileProblem]:
    """Read and validate a campaign file. Raises ReadingError if it is unreadable."""
    document = read_document(path, "a campaign")
    try:
        digest = hashlib.sha256(text_file.read_file(path, caps.EXPERIMENT_FILE)).hexdigest()
    except (OSError, caps.ExcessError) as error:  # The file changed after `read_document`.
        raise ReadingError(f"{path}: {error}") from error
    return check_campaign(document, digest)


def _is_whole_number(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def order_items(items: Sequence[CampaignItem]) -> list[CampaignItem]:
    """Order items so that each experiment runs after the one named in its `widens` field.

    A dependency cycle is broken by taking the first remaining item.
    """
    remaining = list(items)
    ordered: list[CampaignItem] = []
    while remaining:
        item = _choose_next_item(remaining)
        remaining.remove(item)
        ordered.append(item)
    return ordered


def _choose_next_item(remaining: Sequence[CampaignItem]) -> CampaignItem:
    """Return the first item that does not depend on another remaining experiment, or else the first item."""
    titles = {item.experiment.title for item in remaining}
    for item in remaining:
        other_titles = titles - {item.experiment.title}
        if item.experiment.widens not in other_titles:
            return item
    return remaining[0]
