"""Opens sessions by locating the cluster, its platform and its permissions."""

import asyncio
import contextlib
import datetime
import time
import uuid
from collections.abc import Awaitable, Callable

from console.faults.actor import Actor
from console.faults.lab import Lab, build_tls
from console.model.exit_codes import ExitCode
from console.model.fault import DETACHED_OWNER
from console.model.platform import (
    KUBE_SCHEME,
    OpenError,
)
from console.model.session.session_events import Noted
from console.model.view import SIMULATED_SOURCE, Mode
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.clock import Clock
from console.monitor.observe.plan import Plan
from console.monitor.observe.supervised_source import HEALTH_REPEAT_S
from console.storage import Database, StorageError
from console.storage.labs import EMBEDDED_PREFIX
from console.storage.leases import CONSOLE_LEASE, has_living_holder
from console.storage.runs import store_start
from console.storage.session_logs import remove_simulated_logs
from console.tikv.address import join_address, split_address
from console.tikv.pd_client import PdClient, discover_members, parse_pd_url, use_fixed_members
from console.tikv.tls import TlsError
from console.util.structs import replace
from console.util.virtual_time import is_virtual_time
lazy from console.sim.physics.world import World
lazy from console.sim.server import SimServer

from .crash_recovery.lab_supervisor import LabSupervisor, LeaseHeldError
from .history.flight_recorder import Recording
from .history.retention import DAY_S, RECORD_FOLDER, read_record_uses, remove_old_records
from .lab_opening import NoDefaultClusterError, choose_platform, find_wanted_lab, open_actor
from .live import Session
from .options import Options
from .resources import SessionResources
from .wiring import build_session
lazy from .simulation.cluster import adapt_settings, build_cluster_spec, connect_world, list_simulator_options
lazy from .simulation.in_process import run_clients_in_process
lazy from .simulation.virtual import SETTLE_S, attach_world, build_world_lab, keep_advancing


async def open_session(options: Options, report_wait: Callable[[str], None] | None = None) -> Session:
    """Create a session without starting it. Raises OpenError.

    If a cluster was specified (`--live`, `--project`, `--docker-host`, `--pd`, DOCKER_HOST, DOCKER_CONTEXT or a remote
    context), that cluster is used or an error is raised. Otherwise, a running scratch lab is preferred. The simulator
    is the fallback only if no cluster was specified or found, and the session then reports why.
    """
    if options.pd:
        return await _open_pd_only(options)
    if options.sim is True:  # the user asked for the simulator
        return await (_open_in_virtual_time(options) if is_virtual_time() else _open_simulated(options, ""))
    try:
        lab = await find_wanted_lab(options, report_wait)
    except NoDefaultClusterError as error:
        if not options.simulate:  # this command does not fall back to the simulator
            raise
        return await _open_simulated(options, error.why)
    return await open_on_lab(options, lab, Clock())


async def open_on_lab(
    options: Options, lab: Lab, clock: Clock, *more_closers: Callable[[], Awaitable[None]]
) -> Session:
    """Create a session for a lab. The session disconnects the lab when it closes. Raises OpenError."""
    mode = Mode.SIMULATED if lab.is_simulated else Mode.LIVE
    closers = (lab.disconnect, *more_closers)
    try:
        actor = await open_actor(options, lab, clock)
    except OpenError:
        for closer in closers:
            await closer()
        raise
    db = actor.db
    supervisor = LabSupervisor(actor, db)
    if not options.read_only and not options.detached:
        await _claim_lease(supervisor, actor, is_guest=options.guest)

    keeps_history = await _should_keep_history(options, actor, lab)
    recording = None
    no_record_reason = ""
    if keeps_history and not options.brief:
        await _prune_recordings(options, db)
        recording, no_record_reason = _start_recording(options, mode, lab.project, clock)

    history_db = await db.open_again()  # A long search or report must not hold up the journal's connection.
    resources = SessionResources(
        mode=mode,
        project=lab.project,
        clock=clock,
        plan=Plan(instances=lab, poll_s=options.settings.observe.poll, tls=lab.pd.tls),
        settings=options.settings,
        pipeline=DiagnosisPipeline(blind=options.blind),
        actor=actor,
        supervisor=supervisor,
        recording=recording,
        no_record_reason=no_record_reason,
        db=history_db,
        embedded=lab.is_embedded,
        keeps_history=keeps_history,
        is_short=options.is_short,  # the command exits soon
        is_inject_command=options.is_inject_command,
        monitors_sql=options.monitors_sql or not options.own,
        home=options.home,
        should_retry_login=options.should_retry_login,
        follows_incidents=options.follows_incidents,
        load_command=options.load_command,
        closers=(*closers, history_db.close, db.close),
    )
    session = _build_with_application(resources, options)
    if notice := lab.describe_start():
        session.emit(Noted(0.0, "cluster", notice, "warn"))
    return session


async def _claim_lease(supervisor: LabSupervisor, actor: Actor, *, is_guest: bool) -> None:
    """Acquire the lab lease, which only one console can hold at a time.

    If another console holds it, this session becomes read-only. With `is_guest`, it can still inject faults, but they
    are detached: they outlive this process, and the watchdog reverts them.
    """
    try:
        await supervisor.claim_lease()
    except LeaseHeldError as error:
        if is_guest:
            actor.policy = replace(actor.policy, owner=DETACHED_OWNER)
        else:
            actor.lease_conflict = str(error)


async def _should_keep_history(options: Options, actor: Actor, lab: Lab) -> bool:
    """Return whether the session writes tickets.

    A short-lived command (`options.brief`) writes them only if no running console holds the lab lease. Any other
    session writes them if recording is enabled, unless its faults are detached, which means that they outlive it.
    """
    if options.brief:
        with contextlib.suppress(StorageError):  # the session reports an unreadable database later
            return not await has_living_holder(actor.db, lab.id, CONSOLE_LEASE)
    return options.record and not actor.policy.detached


async def _prune_recordings(options: Options, db: Database) -> None:
    with contextlib.suppress(StorageError):  # A full disk must not prevent the deletion.
        await store_start(db)
    with contextlib.suppress(StorageError, OSError):  # the session reports an unwritable directory later
        uses = await read_record_uses(db)
        await asyncio.to_thread(remove_old_records, options.home / RECORD_FOLDER, options.settings.record, uses)
        before = time.time() - options.settings.record.days * DAY_S
        await asyncio.to_thread(remove_simulated_logs, options.home, before)


def _build_with_application(resources: SessionResources, options: Options) -> Session:
    """Build the session with the user's app.

    App probes write data, so an app that comes from the settings is skipped if the session is read-only, or if the
    cluster is simulated and the app is not.
    """
    application = options.application
    unused_reason = ""
    if application is not None and options.is_application_default:
        if resources.read_only:
            unused_reason = "this console is read-only"
        elif resources.mode is Mode.SIMULATED and not application.is_simulated:
            unused_reason = "this cluster is simulated"
    resources.application = None if unused_reason else application
    session = build_session(resources)
    if unused_reason:
        session.emit(Noted(0.0, "app", f"skipping the configured app: {unused_reason}", "warn"))
    return session


def _start_recording(options: Options, mode: Mode, project: str, clock: Clock) -> tuple[Recording | None, str]:
    """Start a recording if one was requested. Return it, or None and the error, which is not fatal."""
    if not options.record or options.brief:
        return None, ""
    stamp = _format_record_start(clock.started_wall)
    header = {"started_at": stamp, "cluster": {"project": project, "mode": mode.value}}
    try:
        return Recording(options.home / RECORD_FOLDER, project, header, megabytes=options.settings.record.megabytes), ""
    except OSError as error:
        return None, str(error)


def _format_record_start(wall: float) -> str:
    return datetime.datetime.fromtimestamp(wall, datetime.UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


# -- PD only ----------------------------------------------------------------------------------------------------------


async def _open_pd_only(options: Options) -> Session:
    """Open a session that observes only PD, discovering the other members. Raises OpenError for a bad address."""
    try:
        urls = [parse_pd_url(text) for text in options.pd]
        tls = build_tls(options.settings)
    except (ValueError, TlsError) as error:
        raise OpenError(f"--pd: {error}", ExitCode.USAGE) from error
    clock = Clock()
    client = PdClient(use_fixed_members({}), tls=tls)
    try:
        members = await discover_members(client, urls)
    except ValueError as error:
        raise OpenError(f"--pd: {error}", ExitCode.USAGE) from error
    finally:
        await client.close()
    recording, no_record_reason = _start_recording(options, Mode.LIVE, "pd", clock)
    resources = SessionResources(
        mode=Mode.LIVE,
        project=", ".join(join_address(*split_address(u)) for u in urls),
        clock=clock,
        plan=Plan(pd=members, poll_s=options.settings.observe.poll, tls=tls),
        settings=options.settings,
        pipeline=DiagnosisPipeline(blind=options.blind),
        no_actor_reason="--pd only observes; faults require a platform: Docker, --kube, --local or --tiup",
        recording=recording,
        no_record_reason=no_record_reason,
        is_short=options.is_short,
        home=options.home,
        should_retry_login=options.should_retry_login,
        follows_incidents=options.follows_incidents,
    )
    return _build_with_application(resources, options)


# -- simulated ---------------------------------------------------------------------------------------------------------


async def _open_in_virtual_time(options: Options) -> Session:
    # A whole number of seconds keeps the rounding of timestamps, and so the result, independent of the start time.
    spec = replace(build_cluster_spec(options), epoch=int(time.time()) - SETTLE_S)
    lab = build_world_lab(World(spec), is_stored=True)
    options = replace(options, seed=spec.seed, settings=adapt_settings(options.settings, spec))
    if options.settings.diagnose.auto == "model":  # A real request would time out immediately.
        options.settings.diagnose = replace(options.settings.diagnose, auto="rules")
    session = await open_on_lab(options, lab, lab.clock)
    session.resources.is_virtual = True
    session.resources.simulator_options = list_simulator_options(options)
    attach_world(session, lab)
    session.start_task("world", keep_advancing(lab))
    await asyncio.sleep(HEALTH_REPEAT_S)  # By then, every simulated source has reported.
    return session


async def _open_simulated(options: Options, fallback_reason: str) -> Session:
    platform = choose_platform(options.wanted_address)
    spec = build_cluster_spec(options)
    kube = options.address.startswith(KUBE_SCHEME)
    server = SimServer(
        seed=spec.seed,
        speed=options.speed,
        engine="27.5",
        kube=kube,
        stores=spec.stores,
        zones=spec.zones,
        tidb=spec.tidb,
        has_http_health_check=spec.has_http_health_check,
        raft=spec.raft,
        pd=spec.pd,
    )
    addresses = await asyncio.to_thread(server.start)
    address = addresses.kubeconfig or addresses.docker_host
    lab_id = f"{EMBEDDED_PREFIX}{uuid.uuid4().hex[:12]}/{addresses.project}"

    async def stop_server() -> None:
        await asyncio.to_thread(server.close)

    async def call_world(action: Callable[[World], None]) -> None:
        await asyncio.to_thread(server.call, action)

    try:
        lab = platform.open_simulated(lab_id, address, addresses.project)
    except OpenError:
        await stop_server()
        raise
    lab.is_simulated = True
    lab.is_embedded = True
    lab.simulated_at = address
    settings = adapt_settings(options.settings, spec)
    session = await open_on_lab(replace(options, settings=settings), lab, Clock(options.speed), stop_server)
    session.resources.simulator_options = list_simulator_options(options)
    connect_world(session.resources, call_world, server.run_in_world)
    if spec.tidb:
        run_clients_in_process(session.resources)
    if fallback_reason:
        session.why_simulated = fallback_reason
        session.emit(Noted(0.0, SIMULATED_SOURCE, f"using a simulated cluster: {fallback_reason}"))
    for line in addresses.format_client_lines():
        session.emit(Noted(0.0, SIMULATED_SOURCE, line))
    return session
