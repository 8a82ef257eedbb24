"""Shared helpers for commands: cluster options, sessions, output formatting, database access and errors."""

import asyncio
import json
import math
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import click
lazy from rich.cells import cell_len

from console.model.exit_codes import ExitCode
from console.model.platform import ClusterOption, OpenError, list_platform_names, load_traits
from console.settings import Settings, SettingsError, get_state_dir, load_settings
from console.util.formatting import describe_not_found
from console.util.installation import RESTART_MESSAGE, SOURCE_CHECK_PERIOD_S, has_source_changed, preload_modules
from console.util.output_queue import queue_output, wait_for_output
from console.util.own_process import calculate_beat_delay, list_termination_signals, pause_garbage_collection
from console.util.quantity import parse_quantity
from console.util.safe_output import clean_line, clean_structure
from console.util.thread_pool import install_thread_pool
from console.util.virtual_time import run_in_virtual_time
lazy from console.model.checks import CheckStatus, check_rollback
lazy from console.session.live import Session
lazy from console.session.options import SIMULATED_SQL_ZONES, SIMULATED_STORES, Options
lazy from console.storage import Database, StorageError
lazy from console.storage.database import open_database
lazy from console.ui.results.result_text import preload_rendering

from .missing_config import mark_config_reported, warn_about_missing_config
from .options.option_groups import (
    DEFAULT_CLUSTER,
    Callback,
    ClusterArgs,
    PlatformValue,
    add_options,
    collect_options,
    group_options,
)
from .output.help_text import WholeNumber, describe_range
from .output.progress import show_progress
from .output.standard_streams import get_exit_decision, set_exit_code

MAX_SIMULATED_STORES = 100  # The simulator shares a process with the UI.
MAX_SIMULATED_ZONES = 9
MAX_TIDB_SERVERS = 9
read_only_option = click.option("--read-only", is_flag=True, help="Refuse all injections (exit 3).")


class CommandError(click.ClickException):
    """A command failure, reported as one line on stderr and an exit code."""

    def __init__(self, message: str, code: int) -> None:
        super().__init__(message)
        self.code = code

    @property
    def exit_code(self) -> int:  # type: ignore[override] # click reads it from the instance
        return self.code


class Number(click.FloatRange):
    """A finite number within a range. `nan` is rejected explicitly because it passes range comparisons."""

    name = "number"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        number = super().convert(value, param, ctx)
        if not math.isfinite(number):
            self.fail(f"{value!r} is not a finite number.", param, ctx)
        return number

    def _describe_range(self) -> str:
        return describe_range(self.min, self.max)


class Seconds(Number):
    """A duration within a range, such as `30`, `30s` or `5m`."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Convert the duration to seconds, or fail with a usage error."""
        try:
            seconds = parse_quantity(value, "s") if isinstance(value, str) else value
        except ValueError as error:
            self.fail(f"{error}.", param, ctx)
        return super().convert(seconds, param, ctx)


class ClusterCommand(click.Command):
    """A command that stops options with an optional value, such as `--kube`, from consuming a required argument."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse `--kube partition tikv1` as `--kube= partition tikv1` if a required argument would be missing."""
        flag = _find_optional_value_flag(args)
        if flag is not None:
            flag_index = args.index(flag)
            before = args[:flag_index]
            after = args[flag_index + 1 :]
            has_value = bool(after) and not after[0].startswith("-")
            if has_value and self._lacks_required_argument(ctx, args):
                args = [*before, f"{flag}=", *after]
        return super().parse_args(ctx, args)

    def _lacks_required_argument(self, ctx: click.Context, args: list[str]) -> bool:
        values, _, _ = self.make_parser(ctx).parse_args(list(args))
        for param in self.params:
            if isinstance(param, click.Argument) and param.required:
                value = values.get(param.name or "")
                if not isinstance(value, (str, tuple)) or not value:  # A missing argument can be a sentinel object.
                    return True
        return False


def _find_optional_value_flag(args: Sequence[str]) -> str | None:
    """Return a platform option in `args` whose value is optional, such as `--kube`, or None."""
    for option in reversed(list_platform_options()):
        if option.is_value_optional and option.flag in args:
            return option.flag
    return None


address_option = click.option(
    "--docker-host",
    "--address",
    "docker_host",
    metavar="URL",
    help="Docker engine address.",
)


def list_platform_options(*platforms: str) -> list[ClusterOption]:
    """Return the cluster selection options of these platforms, or of all platforms by default."""
    options: list[ClusterOption] = []
    for name in platforms or list_platform_names():
        options += load_traits(name).options
    return options


def platform_options[F: Callable[..., Any]](*platforms: str) -> Callable[[F], F]:
    """Return a decorator that adds the options of these platforms, or of all platforms by default."""

    def decorate(command: F) -> F:
        for option in reversed(list_platform_options(*platforms)):
            details: dict[str, Any] = {"metavar": option.metavar, "help": option.help, "multiple": option.is_repeatable}
            if option.is_value_optional:
                details |= {"is_flag": False, "flag_value": ""}
            command = click.option(option.flag, option.name, **details)(command)
        return command

    return decorate


def build_platform_address(**values: PlatformValue | bool) -> str:
    """Return the address specified by platform-specific options, or an empty string if there are none.

    Raises CommandError if the options conflict.

    Args:
        values: The values of all cluster selection options.
    """
    given_options = {name: value for name, value in values.items() if value not in (None, (), False)}
    try:
        for name in reversed(list_platform_names()):  # The default platform is tried last.
            if address := load_traits(name).build_address(given_options):
                return address
    except OpenError as error:
        raise CommandError(str(error), error.code) from error
    return ""


def group_cluster_options(command: Callback) -> Callback:
    """Pass whichever cluster options a command has as `cluster_args`."""
    # click passes one keyword argument per option, and two wrappers bundle them. The outer one, applied second, moves
    # the platform-specific options into a `platform` dict. The inner one moves that and the rest into `cluster_args`.
    command = group_options("cluster_args", ClusterArgs)(command)
    return collect_options("platform", [option.name for option in list_platform_options()], dict)(command)


def cluster_options(command: Callback) -> Callback:
    """Add the options that select and observe a cluster. The command receives them as `cluster_args`."""
    command = group_cluster_options(command)
    options = (
        click.option("--project", metavar="NAME", help="Docker Compose project of the cluster."),
        click.option(
            "--pd",
            "pd",
            metavar="URL[,URL]",
            help="Observe through these PD addresses only. Disables fault injection.",
        ),
        address_option,
        platform_options(),
        click.option("--sql", metavar="HOST:PORT", help="SQL endpoint that clients use, such as a load balancer."),
        click.option("--sim/--live", "sim", default=None, help="Use a simulated cluster, or require a live one."),
        click.option(
            "--seed",
            type=WholeNumber(0, 2**31),
            metavar="N",
            help="Seed for the simulation and random targets.",
        ),
        click.option(
            "--speed",
            type=Number(0.1, 100),
            help="Simulation speed multiplier. Without it, cluster and app tests run at full speed.",
        ),
        click.option(
            "--stores",
            type=WholeNumber(3, MAX_SIMULATED_STORES),
            metavar="N",
            help="Number of stores, for --sim or a new scratch lab.",
        ),
        click.option(
            "--zones",
            type=WholeNumber(1, MAX_SIMULATED_ZONES),
            metavar="N",
            help="Number of zones, for --sim or a new scratch lab.",
        ),
        click.option(
            "--tidb",
            type=WholeNumber(0, MAX_TIDB_SERVERS),
            metavar="N",
            help="Number of TiDB servers, for --sim or a new scratch lab.",
        ),
        click.option(
            "--blind",
            is_flag=True,
            help="Diagnose without platform events, except server state and exit codes.",
        ),
    )
    return add_options(command, options)


def read_simulated_size(
    *, sim: bool | None, stores: int | None, zones: int | None, tidb: int | None = None
) -> tuple[int, int]:
    """Return the number of stores and zones to simulate. Raises CommandError."""
    for option, count in (("--stores", stores), ("--zones", zones), ("--tidb", tidb)):
        if count and not sim:
            raise CommandError(f"{option} requires --sim", ExitCode.USAGE)
    zones = zones or (SIMULATED_SQL_ZONES if tidb else 0)
    stores = stores or max(SIMULATED_STORES, zones)
    if zones > stores:
        raise CommandError(f"--zones {zones} requires at least {zones} stores, got {stores}", ExitCode.USAGE)
    return stores, zones


def build_options(
    args: ClusterArgs = DEFAULT_CLUSTER,
    *,
    simulate: bool = False,
    read_only: bool = False,
    detached: bool = False,
    detaches_if_locked: bool = False,
    reverts_own_only: bool = False,
    record: bool = True,
    brief: bool = False,
) -> Options:
    """Build session options from the command line and the config file. Raises CommandError.

    Args:
        simulate: Fall back to a simulated cluster if none is specified or found. In contrast, `args.sim` requires one.
        read_only: Refuse all injections. Without this, a config file that the user named must exist.
        detached: Let injected faults outlive this process. The watchdog reverts them.
        detaches_if_locked: If another console has locked the lab, behave as with `detached` instead of becoming
            read-only.
        reverts_own_only: On close, revert only this session's injections.
        record: Write a recording of the session.
        brief: Set for commands that only inspect the cluster and exit. The session is not recorded, and it writes
            tickets only if no other console has the lab open.
    """
    if args.pd and (args.sim or args.project):
        raise CommandError("--pd cannot be combined with --sim or --project", ExitCode.USAGE)
    stores, zones = read_simulated_size(sim=args.sim, stores=args.stores, zones=args.zones, tidb=args.tidb)
    settings = load_config_file(is_required=not (read_only or args.pd))
    if args.sql is not None:
        _set_sql_address(settings, args.sql, is_simulated=bool(args.sim))
    address = build_platform_address(
        docker_host=args.docker_host, pd=args.pd, project=args.project, sim=args.sim, **args.platform
    )
    if args.tidb and address:
        raise CommandError("--tidb cannot be combined with --kube: TiDB is simulated only on Docker", ExitCode.USAGE)
    pd_urls = _parse_pd_urls(args.pd)
    # `--cluster` is declared as a Kubernetes option, but also selects one of several clusters in a Compose project.
    cluster_name = args.platform.get("cluster")
    return Options(
        sim=args.sim,
        project=args.project,
        cluster=str(cluster_name) if args.project and cluster_name else "",
        pd=pd_urls,
        address=address or args.docker_host or "",
        seed=args.seed,
        speed=args.speed or 1.0,
        is_speed_given=args.speed is not None,
        tidb=args.tidb or 0,
        stores=stores,
        zones=zones,
        blind=args.blind,
        simulate=simulate and args.sql is None,
        settings=settings,
        read_only=read_only or settings.safety.read_only,
        detached=detached,
        guest=detaches_if_locked,
        own=reverts_own_only,
        record=record,
        brief=brief,
    )


def require_platform(options: Options, activity: str) -> None:
    if options.pd:
        message = f"--pd is observe-only; {activity} requires a platform that can inject faults"
        raise CommandError(message, ExitCode.USAGE)


def load_config_file(*, is_required: bool = False) -> Settings:
    """Return the settings. Raises CommandError if the file is invalid, or if it is required, named and missing."""
    try:
        settings = load_settings(is_required=is_required)
    except SettingsError as error:
        mark_config_reported()
        raise CommandError(str(error), ExitCode.USAGE) from error
    warn_about_missing_config()
    return settings


def _parse_pd_urls(text: str | None) -> tuple[str, ...]:
    """Split the value of `--pd` at commas. Raises CommandError if it was given but contains no URL."""
    if text is None:
        return ()
    urls = tuple(url for url in text.split(",") if url.strip())
    if not urls:
        raise CommandError(f"--pd {text!r} contains no address (http://HOST:PORT[,...])", ExitCode.USAGE)
    return urls


def _set_sql_address(settings: Settings, address: str, *, is_simulated: bool) -> None:
    """Validate the `--sql` address and store it in the settings. Raises CommandError."""
    if is_simulated:
        raise CommandError(
            "--sql cannot be combined with --sim; add --tidb 2 to simulate a SQL endpoint", ExitCode.USAGE
        )
    settings.sql.address = address
    if mistake := settings.sql.find_mistake():
        raise CommandError(f"--sql {mistake}", ExitCode.USAGE)


def build_not_found_failure(what: str, word: str, choices: Collection[str]) -> CommandError:
    """Build the error for an unknown name, suggesting the closest match and listing the choices."""
    return CommandError(describe_not_found(what, word, choices), ExitCode.USAGE)


def parse_name_list(values: Iterable[str], what: str, choices: Collection[str]) -> set[str]:
    """Return the names in a repeatable, comma-separated option. Raises CommandError for an unknown name."""
    names: set[str] = set()
    for value in values:
        names.update(name.strip() for name in value.split(","))
    unknown_names = names.difference(choices)
    if unknown_names:
        raise build_not_found_failure(what, min(unknown_names), choices)
    return names


def run_async[T](work: Coroutine[Any, Any, T], *, in_virtual_time: bool = False) -> T:
    """Run a coroutine to completion. SIGINT or a termination signal cancels it and exits with 128 + the signal.

    Blocked output does not stop the event loop. This returns once the output has been written.
    """
    if in_virtual_time:  # A blocked write also stops the virtual clock, so nothing becomes overdue.
        return run_in_virtual_time(_run_until_signal(work))
    with queue_output():
        return asyncio.run(_run_in_real_time(work))


async def _run_in_real_time[T](work: Coroutine[Any, Any, T]) -> T:
    source_watch = asyncio.create_task(_warn_about_source_change())
    try:
        return await _run_until_signal(work)
    finally:
        source_watch.cancel()


async def _warn_about_source_change() -> None:
    has_changed = False
    while not has_changed:
        await asyncio.sleep(calculate_beat_delay(SOURCE_CHECK_PERIOD_S))
        has_changed = await asyncio.to_thread(has_source_changed)
    click.echo(f"chaos-console: {RESTART_MESSAGE}", err=True)


async def _run_until_signal[T](work: Coroutine[Any, Any, T]) -> T:
    install_thread_pool()
    # asyncio handles SIGINT by canceling this coroutine, and `main` maps the KeyboardInterrupt to exit code 130.
    task = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    main_task = asyncio.current_task()
    assert main_task is not None
    received_signals = list[int]()

    def is_stopping() -> bool:
        return bool(received_signals or main_task.cancelling())

    def cancel_task(number: int) -> None:
        # A closing terminal sends SIGHUP twice, through the shell and the kernel. That must not cancel the cleanup.
        if number == signal.SIGHUP and is_stopping():
            return
        received_signals.append(number)
        task.cancel()

    get_exit_decision().is_stopping = is_stopping
    handled_signals = list_termination_signals()
    for number in handled_signals:
        loop.add_signal_handler(number, cancel_task, number)
    try:
        return await task
    except asyncio.CancelledError:
        if received_signals:
            raise SystemExit(128 + received_signals[0]) from None
        raise
    finally:
        for number in handled_signals:
            loop.remove_signal_handler(number)


def print_wait(text: str) -> None:
    click.echo(clean_line(text, 600), err=True)


def show_waits(session: Session) -> None:
    """Print what the session is waiting for, in a command that has no timeline."""
    if session.actor is not None:
        session.actor.lab.wait_listeners.append(print_wait)


async def start_session(options: Options) -> Session:
    """Open and start a session. Raises CommandError."""
    with pause_garbage_collection():
        from console.session.factory import open_session
    try:
        # A command that runs faults waits for the platform. One that only looks, such as `status`, reports the failure.
        session = await open_session(options, print_wait if options.own else None)
    except OpenError as error:
        raise CommandError(str(error), error.code) from error
    if options.own:
        show_waits(session)
    if options.own and not options.detached:  # A run must be able to report its results after a source change.
        preload_rendering()
        preload_modules("console.reports.result_page", "console.reports.run_report")
    await session.start()
    return session


@asynccontextmanager
async def run_session(options: Options, close_reason: str) -> AsyncIterator[Session]:
    """Start a session and always close it when the block exits. Raises CommandError."""
    session = await start_session(options)
    try:
        yield session
    finally:
        await close_session(session, close_reason)


async def close_session(session: Session, reason: str) -> None:
    """Close a session. If that leaves a revert incomplete, report it and make the command exit with code 4.

    This raises nothing, so that the command still prints its own result.
    """
    for revert in await session.close(reason):
        check = check_rollback(revert.outcome, f"{revert.kind} on {revert.component}: {revert.detail}")
        if check.status is not CheckStatus.PASS:
            message = f"{clean_line(check.explanation, 500)} {check.next_step}"
            set_exit_code(ExitCode.ROLLBACK)
            get_exit_decision().revert_errors += (message,)
            click.echo(f"chaos-console: {message}", err=True)


def emit_json(value: Any) -> None:
    """Print a value as JSON on stdout."""
    click.echo(json.dumps(clean_structure(value), indent=2, default=str))


async def print_and_wait(text: str) -> None:
    """Print a piece of a long output. Waiting until it is written keeps a slow reader from filling the queue."""
    click.echo(text, nl=False)
    await asyncio.to_thread(wait_for_output)


def print_table(rows: Iterable[Sequence[object]], head: Sequence[str]) -> None:
    """Print rows as aligned plain-text columns under an uppercase header."""
    table = [list(head)]
    for row in rows:
        table.append([clean_line(cell, 300) for cell in row])
    widths = [max(map(_count_cells, column)) for column in zip(*table, strict=True)]
    table[0] = [title.upper() for title in head]
    for cells in table:
        padded_cells = [cell + " " * (width - _count_cells(cell)) for cell, width in zip(cells, widths, strict=True)]
        click.echo("  ".join(padded_cells).rstrip())


def _count_cells(text: str) -> int:
    if text.isascii():  # Rich is slow to import.
        return len(text)

    return cell_len(text)


async def query_database[T](query: Callable[[Database], Awaitable[T]], title: str = "reading the database") -> T:
    """Open the database and return the query's result. Raises CommandError on a storage error.

    Args:
        title: The progress line for a slow query. It must be empty if the query prints to the terminal.
    """
    try:
        with show_progress(title):
            async with open_database(get_state_dir()) as db:
                return await query(db)
    except StorageError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error
