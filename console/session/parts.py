"""Holds the parts of a session, and the operations that its lifecycle, ingestion and view code share."""

from dataclasses import dataclass

from console.faults.actor import Actor
from console.model.cluster import Cluster
from console.model.fault import Injection
from console.model.injections.fault_record import FaultRecord
from console.model.session.session_events import SessionEvent
from console.model.view import Mode
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.monitor.observe.clock import Clock
from console.monitor.observe.plan import Sources
from console.monitor.observe.supervised_source import Tasks
from console.settings import Settings
from console.storage import Database

from .change_counter import ChangeCounter
from .clients.application_controller import ApplicationController
from .clients.check_controller import CheckController
from .clients.load_controller import LoadController
from .clients.load_tool_controller import LoadToolController
from .clients.own_reads import ReadingSupervisor
from .clients.stuck_client import ClientRestarter
from .diagnosis.deciding_tests import DecidingTests
from .diagnosis.diagnoser import Diagnoser
from .diagnosis.diagnosis_policy import DiagnosisPolicy
from .diagnosis.model_tools import ModelTools
from .fault_records.tracker import FaultTracker
from .foreign_fault_feed import ForeignFaultFeed
from .history.flight_recorder import Recording
from .history.lookups import Lookups
from .history.session_log import SessionLogWriter
from .history.ticket_writer import TicketWriter
from .history.watch_feeds import RepositoryFeed, UnsentAlertFeed
from .instance_details import ComponentInspector, UsageHistory
from .operations import Operations
from .resources import SessionResources
from .sinks import Sinks
from .sql_monitor import SqlMonitor
from .timeline import Timeline


@dataclass(eq=False, kw_only=True)
class SessionParts:
    """The base class of `Session`. `wiring.py` creates and connects the parts.

    Only `console.session` accesses `resources`. Other packages use the properties.
    """

    resources: SessionResources
    changes: ChangeCounter  # counts changes and events, and wakes those who wait for them
    tasks: Tasks
    timeline: Timeline
    sinks: Sinks
    ticket_writer: TicketWriter
    log: SessionLogWriter  # of faults and outages, for reports
    sources: Sources
    reading: ReadingSupervisor  # runs the read probes
    sql_monitor: SqlMonitor
    usage: UsageHistory
    inspector: ComponentInspector
    tracker: FaultTracker
    diagnoser: Diagnoser
    operations: Operations
    stuck_client: ClientRestarter
    consistency: CheckController
    builtin_load: LoadController
    load_tool: LoadToolController | None
    application: ApplicationController
    repositories: RepositoryFeed
    unsent_alerts: UnsentAlertFeed
    foreign_faults: ForeignFaultFeed
    model_tools: ModelTools
    policy: DiagnosisPolicy  # decides when incidents are diagnosed
    deciding_tests: DecidingTests
    lookups: Lookups

    @property
    def clock(self) -> Clock:
        """The session clock, which may run faster than real time in a simulation."""
        return self.resources.clock

    @property
    def project(self) -> str:
        """The cluster name."""
        return self.resources.project

    @property
    def mode(self) -> Mode:
        """Whether the cluster is live or simulated."""
        return self.resources.mode

    @property
    def is_embedded(self) -> bool:
        """Whether the cluster is a simulation that runs in this process."""
        return self.resources.embedded

    @property
    def settings(self) -> Settings:
        return self.resources.settings

    @property
    def pipeline(self) -> DiagnosisPipeline:
        """The pipeline that folds observations, detects incidents and diagnoses them."""
        return self.resources.pipeline

    @property
    def actor(self) -> Actor | None:
        """The fault injector, or None if the session can only observe."""
        return self.resources.actor

    @property
    def read_only_reason(self) -> str:
        """Why no fault can be injected, or an empty string."""
        return self.resources.read_only

    @property
    def db(self) -> Database | None:
        """The database, or None if the session stores nothing."""
        return self.resources.db

    @property
    def recording(self) -> Recording | None:
        """The recording, or None if it is off or failed to start."""
        return self.resources.recording

    @property
    def no_recording_reason(self) -> str:
        """Why a requested recording failed to start, or an empty string."""
        return self.resources.no_record_reason

    @property
    def owns_injections(self) -> bool:
        """Whether the session reverts its injections when it closes."""
        return self.resources.owns_injections

    def now(self) -> float:
        """Return the session clock in seconds."""
        return self.resources.clock.now()

    @property
    def cluster(self) -> Cluster:
        return self.resources.pipeline.cluster

    @property
    def diagnosed(self) -> tuple[DiagnosedIncident, ...]:
        """The incidents, each with its rule-based diagnosis."""
        return self.resources.pipeline.diagnosed

    def emit(self, event: SessionEvent) -> None:
        self.sinks.emit(event)

    def list_shown_injections(self) -> tuple[Injection, ...]:
        """Return the injections, with secret ones masked."""
        actor = self.resources.actor
        if actor is None:
            return ()
        return tuple(self.operations.game_master.mask_secret(injection) for injection in actor.injections)

    def list_records(self) -> tuple[FaultRecord, ...]:
        self.update_records()
        return self.tracker.records

    def update_records(self) -> None:
        """Update the fault records, and the timeline that shows them."""
        self.tracker.update(self.list_shown_injections(), self.diagnosed, self.diagnoser.run, self.cluster)
        self.timeline.set_records(self.tracker.records)
