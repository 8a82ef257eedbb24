"""The resources of a session, chosen when it is opened and never changed afterwards."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

import msgspec

from console.consistency.config import CheckConfig, RunningClient, start_check_process
from console.diagnose.pipeline import DiagnosisPipeline
from console.faults.actor import Actor
from console.model.application import SimulatedKind
from console.model.consistency import CheckState
from console.model.election_settings import RaftSettings
from console.model.own_load import OwnLoadState
from console.model.view import ExperimentEntry, ExperimentRun, Mode
from console.observe.clock import Clock
from console.observe.plan import Plan
from console.own_load.config import LoadConfig, start_load_process
from console.settings import ApplicationSettings, Settings
from console.storage import Database

from .flight_recorder import Recording
from .lab_supervisor import LabSupervisor

if TYPE_CHECKING:
    from console.application.probes import Application


class Experiments(Protocol):
    """Experiments from within a session; `console/experiments/runs` implements this."""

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
    """The parts of a session. `actor` is None if nothing can be injected; `no_actor_reason` then says why."""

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
    no_record_reason: str = ""  # why there is no record although one was wanted
    db: Database | None = None
    experiments: Experiments | None = None
    embedded: bool = False  # the cluster is simulated within this process, and ends with it
    keeps_history: bool = True  # whether it writes tickets; a short command leaves that to the open console
    is_short: bool = False  # it ends within seconds, and so does not begin to read from the stores
    start_recorder: Callable[[CheckConfig], RunningClient[CheckState]] = start_check_process
    start_load: Callable[[LoadConfig], RunningClient[OwnLoadState]] = start_load_process
    application: ApplicationSettings | None = None
    load_command: str = field(default="", repr=False)  # it may contain a password
    tune_simulator: Callable[[RaftSettings], Awaitable[None]] | None = None  # in an embedded cluster
    simulate_application: Callable[[SimulatedKind], Application] | None = None  # in an embedded cluster
    closers: tuple[Callable[[], Awaitable[None]], ...] = ()

    def build_audit_data(self) -> dict[str, object]:
        """Return the record, the mode and the settings in force, for the audit log."""
        record = str(self.recording.path) if self.recording is not None else ""
        settings = {n: msgspec.to_builtins(getattr(self.settings, n)) for n in ("safety", "diagnose")}
        return {"mode": self.mode.value, "record": record, "settings": settings}

    @property
    def read_only(self) -> str:
        """Why nothing can be injected here; empty where it can."""
        return self.no_actor_reason if self.actor is None else self.actor.read_only

    @property
    def owns_injections(self) -> bool:
        """Whether injections belong to this process, which then reverts them when it ends."""
        return self.actor is not None and not self.actor.read_only and not self.actor.policy.detached

    @property
    def database(self) -> Database:
        """The session's database. Raises RuntimeError in a session that observes only."""
        if self.db is None:
            raise RuntimeError("a session without an engine has no database")
        return self.db
