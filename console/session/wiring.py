"""Creates the parts of a session and connects them."""

from console.model.component import Role
from console.model.incidents.diagnosis import DiagnosisRun
from console.model.observation import Observation
from console.model.session.session_events import DiagnosisDone, Noted
from console.model.view import Mode
from console.monitor.diagnose.llm.history import ClusterHistory
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.observe.plan import Sources
from console.monitor.observe.supervised_source import Tasks
from console.settings import get_state_dir

from .change_counter import ChangeCounter
from .clients.application_controller import ApplicationController
from .clients.check_controller import CheckController
from .clients.load_controller import LoadController
from .clients.load_tool_controller import LoadToolController
from .clients.own_reads import ReadingSupervisor
from .clients.stuck_client import ClientRestarter
from .diagnosis.deciding_tests import DecidingTests
from .diagnosis.diagnoser import PROMPTS_FOLDER, UNRECORDED_FOLDER, Diagnoser
from .diagnosis.diagnosis_policy import DiagnosisPolicy
from .diagnosis.model_tools import ModelTools
from .fault_records.impact import align_ended_incidents
from .fault_records.tracker import FaultTracker
from .foreign_fault_feed import ForeignFaultFeed
from .history.evidence import holds_evidence
from .history.lookups import Lookups
from .history.session_log import SessionLogWriter
from .history.ticket_writer import TicketWriter
from .history.tickets import Tickets
from .history.watch_feeds import RepositoryFeed, UnsentAlertFeed
from .instance_details import ComponentInspector, UsageHistory
from .live import Session
from .operations import Operations
from .resources import SessionResources
from .sinks import LogSink, RecordSink, Sinks
from .sql_monitor import SqlMonitor
from .timeline import Timeline


def build_session(resources: SessionResources) -> Session:
    """Build a session from its resources, without starting it."""
    clock = resources.clock
    pipeline = resources.pipeline
    actor = resources.actor
    changes = ChangeCounter()
    tasks = Tasks()

    # Events
    def list_ticket_incidents() -> list[DiagnosedIncident]:
        return align_ended_incidents(pipeline.diagnosed, session.list_records())

    timeline = Timeline()
    tracker = FaultTracker(pipeline.impact_log)
    sinks = Sinks(tracker, timeline, LogSink(), changed=changes.note_change)
    tickets = Tickets.create(resources)
    ticket_writer = TicketWriter(resources, tickets, list_ticket_incidents, tracker.find_record, sinks.emit)
    sinks.add_sink(ticket_writer)
    log = SessionLogWriter(resources, tickets, lambda: session.list_records(), lambda: session.activity, sinks.emit)
    sinks.add_sink(log)
    _connect_recording(resources, sinks)
    if actor is not None:
        actor.lab.wait_listeners.append(lambda text: sinks.emit(Noted(clock.now(), "console", text, "warn")))

    # Observing
    def feed(obs: Observation) -> None:  # sources are created first, but emit only after the session starts
        session.feed(obs)

    def list_status_addresses(role: Role) -> dict[str, str]:
        if role is Role.TIDB:
            return {n: s.status_address for n, s in pipeline.cluster.sql_servers.items() if s.has_lease}
        stores = {n: s.pd for n, s in pipeline.cluster.stores.items() if s.pd is not None}
        # The address of a destroyed store may belong to its successor.
        return {n: pd.status_address for n, pd in stores.items() if not pd.is_destroyed}

    def list_suspects() -> set[str]:
        return {f.component for f in pipeline.detection.active_findings if f.component}

    sources = Sources(
        plan=resources.plan,
        clock=clock,
        emit=feed,
        leader=lambda: pipeline.cluster.leader,
        status_addresses=list_status_addresses,
        suspects=list_suspects,
    )
    if resources.actor is not None:
        resources.actor.lab.pd.deadlines = sources.deadlines
        resources.actor.is_probed = sources.is_probed
    sql_monitor = SqlMonitor(resources, sources, feed, sinks.emit)
    usage = UsageHistory()
    inspector = ComponentInspector(resources.plan.instances, pipeline, usage)

    # Acting
    def report_diagnosis(run: DiagnosisRun) -> None:
        sinks.emit(DiagnosisDone(clock.now(), run))

    diagnoser = Diagnoser(clock.now, changes.note_change, report_diagnosis)
    consistency = CheckController(resources, feed, sinks.emit)
    builtin_load = LoadController(resources, feed, sinks.emit)
    application = ApplicationController(resources, sources, changes, feed, sinks.emit, sql_monitor.check_credentials)
    load_tool = None
    if resources.load_command:
        load_tool = LoadToolController(resources, feed, application.wait_for_pd_endpoints)
    operations = Operations(
        resources=resources,
        tracker=tracker,
        diagnoser=diagnoser,
        consistency=consistency,
        builtin_load=builtin_load,
        load_tool=load_tool,
        emit=sinks.emit,
        changed=changes.note_change,
    )

    stuck_client = ClientRestarter(resources, operations, sinks.emit)
    sinks.add_sink(stuck_client)

    # Diagnosing
    def has_secret() -> bool:
        """Return whether hints about the fault must be hidden: with `--blind`, or while a secret fault is active."""
        return pipeline.detection.blind or operations.game_master.keeps_secret

    repositories = RepositoryFeed(resources, sinks.emit, has_secret)
    unsent_alerts = UnsentAlertFeed(resources, tickets.lab, sinks.emit, has_secret)
    cluster_history = ClusterHistory()
    tools = ModelTools(
        sources.pd,
        sources.directory,
        inspector.inspect_component,
        sql_monitor.inspect,
        get_cluster=lambda: pipeline.cluster,
        get_incident=lambda: policy.find_streaming_incident(),
        has_secret=has_secret,
        history=cluster_history,
    )
    recording = resources.recording
    prompts_subfolder = recording.path.stem if recording is not None else UNRECORDED_FOLDER
    policy: DiagnosisPolicy = DiagnosisPolicy(
        resources.settings,
        pipeline,
        diagnoser,
        inspector.inspect_component,
        prompts=get_state_dir() / PROMPTS_FOLDER / prompts_subfolder,
        run_tool=tools.run_tool,
        fetch_earlier_tickets=ticket_writer.describe_earlier_tickets,
        fetch_changes=repositories.list_changes_before,
        history=cluster_history,
        follows_incidents=resources.follows_incidents,
    )
    deciding_tests = DecidingTests(
        pipeline, sources.directory, inspector.inspect_component, changes.note_change, tasks.start
    )

    if recording is not None and resources.mode is Mode.LIVE:
        recording.keep_parts(
            lambda start, end: holds_evidence(
                start, end, pipeline.diagnosed, tracker.records, pipeline.cluster.consistency
            )
        )

    session: Session = Session(
        resources=resources,
        changes=changes,
        tasks=tasks,
        timeline=timeline,
        sinks=sinks,
        ticket_writer=ticket_writer,
        log=log,
        sources=sources,
        reading=ReadingSupervisor(resources, sources, feed),
        sql_monitor=sql_monitor,
        usage=usage,
        inspector=inspector,
        tracker=tracker,
        diagnoser=diagnoser,
        operations=operations,
        stuck_client=stuck_client,
        consistency=consistency,
        builtin_load=builtin_load,
        load_tool=load_tool,
        application=application,
        repositories=repositories,
        unsent_alerts=unsent_alerts,
        foreign_faults=ForeignFaultFeed(resources, sources.pd, changes),
        model_tools=tools,
        policy=policy,
        deciding_tests=deciding_tests,
        lookups=Lookups(
            resources.db,
            resources.mode.value,
            tickets,
            resources.settings,
            keeps_secret=lambda: operations.game_master.keeps_secret,
            start_task=tasks.start,
            read_logs=inspector.read_logs,
        ),
    )
    return session


def _connect_recording(resources: SessionResources, sinks: Sinks) -> None:
    """Record the injector's actions, and report a recording that is missing or fails."""
    record = resources.recording
    clock = resources.clock
    if record is not None:
        sinks.add_sink(RecordSink(record))
        record.failed = lambda why: sinks.emit(Noted(clock.now(), "console", why, "warn"))
    elif resources.no_record_reason:
        sinks.emit(Noted(0.0, "console", f"this session is not being recorded: {resources.no_record_reason}", "bad"))
