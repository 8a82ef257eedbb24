"""The dependencies and configuration of a session, which are chosen when it is opened."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

import msgspec

from console.faults.actor import Actor
from console.model.application import SimulatedKind
from console.model.clients.builtin_load import BuiltinLoadState
from console.model.consistency import CheckState
from console.model.servers.election_settings import RaftSettings
from console.model.view import ExperimentEntry, ExperimentRun, Mode
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.clock import Clock
from console.monitor.observe.plan import Plan
from console.settings import ApplicationSettings, Settings, get_state_dir
from console.storage import Database
from console.workloads.builtin.config import LoadConfig, start_load_process
from console.workloads.consistency.config import CheckConfig, RunningClient, start_check_process
lazy from console.workloads.app.probes import Application

from .crash_recovery.lab_supervisor import LabSupervisor
from .history.flight_recorder import Recording

type ApplicationSimulator = Callable[[SimulatedKind], Application]


class Experiments(Protocol):
    """Runs experiments within a session. Implemented in `console/experiments/runs`."""

    @property
    def run(self) -> ExperimentRun | None:
        """The experiment that is running, or the last one that ran."""

    def list_experiments(self) -> tuple[ExperimentEntry, ...]:
        """Return the experiments that can be run."""

    def begin(self, name: str) -> None:
        """Start an experiment. Raises RefusedError."""

    async def confirm_rollback(self) -> None:
        """Confirm the rollback of the last run in the audit log. Raises RefusedError."""


@dataclass
class SessionResources:
    """The dependencies of a session. If faults cannot be injected, `actor` is None and `no_actor_reason` says why."""

    mode: Mode
    project: str
    clock: Clock
    plan: Plan
    settings: Settings
    pipeline: DiagnosisPipeline
    actor: Actor | None = None
    no_actor_reason: str = ""
    supervisor: LabSupervisor | None = None
    recording: Recording | None = None
    no_record_reason: str = ""  # why a requested recording failed to start
    db: Database | None = None
    experiments: Experiments | None = None
    embedded: bool = False  # the cluster is a simulation that runs in this process
    simulator_options: tuple[str, ...] = ()  # the command-line options that describe the simulated cluster
    is_virtual: bool = False  # it runs in virtual time, and the simulator emits the observations
    keeps_history: bool = True  # write tickets; short commands leave that to the open console
    monitors_sql: bool = True  # False in tests, where more connections would change the proxy's balancing
    home: Path = field(default_factory=get_state_dir)
    should_retry_login: bool = False
    follows_incidents: bool = True  # if False, incidents are diagnosed only on request, despite `diagnose.auto`
    is_short: bool = False  # short-lived, so read probes are not started
    is_inject_command: bool = False
    start_recorder: Callable[[CheckConfig], RunningClient[CheckState]] = start_check_process
    start_load: Callable[[LoadConfig], RunningClient[BuiltinLoadState]] = start_load_process
    application: ApplicationSettings | None = None
    load_command: str = field(default="", repr=False)  # may contain a password
    tune_simulator: Callable[[RaftSettings], Awaitable[None]] | None = None  # embedded simulator only
    simulate_application: ApplicationSimulator | None = None  # embedded simulator only
    closers: tuple[Callable[[], Awaitable[None]], ...] = ()

    def build_audit_data(self) -> dict[str, object]:
        """Return the mode, recording path and effective settings for the audit log."""
        record = str(self.recording.path) if self.recording is not None else ""
        settings = {n: msgspec.to_builtins(getattr(self.settings, n)) for n in ("safety", "diagnose")}
        return {"mode": self.mode.value, "record": record, "settings": settings}

    @property
    def read_only(self) -> str:
        """Why faults cannot be injected, or an empty string if they can."""
        return self.no_actor_reason if self.actor is None else self.actor.read_only

    @property
    def owns_injections(self) -> bool:
        """Whether this process owns its injections and reverts them on exit."""
        return self.actor is not None and not self.actor.read_only and not self.actor.policy.detached

    @property
    def database(self) -> Database:
        """The session's database. Raises RuntimeError if there is none, as in a PD-only session."""
        if self.db is None:
            raise RuntimeError("a session without an engine has no database")
        return self.db
