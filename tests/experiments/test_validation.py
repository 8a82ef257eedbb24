"""Test that experiment validation reports missing or invalid values with file, line and field.

Most tests modify domain-n-1, a valid Chaos Toolkit file that kills one store for 40s. The "console's block" is its
first `extensions` entry. A malformed value is a USAGE error, and a safety policy violation is REFUSED.
"""

import contextlib
import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from console.experiments import library
from console.experiments.file_format import REQUIRED_FIELDS, add_approval
from console.experiments.parser import ExperimentDocument, FileProblem, ReadingError, parse_document, read_document
from console.experiments.validation import check_experiment
from console.extras.converters.importer import FILL_IN, convert_experiment
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.util.input.caps import EXPERIMENT_FILE

EXPERIMENT_TEXT = library.find_experiment("domain-n-1").read_text()  # type: ignore[union-attr]
CONSOLE_BLOCK = yaml.safe_load(EXPERIMENT_TEXT)["extensions"][0]


def build_data(**changes: Any) -> dict[str, Any]:
    """Return the N-1 experiment with fields of the console's block changed; None removes one."""
    data: dict[str, Any] = yaml.safe_load(EXPERIMENT_TEXT)
    block = data["extensions"][0]
    for name, value in changes.items():
        if value is None:
            del block[name]
        else:
            block[name] = value
    return data


def to_document(data: dict[str, Any]) -> ExperimentDocument:
    return parse_document(yaml.safe_dump(data).encode(), "x.yaml")


def list_problems(data: dict[str, Any]) -> list[FileProblem]:
    problems = check_experiment(parse_document(yaml.safe_dump(data, sort_keys=False).encode(), "x.yaml"))
    assert not isinstance(problems, Experiment), "the invalid experiment was accepted"
    return problems


def find_only_problem(data: dict[str, Any]) -> FileProblem:
    (problem,) = list_problems(data)
    return problem


@pytest.mark.parametrize("path", library.list_files(), ids=lambda path: path.stem)
def test_every_library_experiment_is_valid(path: Path) -> None:
    experiment = check_experiment(read_document(path))

    assert isinstance(experiment, Experiment), experiment
    assert experiment.failure_type in ("latency", "error", "crash", "resource")
    assert experiment.criteria
    assert experiment.scope
    assert experiment.raw["runtime"]["rollbacks"]["strategy"] == "always"


def test_library_covers_every_type_and_scope() -> None:
    """It has every type and scope; N-1, N-2, most critical, each tier, load and more."""
    results = [check_experiment(read_document(path)) for path in library.list_files()]
    assert len(results) >= 20

    experiments = [result for result in results if isinstance(result, Experiment)]
    assert {experiment.type for experiment in experiments} == {"Infrastructure", "Schedule", "Data"}

    scopes = {"db-failure", "service-degradation", "load", "dependency", "recovery-time", "blast-radius"}
    assert {experiment.scope for experiment in experiments} == scopes

    names = {experiment.name for experiment in experiments}
    wanted = {"domain-n-1", "domain-n-2", "domain-n-1-critical", "domain-super-spreader", "blast-measure"}
    assert wanted | {"tier-control-plane", "tier-storage", "tier-client"} <= names


def test_operator_can_approve_an_experiment() -> None:
    """An experiment of type Data is valid only if someone has approved it."""
    document = to_document(build_data(experiment_type="Data"))
    experiment = check_experiment(add_approval(document, "ann"))
    assert isinstance(experiment, Experiment)
    assert experiment.approved_by == "ann"


def test_empty_name_is_not_an_approval() -> None:
    document = to_document(build_data(experiment_type="Data"))
    result = check_experiment(add_approval(document, ""))
    assert not isinstance(result, Experiment)


def test_each_approval_is_appended_to_those_in_the_file() -> None:
    document = to_document(build_data(approved_by="bo"))
    approved_twice = add_approval(add_approval(document, "ann"), "ann")
    experiment = check_experiment(approved_twice)

    assert isinstance(experiment, Experiment)
    assert experiment.approved_by == "bo, ann, ann"


@pytest.mark.parametrize("field", REQUIRED_FIELDS)
def test_each_required_field_has_its_own_message(field: str) -> None:
    problem = find_only_problem(build_data(**{field: None}))
    assert (problem.field, problem.exit_code) == (field, ExitCode.USAGE)
    assert "missing" in problem.message


@pytest.mark.parametrize(
    ("changes", "exit_code", "code", "message"),
    [
        ({"duration": 601}, ExitCode.USAGE, "INVALID", "from 1 to 600"),
        ({"duration": "long"}, ExitCode.USAGE, "INVALID", "'long'"),
        ({"sucess_criteria": ["errors < 1%"]}, ExitCode.USAGE, "INVALID", "did you mean success_criteria?"),
        ({"weather": "fine"}, ExitCode.USAGE, "INVALID", "unknown field; valid fields: abort_if"),
        ({"steady_state": {"latency": 5}}, ExitCode.USAGE, "INVALID", "did you mean latency_ms?"),
        ({"blast_radius": {"max_targets": 1, "max_target": 2}}, ExitCode.USAGE, "INVALID", "expected only"),
        # A hypothesis must say what the system "should" do.
        ({"hypothesis": "Killing a store is fine"}, ExitCode.USAGE, "INVALID", "should"),
        ({"environment": "production"}, ExitCode.REFUSED, "ENV_PRODUCTION", "never allowed in production"),
        ({"environment": "moon"}, ExitCode.USAGE, "INVALID", "test, staging, production"),
        ({"experiment_type": "Data"}, ExitCode.REFUSED, "DATA_MODIFY", "approved_by"),
        ({"security": True}, ExitCode.REFUSED, "SECURITY", "approved_by"),
        ({"blast_radius": {"max_targets": 0}}, ExitCode.USAGE, "INVALID", "max_targets"),
        ({"success_criteria": ["mood > 3"]}, ExitCode.USAGE, "INVALID", "unknown metric 'mood'"),
        ({"success_criteria": ["detection < 5 %"]}, ExitCode.USAGE, "INVALID", "measured in s"),
        ({"abort_if": ["errors"]}, ExitCode.USAGE, "INVALID", "entry 1"),  # no comparison
        (
            {"abort_if": ["errors > 1%", {"if": "errors"}]},
            ExitCode.USAGE,
            "INVALID",
            "entry 2: abort condition 'errors'",
        ),
        ({"abort_if": [{"if": "errors > 1%", "phase": "lunch"}]}, ExitCode.USAGE, "INVALID", "fault, after_restore"),
        ({"abort_if": [{"when": "errors > 1%"}]}, ExitCode.USAGE, "INVALID", "{if: CONDITION"),
        ({"abort_if": "errors > 1%"}, ExitCode.USAGE, "INVALID", "a list of conditions"),
        ({"steady_state": {"speed": 1}}, ExitCode.USAGE, "INVALID", "latency_ms"),
        ({"files": ["nowhere.md"]}, ExitCode.USAGE, "INVALID", "does not exist"),
        ({"rollback_plan": "revert"}, ExitCode.USAGE, "INVALID", "list"),
    ],
)
def test_each_mistake_has_its_own_message(changes: dict[str, Any], exit_code: int, code: str, message: str) -> None:
    problem = find_only_problem(build_data(**changes))
    assert (problem.exit_code, problem.code) == (exit_code, code)
    assert message in problem.message


def test_600_seconds_pass_and_601_do_not() -> None:
    assert isinstance(check_experiment(to_document(build_data(duration=600))), Experiment)
    assert find_only_problem(build_data(duration=601)).field == "duration"


def test_numbers_may_have_a_unit() -> None:
    data = build_data(duration="1m30s", baseline_s="5 s", steady_state={"latency_ms": "0.1s", "errors_percent": "5%"})
    arguments = data["method"][0]["provider"]["arguments"]
    arguments.update(kind="latency", duration="1m", params={"delay": "0.2s"})
    experiment = check_experiment(to_document(data))

    assert isinstance(experiment, Experiment), experiment
    assert experiment.duration_s == 90
    assert experiment.baseline_s == 5
    assert experiment.limits.latency_ms == 100
    assert experiment.limits.errors_percent == 5
    assert experiment.method[0].duration_s == 60
    assert experiment.method[0].params == {"delay": 200}  # in ms


def test_mistake_names_the_line_of_its_field() -> None:
    text = EXPERIMENT_TEXT.replace("duration: 40\n", "duration: 601\n")
    line = next(n for n, row in enumerate(text.splitlines(), 1) if row.strip() == "duration: 601")
    problems = check_experiment(parse_document(text.encode(), "x.yaml"))

    assert isinstance(problems, list)
    assert problems[0].where == f"x.yaml:{line}"


def test_json_is_accepted_like_yaml() -> None:
    assert isinstance(check_experiment(parse_document(json.dumps(build_data()).encode(), "x.json")), Experiment)


@pytest.mark.parametrize(
    ("argument", "value", "message"),
    [
        ("kind", "meltdown", "unknown fault type"),
        ("duration", 601, "from 1 to 600"),
        ("params", {"x": 1}, "accepts"),  # kill has no such parameter.
        ("params", "delay=200", "must be a mapping"),
    ],
)
def test_injections_are_checked_too(argument: str, value: Any, message: str) -> None:
    data = build_data()
    data["method"][0]["provider"]["arguments"][argument] = value
    assert message in find_only_problem(data).message


def test_all_problems_are_reported_in_file_order() -> None:
    problems = list_problems(build_data(duration=601, environment="production", rollback_plan=None))
    assert {problem.field for problem in problems} == {"duration", "environment", "rollback_plan"}

    lines = [int(problem.where.rpartition(":")[2]) for problem in problems]
    assert lines == sorted(lines)


@pytest.mark.parametrize(
    ("raw", "message"), [(b"\xff", "UTF-8"), (b"a: [", "invalid YAML or JSON"), (b"- 1", "mapping"), (b"", "mapping")]
)
def test_document_that_is_no_experiment_is_refused(raw: bytes, message: str) -> None:
    with pytest.raises(ReadingError, match=f"^x.yaml.*{message}"):
        parse_document(raw, "x.yaml")


def test_oversized_file_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "big.yaml"
    path.write_bytes(b"#" * (EXPERIMENT_FILE.most_bytes + 1))
    with pytest.raises(ReadingError, match="more than 1 MB; too large for an experiment"):
        read_document(path)


LEAF_VALUES = st.none() | st.booleans() | st.integers() | st.text()
ANY_VALUES = st.recursive(
    LEAF_VALUES, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3)
)


@pytest.mark.thorough
@settings(max_examples=60)
@given(st.sampled_from(sorted(set(CONSOLE_BLOCK) - {"name"})), ANY_VALUES)
def test_no_extension_value_breaks_the_check(field: str, value: Any) -> None:
    """Whatever a field holds, the check ends without an exception."""
    data = build_data()
    data["extensions"][0][field] = value
    with contextlib.suppress(ReadingError):  # raised for a number beyond the range of counters
        check_experiment(parse_document(json.dumps(data).encode(), "x.json"))


def test_foreign_file_is_imported() -> None:
    foreign_data = {
        "title": "Theirs",
        "description": "x",
        "steady-state-hypothesis": {"title": "it answers", "probes": []},
        "method": [{"type": "action", "name": "a", "provider": {"type": "process", "path": "true"}}],
        "rollbacks": [{"type": "action", "name": "undo it", "provider": {"type": "process", "path": "true"}}],
    }

    # The import keeps all original fields, and adds placeholders for the console's.
    text = convert_experiment(parse_document(json.dumps(foreign_data).encode(), "theirs.json"))
    data = yaml.safe_load(text)
    assert {k: data[k] for k in foreign_data} == foreign_data
    assert FILL_IN in text
    fields = {problem.field for problem in list_problems(data)}
    assert {"experiment_type", "target_component", "hypothesis", "environment"} <= fields
    block = data["extensions"][0]
    assert block["rollback_plan"] == ["undo it"]

    # Filling in the placeholders makes the file valid.
    block |= {"experiment_type": "Infrastructure", "hypothesis": "When x, it should y", "environment": "test"}
    block["target_component"] = "tikv1"
    assert isinstance(check_experiment(to_document(data)), Experiment)


def build_file(**changes: Any) -> dict[str, Any]:
    """Return the N-1 experiment with top-level fields changed."""
    return {**build_data(), **changes}


@pytest.mark.parametrize(
    ("changes", "field", "message"),
    [
        ({"runtime": "default"}, "runtime", "expected a mapping"),
        (
            {"runtime": {"hypothesis": {"strategy": "after-method"}}},
            "runtime/hypothesis/strategy",
            "after-method-only?",
        ),
        ({"runtime": {"rollbacks": {"strategy": "sometimes"}}}, "runtime/rollbacks/strategy", "default, always"),
        ({"runtime": {"hypothesis": {"frequency": "often"}}}, "runtime/hypothesis/frequency", "seconds"),
        ({"runtime": {"hypothesis": {"fail_fast": 1}}}, "runtime/hypothesis/fail_fast", "must be true or false"),
    ],
)
def test_unknown_strategy_is_named(changes: dict[str, Any], field: str, message: str) -> None:
    problem = find_only_problem(build_file(**changes))
    assert (problem.field, problem.exit_code) == (field, ExitCode.USAGE)
    assert message in problem.message


# "continously" is a misspelling that Chaos Toolkit accepts.
RUNTIME = {"hypothesis": {"strategy": "continously", "frequency": 2, "fail_fast": True}, "rollbacks": None}


def test_strategies_are_read_from_the_file() -> None:
    experiment = check_experiment(to_document(build_file(runtime=RUNTIME)))

    assert isinstance(experiment, Experiment)
    assert experiment.runtime.hypothesis == "continuously"
    assert experiment.runtime.frequency_s == 2.0
    assert experiment.runtime.fail_fast is True
    assert experiment.runtime.rollbacks == "default"


def test_command_line_overrides_the_strategies_of_the_file() -> None:
    overrides = {"hypothesis": "skip", "rollbacks": "never", "fail_fast": None}

    experiment = check_experiment(to_document(build_file(runtime=RUNTIME)), overrides)

    assert isinstance(experiment, Experiment)
    assert experiment.runtime.hypothesis == "skip"
    assert experiment.runtime.rollbacks == "never"
    assert experiment.runtime.fail_fast is True  # None keeps the file's value.


@pytest.fixture
def data_with_variables(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    monkeypatch.setenv("REST", "3")
    data = build_file(configuration={"settle": 2, "rest": {"type": "env", "key": "REST"}, "kind": "kill", "long": 30})
    step = data["method"][0]
    step["pauses"] = {"before": "${settle}", "after": "${rest}"}
    step["provider"]["arguments"] |= {"kind": "${kind}", "duration": "${long}"}
    return data


def test_variables_are_substituted_in_pauses_and_injections(data_with_variables: dict[str, Any]) -> None:
    experiment = check_experiment(to_document(data_with_variables))
    assert isinstance(experiment, Experiment), experiment
    (step,) = experiment.method
    assert (step.before_s, step.after_s) == (2.0, 3.0)
    assert (step.kind, step.duration_s) == ("kill", 30.0)


def test_command_line_variable_overrides_the_file(data_with_variables: dict[str, Any]) -> None:
    experiment = check_experiment(to_document(data_with_variables), {"variables": {"configuration": {"settle": 5}}})
    assert isinstance(experiment, Experiment), experiment
    assert experiment.method[0].before_s == 5.0


def test_undefined_variable_is_reported_where_it_is_used(data_with_variables: dict[str, Any]) -> None:
    del data_with_variables["configuration"]["settle"]
    assert find_only_problem(data_with_variables).field == "method/0/pauses"


@pytest.mark.parametrize("changes", [{"runtime": None}, {"extensions": None}, {"rollbacks": None}, {"runtime": {}}])
def test_import_treats_null_as_absent(changes: dict[str, Any]) -> None:
    """The import fills in the console's block and the rollback strategy "always" if they are absent."""
    data = yaml.safe_load(convert_experiment(to_document(build_file(**changes))))
    assert data["runtime"]["rollbacks"]["strategy"] == "always"
    assert data["extensions"][0]["name"] == "chaos-console"


@pytest.mark.parametrize(("name", "value"), [("runtime", "default"), ("extensions", 5), ("runtime", [])])
def test_file_that_cannot_take_the_extension_is_a_one_line_error(name: str, value: Any) -> None:
    with pytest.raises(ReadingError, match=f"x.yaml:[0-9]+: {name}: expected a "):
        convert_experiment(to_document(build_file(**{name: value})))


def test_a_rollback_that_is_a_reference_keeps_its_name() -> None:
    foreign_data = {**build_file(), "rollbacks": [{"ref": "note"}, {"name": "back"}, 5], "extensions": []}
    data = yaml.safe_load(convert_experiment(to_document(foreign_data)))
    assert data["extensions"][0]["rollback_plan"] == ["note", "back"]  # 5 is not an activity, so it is skipped.
