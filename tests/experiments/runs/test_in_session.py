"""Test experiments started from a session: mutual exclusion, permissions and progress in the UI."""

import asyncio
import re
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest

from console.experiments.run_state import RunState
from console.experiments.runs.in_session import LibraryExperiments, install_experiments
from console.model.cluster import Cluster
from console.model.experiment import CriterionVerdict, Experiment, GateResult, Run, Sample, Status
from console.model.fault import Outcome
from console.model.servers.regions import Regions
from console.model.session.session_api import RefusedError
from console.session.live import Session
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.util.structs import replace
from tests.support.results import build_stored_run

HOME_FOLDER = Path("/nowhere")
ONE_TARGET = "tier-client"
MANY_TARGETS = "domain-n-2"


@dataclass
class ExperimentSession:
    """A fake session with its clock, permissions, notes and tasks."""

    read_only: str = ""
    limit: int = 1
    has_actor: bool = True  # The actor injects faults. A session that knows only PD has none.
    t: float = 5.0
    cluster: Cluster = field(default_factory=Cluster)
    notes: list[str] = field(default_factory=list)
    tasks: list[asyncio.Task[object]] = field(default_factory=list)

    read_only_reason = "only PD is known"
    clock = project = mode = is_embedded = settings = pipeline = None  # unused by these tests

    @property
    def actor(self) -> Any:
        if not self.has_actor:
            return None
        policy = SimpleNamespace(limit=self.limit, who="ann")
        return SimpleNamespace(policy=policy, read_only=self.read_only, disarmed="", db=None)

    def now(self) -> float:
        return self.t

    def view(self) -> Any:
        return SimpleNamespace(cluster=self.cluster, fault_records=(), is_testing=False)

    def report_action(self, text: str) -> None:
        self.notes.append(text)

    def start_task(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        assert name in ("experiment", "report r1")
        self.tasks.append(asyncio.create_task(work))

    async def wait_until_ended(self) -> None:
        for task in self.tasks:  # a run adds the task of its report
            await task


def create_experiments(session: ExperimentSession) -> LibraryExperiments:
    return LibraryExperiments(cast(Session, session), HOME_FOLDER, cast(Database, None))


@dataclass
class Execution:
    """Replaces `run_experiment`: emits a step and a sample, calls `while_running`, waits for `hold`, then ends.

    It raises `error` if that is set, and otherwise returns the confirmed run r1.
    """

    while_running: Callable[[], Any] = lambda: None
    error: Exception | None = None
    hold: asyncio.Event | None = None
    started: list[str] = field(default_factory=list)
    approved: list[str] = field(default_factory=list)

    async def __call__(
        self, harness: Any, experiment: Experiment, emit: Any, *, on_sample: Callable[[RunState], None]
    ) -> Run:
        self.started.append(experiment.name)
        self.approved.append(experiment.approved_by)
        emit("injected", "kill on \x1b[31mtikv1")
        on_sample(RunState(experiment, samples=[Sample(6.0, "baseline", ops=100.0)], phase="fault"))
        self.while_running()
        if self.hold is not None:
            await self.hold.wait()
        if self.error is not None:
            raise self.error
        gates = (
            GateResult("Rollback Complete", mandatory=True, passed=True, message="COMPLETE"),
            GateResult("No Data Corruption", mandatory=True, passed=True, message="not checked: no client"),
            GateResult("Repeatability", mandatory=False, passed=True, message="again"),
        )
        return Run(
            "r1",
            experiment,
            Status.CONFIRMED,
            Outcome.COMPLETE,
            "so it was",
            "lab",
            "LIVE",
            began_wall=0.0,
            ended_wall=1.0,
            verdicts=(CriterionVerdict("stores >= 2", "3", passed=True),),
            gates=gates,
        )


@pytest.fixture
def execution(monkeypatch: pytest.MonkeyPatch) -> Execution:
    fake = Execution()
    monkeypatch.setattr("console.experiments.runs.in_session.run_experiment", fake)
    monkeypatch.setattr("console.experiments.runs.in_session.find_run", AsyncMock(return_value=build_stored_run()))
    return fake


def test_library_listing_includes_preview_fields() -> None:
    entries = {entry.name: entry for entry in create_experiments(ExperimentSession()).list_experiments()}
    assert {ONE_TARGET, MANY_TARGETS} <= set(entries)
    assert entries[MANY_TARGETS].targets == 2
    assert all(entry.hypothesis and entry.method and entry.duration_s > 0 for entry in entries.values())


async def test_a_rollback_is_confirmed_once_and_only_on_a_healthy_cluster(execution: Execution, tmp_path: Path) -> None:
    session = ExperimentSession(cluster=Cluster(regions=Regions(12, {"down-peer": 1})))
    db = await Database.open(tmp_path / "console.db")
    try:
        experiments = LibraryExperiments(cast(Session, session), HOME_FOLDER, db)
        experiments.begin(ONE_TARGET)
        await session.wait_until_ended()

        assert experiments.run is not None
        experiments.run = replace(experiments.run, awaits_confirmation=True)

        with pytest.raises(RefusedError, match="1 down-peer"):
            await experiments.confirm_rollback()

        # The down peer recovers.
        session.cluster = Cluster(regions=Regions(12))
        await experiments.confirm_rollback()

        with pytest.raises(RefusedError, match="no rollback to confirm"):
            await experiments.confirm_rollback()
        assert [(row.actor, row.action) for row in await audit.read_rows(db)] == [("ann", "confirm")]
    finally:
        await db.close()


async def test_view_shows_a_running_and_an_ended_run(execution: Execution) -> None:
    session = ExperimentSession()
    snapshots = list[Any]()
    experiments = create_experiments(session)
    execution.while_running = lambda: snapshots.append(experiments.run)

    experiments.begin(ONE_TARGET)
    await session.wait_until_ended()

    (in_progress,) = snapshots
    assert in_progress.running is True
    assert in_progress.phase == "fault"
    assert in_progress.steps == ((5.0, "injected", "kill on tikv1"),), "run output is sanitized"
    assert next(gauge for gauge in in_progress.gauges if gauge.name == "throughput").live == 100.0
    assert len(in_progress.gates) == 5  # While it runs, the console lists its own five mandatory gates.

    run = experiments.run
    assert run is not None
    assert run.running is False
    assert run.status == "HYPOTHESIS_CONFIRMED"
    assert run.result.summary.verdict.startswith("PASS")
    assert run.verdicts == (("stores >= 2", "3", True),)
    assert run.gates == (
        ("Rollback Complete", "COMPLETE", True),
        ("No Data Corruption", "not checked: no client", None),
    ), "only mandatory gates are listed, and a waived one is not shown as passed"
    assert run.report == str(HOME_FOLDER / "experiments" / "r1" / "report.md")


async def test_operator_approves_an_experiment_that_changes_data(execution: Execution) -> None:
    """The operator is added only if the file already names approvers, as an experiment that changes data does."""
    session = ExperimentSession()
    for name in ("data-no-loss-on-crash", ONE_TARGET):
        create_experiments(session).begin(name)
    await session.wait_until_ended()

    data_approvers, other_approvers = execution.approved
    assert "ann, in the UI" in data_approvers
    assert other_approvers == ""


@pytest.mark.parametrize(
    ("session", "name", "reason"),
    [
        pytest.param(
            ExperimentSession(), "no\x1b[31m-such", "unknown experiment no-such", id="unknown name is sanitized"
        ),
        pytest.param(ExperimentSession(has_actor=False), ONE_TARGET, "only PD is known", id="cannot inject"),
        pytest.param(
            ExperimentSession(read_only="console b holds this lab"),
            ONE_TARGET,
            "this console is read-only: console b holds this lab",
            id="read-only",
        ),
        pytest.param(
            ExperimentSession(limit=1),
            MANY_TARGETS,
            f"{MANY_TARGETS} requires 2 targets; the limit is 1",
            id="too many targets",
        ),
    ],
)
def test_refused_start_gives_its_reason(
    execution: Execution, session: ExperimentSession, name: str, reason: str
) -> None:
    """No task is started in the session."""
    experiments = create_experiments(session)
    with pytest.raises(RefusedError, match=re.escape(reason)):
        experiments.begin(name)
    assert experiments.run is None
    assert session.tasks == []


async def test_session_runs_one_experiment_at_a_time(execution: Execution) -> None:
    session = ExperimentSession()
    experiments = create_experiments(session)
    execution.hold = asyncio.Event()
    experiments.begin(ONE_TARGET)
    await asyncio.sleep(0)

    with pytest.raises(RefusedError, match=re.escape(f"{ONE_TARGET} is still running")):
        experiments.begin(ONE_TARGET)

    # Once the first run has ended, another can start.
    execution.hold.set()
    await session.wait_until_ended()
    experiments.begin(ONE_TARGET)
    await session.wait_until_ended()
    assert execution.started == [ONE_TARGET, ONE_TARGET]


@pytest.mark.parametrize("error", [StorageError("disk full"), OSError(28, "No space left on device")])
async def test_run_that_cannot_be_saved_has_failed(execution: Execution, error: Exception) -> None:
    session = ExperimentSession()
    execution.error = error
    experiments = create_experiments(session)
    experiments.begin(ONE_TARGET)
    await session.wait_until_ended()

    assert experiments.run is not None
    assert experiments.run.status == "EXPERIMENT_FAILED"
    assert experiments.run.running is False
    assert str(error) in experiments.run.result.summary.verdict
    assert session.notes == [f"experiment {ONE_TARGET}: EXPERIMENT_FAILED, failed to save the run: {error}"]


@pytest.mark.parametrize(("db", "install_count"), [(None, 0), (object(), 1)], ids=["no database", "database"])
def test_session_without_a_database_has_no_experiments(db: object, install_count: int) -> None:
    installed = []
    install_experiments(cast(Session, SimpleNamespace(db=db, set_experiments=installed.append)), HOME_FOLDER)
    assert len(installed) == install_count


async def test_report_delivery_is_noted_in_timeline(execution: Execution) -> None:
    session = ExperimentSession()

    def deliver_report(run: Run) -> list[str]:
        return [f"sent {run.id}"]

    experiments = LibraryExperiments(cast(Session, session), HOME_FOLDER, cast(Database, None), deliver_report)
    experiments.begin(ONE_TARGET)
    await session.wait_until_ended()

    assert session.notes == [f"experiment {ONE_TARGET}: sent r1"]
