"""Starts the lab defined in `docker-compose.yaml`, and prepares it for fault injection."""

import asyncio
import contextlib
import shlex
from collections.abc import Mapping
from pathlib import Path

from console.cli.common import CommandError
from console.cli.options.cluster_options import build_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.running import close_session, start_session
from console.faults.lab import read_loop_time
from console.faults.safety.write_consent import Writer, request_consent
from console.faults.scratch.host import ProgressListener
from console.faults.scratch.readiness import REGIONS_PER_STORE, advance_layout
from console.faults.scratch.start_failure import describe_start_failure
from console.model.clients.ycsb_keys import find_split_keys
from console.model.component import Role, format_names
from console.model.exit_codes import ExitCode
from console.model.labs.lab_sizing import estimate_lab_memory, format_megabytes
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.lab_readiness import LabStage, LabWait, find_wait, list_idle_stores
from console.session.live import Session
from console.settings import get_state_dir
from console.tikv.key_encoding import encode_key
from console.tikv.pd_client import PdClient
from console.util.input import caps
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

from . import images, preflight
from .engine import Engine, EngineError
from .engine.compose import DEFAULT_PROJECT, ComposeError, build_profile_options, read_services, run_compose
from .engine.credentials import create_anonymous_config, find_helper_failure
from .engine.facts import SERVICE_LABEL
from .engine.project import ComposeProject, list_project_containers
from .lab import DockerLab

SQL_PROFILE = "tidb"
SQL_SERVICE = "tidb0"
RAW_SERVICE = "ycsb"
STORE_SERVICE = "tikv0"
STORES = 3
YCSB_RECORDS = 20_000  # `recordcount` in the Compose file
YCSB_PREFIX = "u:user"  # `table` in the Compose file, and the key prefix that every go-ycsb build has by default
LAYOUT_TIMEOUT_S = 60.0
TRAFFIC_TIMEOUT_S = 40.0  # Stores update their counters every 10s.
FIRST_SCRAPE_S = 10.0
POLL_S = 0.5
_CLIENT_STAGES = (LabStage.CLIENT, LabStage.LOADING, LabStage.WARM_UP)


def list_workload_boundaries() -> list[bytes]:
    """Return encoded region boundaries that divide go-ycsb's raw keys evenly."""
    keys = find_split_keys(YCSB_RECORDS, REGIONS_PER_STORE * STORES, YCSB_PREFIX, is_ordered=True)
    return [encode_key(key) for key in keys]


class _WorkloadError(Exception):
    """The go-ycsb image cannot run, for example because it was built for another architecture."""


class ComposeLab:
    """Implements `up`. `start` runs preflight checks, pulls images, starts containers and distributes regions."""

    def __init__(
        self, engine: Engine, project: str, *, profiles: tuple[str, ...], stall_s: float, emit: ProgressListener
    ) -> None:
        self._engine = engine
        self._project = project
        self._profiles = profiles
        self._stall_s = stall_s
        self._emit = emit
        self._has_sql = SQL_PROFILE in profiles
        self._has_ycsb = not self._has_sql
        self._store_image = ""
        self._project_option = "" if project == DEFAULT_PROJECT else f" --project {shlex.quote(project)}"
        self._cleanup_hint = f"`chaos-console down --volumes{self._project_option}` removes the lab"
        self._lab = DockerLab("up", ComposeProject(project, [engine]))

    async def start(self) -> None:
        """Start the lab, and wait until it is ready. Raises CommandError."""
        try:
            await self._refuse_mixed_data()
            variables = await self._prepare_engine()
            try:
                await self._start_containers(variables)
            except _WorkloadError as error:
                self._skip_ycsb(error)
                await self._start_containers(variables)
        except (ComposeError, EngineError) as error:
            raise CommandError(str(error), ExitCode.UNREACHABLE) from error
        finally:
            await self._lab.disconnect()

    async def _start_containers(self, variables: Mapping[str, str]) -> None:
        try:
            await self._create_containers(variables)
        except ComposeError as error:
            stopped = [each for each in await self._lab.list_instances() if each.state != "running"]
            if self._has_ycsb and [each.service for each in stopped] == [RAW_SERVICE]:
                raise _WorkloadError(error) from error
            if self._has_sql:
                await self._check_containers()  # Compose says only that a store is unhealthy.
            raise ComposeError(f"{error}; {self._cleanup_hint}") from error
        await self._check_containers()
        session = await start_session(build_options(ClusterArgs(project=self._project), read_only=True, record=False))
        try:
            await self._wait_until_healthy(session)
            if await self._spread_regions(self._lab.pd) and self._has_ycsb:
                await self._check_traffic(session)
        finally:
            await close_session(session, "the lab is up")

    def _skip_ycsb(self, error: Exception) -> None:
        self._has_ycsb = False
        self._emit(f"warning: continuing without go-ycsb: {clean_line(error, 400)}")
        self._emit("Press y in the dashboard to start the built-in workload, or set YCSB_IMAGE to another build")

    async def _refuse_mixed_data(self) -> None:
        rows = await list_project_containers(self._engine, self._project)
        services = {read_mapping(row.get("Labels")).get(SERVICE_LABEL) for row in rows}
        conflicting_service = RAW_SERVICE if self._has_sql else SQL_SERVICE
        if conflicting_service in services:
            client = "go-ycsb" if self._has_sql else "TiDB (`--profile tidb`)"
            remedy = f"run `chaos-console down{self._project_option}` first, which keeps its data"
            raise CommandError(
                f"the lab is running with {client}, and raw and SQL data must not mix; {remedy}", ExitCode.REFUSED
            )

    async def _prepare_engine(self) -> dict[str, str]:
        """Check the engine's memory, and pull or build missing images. Returns the variables for the Compose file."""
        default_limit = preflight.read_store_limit()
        services = await read_services(self._project, self._profiles)
        store = services[STORE_SERVICE]
        self._store_image = store.image
        budget = preflight.build_budget(await self._engine.read_info(), store.memory_bytes or default_limit)
        need_bytes = estimate_lab_memory(STORES, tidb=int(self._has_sql))
        try:
            if warning := preflight.check_memory(budget, need_bytes, store.image):
                self._emit(warning)
        except EngineError as error:
            raise CommandError(str(error), ExitCode.NOT_RUN) from error

        image_names = [service.image for name, service in services.items() if service.image and name != RAW_SERVICE]
        await images.pull_missing(self._engine, image_names, self._emit, self._stall_s)
        if self._has_ycsb:
            try:
                await images.pull_missing(self._engine, [services[RAW_SERVICE].image], self._emit, self._stall_s)
            except EngineError as error:
                self._skip_ycsb(error)
        await images.provide_helper(self._engine, self._emit, self._stall_s)
        return {
            "TIKV_MEMORY_USAGE_LIMIT": format_megabytes(budget.compute_usage_limit({})),
            "CONSOLE_DATA": str(get_state_dir()),
        }

    async def _create_containers(self, variables: Mapping[str, str]) -> None:
        arguments = [*build_profile_options(self._profiles), "up", "-d"]
        if self._profiles:  # a profile's configuration may be newer than its image
            arguments.append("--build")
        if not self._has_ycsb:
            arguments += ["--scale", f"{RAW_SERVICE}=0"]

        self._emit("Starting containers")
        # Compose pulls base images itself during a build, and fails if a credential helper fails.
        if self._profiles and (failure := await find_helper_failure()):
            self._emit(f"warning: building without a registry login because {failure}")
            with create_anonymous_config() as docker_config:
                await self._run_compose(arguments, variables, docker_config)
        else:
            await self._run_compose(arguments, variables, None)

    async def _run_compose(
        self, arguments: list[str], variables: Mapping[str, str], docker_config: Path | None
    ) -> None:
        shown_at = read_loop_time()
        async for line in run_compose(
            self._project,
            *arguments,
            variables=variables,
            has_sql=self._has_sql,
            ycsb_image="" if self._has_ycsb else self._store_image,  # Compose pulls it even for no containers.
            stall_s=self._stall_s,
            docker_config=docker_config,
        ):
            if read_loop_time() - shown_at >= images.PROGRESS_PERIOD_S:
                shown_at = read_loop_time()
                self._emit(clean_line(line.strip(), 200))

    async def _wait_until_healthy(self, session: Session) -> None:
        """Wait until the servers and the workload are ready. The timeout resets whenever the lab makes progress."""
        shown_wait: LabWait | None = None
        best_progress = (LabStage.PD_LEADER, 0)  # the furthest stage so far, and the counter within that stage
        shown_at = advanced_at = read_loop_time()
        while wait := find_wait(session.view().cluster):
            await self._check_containers()
            now = read_loop_time()
            progress = (wait.stage, wait.done)
            if progress > best_progress:
                best_progress = progress
                advanced_at = now

            is_new_stage = shown_wait is None or wait.stage is not shown_wait.stage
            is_update_due = wait != shown_wait and now - shown_at >= images.PROGRESS_PERIOD_S
            if is_new_stage or is_update_due:
                shown_wait = wait
                shown_at = now
                self._emit(wait.text)

            if now - advanced_at >= self._stall_s:
                message = f"the lab made no progress for {self._stall_s:g}s: {wait.text}"
                if wait.stage in _CLIENT_STAGES:
                    message += await self._quote_client(session)
                if wait.stage is LabStage.CLIENT and self._has_ycsb:
                    raise _WorkloadError(message)
                raise CommandError(f"{message}; {self._cleanup_hint}", ExitCode.NOT_RUN)
            await asyncio.sleep(POLL_S)

    async def _check_traffic(self, session: Session) -> None:
        """Raise an error unless the workload reaches every store, because a demo on an idle store shows nothing."""
        self._emit("Checking that requests reach every store")
        since = session.view().cluster.t
        while idle := list_idle_stores(cluster := session.view().cluster, since):
            if cluster.t >= FIRST_SCRAPE_S and not any(store.metrics for store in cluster.stores.values()):
                self._emit("warning: the stores serve no metrics, so it is unknown whether requests reach all of them")
                return
            if cluster.t - since >= TRAFFIC_TIMEOUT_S:
                message = f"the lab is running, but {format_names(idle)} reported almost no requests from go-ycsb"
                remedy = "run `up` again, or set YCSB_IMAGE to another build"
                raise CommandError(f"{message}, so a fault there would show nothing; {remedy}", ExitCode.NOT_RUN)
            await self._check_containers()
            await asyncio.sleep(POLL_S)

    async def _check_containers(self) -> None:
        """Raise an error if a server or the workload has exited. Nothing in the lab restarts automatically."""
        rows = await list_project_containers(self._engine, self._project)
        if all(row.get("State") != "exited" for row in rows):
            return
        exited = [c for c in await self._lab.list_instances() if c.state == "exited" and c.role is not Role.OTHER]
        if exited:
            culprit = max(exited, key=lambda container: (container.role is not Role.LOAD, container.oom))
            raise await self._explain_exit(culprit)

    async def _explain_exit(self, container: InstanceFacts) -> Exception:
        output = await self._engine.read_log_tail(container.id, caps.LAST_OUTPUT.most_items)
        failure = describe_start_failure(preflight.read_exit(container.service, container), [output])
        if container.service == RAW_SERVICE and self._has_ycsb:
            return _WorkloadError(failure)
        return CommandError(f"{failure}; {self._cleanup_hint}", ExitCode.NOT_RUN)

    async def _quote_client(self, session: Session) -> str:
        """Return an error message suffix that quotes the workload's output."""
        clients = (instance for instance in session.view().cluster.instances.values() if instance.role is Role.LOAD)
        client = next(clients)
        lines: list[str] = []
        with contextlib.suppress(PlatformError):
            lines = (await self._engine.read_log_tail(client.id, 50)).strip().splitlines()
        quoted_line = _find_last_panic_or_line(lines)
        return f"; last output: {clean_line(quoted_line, 200)}; set YCSB_IMAGE to use another go-ycsb build"

    async def _spread_regions(self, pd: PdClient) -> bool:
        """Spread the workload across all stores, and warn if that fails. Return False if it is not allowed."""
        self._emit("Distributing regions across the stores")
        consent = await request_consent(self._lab, await self._lab.list_instances(), Writer.SPLIT)
        if consent.refusal:
            self._emit(f"warning: regions were not split, so a store fault may not affect clients ({consent.refusal})")
            return False
        keys = [] if self._has_sql else list_workload_boundaries()
        # Otherwise PD merges the small regions again after an hour.
        response = await pd.request_any("POST", "/config", {"max-merge-region-size": 0})
        if response.ok:
            problem = await self._wait_for_layout(pd, keys)
        else:
            problem = response.failure
        if problem:
            self._emit(f"warning: leaders are not balanced, so a store fault may not affect clients ({problem})")
        return True

    async def _wait_for_layout(self, pd: PdClient, keys: list[bytes]) -> str | None:
        """Advance the region layout until it is complete. On timeout, return what is still pending."""
        deadline = read_loop_time() + min(self._stall_s, LAYOUT_TIMEOUT_S)
        while pending := await advance_layout(pd, keys):
            if read_loop_time() >= deadline:
                return pending
            await self._check_containers()
            await asyncio.sleep(POLL_S)
        return None


def _find_last_panic_or_line(lines: list[str]) -> str:
    for line in reversed(lines):
        if line.startswith("panic"):
            return line
    return lines[-1] if lines else "none"
