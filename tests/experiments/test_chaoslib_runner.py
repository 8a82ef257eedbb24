"""Test third-party Chaos Toolkit experiments: providers, references, tolerances and rollbacks."""

from typing import Any

import pytest
import yaml

from console.experiments.analysis import RunSetting, evaluate_run
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.chaoslib.chaoslib_runner import (
    ToolkitProcess,
    evaluate_hypothesis,
    list_complaints,
    perform_activity,
)
from console.experiments.parser import parse_document
from console.experiments.protocol import Execution
from console.experiments.validation import check_experiment
from console.extras.converters.importer import convert_experiment
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, HypothesisState, ProbeResult, Sample, Status, Step
from console.model.fault import Outcome
from console.util.structs import replace

from .fake_world import FakeWorld

FOREIGN_EXPERIMENT: dict[str, Any] = {
    "title": "The exchange file is lost",
    "description": "When the file goes, the service should say so.",
    "configuration": {"who": {"type": "env", "key": "EXCHANGE_WHO", "default": "tikv1"}},
    "secrets": {"api": {"token": {"type": "env", "key": "EXCHANGE_TOKEN"}}},
    "steady-state-hypothesis": {
        "title": "All is well",
        "probes": [
            {"type": "probe", "name": "file-exists", "tolerance": True,
             "provider": {"type": "python", "module": "os.path", "func": "exists", "arguments": {"path": "/etc"}}},
            {"type": "probe", "name": "right-version",
             "tolerance": {"type": "regex", "pattern": "^3", "target": "stdout"},
             "provider": {"type": "process", "path": "echo", "arguments": "3.11"}},
            {"type": "probe", "name": "covered", "tolerance": {"type": "range", "range": [100, 100]},
             "provider": {"type": "python", "module": "console.experiments.chaostoolkit.probes",
                          "func": "coverage_percent"}},
        ],
    },
    "method": [
        {"type": "action", "name": "swap", "provider": {"type": "process", "path": "echo",
                                                        "arguments": ["swap", "${who}"]}},
        {"ref": "file-exists"},
    ],
    "rollbacks": [
        {"type": "action", "name": "back", "provider": {"type": "process", "path": "echo", "arguments": "ok"}},
    ],
}  # fmt: skip
RUN_SETTING = RunSetting(
    "r1", "lab", "LIVE", began_wall=100.0, ended_wall=160.0, environments=["test"], rerun_command="/tmp/x.jsonl"
)
STEADY_SAMPLE = Sample(
    1.0,
    "baseline",
    ops=100.0,
    latency_ms=1.0,
    errors_percent=0.0,
    coverage_percent=100.0,
    stores=3,
    members=3,
    level="GREEN",
)


@pytest.fixture(autouse=True)
def _token(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EXCHANGE_TOKEN", "sk-ant-api03-verysecret00")


def import_experiment(**changes: Any) -> Experiment:
    """Return the foreign file after `experiment import`, with the console's own block filled in."""
    data = yaml.safe_load(
        convert_experiment(parse_document(yaml.safe_dump(FOREIGN_EXPERIMENT).encode(), "theirs.yaml"))
    )
    data["extensions"][0] |= {
        "experiment_type": "Infrastructure", "target_component": "tikv1", "environment": "test", "canary": False,
        "hypothesis": "When the file goes, the system should go on.", "duration": 5, **changes,
    }  # fmt: skip
    experiment = check_experiment(parse_document(yaml.safe_dump(data).encode(), "theirs.yaml"))
    assert isinstance(experiment, Experiment), experiment
    return experiment


def test_references_and_rollbacks_are_read() -> None:
    experiment = import_experiment()
    assert [step.name for step in experiment.method] == ["swap", "file-exists"]
    assert [step.name for step in experiment.rollbacks] == ["back"]


def test_unknown_reference_is_reported() -> None:
    broken = {**FOREIGN_EXPERIMENT, "method": [{"ref": "nobody"}]}
    data = yaml.safe_load(convert_experiment(parse_document(yaml.safe_dump(broken).encode(), "theirs.yaml")))
    problems = check_experiment(parse_document(yaml.safe_dump(data).encode(), "theirs.yaml"))

    assert isinstance(problems, list)
    assert any("ref 'nobody': activity not found" in str(problem) for problem in problems)


@pytest.mark.thorough
async def test_every_probe_is_checked_against_its_own_tolerance() -> None:
    """Foreign probes use their providers, the console's own use the last sample; the first failure ends the check."""
    state = await evaluate_hypothesis(FOREIGN_EXPERIMENT, STEADY_SAMPLE)
    assert state is not None
    assert state.met
    assert [(probe.name, probe.met) for probe in state.probes] == [
        ("file-exists", True),
        ("right-version", True),
        ("covered", True),
    ]

    worse = await evaluate_hypothesis(FOREIGN_EXPERIMENT, replace(STEADY_SAMPLE, coverage_percent=91.0))
    assert worse is not None
    assert worse.met is False
    assert worse.why == "probe covered: 91.0"

    unknown = await evaluate_hypothesis(FOREIGN_EXPERIMENT, replace(STEADY_SAMPLE, coverage_percent=None))
    assert unknown is not None
    assert unknown.why == "probe covered: could not be measured"

    # A file without a hypothesis is not evaluated.
    assert await evaluate_hypothesis({"title": "x"}, STEADY_SAMPLE) is None


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("provider", "message"),
    [
        ({"type": "process", "path": "sh", "arguments": ["-c", "echo no >&2; exit 3"]}, "exit code 3: no"),
        ({"type": "process", "path": "no-such-command", "arguments": ""}, "no-such-command"),
        ({"type": "python", "module": "os", "func": "getcwdx"}, "getcwdx"),
        ({"type": "http", "url": "http://127.0.0.1:1/", "timeout": 2}, "refused"),
        ({"type": "process", "path": "sleep", "arguments": "60", "timeout": 0.2}, "took too long"),
    ],
)
async def test_an_action_that_fails_says_why(provider: dict[str, Any], message: str) -> None:
    with pytest.raises(RuntimeError, match=message):
        await perform_activity(FOREIGN_EXPERIMENT, {"type": "action", "name": "a", "provider": provider})


@pytest.mark.thorough
async def test_missing_secret_is_a_one_line_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("EXCHANGE_TOKEN")
    with pytest.raises(RuntimeError, match="EXCHANGE_TOKEN") as failed:
        await perform_activity(FOREIGN_EXPERIMENT, FOREIGN_EXPERIMENT["method"][0])
    assert "Traceback" not in str(failed.value)


@pytest.mark.thorough
async def test_configuration_is_substituted_and_stdout_cannot_forge_the_result() -> None:
    output = await perform_activity(FOREIGN_EXPERIMENT, FOREIGN_EXPERIMENT["method"][0])
    assert output == "swap tikv1"

    # What a provider prints is not its result.
    probe = build_python_probe("builtins", "print", sep='{"status": "succeeded"}')
    output = await perform_activity(FOREIGN_EXPERIMENT, probe)
    assert output == ""

    # Secrets are redacted from the output.
    provider = {"type": "process", "path": "echo", "arguments": "sk-ant-api03-verysecret00"}
    output = await perform_activity(FOREIGN_EXPERIMENT, {"type": "probe", "name": "p", "provider": provider})
    assert "verysecret" not in output


class ActivityWorld(FakeWorld):
    """A mock cluster on which third-party activities succeed, unless they are named in `broken`.

    `calls` lists each activity by name, each steady-state check as "hypothesis", and the console's own revert as "put
    back". `states` supplies the results of the steady-state checks.
    """

    broken: tuple[str, ...] = ()

    async def perform_activity(self, step: Step) -> str:
        self.calls.append(step.name)
        if step.name in self.broken:
            raise RuntimeError("it broke")
        return "done"


async def test_foreign_actions_and_rollbacks_are_run() -> None:
    world = ActivityWorld()
    run_state = await Execution(import_experiment(), world, lambda *_: None).run()
    run = evaluate_run(run_state, RUN_SETTING)

    assert world.calls == ["hypothesis", "swap", "file-exists", "put back", "hypothesis", "back"]
    assert (run.status, run.rollback) == (Status.CONFIRMED, Outcome.COMPLETE), run.why


async def test_failed_foreign_rollback_sets_the_exit_code() -> None:
    world = ActivityWorld()
    world.broken = ("back",)
    run_state = await Execution(import_experiment(), world, lambda *_: None).run()
    run = evaluate_run(run_state, RUN_SETTING)

    assert (run.rollback, run.exit_code) == (Outcome.FAILED, ExitCode.ROLLBACK)


async def test_failed_background_action_stops_the_method() -> None:
    experiment = import_experiment()
    swap, *later_steps = experiment.method
    experiment = replace(experiment, method=(replace(swap, raw={**swap.raw, "background": True}), *later_steps))
    world = ActivityWorld()
    world.broken = ("swap",)
    run_state = await Execution(experiment, world, lambda *_: None).run()

    assert run_state.failure_reason == "swap: it broke"
    assert "file-exists" not in world.calls


async def test_failed_foreign_hypothesis_stops_the_run_before_any_action() -> None:
    bad = HypothesisState(
        met=False,
        probes=(ProbeResult("right-version", met=False, message="2.7"), ProbeResult("covered", None, "not asked")),
    )
    world = ActivityWorld(states=[bad])
    run_state = await Execution(import_experiment(), world, lambda *_: None).run()

    assert world.calls == ["hypothesis", "back"], "the imported file always runs its rollbacks"

    run = evaluate_run(run_state, RUN_SETTING)
    assert (run.exit_code, run.why) == (ExitCode.REFUSED, "no steady state before injection: probe right-version: 2.7")

    # The journal matches results to the file's probes by position, and omits those that were not evaluated.
    before = build_journal(run)["steady_states"]["before"]
    assert [(p["activity"]["name"], p["tolerance_met"]) for p in before["probes"]] == [("file-exists", False)]


def build_python_probe(module: str, func: str, **arguments: Any) -> dict[str, Any]:
    provider = {"type": "python", "module": module, "func": func, "arguments": arguments}
    return {"type": "probe", "name": func, "provider": provider}


@pytest.mark.thorough
async def test_one_process_serves_a_run_and_keeps_its_state() -> None:
    """Module state persists between activities. After an activity hangs, the next one runs in a new process."""
    toolkit = ToolkitProcess(FOREIGN_EXPERIMENT)
    try:
        getpid = build_python_probe("os", "getpid")
        first_pid = await toolkit.perform_activity(getpid)
        assert await toolkit.perform_activity(getpid) == first_pid

        hanging = {"type": "process", "path": "sleep", "arguments": "60"}
        with pytest.raises(RuntimeError, match="timed out after"):
            await toolkit.perform_activity({"type": "probe", "name": "hang", "provider": hanging, "timeout": 0.1})
        assert await toolkit.perform_activity(getpid) != first_pid
    finally:
        await toolkit.close()


@pytest.mark.thorough
async def test_activity_that_ends_the_process_only_fails() -> None:
    toolkit = ToolkitProcess(FOREIGN_EXPERIMENT)
    try:
        with pytest.raises(RuntimeError, match="exit code 7"):
            await toolkit.perform_activity(build_python_probe("os", "_exit", status=7))
        assert await toolkit.perform_activity(build_python_probe("os", "getpid"))
    finally:
        await toolkit.close()


@pytest.mark.thorough
async def test_an_activity_finds_nothing_on_standard_input() -> None:
    """Standard input is the console's own channel to the process, which an activity must not read."""
    cat = {"type": "probe", "name": "read", "provider": {"type": "process", "path": "cat", "arguments": []}}
    toolkit = ToolkitProcess(FOREIGN_EXPERIMENT)
    try:
        assert await toolkit.perform_activity(cat) == "status 0"
        assert await toolkit.perform_activity(cat) == "status 0"
    finally:
        await toolkit.close()


@pytest.mark.thorough
async def test_non_numeric_provider_timeout_fails_validation() -> None:
    step = {
        **FOREIGN_EXPERIMENT["method"][0],
        "provider": {**FOREIGN_EXPERIMENT["method"][0]["provider"], "timeout": "10s"},
    }
    assert await list_complaints({**FOREIGN_EXPERIMENT, "method": [step]}) == [
        ("method/0/provider/timeout", "provider timeout must be a number of seconds, not '10s'")
    ]
