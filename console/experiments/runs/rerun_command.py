"""Builds the command that repeats a run on an equivalent cluster."""

import shlex

from console import __version__
from console.experiments import library
from console.experiments.runtime_block import read_runtime
from console.faults.scratch.evidence import format_place, list_size_options
from console.faults.scratch.record import ScratchRecord
from console.model.experiment import Experiment
from console.model.scratch import ScratchSpec
from console.util.virtual_time import is_virtual_time

from .harness import RunHarness
from .session_application import list_application_options


def name_source(experiment: Experiment) -> str:
    """Return the name of a library experiment, or the file path of any other experiment."""
    library_experiment = library.find_experiment(experiment.name)
    return (
        experiment.name
        if library_experiment is not None and str(library_experiment) == experiment.source
        else experiment.source
    )


def build_rerun_command(harness: RunHarness, experiment: Experiment, source: str, scratch: ScratchRecord | None) -> str:
    """Return the command that repeats the run on an equivalent cluster.

    If the run was simulated, the command also selects the simulator, so that it never targets a real cluster.
    """
    words = [
        "chaos-console experiment run",
        shlex.quote(source),
        *list_cluster_options(harness, scratch, experiment.lab),
    ]
    words += list_runtime_options(experiment)
    if experiment.consistency:
        words.append("--consistency")
        if harness.settings.safety.raw:
            words.append("--raw")
    if experiment.max_targets > 1:
        words.append(f"--limit {experiment.max_targets}")
    if harness.session.load_tool is not None:
        words.append(f"--load {shlex.quote(harness.session.load_tool.command.shareable)}")
    return " ".join([*words, *list_application_options(harness.session.application.settings)])


def list_cluster_options(
    harness: RunHarness, scratch: ScratchRecord | None, in_file: ScratchSpec | None = None
) -> list[str]:
    """Return the options that select a cluster equivalent to the session's.

    Args:
        in_file: The lab described in the experiment file, which needs no options.
    """
    if harness.is_embedded:
        speed = [] if is_virtual_time() else [f"--speed {harness.clock.speed:g}"]
        return ["--sim", *harness.session.simulator_options, *_build_seed_option(harness), *speed]
    if scratch is not None and scratch.is_temporary:
        base = in_file or ScratchSpec()
        settings = [f"--set {shlex.quote(setting)}" for setting in scratch.spec.settings[len(base.settings) :]]
        return [format_place(scratch), *list_size_options(scratch.spec, base), *settings]
    words = ["--live"]
    if scratch is None:
        words.append(f"--project {shlex.quote(harness.project)}")
    if harness.settings.sql.address:
        words.append(f"--sql {shlex.quote(harness.settings.sql.address)}")
    return words


def list_runtime_options(experiment: Experiment) -> list[str]:
    """Reconstruct the runtime options that were passed on the command line."""
    of_file = read_runtime(experiment.raw, {})[0]
    now = experiment.runtime
    words = list(now.variables.get("words") or ())
    if now.dry:
        words.append(f"--dry {now.dry}")
    if now.hypothesis != of_file.hypothesis:
        words.append(f"--hypothesis-strategy {now.hypothesis}")
    if now.frequency_s != of_file.frequency_s:
        words.append(f"--hypothesis-frequency {now.frequency_s:g}")
    if now.fail_fast and not of_file.fail_fast:
        words.append("--fail-fast")
    if now.rollbacks != of_file.rollbacks:
        words.append(f"--rollback-strategy {now.rollbacks}")
    return words


def _build_seed_option(harness: RunHarness) -> list[str]:
    actor = harness.actor
    return [f"--seed {actor.policy.seed}"] if actor.policy.seed is not None else []


def describe_conditions(harness: RunHarness) -> str:
    """Describe the console version, seed and speed of a run."""
    speed = harness.clock.speed
    speed_note = f", {speed:g}x speed: host delays are amplified {speed:g}x" if speed > 1 else ""
    return " ".join([f"chaos-console {__version__}", *_build_seed_option(harness)]) + speed_note
