"""The options that select a cluster, and the session options that they produce."""

from collections.abc import Callable, Sequence
from typing import Any

import click

from console.cli.common import CommandError, load_config_file
from console.cli.output.help_text import WholeNumber
from console.model.exit_codes import ExitCode
from console.model.platform import ClusterOption, OpenError, list_platform_names, load_traits
from console.settings import Settings
lazy from console.session.options import SIMULATED_SQL_ZONES, SIMULATED_STORES, Options

from .option_groups import (
    DEFAULT_CLUSTER,
    Callback,
    ClusterArgs,
    PlatformValue,
    add_options,
    collect_options,
    group_options,
)
from .quantities import Number

MAX_SIMULATED_STORES = 100  # The simulator shares a process with the UI.
MAX_SIMULATED_ZONES = 9
MAX_TIDB_SERVERS = 9
read_only_option = click.option("--read-only", is_flag=True, help="Refuse all injections (exit 3).")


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
