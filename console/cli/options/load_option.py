"""The `--load` option, shared by all commands that need traffic."""

import click

from console.cli.common import CommandError
from console.model.exit_codes import ExitCode
from console.util.structs import replace
lazy from console.session.options import Options
lazy from console.workloads.tools.load_command import LoadCommand

load_option = click.option(
    "--load",
    "load_command",
    metavar="COMMAND",
    help="Run this sysbench, go-tpc or go-ycsb command as the workload. Accepts {sql_host}, {sql_port} and {pd}.",
)


def add_load_command(options: Options, text: str | None) -> Options:
    """Return the session options with the user's load tool, if one was given. Raises CommandError."""
    if text is None:
        return options

    try:
        LoadCommand(text)
    except ValueError as error:
        raise CommandError(f"--load: {error}", ExitCode.USAGE) from error
    if options.pd or options.read_only:
        raise CommandError("--load writes to the cluster, so it cannot be used with --pd or read-only", ExitCode.USAGE)
    if options.tidb:
        raise CommandError("--load cannot connect to a simulated TiDB; use `up --scratch --tidb 2`", ExitCode.USAGE)
    if options.speed != 1:
        raise CommandError("--speed: a real load tool cannot keep up with a faster simulation", ExitCode.USAGE)
    return replace(options, load_command=text, simulate=False)
