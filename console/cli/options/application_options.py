"""The options that describe the user's application, shared by all commands that can probe one."""

from collections.abc import Sequence
from pathlib import Path

import click
from msgspec import Struct

from console.cli.common import CommandError
from console.cli.options.cluster_options import ClusterCommand
from console.cli.options.quantities import Seconds
from console.model.exit_codes import ExitCode
from console.settings import MAX_APP_TIMEOUT_S, MAX_WITHIN_S, MIN_WITHIN_S, ApplicationSettings
from console.util.structs import replace
lazy from console.session.clients.application_controller import UNREADY_LOGS_FOLDER, NotReadyError
lazy from console.session.live import Session
lazy from console.session.options import SIMULATED_SQL_SERVERS, SIMULATED_SQL_ZONES, Options
lazy from console.workloads.app.command_line import find_command_mistake
lazy from console.workloads.app.http_probe import HttpProbe
lazy from console.workloads.app.interface import asks_for_sql

from .option_groups import Callback, add_options, group_options
from .option_types import FREE_TEXT

_PROBE_OPTIONS = ("--url", "--check")


class ApplicationArgs(Struct, frozen=True, kw_only=True):
    url: str | None = None
    check: str | None = None
    within: float | None = None
    request: str | None = None
    data: Sequence[str] = ()
    headers: Sequence[str] = ()
    startup_timeout: float | None = None
    verify: str | None = None
    verify_timeout: float | None = None
    program: Sequence[str] = ()  # The command after `--`, which starts the app.

    @property
    def has_probe(self) -> bool:
        """Whether `--url` or `--check` was given."""
        return self.url is not None or self.check is not None


class ApplicationCommand(ClusterCommand):
    """A command that uses `application_options`. Arguments after `--` are passed as its `program` parameter."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Split off the program after `--`.

        If no probe option precedes it and the command takes arguments, `--` keeps its usual meaning of ending the
        options.
        """
        options_end = args.index("--") if "--" in args else len(args)
        has_probe = any(word.partition("=")[0] in _PROBE_OPTIONS for word in args[:options_end])
        if not has_probe and any(isinstance(param, click.Argument) for param in self.params):
            options_end = len(args)
        remaining = super().parse_args(ctx, args[:options_end])
        ctx.params["program"] = tuple(args[options_end + 1 :])
        return remaining

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        """Add `[-- PROGRAM...]` to the usage line."""
        return [*super().collect_usage_pieces(ctx), "[-- PROGRAM...]"]


def application_options(command: Callback) -> Callback:
    """Add the options that describe the user's app. The command receives them as `application_args`."""
    command = group_options("application_args", ApplicationArgs)(command)
    timeout = Seconds(1, MAX_APP_TIMEOUT_S)
    options = (
        click.option("--url", metavar="URL", help="Probe the app with this URL, which must use the cluster."),
        click.option(
            "-X",
            "--request",
            metavar="METHOD",
            type=FREE_TEXT,
            help="HTTP method (default GET, or POST with --data).",
        ),
        click.option(
            "-d",
            "--data",
            multiple=True,
            metavar="BODY",
            type=FREE_TEXT,
            help="Request body, or @FILE. {id} is the probe ID.",
        ),
        click.option("-H", "--header", "headers", multiple=True, metavar="'NAME: VALUE'", help="Request header."),
        click.option("--check", metavar="COMMAND", help="Probe the app with this command's exit code."),
        click.option(
            "--verify",
            metavar="COMMAND",
            help="Check the app's data with this command before the first fault and after each recovery.",
        ),
        click.option("--verify-timeout", type=timeout, help="Time limit for the verify command (default 60s)."),
        click.option("--startup-timeout", type=timeout, help="Time limit for app startup (default 60s)."),
        click.option(
            "--within",
            type=Seconds(MIN_WITHIN_S, MAX_WITHIN_S),
            help="Maximum time the app may take to recover after the cluster does (default 10s).",
        ),
    )
    return add_options(command, options)


def add_application(
    options: Options, args: ApplicationArgs, *, is_required: bool = False, fallback_url: str = ""
) -> Options:
    """Add the application from the command line, or else from the config file, to the session options.

    A simulated app, such as `--url sim:stuck`, also selects the simulated cluster. Raises CommandError if the options
    are invalid.

    Args:
        is_required: Fail if no application is specified.
        fallback_url: The simulated app to use on a simulated cluster, or if no other app is configured.
    """
    application = _apply_args(_choose_application(options, args, fallback_url), args)
    # An app that only the config file asks for is optional: the session skips it if it cannot be used.
    is_requested = is_required or args.has_probe or bool(args.program) or bool(args.verify)
    _validate_application(application, is_requested=is_requested)

    if not _has_probe(application):
        has_application_options = args != ApplicationArgs()
        if is_required or has_application_options:
            remedy = "pass --url URL or --check COMMAND (--url sim:stuck simulates an app)"
            raise CommandError(f"no app probe specified: {remedy}", ExitCode.USAGE)
        return options

    if application.is_simulated:
        options = _select_simulator(options, application)
    elif is_requested and options.tidb:
        remedy = "omit --sim, or use --url sim:sql-healthy"
        raise CommandError(f"a real application cannot connect to a simulated TiDB; {remedy}", ExitCode.USAGE)
    elif is_requested and options.speed != 1:
        raise CommandError("--speed: a real application cannot keep up with a faster simulation", ExitCode.USAGE)
    return replace(options, application=application, is_application_default=not is_requested)


def _choose_application(options: Options, args: ApplicationArgs, fallback_url: str) -> ApplicationSettings:
    """Return the settings of the app to test.

    `--url` or `--check` takes precedence. Otherwise, `fallback_url` is used if no program was given, and either the
    cluster is simulated or the config file has no probe. In all other cases, the app in the config file is used.
    """
    configured = options.settings.app
    if args.has_probe:
        return _replace_probe(configured, args.url or "", args.check or "")
    may_use_fallback = options.sim or not _has_probe(configured)
    if fallback_url and may_use_fallback and not args.program:
        return _replace_probe(configured, fallback_url, "")
    return configured


def _validate_application(application: ApplicationSettings, *, is_requested: bool) -> None:
    """Raise CommandError if the app's settings are invalid.

    Its commands and HTTP probe are checked here only if `is_requested` is set. An app that appears only in the config
    file is optional, so those errors are reported when the session starts.
    """
    mistake = application.find_mistake()
    if not mistake and is_requested:
        mistake = _find_launch_mistake(application)
    if mistake:
        # Each message starts with the name of the invalid setting, so the dashes make it name the option.
        raise CommandError(f"--{mistake}", ExitCode.USAGE)


def _select_simulator(options: Options, application: ApplicationSettings) -> Options:
    """Switch to the simulated cluster for a simulated app. Raises CommandError if a real cluster is selected."""
    if _selects_real_cluster(options):
        remedy = "for other clusters, specify your app with --url or --check"
        raise CommandError(f"{application.url} runs only on the simulated cluster; {remedy}", ExitCode.USAGE)
    if asks_for_sql(application) and not options.tidb and not options.address:
        options = replace(options, tidb=SIMULATED_SQL_SERVERS, zones=options.zones or SIMULATED_SQL_ZONES)
    return replace(options, sim=True)


def _has_probe(application: ApplicationSettings) -> bool:
    return bool(application.url or application.check)


def _selects_real_cluster(options: Options) -> bool:
    if options.sim is False or options.pd or options.project:
        return True
    return bool(options.address) and not options.sim


def _replace_probe(application: ApplicationSettings, url: str, check: str) -> ApplicationSettings:
    """Return a copy of the settings with a new probe URL or check command.

    The commands and request options are cleared, because they belong to the configured app. Time limits are kept.
    """
    return replace(application, url=url, check=check, command=[], request="", data="", headers=[], verify="")


def _apply_args(application: ApplicationSettings, args: ApplicationArgs) -> ApplicationSettings:
    """Override the app's settings with the command-line options. Raises CommandError."""
    if len(args.data) > 1 and any(part.startswith("@") for part in args.data):
        raise CommandError("--data @FILE cannot be combined with another --data", ExitCode.USAGE)
    return replace(
        application,
        command=list(args.program) or application.command,
        within=args.within or application.within,
        request=args.request or application.request,
        data="&".join(args.data) or application.data,
        headers=list(args.headers) or application.headers,
        startup_timeout=args.startup_timeout or application.startup_timeout,
        verify=args.verify or application.verify,
        verify_timeout=args.verify_timeout or application.verify_timeout,
    )


def _find_launch_mistake(application: ApplicationSettings) -> str:
    """Return an error in the app's commands or HTTP probe, or an empty string.

    These errors matter only when the app is used. They are checked separately so that they cannot block `revert`.
    """
    if not _has_probe(application):
        return ""
    if mistake := find_command_mistake(check=application.check, verify=application.verify):
        return mistake
    try:
        if application.url:
            HttpProbe(application)  # This also registers its secrets before anything is printed.
    except ValueError as error:
        return str(error)
    return ""


async def require_ready(session: Session, home: Path) -> None:
    """Wait until the session's application is ready, if it has one. Raises CommandError."""
    try:
        await session.application.wait_until_ready()
    except NotReadyError as error:
        raise await report_unready(session, home, error) from error


async def report_unready(session: Session, home: Path, error: NotReadyError) -> CommandError:
    """Print the app's last output, save its full logs, and return the error to raise."""
    if error.output:
        click.echo("\n  | ".join(("last output:", *error.output)), err=True)
    try:
        for path in await session.application.save_logs(home / UNREADY_LOGS_FOLDER):
            click.echo(f"log: {path}", err=True)
    except OSError as failure:
        click.echo(f"failed to save the app logs: {failure}", err=True)
    return CommandError(f"{error}; nothing was injected", ExitCode.NOT_RUN)
