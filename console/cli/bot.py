"""The command `bot`: the slash commands by which a chat queries `watch`."""

from __future__ import annotations

import click

from console.model.exit_codes import ExitCode

from .common import Failure, build_options, emit_json, print_table


@click.group()
def bot() -> None:
    """Set up the slash commands of Discord and Slack. `watch --port` answers them."""


@bot.command("commands")
@click.option("--json", "as_json", is_flag=True, help="In the form that Discord registers.")
def list_commands(as_json: bool) -> int:
    """List the commands that a chat can send."""
    from console.extras.watch.chat.discord import build_registration
    from console.extras.watch.chat.slash_commands import build_commands as known
    from console.extras.watch.chat_advisor import list_topics

    if as_json:
        emit_json(build_registration(known(list_topics())))
        return ExitCode.OK
    rows = [
        (
            f"/{c.name}",
            c.argument.upper() if c.argument_required else f"[{c.argument.upper()}]" if c.argument else "",
            "operators" if c.for_operators else "everybody",
            c.help,
        )
        for c in known(list_topics()).values()
    ]
    print_table(rows, ("command", "text", "for", "what"))
    return ExitCode.OK


@bot.command("register")
def register_commands() -> int:
    """Register them with Discord: afterwards the [discord] application of the settings has exactly these commands.

    \b
    Example:
      DISCORD_TOKEN=... chaos-console bot register
    """
    from console.boundary.secret_reference import NoSecret, resolve_secret
    from console.boundary.web_api import ApiError
    from console.extras.watch.chat import discord
    from console.extras.watch.chat.slash_commands import build_commands as known
    from console.extras.watch.chat_advisor import list_topics

    settings = build_options().settings.discord
    if not settings.application:
        raise Failure("not configured: set the application in [discord] of the settings", ExitCode.USAGE)
    try:
        count = discord.register_commands(settings, resolve_secret(settings.token), known(list_topics()))
    except NoSecret as error:
        raise Failure(f"the bot's token: {error}", ExitCode.USAGE) from error
    except ApiError as error:
        raise Failure(f"Discord: {error}", ExitCode.UNREACHABLE) from error
    click.echo(f"{count} commands; an administrator adds the bot at {settings.invitation_url}")
    return ExitCode.OK
