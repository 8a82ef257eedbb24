"""The options that name the user's application, for every command that can probe one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click
from msgspec import Struct

from console.model.exit_codes import ExitCode
from console.settings import MAX_WITHIN_S, MIN_WITHIN_S, ApplicationSettings
from console.util.structs import replace

from .common import ClusterCommand, CommandError, Seconds
from .option_groups import Callback, group_options

if TYPE_CHECKING:
    from console.session.application_controller import NotReadyError
    from console.session.live import Session
    from console.session.options import Options

_PROBE_OPTIONS = ("--url", "--check")


class ApplicationArgs(Struct, frozen=True, kw_only=True):
    """The options that name the application, as given on the command line."""

    url: str | None = None
    check: str | None = None
    within: float | None = None
    program: Sequence[str] = ()


class ApplicationCommand(ClusterCommand):
    """A command with `application_options`. The words after `--` are its parameter `program`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Without a probe before it, `--` only ends the options of a command that has arguments, as everywhere."""
        end = args.index("--") if "--" in args else len(args)
        has_probe = any(word.partition("=")[0] in _PROBE_OPTIONS for word in args[:end])
        if not has_probe and any(isinstance(param, click.Argument) for param in self.params):
            end = len(args)
        remaining = super().parse_args(ctx, args[:end])
        ctx.params["program"] = tuple(args[end + 1 :])
        return remaining

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        """Return the words of the usage line."""
        return [*super().collect_usage_pieces(ctx), "[-- PROGRAM...]"]


def application_options(command: Callback) -> Callback:
    """Add `--url`, `--check` and `--within`. The command receives them as `application_args`."""
    command = group_options("application_args", ApplicationArgs)(command)
    for option in reversed(
        (
            click.option(
                "--url", metavar="URL", help="Probe the app with a GET of this URL, which must use the cluster."
            ),
            click.option("--check", metavar="COMMAND", help="Probe the app with this command's exit code."),
            click.option(
                "--within",
                type=Seconds(MIN_WITHIN_S, MAX_WITHIN_S),
                help="Maximum time the app may take to recover after the cluster does (default 10s).",
            ),
        )
    ):
        command = option(command)
    return command


def add_application(
    options: Options, args: ApplicationArgs, *, is_required: bool = False, fallback_url: str = ""
) -> Options:
    """Return the session options with the application of the command line, or else of the settings.

    Raises CommandError.

    Args:
        is_required: The command is of no use without one.
        fallback_url: Of the simulated application that is shown on a simulated cluster, or where no other is known.
    """
    application = options.settings.app
    is_named = args.url is not None or args.check is not None
    if is_named:
        application = ApplicationSettings(args.url or "", args.check or "", [], application.within)
    elif fallback_url and not args.program and (options.sim or not (application.url or application.check)):
        application = ApplicationSettings(fallback_url, within=application.within)
    application = replace(
        application, command=list(args.program) or application.command, within=args.within or application.within
    )
    if mistake := application.find_mistake():
        raise CommandError(f"--{mistake}", ExitCode.USAGE)
    if not (application.url or application.check):
        if is_required or is_named or args.within is not None:
            raise CommandError("no app probe specified: pass --url URL or --check COMMAND", ExitCode.USAGE)
        return options
    is_default = not (is_required or is_named or args.program)
    if application.is_simulated:
        if options.sim is False or options.pd or options.project or (options.address and not options.sim):
            remedy = "for other clusters, specify your app with --url or --check"
            raise CommandError(f"{application.url} runs only on the simulated cluster; {remedy}", ExitCode.USAGE)
        options = replace(options, sim=True)
    elif options.speed != 1 and not is_default:
        raise CommandError("--speed: a real application cannot keep up with a faster simulation", ExitCode.USAGE)
    return replace(options, application=application, is_application_default=is_default)


async def require_ready(session: Session) -> None:
    """Wait until the session's application is ready, if it has one. Raises CommandError."""
    from console.session.application_controller import NotReadyError

    try:
        await session.application.wait_until_ready()
    except NotReadyError as error:
        raise build_unready_failure(error) from error


def build_unready_failure(error: NotReadyError) -> CommandError:
    """Print the end of the application's output, and return the failure of the command."""
    if error.output:
        click.echo("\n  | ".join(("last app output:", *error.output)), err=True)
    return CommandError(f"{error}; nothing was injected", ExitCode.NOT_RUN)
