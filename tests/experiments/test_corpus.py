"""Compare the console with Chaos Toolkit's `chaos` command on the small experiment files in `corpus/`.

Both must agree on validity, status, deviation and call order. Activities and controls append their calls to the file
named by $DIARY, which is the "call log".
"""

import asyncio
import contextlib
import copy
import json
import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from console.experiments import library
from console.experiments.analysis import RunSetting, evaluate_run
from console.experiments.chaoslib.chaoslib_checks import list_complaints as all_complaints
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.chaoslib.chaoslib_runner import ToolkitProcess, list_complaints
from console.experiments.parser import ExperimentDocument, FileProblem, ReadingError, add_complaints, read_document
from console.experiments.protocol import Execution
from console.experiments.validation import check_experiment
from console.extras.converters.importer import convert_experiment
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, HypothesisState, Run, Sample, Status, Step
from console.model.incidents.incident import Incident

from .fake_world import FakeWorld

pytestmark = pytest.mark.thorough

CORPUS_FOLDER = Path(__file__).parent / "corpus"
ROOT = Path(__file__).parents[2]
CHAOS_COMMAND = Path(sys.executable).parent / "chaos"
VALID_FILES = sorted((CORPUS_FOLDER / "valid").iterdir())
INVALID_FILES = sorted((CORPUS_FOLDER / "invalid").iterdir())
# The console requires this extension in every file. `chaos` ignores it.
CONSOLE_BLOCK = {
    "name": "chaos-console", "version": 1, "experiment_type": "Infrastructure", "target_component": "tikv1",
    "hypothesis": "When it is done, the system should go on.", "environment": "test", "duration": 1,
    "blast_radius": {"max_targets": 1}, "rollback_plan": ["nothing"], "canary": False,
}  # fmt: skip


@pytest.fixture(autouse=True)
def _modules(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(ROOT), str(CORPUS_FOLDER)]))
    monkeypatch.setenv("CTK_TOKEN", "tk")  # too short to be redacted by value, so that both write the same
    monkeypatch.setenv("HOME", str(tmp_path))  # without the developer's settings of Chaos Toolkit
    monkeypatch.delenv("CTK_NOT_SET", raising=False)


class ToolkitWorld(FakeWorld):
    """A fake world with a made-up clock, in which the file's own activities really run."""

    toolkit: ToolkitProcess
    acted_at: float | None = None

    def list_incidents(self) -> list[Incident]:
        """Show a brief incident after an action, because a run without any effect would be inconclusive."""
        return [] if self.acted_at is None else [Incident("i1", self.acted_at, self.acted_at, (), (), self.acted_at)]

    async def perform_activity(self, step: Step) -> str:
        if step.acts:
            self.acted_at = self.t
        return await self.toolkit.perform_activity(step.raw, step.path)

    async def evaluate_hypothesis(self, sample: Sample, when: str) -> HypothesisState | None:
        return await self.toolkit.evaluate_hypothesis(sample, when)

    async def apply_controls(
        self, level: str, scope: str, step: Step | None = None, state: Mapping[str, Any] | None = None
    ) -> None:
        await self.toolkit.apply_controls(level, scope, step.path if step else "", state)


def add_console_block(path: Path, folder: Path, **changes: Any) -> Path:
    """Write a file of the corpus with the console's block, for both commands."""
    data = {**dict(read_document(path).data), **changes}
    data["extensions"] = [*data.get("extensions", []), CONSOLE_BLOCK]
    output_path = folder / f"{path.stem}.json"
    output_path.write_text(json.dumps(data, indent=1))
    return output_path


def summarize_journal(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parts of a journal that must be equal: how it ended, and every activity with its status."""
    states = data["steady_states"]
    declared = "steady-state-hypothesis" in data["experiment"]
    return {
        "status": data["status"],
        "deviated": data["deviated"],
        # Without a hypothesis the console checks the limits of its block, and the released command checks nothing.
        **({w: states[w] and states[w]["steady_state_met"] for w in ("before", "after")} if declared else {}),
        "run": order_activities(data["run"]),
        "rollbacks": [
            (r["activity"]["name"], r["status"]) for r in data["rollbacks"] if r["activity"]["name"] != REVERT_NAME
        ],
    }


def order_activities(entries: list[dict[str, Any]]) -> list[tuple[str, str]]:
    """Return activities with their status; those in the background come last, because their start varies."""
    entries = sorted(entries, key=lambda r: bool(r["activity"].get("background")))
    return [(entry["activity"]["name"], entry["status"]) for entry in entries]


REVERT_NAME = "put back"  # the console's own revert, which the journal of `chaos` cannot have


async def run_with_chaos(file: Path, folder: Path, *options: str) -> tuple[dict[str, Any], list[str]]:
    """Run the released command and return its journal and call log."""
    call_log, path = folder / "theirs", folder / "journal.json"
    process = await asyncio.create_subprocess_exec(
        str(CHAOS_COMMAND), "--no-version-check", "run", "--journal-path", str(path), *options, str(file), cwd=folder,
        env={**os.environ, "DIARY": str(call_log)}, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    out, _ = await process.communicate()
    assert path.exists(), out.decode()
    return json.loads(path.read_text()), read_lines(call_log)


async def run_with_console(
    file: Path, folder: Path, monkeypatch: pytest.MonkeyPatch, **overrides: Any
) -> tuple[Run, list[str]]:
    """Run the file with the console and return the run and its call log."""
    call_log = folder / "ours"
    monkeypatch.setenv("DIARY", str(call_log))
    document = read_document(file)
    experiment = check_experiment(document, overrides)
    assert isinstance(experiment, Experiment), experiment
    world = ToolkitWorld()
    world.toolkit = ToolkitProcess(experiment.raw, experiment.runtime)
    try:
        assert await world.toolkit.list_complaints() == []
        await world.toolkit.open()
        run_state = await Execution(experiment, world, lambda *_: None).run()
    finally:
        await world.toolkit.close()
    setting = RunSetting(
        "r1", "lab", "LIVE", began_wall=100.0, ended_wall=160.0, environments=["test"], rerun_command="again"
    )
    return evaluate_run(run_state, setting), read_lines(call_log)


def read_lines(call_log: Path) -> list[str]:
    return call_log.read_text().splitlines() if call_log.exists() else []


async def run_with_both(
    path: Path, folder: Path, monkeypatch: pytest.MonkeyPatch, *options: str, **overrides: Any
) -> tuple[Run, list[str], list[str]]:
    """Run the same file with both and check that their journals agree; return the run and both call logs."""
    file = add_console_block(path, folder)
    (chaos_journal, chaos_calls), (run, console_calls) = await asyncio.gather(
        run_with_chaos(file, folder, *options), run_with_console(file, folder, monkeypatch, **overrides)
    )
    assert summarize_journal(build_journal(run)) == summarize_journal(chaos_journal), run.why
    return run, console_calls, chaos_calls


def remove_repeats(call_log: list[str]) -> list[str]:
    """Return each line once: some activities are repeated as often as time allows."""
    return list(dict.fromkeys(call_log))


@pytest.mark.parametrize("path", VALID_FILES, ids=lambda path: path.stem)
@pytest.mark.sampled(every=3)
async def test_corpus_file_runs_as_with_chaostoolkit(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run, console_calls, chaos_calls = await run_with_both(path, tmp_path, monkeypatch)
    assert console_calls == chaos_calls

    deviated = build_journal(run)["deviated"]
    assert (run.status is Status.REJECTED) == deviated, run.why


@pytest.mark.parametrize(
    ("dry", "skips_actions"), [("actions", True), ("probes", False), ("activities", True), ("pause", False)]
)
async def test_dry_runs_skip_the_same_activities_as_chaostoolkit(
    dry: str, skips_actions: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = CORPUS_FOLDER / "valid" / "controls.yaml"
    run, console_calls, chaos_calls = await run_with_both(path, tmp_path, monkeypatch, "--dry", dry, dry=dry)
    assert console_calls == chaos_calls
    assert (f"a dry run ({dry})" in run.why) is skips_actions


@pytest.mark.parametrize("strategy", ["continuously", "during-method-only"])
async def test_fail_fast_ends_the_method_without_a_deviation(
    strategy: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Chaos Toolkit reports the run as failed and not deviated; the console rejects the hypothesis."""
    path = add_console_block(
        CORPUS_FOLDER / "valid" / "strategy-during.json",
        tmp_path,
        **{
            "steady-state-hypothesis": DRIFTING_HYPOTHESIS,
            "method": [build_slow_action("one"), build_slow_action("two")],
        },
    )
    options = ("--hypothesis-strategy", strategy, "--fail-fast", "--hypothesis-frequency", "0.2")
    overrides = {"hypothesis": strategy, "fail_fast": True, "frequency_s": 0.2}
    run, console_calls, chaos_calls = await run_with_both(path, tmp_path, monkeypatch, *options, **overrides)

    assert "two" not in console_calls  # The hypothesis fails while "one" runs.
    assert "two" not in chaos_calls
    assert remove_repeats(console_calls) == remove_repeats(chaos_calls)
    assert (run.status, run.exit_code) == (Status.REJECTED, ExitCode.CHECK_FAILED)
    assert any(not state.met for state in run.during)
    assert "hypothesis failed during the method" in run.why


# A hypothesis that holds before and after an activity, but not while it runs: only a check in between sees that.
DRIFTING_HYPOTHESIS = {
    "title": "Nothing is going on",
    "probes": [
        {"type": "probe", "name": "calm", "tolerance": 0, "provider": {
            "type": "process", "path": "sh", "arguments": ["-c", '! tail -n 1 "$DIARY" 2>/dev/null | grep -q begun']}},
    ],
}  # fmt: skip


def build_slow_action(word: str) -> dict[str, Any]:
    """Build an action that logs "begun", which fails `DRIFTING_HYPOTHESIS`, and logs `word` 1s later."""
    script = f'echo begun >> "$DIARY"; sleep 1; echo {word} >> "$DIARY"'
    return {"type": "action", "name": word, "provider": {"type": "process", "path": "sh", "arguments": ["-c", script]}}


@pytest.mark.longest
async def test_failed_continuous_probe_is_reported_and_does_not_end_the_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = add_console_block(
        CORPUS_FOLDER / "valid" / "strategy-continuously.json",
        tmp_path,
        **{"steady-state-hypothesis": DRIFTING_HYPOTHESIS, "method": [build_slow_action("one")]},
    )
    run, console_calls, chaos_calls = await run_with_both(path, tmp_path, monkeypatch)

    assert remove_repeats(console_calls) == remove_repeats(chaos_calls)
    assert run.status is Status.CONFIRMED  # Without --fail-fast, checks during the method do not affect the verdict.
    assert any("checks during the method" in message for message in run.unexpected)
    assert build_journal(run)["steady_states"]["during"]


@pytest.mark.parametrize("path", INVALID_FILES, ids=lambda path: path.stem)
@pytest.mark.sampled(every=3)
async def test_file_that_chaostoolkit_rejects_is_rejected(path: Path, tmp_path: Path) -> None:
    """The problem is reported with file, line and field."""
    file = add_console_block(path, tmp_path)
    process = await asyncio.create_subprocess_exec(
        str(CHAOS_COMMAND), "--no-version-check", "validate", str(file), cwd=tmp_path, stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    out, _ = await process.communicate()

    assert process.returncode == 1, out.decode()

    document = read_document(file)
    problems = add_complaints(document, check_experiment(document), await list_complaints(document.data))
    assert isinstance(problems, list), "the invalid file was accepted"
    assert all(isinstance(problem, FileProblem) and problem.exit_code == ExitCode.USAGE for problem in problems)
    assert str(problems[0]).startswith(f"{file}:")
    assert problems[0].field


ANY_VALUES: tuple[Any, ...] = (None, "a word", 5, [None], {"a": None}, "${who}")


def list_paths(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """Yield the path of every value in a file."""
    if path:
        yield path
    inner: Iterable[tuple[Any, Any]] = (
        value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    )
    for key, child in inner:
        yield from list_paths(child, (*path, key))


def replace_value(data: Any, path: tuple[Any, ...], value: Any) -> dict[str, Any]:
    """Return a copy of the file with another value at one path."""
    changed: dict[str, Any] = copy.deepcopy(data)
    holder: Any = changed
    for key in path[:-1]:
        holder = holder[key]
    holder[path[-1]] = value
    return changed


@pytest.mark.longest
@pytest.mark.parametrize(
    "path",
    [
        library.find_experiment("domain-n-1"),
        CORPUS_FOLDER / "valid" / "controls.yaml",
        CORPUS_FOLDER / "valid" / "substitution.yaml",
    ],
    ids=lambda path: path.stem,
)
def test_check_never_raises_on_arbitrary_values(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The check reports one line for each problem or accepts the file, and never raises."""
    monkeypatch.syspath_prepend(str(CORPUS_FOLDER))
    data = {"runtime": {"hypothesis": {}}, "tags": ["a"], "extensions": [CONSOLE_BLOCK], **read_document(path).data}
    for field_path in list_paths(data):
        for value in ANY_VALUES:
            document = ExperimentDocument("x.yaml", replace_value(data, field_path, value))
            result = add_complaints(document, check_experiment(document), all_complaints(document.data, {}))
            assert isinstance(result, Experiment) or all("\n" not in str(problem) for problem in result)
            with contextlib.suppress(ReadingError):
                convert_experiment(document)
