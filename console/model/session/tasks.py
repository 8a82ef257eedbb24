"""The tasks that the launcher offers, and the plan that the user confirms."""

from collections.abc import Collection, Sequence
from enum import StrEnum

from msgspec import Struct

from console.model.application import SIMULATED_SCHEME

TEST_RUNNING = "a test is running; X stops it"
TASK_STOPPING = "the task stops and reverts its own faults; see its result"
_SIMULATOR_FLAGS = ("--sim", "--blind", "--raw")
_SIMULATOR_OPTIONS = (
    *("--stores", "--tidb", "--zones", "--seed", "--set"),
    *("--rto", "--client-timeout", "--location", "--repeat", "--within", "--startup-timeout"),
)


class Task(StrEnum):
    """A task, named by its `:` command."""

    CLUSTER_TEST = "cluster test"
    APP_TEST = "app test"
    DEMO = "demo"
    TUNE = "tune"

    @property
    def heading(self) -> str:
        return self.value.capitalize()

    @property
    def runs_several(self) -> bool:
        """Whether it runs a selection of scenarios, instead of exactly one."""
        return self in (Task.CLUSTER_TEST, Task.APP_TEST)


class TaskChoice(Struct, frozen=True):
    name: str
    description: str
    estimate_s: float = 0.0  # In real time; 0 if unknown.
    is_available: bool = True


class TaskPlan(Struct, frozen=True, kw_only=True):
    """What a task would do. Building it changes nothing."""

    task: Task
    facts: tuple[tuple[str, str], ...] = ()  # Labeled sentences.
    choices: tuple[TaskChoice, ...] = ()
    options: tuple[str, ...] = ()  # Of the equivalent shell command.
    problem: str = ""  # Why it cannot start, and how to fix that.
    needs_own_session: bool = False  # The console exits, and the shell command takes its place.
    is_background: bool = False  # The shell command runs on its own cluster, and the dashboard shows its progress.
    quick_test: TaskPlan | None = None  # On the simulator: a short test of a TiDB cluster, in virtual time.
    preselected: tuple[str, ...] = ()  # By default, every available scenario.
    earlier_figures: tuple[tuple[str, str], ...] = ()  # By scenario, from the result that this plan reruns.

    @property
    def available_names(self) -> list[str]:
        return [choice.name for choice in self.choices if choice.is_available]

    def is_complete(self, selection: Collection[str]) -> bool:
        """Return whether the selection is the same as running the test without `--only`."""
        return set(self.available_names) <= set(selection)

    def list_arguments(self, selection: Collection[str]) -> list[str]:
        """Return the arguments of the equivalent shell command."""
        command = ["experiment", "tune"] if self.task is Task.TUNE else self.task.split()
        names = [name for name in self.available_names if name in selection]
        if not self.task.runs_several:
            command += names
        elif not self.is_complete(selection):
            command += ["--only", ",".join(names)]
        return [*command, *self.options]


def format_estimate(seconds: float) -> str:
    """Format an estimated duration in whole minutes.

    >>> format_estimate(20), format_estimate(500)
    ('~1min', '~8min')
    """
    return f"~{max(1, round(seconds / 60))}min"


def is_simulator_only(options: Sequence[str]) -> bool:
    """Return whether a test with these options involves no real cluster, program or file.

    >>> is_simulator_only(["--sim", "--tidb", "2"]), is_simulator_only(["--sim", "--load", "sysbench run"])
    (True, False)
    """
    words = iter(options)
    for word in words:
        if word not in _SIMULATOR_FLAGS:
            value = next(words, "-")
            is_sample_app = word == "--url" and value.startswith(SIMULATED_SCHEME)
            if value.startswith("-") or not (word in _SIMULATOR_OPTIONS or is_sample_app):
                return False
    return "--sim" in options
