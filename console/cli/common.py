"""Shared helpers for commands: cluster options, sessions, output formatting, database access and errors."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import signal
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

import click

from console.boundary.thread_pool import install_thread_pool
from console.model.component import SERVER_ROLES
from console.model.exit_codes import ExitCode
from console.model.observation import Reach
from console.model.platform import ClusterOption, OpenError, list_platform_names, load_traits
from console.settings import Settings, SettingsError, get_state_dir, load_settings
from console.util.formatting import describe_not_found
from console.util.own_process import list_termination_signals, pause_garbage_collection
from console.util.quantity import parse_quantity
from console.util.safe_output import clean_line, clean_structure

from .argument_aliases import RenamedOption
from .help_text import WholeNumber, describe_range
from .option_groups import DEFAULT_CLUSTER, Callback, ClusterArgs, PlatformValue, collect_options, group_options

if TYPE_CHECKING:
    from console.model.cluster import Cluster
    from console.model.view import View
    from console.session.live import Session
    from console.session.options import Options
    from console.storage import Database

SILENT_PERIOD_S = 2.0  # Progress is shown only after this long.
UPDATE_PERIOD_S = 0.5
MAX_JUDGING_S = 5.0  # A symptom seen by only one source is confirmed after 3.5s.
LAST_CONFIG = "slow"  # The last part of PD's config to be fetched, after the region checks.
DETECTION_S = 0.75  # When idle, the detectors run twice a second.
SETTLED_S = 4.0  # After this long, startup work no longer delays a session.
MAX_SIMULATED_STORES = 100  # The simulator shares a process with the UI.
MAX_SIMULATED_ZONES = 9
T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])
read_only_option = click.option("--read-only", is_flag=True, help="Refuse all injections (exit 3).")


@contextlib.contextmanager
def show_progress(title: str, total: float) -> Iterator[Callable[[float], None]]:
    """Show a progress percentage on stderr if it is a terminal. Yields a callback that takes the amount done."""
    on_terminal = sys.stderr.isatty()
    next_update = time.monotonic() + SILENT_PERIOD_S
    is_shown = False

    def update(done: float) -> None:
        nonlocal next_update, is_shown
        if not on_terminal or time.monotonic() < next_update:
            return
        next_update = time.monotonic() + UPDATE_PERIOD_S
        is_shown = True
        share = int(100 * done / total) if total else 100
        print(f"\r{title}: {share:3}% (ctrl+c cancels)", end="", file=sys.stderr, flush=True)

    try:
        yield update
    finally:
        if is_shown:
            print(file=sys.stderr)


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
        flags = [option.flag for option in list_platform_options() if option.is_value_optional]
        option = next((flag for flag in reversed(flags) if flag in args), "")
        at = args.index(option) + 1 if option else len(args)
        if at < len(args) and not args[at].startswith("-"):
            given, _, _ = self.make_parser(ctx).parse_args(list(args))
            required = [p.name for p in self.params if isinstance(p, click.Argument) and p.required]
            if any(not isinstance(given.get(name or ""), (str, tuple)) or not given[name or ""] for name in required):
                args = [*args[: at - 1], f"{option}=", *args[at:]]
        return super().parse_args(ctx, args)


address_option = click.option(
    "--docker-host",
    "--address",
    "docker_host",
    cls=RenamedOption,
    metavar="URL",
    help="Docker engine address.",
)


def list_platform_options(*platforms: str) -> list[ClusterOption]:
    """Return the cluster selection options of these platforms, or of all platforms by default."""
    return [option for name in platforms or list_platform_names() for option in load_traits(name).options]


def platform_options(*platforms: str) -> Callable[[F], F]:
    """Return a decorator that adds the options of these platforms, or of all platforms by default."""

    def add_options(command: F) -> F:
        for option in reversed(list_platform_options(*platforms)):
            details: dict[str, Any] = {"metavar": option.metavar, "help": option.help, "multiple": option.is_repeatable}
            if option.is_value_optional:
                details |= {"is_flag": False, "flag_value": ""}
            command = click.option(option.flag, option.name, **details)(command)
        return command

    return add_options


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


def cluster_options(command: Callback) -> Callback:
    """Add the options that select and observe a cluster. The command receives them as `cluster_args`."""
    command = group_options("cluster_args", ClusterArgs)(command)
    command = collect_options("platform", [option.name for option in list_platform_options()], dict)(command)
    for option in reversed(
        (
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
                default=1.0,
                help="Simulation speed multiplier.",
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
                "--blind",
                is_flag=True,
                help="Diagnose without platform events, except server state and exit codes.",
            ),
        )
    ):
        command = option(command)
    return command


def read_simulated_size(*, sim: bool | None, stores: int | None, zones: int | None) -> tuple[int, int]:
    """Return the number of stores and zones to simulate. Raises CommandError."""
    from console.session.options import SIMULATED_STORES

    if not sim and (stores or zones):
        raise CommandError(f"{'--stores' if stores else '--zones'} requires --sim", ExitCode.USAGE)
    if stores and zones and zones > stores:
        raise CommandError(f"--zones {zones} requires at least {zones} stores, got {stores}", ExitCode.USAGE)
    return stores or max(SIMULATED_STORES, zones or 0), zones or 0


def build_options(
    args: ClusterArgs = DEFAULT_CLUSTER,
    *,
    simulate: bool = False,
    read_only: bool = False,
    detached: bool = False,
    guest: bool = False,
    own: bool = False,
    record: bool = True,
    brief: bool = False,
) -> Options:
    """Build session options from the command line and the config file. Raises CommandError.

    Args:
        simulate: Fall back to a simulated cluster if no cluster is specified or found.
    """
    from console.session.options import Options

    if args.pd and (args.sim or args.project):
        raise CommandError("--pd cannot be combined with --sim or --project", ExitCode.USAGE)
    stores, zones = read_simulated_size(sim=args.sim, stores=args.stores, zones=args.zones)
    try:
        settings = load_settings()
    except SettingsError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    for name, value in (("--project", args.project), ("--docker-host", args.docker_host), ("--sql", args.sql)):
        if value is not None and not value.strip():
            raise CommandError(f"{name} {value!r} must not be empty", ExitCode.USAGE)
    if args.sql is not None:
        _set_sql_address(settings, args.sql, is_simulated=bool(args.sim))
    address = build_platform_address(
        docker_host=args.docker_host, pd=args.pd, project=args.project, sim=args.sim, **args.platform
    )
    cluster = args.platform.get("cluster")
    urls = tuple(u for u in (args.pd or "").split(",") if u.strip())
    if args.pd is not None and not urls:
        raise CommandError(f"--pd {args.pd!r} contains no address (http://HOST:PORT[,...])", ExitCode.USAGE)
    return Options(
        sim=args.sim,
        project=args.project,
        cluster=str(cluster) if args.project and cluster else "",
        pd=urls,
        address=address or args.docker_host or "",
        seed=args.seed,
        speed=args.speed,
        stores=stores,
        zones=zones,
        blind=args.blind,
        simulate=simulate and args.sql is None,
        settings=settings,
        read_only=read_only or settings.safety.read_only,
        detached=detached,
        guest=guest,
        own=own,
        record=record,
        brief=brief,
    )


def _set_sql_address(settings: Settings, address: str, *, is_simulated: bool) -> None:
    """Validate the `--sql` address and store it in the settings. Raises CommandError."""
    if is_simulated:
        raise CommandError("--sql cannot be combined with --sim: the simulator has no TiDB", ExitCode.USAGE)
    settings.sql.address = address
    if mistake := settings.sql.find_mistake():
        raise CommandError(f"--sql {mistake}", ExitCode.USAGE)


def build_not_found_failure(what: str, word: str, choices: Collection[str]) -> CommandError:
    """Build the error for an unknown name, suggesting the closest match and listing the choices."""
    return CommandError(describe_not_found(what, word, choices), ExitCode.USAGE)


def run_async(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to completion. SIGINT or a termination signal cancels it and exits with 128 + the signal."""
    return asyncio.run(_run_until_signal(work))


async def _run_until_signal(work: Coroutine[Any, Any, T]) -> T:
    install_thread_pool()
    # asyncio handles SIGINT by canceling this coroutine, and `main` maps the KeyboardInterrupt to exit code 130.
    task = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    main_task = asyncio.current_task()
    assert main_task is not None
    received_signals = list[int]()

    def cancel_task(number: int) -> None:
        # A closing terminal sends SIGHUP twice, through the shell and the kernel. That must not cancel the cleanup.
        if number == signal.SIGHUP and (received_signals or main_task.cancelling()):
            return
        received_signals.append(number)
        task.cancel()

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


async def start_session(options: Options) -> Session:
    """Open and start a session. Raises CommandError."""
    with pause_garbage_collection():
        from console.session.factory import open_session
    try:
        session = await open_session(options)
    except OpenError as error:
        raise CommandError(str(error), error.code) from error
    await session.start()
    return session


@asynccontextmanager
async def run_session(options: Options, close_reason: str) -> AsyncIterator[Session]:
    """Start a session and always close it when the block exits. Raises CommandError."""
    session = await start_session(options)
    try:
        yield session
    finally:
        await session.close(close_reason)


class Observer(Protocol):
    """An object that observes a cluster: a session, or the one-shot injector used by short commands."""

    @property
    def cluster(self) -> Cluster: ...
    @property
    def has_instances(self) -> bool: ...
    def is_probed(self, component: str) -> bool: ...
    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool: ...


async def wait_until_observed(session: Observer, timeout_s: float = 15.0, *, well_is_enough: bool = False) -> bool:
    """Wait until the platform, PD and the stores have all reported their state. Returns False on timeout.

    Args:
        well_is_enough: Accept data from the busy startup period if it shows that all components are healthy.
    """

    from console.model.health.cluster_level import has_fresh_answers, is_console_delayed
    from console.model.health.component_health import evaluate_components, list_silent

    def is_well(cluster: Cluster) -> bool:
        return all(h.well for role in SERVER_ROLES for h in evaluate_components(cluster, role))

    def is_observed() -> bool:
        cluster = session.cluster
        # The console is busy during startup, so do not trust its first data or an unresponsive port until it has
        # settled.
        on_time = not is_console_delayed(cluster) or (
            cluster.t >= SETTLED_S and has_fresh_answers(cluster) and not list_silent(cluster)
        )
        on_time = on_time or (well_is_enough and is_well(cluster))
        # A health list from any one PD member is enough.
        has_health_view = any(m.health for m in cluster.members.values())
        return bool(
            cluster.stores and cluster.leader and has_health_view and not _list_unobserved_stores(session) and on_time
        ) and (not session.has_instances or bool(cluster.instances))

    return await session.wait_until(is_observed, timeout_s)


async def wait_until_evaluated(session: Session, timeout_s: float = MAX_JUDGING_S) -> None:
    """Wait until PD has reported its config and region checks, and every incident is confirmed or over."""
    complete_at: list[float] = []  # When PD's data became complete.

    def is_evaluated() -> bool:
        view = session.view()
        if not complete_at and view.cluster.regions.total is not None and LAST_CONFIG in view.cluster.config:
            complete_at.append(view.now)
        is_seen = bool(complete_at) and view.now - complete_at[0] >= DETECTION_S
        return is_seen and all(i.sure or i.ended is not None for i in view.incidents)

    await session.wait_until(is_evaluated, timeout_s)


def check_answered(view: View) -> None:
    """Raise CommandError if no part of the cluster has responded."""
    cluster = view.cluster
    has_answered = any(p.reach.answered for name in cluster.members for p in cluster.get_probes(name).values())
    if not (cluster.stores or cluster.instances or has_answered):
        reason = "; ".join(list_source_errors(cluster)) or "no stores or containers"
        raise CommandError(clean_line(f"no cluster data received ({reason})", 600), ExitCode.UNREACHABLE)


def list_source_errors(cluster: Cluster) -> list[str]:
    """Return the error of each failing observation source."""
    return [clean_line(s.error, 300) for s in cluster.sources.values() if not s.ok and s.error]


def _list_unobserved_stores(session: Observer) -> list[str]:
    """List the stores that PD has not reported yet, or whose status port has not been probed."""
    from console.model.health.component_health import has_votes, is_leftover

    cluster = session.cluster
    return [
        name
        for name, store in cluster.stores.items()
        if has_votes(store.pd)
        and not is_leftover(cluster, name)
        and (store.pd is None or (cluster.get_port_probe(name).reach is Reach.UNKNOWN and session.is_probed(name)))
    ]


def build_unobserved_failure(session: Observer) -> CommandError:
    """Build the error for a cluster that cannot be observed because the host is overloaded or a source is failing."""
    from console.model.health.cluster_level import describe_console_delay

    cluster = session.cluster
    source_errors = [f"{s.name}: {s.error}" for s in cluster.sources.values() if not s.ok and s.error]
    unobserved_stores = _list_unobserved_stores(session)
    missing = f"no data yet from {', '.join(unobserved_stores[:3])}" if unobserved_stores else ""
    reason = (
        describe_console_delay(cluster)
        or "; ".join(filter(None, (missing, *source_errors[:2])))
        or "some components have not responded yet"
    )
    message = f"monitoring is unavailable, and fault injection requires it ({reason})"
    return CommandError(clean_line(message, 600), ExitCode.UNREACHABLE)


def emit_json(value: Any) -> None:
    """Print a value as JSON on stdout."""
    click.echo(json.dumps(clean_structure(value), indent=2, default=str))


def print_table(rows: Iterable[Sequence[object]], head: Sequence[str]) -> None:
    """Print rows as aligned plain-text columns under an uppercase header."""
    texts = [[clean_line(c, 300) for c in r] for r in rows]
    widths = [max(map(len, column)) for column in zip(head, *texts, strict=True)]
    click.echo("  ".join(h.upper().ljust(w) for h, w in zip(head, widths, strict=True)).rstrip())
    for row in texts:
        click.echo("  ".join(c.ljust(w) for c, w in zip(row, widths, strict=True)).rstrip())


async def query_database(query: Callable[[Database], Awaitable[T]]) -> T:
    """Open the database and return the query's result. Raises CommandError on a storage error."""
    from console.storage import StorageError
    from console.storage.database import open_database

    try:
        async with open_database(get_state_dir()) as db:
            return await query(db)
    except StorageError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error
