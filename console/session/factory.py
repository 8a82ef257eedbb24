"""Opens sessions: finds the cluster, the engine and the rights, or reports in one line why there is none."""

from __future__ import annotations

import asyncio
import contextlib
import getpass
import os
import platform
import uuid
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from console.boundary.shapes import read_mapping
from console.diagnose.pipeline import DiagnosisPipeline
from console.faults.actor import Actor
from console.faults.lab import Lab, build_tls
from console.faults.lab_control import Policy
from console.faults.watchdog import ensure_watchdog_running
from console.model.component import VOTING_ROLES, Role
from console.model.exit_codes import ExitCode
from console.model.fault import DETACHED_OWNER
from console.model.platform import PlatformError
from console.model.session_events import Noted
from console.model.view import Mode
from console.observe.clock import Clock
from console.observe.container_facts import ContainerFacts
from console.observe.plan import BuildSource, ContainerReader, Plan
from console.platforms.docker.engine import Engine, find_endpoints
from console.platforms.docker.engine.project import MEMBERS_MARK, ComposeProject
from console.platforms.docker.lab import DockerLab
from console.platforms.docker.source import DockerSource
from console.platforms.kubernetes.api.client import KubeApi
from console.platforms.kubernetes.api.config import load_access
from console.platforms.kubernetes.lab import KubeLab
from console.platforms.kubernetes.namespace import KUBE_SCHEME, KubePods
from console.platforms.kubernetes.source import PodSource
from console.settings import remove_cluster_settings
from console.storage import Database, StorageError
from console.storage.labs import EMBEDDED_PREFIX, close_ended_simulations, remember_lab
from console.storage.leases import CONSOLE_LEASE, has_living_holder
from console.storage.runs import list_needed_records
from console.tikv.address import join_address, split_address
from console.tikv.pd_client import PdClient, discover_members, parse_pd_url, use_fixed_members
from console.tikv.tls import TlsError

from .cluster_choice import build_choice_error, choose_cluster, list_clusters
from .cluster_search import OpenError, find_cluster, find_engines, find_kube_address
from .components import Components
from .flight_recorder import Recording
from .keeper import Keeper
from .live import Session
from .options import Options
from .record_retention import remove_old_records
from .wiring import build_session

if TYPE_CHECKING:
    from console.sim.server import SimAddresses

RECORD_FOLDER = "records"
SIMULATED_ENGINE = "Chaos Console simulated cluster"  # the platform name that `chaos-console sim` reports
SIMULATED_API = "-simulated"  # in the version that `chaos-console sim --kube` reports


async def open_session(options: Options) -> Session:
    """Return a session that is not yet started. Raises OpenError.

    If a cluster was named (`--live`, `--project`, `--docker-host`, `--pd`, DOCKER_HOST, a docker context), the session
    is for that cluster or an error is raised. A simulated cluster replaces it only if none was named and none was
    found; the session then says why.
    """
    if options.pd:
        return await _open_pd_only(options)
    if options.sim is True:
        return await _open_simulated(options, "")
    if address := find_kube_address(options):
        return await _open_kube(options, address)
    where = find_engines(options)
    named = bool(options.project) or options.sim is False or any(w.chosen for w in where)
    found = await find_cluster(options, where, named)
    if not isinstance(found, str):
        return await _open_live(options, *found)
    if named or not options.simulate:
        raise OpenError(found if named else f"{found}; use --sim for a simulated cluster")
    return await _open_simulated(options, found)


# -- live ------------------------------------------------------------------------------------------------------------


async def _open_live(options: Options, engines: Sequence[Engine], project: str) -> Session:
    try:
        lab = await _narrow_to_cluster(await DockerLab.create(engines, project, options.settings), options)
        versions = await asyncio.gather(*(e.read_version() for e in engines), return_exceptions=True)
        answers = [v for v in versions if not isinstance(v, BaseException)]
        if not answers and isinstance(versions[0], BaseException):
            raise versions[0]
        simulated = all(SIMULATED_ENGINE in str(answer.get("Platform")) for answer in answers)
    except PlatformError as error:
        raise OpenError(f"the Docker engine cannot be reached: {error}") from error
    except TlsError as error:
        raise OpenError(f"[tls]: {error}", ExitCode.USAGE) from error
    except OpenError:
        await asyncio.gather(*(e.close() for e in engines))
        raise
    mode = Mode.SIMULATED if simulated else Mode.LIVE
    source = partial(DockerSource, lab.compose)
    return await _open_with_lab(
        options, lab, mode, Clock(), lab.compose, source, watchdog=True, closers=(lab.compose.close,)
    )


async def _narrow_to_cluster(lab: DockerLab, options: Options) -> DockerLab:
    """Return the lab of the chosen cluster, if the project has several. Raises OpenError, PlatformError."""
    if not options.cluster and not await lab.compose.may_have_several_clusters():
        return lab
    try:
        containers = await lab.list_reachable()
        clusters = await list_clusters(lab, containers)
    finally:
        await lab.pd.close()
    if not clusters:
        if options.cluster and options.cluster not in (c.service for c in containers):
            raise OpenError(
                f"--cluster: the project {lab.project} has no component {options.cluster!r}", ExitCode.USAGE
            )
        return lab
    chosen = choose_cluster(clusters, lab.project, options.cluster)
    name = lab.project + MEMBERS_MARK + ",".join(member.service for member in chosen.members)
    narrowed = await DockerLab.create(lab.compose.engines.values(), name, options.settings)
    narrowed.compose.hidden = frozenset().union(*(c.components for c in clusters)) - chosen.components
    return narrowed


async def _require_one_cluster(lab: KubeLab, pods: Sequence[ContainerFacts]) -> None:
    """Raise OpenError if the pods belong to several clusters."""
    if len({p.project for p in pods if p.role is Role.PD}) < 2:
        return
    try:
        clusters = await list_clusters(lab, pods)
    finally:
        await lab.pd.close()
    if clusters:
        names = [cluster.members[0].project for cluster in clusters]
        raise build_choice_error(f"the namespace {lab.pods.namespace}", "--cluster", names)


async def _open_kube(options: Options, address: str) -> Session:
    """Open a session on a cluster in Kubernetes. Raises OpenError if it cannot be read, or has no pod of PD or TiKV."""
    try:
        pods = KubePods.find(address)
    except PlatformError as error:
        raise OpenError(str(error), ExitCode.USAGE) from error
    try:
        lab = KubeLab.create(pods, options.settings)
        found = await pods.list_containers()
        simulated = SIMULATED_API in str(read_mapping(await pods.api.ask("GET", "/version")).get("gitVersion"))
        if not any(c.role in VOTING_ROLES for c in found):
            of = f" of the cluster {pods.cluster!r}" if pods.cluster else ""
            raise OpenError(
                f"the namespace {pods.namespace!r} has no pod of PD or TiKV{of} (context {pods.api.access.context})"
            )
        await _require_one_cluster(lab, found)
    except PlatformError as error:
        await pods.close()
        raise OpenError(f"Kubernetes: {error}") from error
    except TlsError as error:
        await pods.close()
        raise OpenError(f"[tls]: {error}", ExitCode.USAGE) from error
    except OpenError:
        await pods.close()
        raise
    mode, source = Mode.SIMULATED if simulated else Mode.LIVE, partial(PodSource, pods)
    return await _open_with_lab(options, lab, mode, Clock(), pods, source, watchdog=True, closers=(pods.close,))


async def _open_with_lab(
    options: Options,
    lab: Lab,
    mode: Mode,
    clock: Clock,
    containers: ContainerReader,
    build_source: BuildSource,
    *,
    watchdog: bool,
    closers: tuple[Callable[[], Awaitable[None]], ...],
) -> Session:
    try:
        db = await Database.open_in(options.home, repair=not options.read_only)
    except StorageError as error:
        for closer in closers:
            await closer()
        raise OpenError(
            f"the journal cannot be opened, so nothing could be reverted after a crash: {error}", ExitCode.NOT_RUN
        ) from error
    with contextlib.suppress(StorageError):  # the session itself reports that nothing can be written, and goes on
        await close_ended_simulations(db)
        await remember_lab(db, lab.id, lab.address, lab.project)
    policy = Policy(
        who=describe_operator(),
        owner=DETACHED_OWNER if options.detached else f"console {uuid.uuid4().hex[:12]}",
        limit=options.settings.safety.limit,
        reverts_only_own=options.own,
        read_only="started with --read-only" if options.read_only else "",
        seed=options.seed,
    )

    async def ensure_watchdog() -> None:
        await ensure_watchdog_running(db, db.path, lab.address, lab.project, lab.id)

    actor = Actor(lab, db, policy, clock=clock.now, before_first=ensure_watchdog if watchdog else None)
    keeper = Keeper(actor, db)
    if not options.read_only and not options.detached:
        policy.read_only = await keeper.claim_lease()
        if policy.read_only and options.guest:
            policy.read_only, policy.owner = "", DETACHED_OWNER
    # A command that only looks, or injects and leaves, writes no record and no tickets: the open console has both.
    keeps_history = options.record and not policy.detached
    recording, unrecorded = None, ""
    if options.brief:
        with contextlib.suppress(StorageError):  # the session itself reports a database that cannot be read
            keeps_history = not await has_living_holder(db, lab.id, CONSOLE_LEASE)
    elif keeps_history:
        with contextlib.suppress(StorageError, OSError):  # the session itself reports a folder that cannot be written
            needed = await list_needed_records(db)
            await asyncio.to_thread(remove_old_records, options.home / RECORD_FOLDER, options.settings.record, needed)
        recording, unrecorded = _start_recording(options, mode, lab.project, clock)
    components = Components(
        mode=mode,
        project=lab.project,
        clock=clock,
        plan=Plan(
            containers=containers,
            build_source=build_source,
            poll_s=options.settings.observe.poll,
            tls=lab.pd.tls,
            is_proxied=isinstance(lab, KubeLab),
        ),
        settings=options.settings,
        pipeline=DiagnosisPipeline(blind=options.blind),
        actor=actor,
        keeper=keeper,
        recording=recording,
        no_record_reason=unrecorded,
        db=db,
        embedded=not watchdog,
        keeps_history=keeps_history,
        closers=(*closers, db.close),
    )
    return build_session(components)


def _start_recording(options: Options, mode: Mode, project: str, clock: Clock) -> tuple[Recording | None, str]:
    """Return the flight record, or why there is none although one was requested: a session also works without it."""
    if not options.record or options.brief:
        return None, ""
    stamp = _format_time(clock.started_wall)
    header = {"started_at": stamp, "cluster": {"project": project, "mode": mode.value}}
    try:
        return Recording(options.home / RECORD_FOLDER, project, header, megabytes=options.settings.record.megabytes), ""
    except OSError as error:
        return None, str(error)


def _format_time(wall: float) -> str:
    import datetime

    return datetime.datetime.fromtimestamp(wall, datetime.UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def describe_operator() -> str:
    """Return user, machine and process, for journal and audit log."""
    try:
        name = getpass.getuser()
    except (KeyError, OSError):
        name = str(os.getuid())
    return f"{name}@{platform.node()} pid {os.getpid()}"


# -- PD only ----------------------------------------------------------------------------------------------------------


async def _open_pd_only(options: Options) -> Session:
    """Open a session that observes by PD alone. One member lists the others. Raises OpenError for a bad address."""
    try:
        urls = [parse_pd_url(text) for text in options.pd]
        tls = build_tls(options.settings)
    except (ValueError, TlsError) as error:
        raise OpenError(f"--pd: {error}", ExitCode.USAGE) from error
    clock, client = Clock(), PdClient(use_fixed_members({}), tls=tls)
    try:
        members = await discover_members(client, urls)
    except ValueError as error:
        raise OpenError(f"--pd: {error}", ExitCode.USAGE) from error
    finally:
        await client.close()
    recording, unrecorded = _start_recording(options, Mode.LIVE, "pd", clock)
    components = Components(
        mode=Mode.LIVE,
        project=", ".join(join_address(*split_address(u)) for u in urls),
        clock=clock,
        plan=Plan(pd=members, poll_s=options.settings.observe.poll, tls=tls),
        settings=options.settings,
        pipeline=DiagnosisPipeline(blind=options.blind),
        no_actor_reason="only PD is known (--pd), and faults need a Docker engine",
        recording=recording,
        no_record_reason=unrecorded,
    )
    return build_session(components)


# -- simulated ---------------------------------------------------------------------------------------------------------


def _build_simulated_lab(lab_id: str, addresses: SimAddresses) -> tuple[Lab, ComposeProject | KubePods, BuildSource]:
    if addresses.kubeconfig:
        pods = KubePods(KubeApi(load_access(files=[Path(addresses.kubeconfig)])), addresses.project)
        return KubeLab(lab_id, pods), pods, partial(PodSource, pods)
    compose = ComposeProject(addresses.project, map(Engine, find_endpoints(addresses.docker_host)))
    return DockerLab(lab_id, compose), compose, partial(DockerSource, compose)


async def _open_simulated(options: Options, why: str) -> Session:
    from console.sim.server import SimServer

    seed, kube = options.seed if options.seed is not None else 1, (options.docker_host or "").startswith(KUBE_SCHEME)
    server = SimServer(seed=seed, speed=options.speed, engine="27.5", kube=kube)
    addresses = await asyncio.to_thread(server.start)
    lab_id = f"{EMBEDDED_PREFIX}{uuid.uuid4().hex[:12]}/{addresses.project}"
    lab, containers, source = _build_simulated_lab(lab_id, addresses)
    simulated_options = replace(
        options, settings=remove_cluster_settings(options.settings)
    )  # it has its own ports, without TLS

    async def stop_server() -> None:
        await asyncio.to_thread(server.close)

    session = await _open_with_lab(
        simulated_options,
        lab,
        Mode.SIMULATED,
        Clock(options.speed),
        containers,
        source,
        watchdog=False,
        closers=(containers.close, stop_server),
    )
    if why:
        session.why_simulated = why
        session.tell(Noted(0.0, "simulated", f"using a simulated cluster: {why}", "warn"))
    for line in addresses.format_client_lines():
        session.tell(Noted(0.0, "simulated", line))
    return session
