"""Shows a script's commands for confirmation, and prepares them for injection."""

import os
from pathlib import Path

from console.faults.user_commands.shell_text import describe_unrunnable, hide_passwords
from console.model.injections.user_command import UserCommand
from console.model.platform import PlatformError
from console.tikv.address import split_address
from console.util.data_folder import can_others_write
from console.util.own_process import describe_account
from console.util.secrets import SQL_PASSWORD_VARIABLE
lazy from console.session.live import Session
lazy from console.tidb.sql_endpoint import find_sql_address

from .script import SCRIPT_FOLDER, Script, ScriptChapter, ScriptError

SQL_VARIABLES = ("CHAOS_SQL_HOST", "CHAOS_SQL_PORT")
_WITHHELD_VARIABLES = ("ANTHROPIC_API_KEY", "ANTHROPIC_AUTH_TOKEN", SQL_PASSWORD_VARIABLE, *SQL_VARIABLES)


def check_commands(script: Script) -> None:
    """Raise ScriptError if a command or undo could not start, so that the audience does not find out first."""
    for number, chapter in script.list_commands():
        for name, text in (("run", chapter.run), ("undo", chapter.undo)):
            if reason := describe_unrunnable(text, _choose_directory(script), _build_environment(chapter)):
                raise ScriptError(f"{script.name}: chapter {number}: {name}: {reason}")


def check_owner(script: Script) -> None:
    """Raise ScriptError if another user can change the commands of a script that runs without a prompt."""
    path = Path(script.path)
    if path.parent != SCRIPT_FOLDER and can_others_write(path):
        remedy = "confirm them on a terminal, or make it your own file and run `chmod go-w` on it"
        raise ScriptError(f"another user can change the commands in {script.name}; {remedy}")


def describe_commands(script: Script) -> str:
    """Return each command and its undo in full, except for passwords."""
    lines = [f"This demo runs commands as {describe_account()}, in {_choose_directory(script)}:"]
    for number, chapter in script.list_commands():
        lines += ["", f"Chapter {number}: {chapter.shown_title}"]
        for name, text in (("run", chapter.run), ("undo", chapter.undo)):
            shown = hide_passwords(text)
            lines.append(f"  {name:<5} " + shown.strip().replace("\n", "\n        "))
            if any(shown.count(mark) < text.count(mark) for mark in ("$(", "`", ";", "|", "&", "\n")):
                lines.append("        The redacted text may run another command. Read it in the script.")
    return "\n".join(lines)


async def build_command(session: Session, script: Script, chapter: ScriptChapter) -> UserCommand:
    """Return a chapter's command, with the session's SQL endpoint in its environment. Raises PlatformError."""
    environment = _build_environment(chapter)
    lab = session.actor.lab if session.actor is not None else None
    if address := await find_sql_address(lab, session.settings.sql):
        environment |= dict(zip(SQL_VARIABLES, map(str, split_address(address)), strict=True))
    elif not session.is_embedded and any(name in chapter.run + chapter.undo for name in SQL_VARIABLES):
        raise PlatformError("the command needs a SQL endpoint; pass --sql HOST:PORT, or use a scratch lab with TiDB")
    return UserCommand(
        chapter.run,
        chapter.undo,
        directory=_choose_directory(script),
        environment=environment,
        simulated_outage=chapter.simulate,
    )


def _choose_directory(script: Script) -> str:
    return str(Path(script.path).absolute().parent)


def _build_environment(chapter: ScriptChapter) -> dict[str, str]:
    """Return the console's environment, without its own secrets unless the chapter names them."""
    text = chapter.run + chapter.undo
    return {
        name: value
        for name, value in os.environ.items()
        if name not in _WITHHELD_VARIABLES or (name in text and name not in SQL_VARIABLES)
    }
