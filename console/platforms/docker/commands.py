"""The `up`, `down` and `nettools` commands, which manage the bundled Compose lab and the fault helper image."""

import shlex
from collections.abc import Awaitable, Callable

import click

from console.cli.common import CommandError, load_config_file
from console.cli.options.quantities import Seconds
from console.cli.options.scratch import (
    LabArgs,
    build_progress_printer,
    lab_options,
    lab_size_options,
    remove_scratch_labs,
    start_kept_lab,
)
from console.cli.running import run_async
from console.faults.scratch.record import NAME_PATTERN
from console.model.exit_codes import ExitCode
from console.model.scratch import ScratchSpec
from console.monitor.observe.instance_facts import DATA_LABEL
from console.session.crash_recovery.offline_revert import close_removed_lab, revert_labs
from console.storage import StorageError
from console.util.safe_output import clean_line
from console.util.structs import replace

from .compose_lab import SQL_PROFILE, ComposeLab
from .engine import Engine, EngineError, find_endpoint
from .engine.compose import DEFAULT_PROJECT, STALL_TIMEOUT_S, ComposeError, build_profile_options, run_compose
from .engine.project import list_project_containers
from .faults.helper import HELPER_IMAGE
from .images import build_helper

COMPOSE_PROFILES = ("observability", SQL_PROFILE)  # all profiles in the bundled Compose file
ENGINE_DEADLINE_S = 20.0  # generous, so that a busy engine is not reported as missing
MAX_LISTED_CONTAINERS = 3  # in the error about containers that `down` left behind


@click.command()
@click.option("--project", default="chaos-console", show_default=True, help="Compose project name.")
@click.option("--profile", multiple=True, metavar="NAME", help="observability, or tidb (TiDB instead of go-ycsb).")
@click.option("--timeout", type=Seconds(10, 1800), default=240.0, help="Seconds to wait without progress.")
@click.option("--scratch", is_flag=True, help="Start a disposable lab, configured by the options below.")
@lab_options
@lab_size_options
def up(project: str, profile: tuple[str, ...], timeout: float, scratch: bool, lab_args: LabArgs) -> int:
    """Start the lab and wait until it is ready.

    To change a running scratch lab's proxy, repeat its command with --set proxy.health-check=http or tcp. Only HAProxy
    restarts.

    \b
    Examples:
      chaos-console up
      chaos-console up --scratch --programs ~/tikv/bin --stores 4
      chaos-console up --scratch --tidb 2 --zones 3
      chaos-console up --scratch --set tikv0:raftstore.raft-election-timeout-ticks=60 --set pd:lease=3
      chaos-console up --scratch --config tikv.toml --pd-config pd.toml
    """
    if scratch:
        if profile or project != DEFAULT_PROJECT:
            raise CommandError("--scratch cannot be combined with --profile or --project", ExitCode.USAGE)
        request = lab_args.build_request(ScratchSpec())
        return run_async(start_kept_lab(request, timeout))
    if lab_args.is_given:
        options = "--stores, --tidb, --zones, --version, --set, --config, --pd-config, --programs and --docker"
        raise CommandError(f"{options} require --scratch", ExitCode.USAGE)
    return run_async(_start_lab(project, profile, timeout))


async def _start_lab(project: str, profiles: tuple[str, ...], timeout_s: float) -> int:
    async def start(engine: Engine) -> None:
        await engine.read_version()
        await ComposeLab(engine, project, profiles=profiles, stall_s=timeout_s, emit=build_progress_printer()).start()

    await _request_engine(start)
    click.echo("The lab is ready. Open it with `chaos-console`, or run `chaos-console demo`.")
    return ExitCode.OK


async def _request_engine[T](send_request: Callable[[Engine], Awaitable[T]]) -> T:
    """Run a request against the default engine, and raise a one-line CommandError if it fails.

    This is clearer than the error that Compose prints for an unavailable engine.
    """
    try:
        endpoint = find_endpoint()
        engine = Engine(replace(endpoint, deadline_s=max(endpoint.deadline_s, ENGINE_DEADLINE_S)))
        try:
            return await send_request(engine)
        finally:
            await engine.close()
    except EngineError as error:
        raise CommandError(f"no Docker engine is available: {error}", ExitCode.UNREACHABLE) from error


@click.command()
@click.option("--project", help=f"Compose project name; {DEFAULT_PROJECT} unless a scratch lab is up.")
@click.option("--volumes", is_flag=True, help="Also remove data. Scratch lab data is always removed.")
def down(project: str | None, volumes: bool) -> int:
    """Revert active faults, then stop and remove the lab."""
    if load_config_file().safety.read_only:
        raise CommandError(
            "READ_ONLY: cannot remove a lab: safety.read_only is set in the config file", ExitCode.REFUSED
        )
    may_be_scratch = project is None or NAME_PATTERN.fullmatch(project) is not None
    if may_be_scratch and run_async(remove_scratch_labs(project)):
        return ExitCode.OK
    return run_async(_remove_lab(project or DEFAULT_PROJECT, volumes))


async def _remove_lab(project: str, volumes: bool) -> int:
    await _request_engine(lambda engine: engine.read_version())
    if project != DEFAULT_PROJECT:
        await _require_own_project(project, volumes)
    await _revert_all(project)

    profile_options = build_profile_options(COMPOSE_PROFILES)  # Compose skips unlisted profiles
    down_arguments = ["down", "-v"] if volumes else ["down"]
    try:
        async for line in run_compose(project, *profile_options, *down_arguments):
            click.echo(f"  {clean_line(line, 200)}")
    except ComposeError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE) from error

    exit_code = await _close_injections(project, volumes)
    if remaining := await _list_remaining_containers(project):
        names = ", ".join(remaining[:MAX_LISTED_CONTAINERS])
        if len(remaining) > MAX_LISTED_CONTAINERS:
            names += f" and {len(remaining) - MAX_LISTED_CONTAINERS} more"
        raise CommandError(
            f"{names} of project {clean_line(project, 80)} do not belong to the bundled lab and "
            "remain: remove them with the Compose file that created them",
            exit_code or ExitCode.NOT_RUN,
        )
    return exit_code


async def _require_own_project(project: str, volumes: bool) -> None:
    """Refuse a project that `up` did not start, because Compose matches services and volumes only by name."""
    rows = await _request_engine(lambda engine: list_project_containers(engine, project))
    name = clean_line(project, 80)
    if rows and not any(DATA_LABEL in (row.get("Labels") or {}) for row in rows):
        reason = (
            f"project {name} was not started by `chaos-console up`; remove it with the Compose file that created it"
        )
        raise CommandError(f"NOT_ALLOWED: {reason}", ExitCode.REFUSED)
    if volumes and not rows and (names := await _request_engine(lambda engine: engine.list_volumes(project))):
        command = clean_line(shlex.join(["docker", "volume", "rm", *names]))
        reason = (
            f"project {name} has no containers that show whose volumes these are; if they are yours, run `{command}`"
        )
        raise CommandError(f"NOT_ALLOWED: {reason}", ExitCode.REFUSED)


async def _list_remaining_containers(project: str) -> list[str]:
    """List the project's containers that the bundled Compose file does not define. Raises CommandError."""
    names = []
    for row in await _request_engine(lambda engine: list_project_containers(engine, project)):
        row_names = row.get("Names") or ["?"]
        names.append(clean_line(str(row_names[0]).lstrip("/"), 100))
    return sorted(names)


async def _close_injections(project: str, volumes: bool) -> int:
    """Close the journal entries of faults that ended with the lab, and return an exit code.

    A warning is printed for each fault that persists in the lab's volumes.
    """
    try:
        leftovers = await close_removed_lab(project, with_data=volumes)
    except (StorageError, EngineError) as error:
        raise CommandError(
            f"the lab was removed, but the journal was not updated: {error}", ExitCode.NOT_RUN
        ) from error
    for injection in leftovers:
        remedy = "remains in the data on its volumes; run `chaos-console up`, then `chaos-console revert`"
        click.echo(f"chaos-console: {injection.kind} on {clean_line(injection.component, 100)} {remedy}", err=True)
    return ExitCode.ROLLBACK if leftovers else ExitCode.OK


async def _revert_all(project: str) -> None:
    """Revert all faults. Failures are reported but do not stop `down`."""
    try:
        result = await revert_labs(None, project=project, disarm=False, reason="the lab is being removed")
    except StorageError as error:
        click.echo(f"chaos-console: {clean_line(error, 600)}", err=True)
        return
    for revert in result.results:
        click.echo(f"  {revert.kind} on {revert.component}: {revert.outcome.value}")
    for reason in (*result.failed, *result.unreachable, *result.write_errors):
        click.echo(f"chaos-console: {clean_line(reason, 600)}", err=True)


@click.command()
@click.option("--docker-host", metavar="URL", help="Docker engine to build on (default: the one `docker` uses).")
def nettools(docker_host: str | None) -> int:
    """Build the fault helper image (a few megabytes; the base image must be present or pullable)."""
    return run_async(_build_image(docker_host))


async def _build_image(host: str | None) -> int:
    try:
        engine = Engine(find_endpoint(host))
    except EngineError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE) from error
    try:
        await engine.read_version()
        await build_helper(engine, build_progress_printer(), STALL_TIMEOUT_S)
    except EngineError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE if error.retryable else ExitCode.NOT_RUN) from error
    finally:
        await engine.close()
    click.echo(f"{HELPER_IMAGE} is on {engine.where.url}")
    return ExitCode.OK
