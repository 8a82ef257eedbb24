"""The root of the command line. A command's module is imported only when it is called, so the console starts fast."""

from __future__ import annotations

import contextlib
import errno
import importlib
import logging
import resource

import click

from console import __version__
from console.model.exit_codes import ExitCode
from console.model.text import find_nearest, register_environment_secrets

from .standard_streams import SIGPIPE_CODE, ExitDecision, OutputLost, open_standard_streams

# command -> its module in this package and the attribute there
COMMANDS: dict[str, tuple[str, str]] = {
    "run": ("run", "run"),
    "demo": ("demo", "demo"),
    "tutorial": ("tutorial", "tutorial"),
    "drill": ("drill", "drill"),
    "replay": ("replay", "replay"),
    "record": ("replay", "record"),
    "status": ("status", "status"),
    "regions": ("regions", "regions"),
    "watch": ("watch", "watch"),
    "alerts": ("watch", "alerts"),
    "schedule": ("job_list", "show_schedule"),
    "bot": ("bot", "bot"),
    "services": ("services", "services"),
    "doctor": ("doctor", "doctor"),
    "spof": ("spof", "spof"),
    "up": ("..platforms.docker.commands", "up"),
    "down": ("..platforms.docker.commands", "down"),
    "faults": ("inject", "faults"),
    "inject": ("inject", "inject"),
    "revert": ("injections", "revert"),
    "injections": ("injections", "injections"),
    "nettools": ("nettools", "nettools"),
    "arm": ("injections", "arm"),
    "diagnose": ("diagnose", "diagnose"),
    "incidents": ("diagnose", "incidents"),
    "tickets": ("tickets", "tickets"),
    "search": ("search", "search"),
    "ask": ("ask", "ask"),
    "synth": ("synth", "synth"),
    "audit": ("audit", "audit"),
    "sim": ("sim", "sim"),
    "catalogue": ("catalogue", "catalogue"),
    "eval": ("evaluate", "evaluate"),
    "experiment": ("experiment", "experiment"),
    "report": ("period_report", "report"),
    "kpi": ("kpi", "kpi"),
    "verify": ("verify", "verify"),
    "completion": ("completion", "completion"),
    "backup": ("backup", "backup"),
    "export": ("backup", "export"),
    "dev": ("dev", "dev"),
}
COMMANDS_BY_SECTION = {
    "Start": ("run", "tutorial", "demo", "drill", "up", "down", "doctor"),
    "Look at a cluster": ("status", "regions", "incidents", "diagnose", "spof", "ask"),
    "Break it, and put it back": ("faults", "inject", "injections", "revert", "arm", "experiment", "verify"),
    "Look back": ("tickets", "record", "replay", "search", "report", "kpi", "audit", "synth"),
    "Run as a service": ("watch", "alerts", "schedule", "bot", "services"),
    "Maintain": ("backup", "export", "completion", "sim", "catalogue", "dev"),
}
UNLISTED_COMMANDS = ("eval", "nettools")  # the older spelling of commands in the group `dev`, which goes on working


class LazyGroup(click.Group):
    """A group that lists all commands and imports only the one that is called."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all commands."""
        del ctx
        return [name for name in COMMANDS if name not in UNLISTED_COMMANDS]

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by what they are for."""
        for section, names in COMMANDS_BY_SECTION.items():
            commands = ((name, self.get_command(ctx, name)) for name in names)
            with formatter.section(section):
                formatter.write_dl([(f"{n:<10}", c.get_short_help_str(formatter.width - 16)) for n, c in commands if c])

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import one command."""
        del ctx
        if cmd_name not in COMMANDS:
            return None
        module, attribute = COMMANDS[cmd_name]
        command = getattr(importlib.import_module(module if "." in module else f".{module}", __package__), attribute)
        assert isinstance(command, click.Command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Resolve a command; the error for an unknown one suggests the nearest name."""
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            near = find_nearest(args[0], COMMANDS)
            hint = f"; did you mean {near!r}?" if near else ""
            raise click.UsageError(f"no such command {args[0]!r}{hint}")
        return super().resolve_command(ctx, args)


@click.group(
    cls=LazyGroup,
    invoke_without_command=True,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog="Exit codes: 0 done or confirmed, 1 check failed or degraded, 2 usage, 3 refused by a safety rule, "
    "4 rollback PARTIAL or FAILED, 5 a dependency is unreachable, 6 could not run but rolled back, 130 interrupted.",
)
@click.version_option(__version__, prog_name="chaos-console")
@click.option("--debug", is_flag=True, help="Write every step to console.log in the data folder.")
@click.pass_context
def cli(ctx: click.Context, debug: bool) -> None:
    """Break a TiKV cluster on purpose, see it before the cluster does, revert it.

    Without a command the console opens: on the lab in Docker if there is one, else on a simulated cluster.
    """
    from console import log
    from console.settings import get_state_dir

    why = log.start_logging(get_state_dir(), debug=debug)
    if why and debug:
        raise click.UsageError(f"--debug: the log cannot be written: {why}")
    if ctx.invoked_subcommand is None:
        from .run import run as command

        ctx.invoke(command)


def run(arguments: list[str]) -> int:
    """Run a command line and return its exit code. Every failure is one line on stderr, never a traceback."""
    if arguments and arguments[0].startswith("-") and arguments[0] not in ("-h", "--help", "--version", "--debug"):
        arguments = ["run", *arguments]  # `chaos-console --read-only` is `chaos-console run --read-only`
    register_environment_secrets()
    out, err = open_standard_streams()
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        decision = ExitDecision()
        try:
            code = _run_click(arguments, decision)
            out.flush()
        except OutputLost as lost:
            if lost.reader_closed:
                return decision.code or SIGPIPE_CODE
            _print_error(str(lost))
            return decision.code or ExitCode.CHECK_FAILED
        return code


def _run_click(arguments: list[str], decision: ExitDecision) -> int:
    try:
        result = cli.main(args=arguments, prog_name="chaos-console", standalone_mode=False, obj=decision)
        return result if isinstance(result, int) else 0
    except click.exceptions.Abort:
        return ExitCode.INTERRUPTED
    except click.exceptions.NoArgsIsHelpError as error:
        group = error.ctx.command
        words = group.list_commands(error.ctx) if isinstance(group, click.Group) else []
        name = error.ctx.command_path.removeprefix("chaos-console ")
        _print_error(f"{name}: missing command; choose one of: {', '.join(words)} (see --help)")
        return error.exit_code
    except click.ClickException as error:
        _print_error(error.format_message())
        return error.exit_code
    except KeyboardInterrupt:
        return decision.code or ExitCode.INTERRUPTED
    except SystemExit as ended:  # raised after a signal
        return decision.code or int(ended.code or 0)
    except OutputLost:
        raise
    except Exception as error:
        refused = _describe_system_error(error)
        if refused is None:
            raise
        logging.getLogger(__name__).error("ended by the system", exc_info=error)
        _print_error(refused)
        return ExitCode.NOT_RUN


def _describe_system_error(error: BaseException | None) -> str | None:
    """Return the operating system's refusal that caused an error, or None if the error is a defect of the console."""
    while error is not None:
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        elif isinstance(error, OSError):
            where = f": {error.filename}" if error.filename else ""
            limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
            remedy = f"; this shell allows {limit} open files (`ulimit -n`)" if error.errno == errno.EMFILE else ""
            return f"{error.strerror or error}{where}{remedy}"
        else:
            error = error.__cause__ or error.__context__
    return None


def _print_error(message: str) -> None:
    from console.model.text import clean_line

    click.echo(f"chaos-console: {clean_line(message, 600)}", err=True)
