"""CLI commands for headless monitoring: `watch`, `alerts`, `schedule`, and `bot`."""

import asyncio
import time

import click
from msgspec import to_builtins

from console.cli.common import CommandError, load_config_file
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.output.help_text import CommandGroup, WholeNumber
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.result_output import find_route
from console.cli.running import close_session, query_database, run_async, start_session
from console.extras.watch.chat import discord
from console.extras.watch.chat.discord import build_registration
from console.extras.watch.chat.slash_commands import build_commands
from console.extras.watch.scheduled_jobs import list_jobs
from console.model.exit_codes import ExitCode
from console.session.options import Options
from console.settings import Settings
from console.util.formatting import format_utc_minute, pluralize
from console.util.http.web_api import ApiError
from console.util.input.secret_reference import MissingSecretError, resolve_secret
from console.util.safe_output import clean_line
lazy from console.extras.watch.alerts.alert import Alert, Phase
lazy from console.extras.watch.alerts.delivery import DeliveryError, check_address, deliver_alert
lazy from console.extras.watch.running_watch import Watch

lazy from .alerts.alert import RouteError, resolve_address
lazy from .chats import list_topics


@click.command("schedule")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def show_schedule(as_json: bool) -> int:
    """List scheduled `watch` jobs. They are set under [schedule] in the config file and run while `watch` runs."""
    settings = load_config_file().schedule
    jobs = run_async(query_database(lambda db: list_jobs(db, settings)))
    if as_json:
        emit_json([to_builtins(job) for job in jobs])
    elif jobs:
        rows = []
        for job in jobs:
            next_run = format_utc_minute(job.due_wall) if job.due_wall > time.time() else "due"
            if job.last:
                rows.append((job.name, next_run, format_utc_minute(job.last.at_wall), job.last.message))
            else:
                rows.append((job.name, next_run, "never", "-"))
        print_table(rows, ("job", "next (utc)", "last (utc)", "result"))
    else:
        click.echo("not configured: set failure_modes or weekly_report under [schedule] in the config file")
    return ExitCode.OK


@click.group(cls=CommandGroup)
def bot() -> None:
    """Set up Discord and Slack slash commands. `watch --port` serves them."""


@bot.command("commands")
@click.option("--json", "as_json", is_flag=True, help="Print the Discord registration JSON.")
def list_commands(as_json: bool) -> int:
    """List the available slash commands."""
    if as_json:
        emit_json(build_registration(build_commands(list_topics())))
        return ExitCode.OK
    rows = []
    for command in build_commands(list_topics()).values():
        argument = command.argument.upper()
        if argument and not command.argument_required:
            argument = f"[{argument}]"
        audience = "operators" if command.for_operators else "everybody"
        rows.append((f"/{command.name}", argument, audience, command.help))
    print_table(rows, ("command", "text", "for", "what"))
    return ExitCode.OK


@bot.command("register")
def register_commands() -> int:
    """Register the commands with Discord, replacing those of the configured [discord] application.

    \b
    Example:
      DISCORD_TOKEN=... chaos-console bot register
    """
    settings = load_config_file().discord
    if not settings.application:
        raise CommandError("not configured: set the application under [discord] in the config file", ExitCode.USAGE)
    try:
        count = discord.register_commands(settings, resolve_secret(settings.token), build_commands(list_topics()))
    except MissingSecretError as error:
        raise CommandError(f"bot token: {error}", ExitCode.USAGE) from error
    except ApiError as error:
        raise CommandError(f"Discord: {error}", ExitCode.UNREACHABLE) from error
    click.echo(f"{count} commands; an administrator adds the bot at {settings.invitation_url}")
    return ExitCode.OK


@click.command()
@cluster_options
@click.option("--port", type=WholeNumber(1, 65535), help="Serve /metrics, /health and /ready at this port.")
@click.option("--host", default="127.0.0.1", show_default=True, metavar="ADDRESS", help="The address to listen on.")
def watch(port: int | None, host: str, cluster_args: ClusterArgs) -> int:
    """Monitor, diagnose and alert until interrupted. Never injects faults.

    Exits 5 if a critical alert could not be delivered to any route.

    \b
    Examples:
      chaos-console watch --project mylab --port 9108
      chaos-console watch --pd http://pd:2379            without Docker
    """
    return run_async(_run_watch(build_options(cluster_args, read_only=True), host, port))


async def _run_watch(options: Options, host: str, port: int | None) -> int:
    for route in options.settings.alerts:
        try:
            address = await asyncio.to_thread(resolve_address, route)
            await asyncio.to_thread(check_address, address)
        except RouteError as error:
            raise CommandError(str(error), ExitCode.USAGE) from error
        except DeliveryError as error:
            raise CommandError(f"route {route.name!r}: {error}", ExitCode.USAGE) from error

    session = await start_session(options)
    try:
        watch = Watch(session, options.settings, options.home, click.echo)
        click.echo(_describe_start(session.view().project, options.settings, host, port))
        try:
            await watch.run(host, port)
        except asyncio.CancelledError:
            unsent = watch.router.tracker.list_unsent() if options.settings.alerts else []
            if not unsent:
                raise
            last = f"{unsent[-1].title}: {unsent[-1].reason}"
            message = f"failed to deliver {pluralize(len(unsent), 'critical alert')}; most recent: {last}"
            raise CommandError(message, ExitCode.UNREACHABLE) from None
    except (RouteError, MissingSecretError) as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    except OSError as error:
        is_port_error = port is not None and not error.filename
        location = f"--port {port} cannot be used" if is_port_error else f"{error.filename}"
        raise CommandError(f"{location}: {error.strerror}", ExitCode.NOT_RUN) from error
    finally:
        await close_session(session, "the watch has ended")
    return ExitCode.OK


def _describe_start(project: str, settings: Settings, host: str, port: int | None) -> str:
    routes = ", ".join(r.name for r in settings.alerts) or "no routes (define [[alerts]] routes in the config file)"
    page = f"; http://{host}:{port}/metrics" if port is not None else ""
    return f"watching {clean_line(project, 100)}; alerts go to {routes}{page}"


@click.group(cls=CommandGroup)
def alerts() -> None:
    """List and test alert routes for `watch`."""


@alerts.command("list")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def list_routes(as_json: bool) -> int:
    """List alert routes, omitting their addresses."""
    routes = load_config_file().alerts
    rows = []
    for route in routes:
        sources = ",".join(route.sources)
        components = ",".join(route.components) or "all"
        kinds = ",".join(route.kinds) or "all"
        escalation_delay = f"{route.unacknowledged:g}min" if route.unacknowledged else ""
        rows.append((route.name, route.severity, sources, components, kinds, route.quiet, escalation_delay))

    names = ("route", "severity", "sources", "components", "kinds", "quiet", "unacknowledged")
    if as_json:
        emit_json([dict(zip(names, row, strict=True)) for row in rows])
    elif not rows:
        click.echo("not configured: define [[alerts]] routes in the config file")
    else:
        print_table(rows, names)
    return ExitCode.OK


@alerts.command("test")
@click.argument("route")
def send_test(route: str) -> int:
    """Send a test alert to one route."""
    settings_route = find_route(route)
    text = "This is a Chaos Console test alert. No action is needed."
    alert = Alert(
        key=f"test/{int(time.time())}",
        phase=Phase.BEGAN,
        severity="info",
        fault="test",
        component="",
        title="test: alert delivery",
        text=text,
        at=time.time(),
    )
    try:
        deliver_alert(resolve_address(settings_route), alert)
    except (DeliveryError, RouteError) as error:
        raise CommandError(f"{route}: {error}", ExitCode.UNREACHABLE) from error
    click.echo(f"{route} accepted the test alert")
    return ExitCode.OK
