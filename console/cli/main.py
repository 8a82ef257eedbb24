"""The CLI entry point. Each command's module is imported only when the command runs, to keep startup fast."""

import contextlib
import errno
import logging
import os
import resource
import sys
from functools import partial
from pkgutil import resolve_name

import click
from click.shell_completion import CompletionItem

from console import __version__
from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.settings import get_state_dir
from console.util.data_folder import DATABASE_FILE
from console.util.installation import RESTART_MESSAGE, has_source_changed
from console.util.output_queue import queue_output
from console.util.own_process import allow_files_for, expand_path_variables, pause_garbage_collection
from console.util.safe_output import clean_line
from console.util.secrets import register_environment_secrets
lazy from console import log

from .data_owner import describe_lockout, separate_root_data
from .missing_config import warn_about_missing_config
from .options.argument_aliases import correct_order, describe_misplaced
from .options.option_types import check_values
from .output.stale_reports import replace_stale_reports
from .output.standard_streams import SIGNAL_CODE_BASE, ExitDecision, OutputLostError, open_standard_streams
lazy from .commands.run import run as default_command
lazy from .options.usage_hints import describe_unknown_command, describe_unknown_option
lazy from .output.unattended import replace_lost_watchdogs

WANTS_HELP = "wants_help"  # a key of `click.Context.meta`
_HELP_COMMANDS = ("help", "completion")
_REPORTS_OVERDUE = ("arm", "injections", "revert", "status")  # These replace lost watchdogs, for their exit code.
CORE_SECTION = "Core"
MORE_HELP = "Use `help --all` to list all commands, `help COMMAND` for options."
TASK_EXAMPLES = (
    ("Give a demo", "chaos-console demo --sim --tidb 2"),
    ("Test your cluster", "chaos-console cluster test --sim --tidb 2"),
    ("Test your app", "chaos-console app test --url sim:sql-no-timeout"),
    ("Tune failover", "chaos-console experiment tune domain-n-1 --sim"),
)
IN_EXTRA = ""  # The command's location is in the extras table.
# Maps help section -> command name -> ("module:attribute" under `console`, first sentence of its help).
COMMANDS_BY_SECTION = {
    "Task commands": {
        "demo": (IN_EXTRA, "Run a guided failure demo, step by step."),
        "cluster": (
            "cli.commands.cluster:cluster",
            "Test whether your cluster survives losing a server, a host or a zone.",
        ),
        "app": ("cli.commands.app:app", "Test whether your application survives faults."),
        "experiment": ("cli.commands.experiments.experiment:experiment", "Run and check experiments."),
    },
    CORE_SECTION: {
        "run": ("cli.commands.run:run", "Open the console."),
        "up": ("platforms.docker.commands:up", "Start the lab and wait until it is ready."),
        "down": ("platforms.docker.commands:down", "Revert active faults, then stop and remove the lab."),
        "doctor": ("cli.commands.doctor:doctor", "Check prerequisites."),
        "status": ("cli.commands.status:status", "Show cluster status."),
        "faults": ("cli.commands.faults:faults", "List fault types and their availability."),
        "inject": ("cli.commands.inject:inject", "Inject KIND on TARGET and exit."),
        "revert": ("cli.commands.injections:revert", "Revert one INJECTION, or all your faults from any console."),
    },
    "Inspect a cluster": {
        "regions": ("cli.commands.regions:regions", "List regions with their leaders and peers."),
        "incidents": ("cli.commands.diagnose:incidents", "List the open incidents."),
        "diagnose": ("cli.commands.diagnose:diagnose", "Watch for an incident and diagnose it."),
        "spof": ("cli.commands.spof:spof", "List single points of failure."),
    },
    "Inject and revert": {
        "allow": ("platforms.processes.commands:allow", "Allow faults in a bare-process cluster."),
        "load": ("cli.commands.load:load", "Run the built-in workload and print throughput every second."),
        "injections": ("cli.commands.injections:injections", "List all users' active injections in all known labs."),
        "arm": ("cli.commands.injections:arm", "Allow injections again after the kill switch."),
        "verify": ("cli.commands.verify:verify", "Verify recovery after a RUN."),
    },
    "Review": {
        "tickets": ("cli.commands.tickets:tickets", "Manage incident tickets."),
        "record": ("cli.commands.replay:record", "List recordings."),
        "replay": ("cli.commands.replay:replay", "Replay a recording."),
        "search": ("cli.commands.search:search", "Search all stored data for WORDS."),
        "audit": ("cli.commands.audit:audit", "Read the audit log."),
        "history": ("cli.commands.history:history", "Check client read/write histories for data loss."),
    },
    "Run as a service": {
        "watch": (IN_EXTRA, "Monitor, diagnose and alert until interrupted."),
        "alerts": (IN_EXTRA, "List and test alert routes for `watch`."),
        "schedule": (IN_EXTRA, "List scheduled `watch` jobs."),
        "services": ("cli.commands.status:services", "Check the configured services."),
    },
    "Extras": {
        "tutorial": (IN_EXTRA, "Learn the console in five minutes on a simulated cluster."),
        "drill": (IN_EXTRA, "Practice diagnosing faults on the simulator."),
        "ask": (IN_EXTRA, "Ask about the cluster, a ticket, a fault or the manual."),
        "synth": (IN_EXTRA, "Summarize a run or discussion: contradictions, decision."),
        "report": ("cli.commands.period_report:report", "Report on a period or a session."),
        "kpi": ("cli.commands.period_report:kpi", "Print KPIs."),
        "bot": (IN_EXTRA, "Set up Discord and Slack slash commands."),
        "catalogue": (IN_EXTRA, "Test the console against known cluster failure modes."),
    },
    "Maintenance": {
        "backup": ("cli.commands.backup:backup", "Back up the database to FILE."),
        "export": ("cli.commands.backup:export", "Export the database as JSON."),
        "completion": ("cli.commands.completion:completion", "Print the completion script for a shell."),
        "sim": ("cli.commands.sim:sim", "Serve a simulated TiKV cluster until interrupted."),
        "dev": ("cli.commands.dev:dev", "Evaluate diagnoses and advice, or build the helper image."),
    },
}
COMMANDS = {name: entry for section in COMMANDS_BY_SECTION.values() for name, entry in section.items()}


class LazyGroup(click.Group):
    """A command group that imports only the command being run."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all commands, without importing them."""
        del ctx
        return list(COMMANDS)

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the tasks and core commands on one screen. With `--all`, list all commands, options and exit codes."""
        shows_all = ctx.params.get("shows_all", False)
        self.format_usage(ctx, formatter)
        self.format_help_text(ctx, formatter)
        with formatter.section("Tasks (these examples use the simulator)"):
            formatter.write_dl(TASK_EXAMPLES)
        for section, rows in COMMANDS_BY_SECTION.items():
            if shows_all or section == CORE_SECTION:
                with formatter.section(section):
                    formatter.write_dl([(f"{name:<10}", summary) for name, (_, summary) in rows.items()])
        if shows_all:
            click.Command.format_options(self, ctx, formatter)
            self.format_epilog(ctx, formatter)
        else:
            formatter.write_paragraph()
            formatter.write_text(MORE_HELP)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete a command name or an option without importing any command."""
        names = (name for name in self.list_commands(ctx) if name.startswith(incomplete))
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [*(CompletionItem(name, help=COMMANDS[name][1]) for name in names), *options]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command, or None if the name is unknown."""
        del ctx
        if cmd_name not in COMMANDS:
            return None
        place = COMMANDS[cmd_name][0]
        with pause_garbage_collection():
            command = resolve_name(f"console.{place}") if place else load_extra(f"{cmd_name} command")
        assert isinstance(command, click.Command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Resolve a command and check its values. The error for an unknown command includes a suggestion."""
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            raise click.UsageError(describe_unknown_command(args, COMMANDS, partial(self.get_command, ctx)))
        name, command, arguments = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing:
            check_values(command, arguments)
        ctx.meta[WANTS_HELP] = not set(ctx.help_option_names).isdisjoint(arguments)
        return name, command, arguments


@click.group(
    cls=LazyGroup,
    invoke_without_command=True,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog="Exit codes: 0 done or confirmed, 1 check failed or degraded, 2 usage, 3 refused by a safety rule, "
    "4 rollback PARTIAL or FAILED, 5 a dependency is unreachable, 6 could not run but rolled back, 130 interrupted.",
)
@click.version_option(__version__, prog_name="chaos-console")
@click.option("--debug", is_flag=True, help="Log debug output to console.log in the data directory.")
@click.option("--all", "shows_all", is_flag=True, is_eager=True, help="With --help: list every command.")
@click.pass_context
def cli(ctx: click.Context, debug: bool, shows_all: bool) -> None:
    """Chaos testing for TiKV and TiDB.

    Without a command, opens the console on a running lab or the simulator.
    """
    if shows_all:
        raise click.UsageError("--all applies only to help: `chaos-console help --all`")
    if ctx.invoked_subcommand == "revert":  # It also prints before and between its event loops.
        ctx.with_resource(queue_output())
    ctx.with_resource(separate_root_data(ctx.invoked_subcommand))
    _check_data_access(ctx)
    try:
        log.start_logging(get_state_dir(), debug=debug)
    except OSError as error:
        if debug:
            raise click.UsageError(f"--debug: failed to write the log: {error}") from error
    ctx.call_on_close(warn_about_missing_config)  # A command that loads the file reports it earlier.
    if ctx.invoked_subcommand not in (*_HELP_COMMANDS, *_REPORTS_OVERDUE) and not ctx.meta.get(WANTS_HELP):
        replace_lost_watchdogs()
    if ctx.invoked_subcommand is None:
        ctx.invoke(default_command)


def _check_data_access(ctx: click.Context) -> None:
    """Exit with one error if root's files are in the way. A revert continues if it can read the journal."""
    command = ctx.invoked_subcommand
    lockout = describe_lockout()
    if not lockout or command in _HELP_COMMANDS or ctx.meta.get(WANTS_HELP):
        return
    _print_error(lockout)
    if command != "revert" or not os.access(get_state_dir() / DATABASE_FILE, os.R_OK):
        ctx.exit(ExitCode.CHECK_FAILED if command == "doctor" else ExitCode.NOT_RUN)


def run(arguments: list[str]) -> int:
    """Run a command line and return its exit code. Expected failures print one line on stderr, not a traceback."""
    allow_files_for()
    expand_path_variables()
    arguments = correct_order(arguments, COMMANDS, lambda: resolve_name("console.cli.commands.run:run"))
    register_environment_secrets()
    out, err = open_standard_streams()
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        decision = ExitDecision(arguments)
        code = _run_and_flush(arguments, decision)
        if code and not decision.has_written_reports:
            replace_stale_reports(arguments, code)
        err.finish()
        return code


def _run_and_flush(arguments: list[str], decision: ExitDecision) -> int:
    code = 0
    try:
        code = _run_click(arguments, decision)
        sys.stdout.flush()
        if code and (hint := describe_misplaced(arguments, COMMANDS)):
            _print_error(hint)
    except OutputLostError as lost:
        if not lost.reader_closed:
            _print_error(str(lost))
        if code <= SIGNAL_CODE_BASE:  # Ctrl+C also ends the reader of a pipe, and remains the cause.
            return decision.code or lost.exit_code
    return ExitCode.ROLLBACK if decision.code == ExitCode.ROLLBACK else code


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
    except click.NoSuchOption as error:
        _print_error(describe_unknown_option(error))
        return error.exit_code
    except click.ClickException as error:
        _print_error(error.format_message())
        return error.exit_code
    except KeyboardInterrupt:
        return decision.code or ExitCode.INTERRUPTED
    except SystemExit as ended:  # Raised after a signal.
        return decision.code or int(ended.code or 0)
    except OutputLostError:
        raise
    except Exception as error:
        if has_source_changed():
            logging.getLogger(__name__).error("exiting after a source change", exc_info=error)
            click.echo(f"chaos-console: {RESTART_MESSAGE}", err=True)  # `_print_error` may import a module.
            return decision.code or ExitCode.NOT_RUN
        if isinstance(error, UnicodeEncodeError) and (undecoded := _find_undecoded(arguments)):
            _print_error(f"argument {undecoded!r} is not valid UTF-8; type it again in a UTF-8 terminal")
            return decision.code or ExitCode.USAGE
        message = _describe_system_error(error)
        if message is None:
            raise
        logging.getLogger(__name__).error("exiting on a system error", exc_info=error)
        _print_error(message)
        return ExitCode.NOT_RUN


def _find_undecoded(arguments: list[str]) -> str:
    """Return the first argument with bytes that are not UTF-8. A path may have some, so only its use can fail."""
    decoded = (os.fsencode(each).decode(errors="replace") for each in arguments)
    return next((text for text, each in zip(decoded, arguments, strict=True) if text != each), "")


def _describe_system_error(error: BaseException | None) -> str | None:
    """Describe the OS error that caused an exception.

    Returns None if there is no such error, in which case the exception indicates a bug.
    """
    while error is not None:
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        elif isinstance(error, OSError):
            file_suffix = f": {error.filename}" if error.filename else ""
            limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
            remedy = f"; the open file limit is {limit} (`ulimit -n`)" if error.errno == errno.EMFILE else ""
            return f"{error.strerror or error}{file_suffix}{remedy}"
        else:
            error = error.__cause__ or error.__context__
    return None


def _print_error(message: str) -> None:
    click.echo(f"chaos-console: {clean_line(message, 1000)}", err=True)
