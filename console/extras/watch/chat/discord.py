"""Handles signed Discord interactions and registers the slash commands.

Discord requires a reply within three seconds, so slower responses are sent later by editing a placeholder message.
"""

import asyncio
import logging
from collections.abc import Mapping
from functools import partial
from typing import Any

from console.settings import DiscordSettings as Settings
from console.util.http.signed_request import Reply, RequestMemory, check_ed25519, check_time, lower_header_names
from console.util.http.web_api import ApiError, call_api
from console.util.input import caps, json_text
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

from .context import ChatRequest, LateAnswers
from .slash_commands import SlashCommand, SlashCommands

LOG = logging.getLogger(__name__)
# Interaction types.
PING_INTERACTION = 1
COMMAND_INTERACTION = 2
# Interaction response types.
PONG_REPLY = 1
MESSAGE_REPLY = 4
DEFERRED_REPLY = 5
EPHEMERAL_FLAG = 64  # marks a message as visible only to the user who sent the command
TEXT_OPTION = 3
REQUEST_HEADERS = {"User-Agent": "DiscordBot (chaos-console, 1)"}  # Discord may reject other user agents
MAX_MESSAGE_LENGTH = 1900  # characters; Discord's limit is 2000
MAX_ATTEMPTS = 4  # for a deferred response; the interaction token is valid for 15 minutes
MAX_RETRY_WAIT_S = 60.0


class Discord:
    def __init__(self, settings: Settings, commands: SlashCommands, late_answers: LateAnswers) -> None:
        self._settings = settings
        self._commands = commands
        self.late_answers = late_answers
        self._request_memory = RequestMemory()

    async def handle_request(self, headers: Mapping[str, str], body: bytes) -> Reply:
        """Verify and handle an interaction request.

        Raises:
            ForbiddenError: If verification fails. Discord expects a 401 response in this case.
            ValueError: If the body is not a supported interaction.
        """
        lowercase_headers = lower_header_names(headers)
        stamp = lowercase_headers.get("x-signature-timestamp", "")
        check_ed25519(
            self._settings.public_key, stamp.encode() + body, lowercase_headers.get("x-signature-ed25519", "")
        )
        check_time(stamp)
        interaction = read_mapping(json_text.decode_json(body, caps.WEBHOOK_BODY))
        if interaction.get("type") == PING_INTERACTION:
            return Reply(body={"type": PONG_REPLY})
        self._request_memory.check_new(str(interaction.get("id") or ""))
        if interaction.get("type") != COMMAND_INTERACTION:
            raise ValueError("unsupported interaction type: expected a command")
        if str(interaction.get("guild_id") or "") != self._settings.guild:
            return Reply(
                body=_build_message("This console only responds to members of its configured server.", private=True)
            )
        return await self._run_command(interaction, self._parse_request(interaction))

    def _parse_request(self, interaction: Mapping[str, Any]) -> ChatRequest:
        member = read_mapping(interaction.get("member"))
        data = read_mapping(interaction.get("data"))
        user = read_mapping(member.get("user"))
        person = str(user.get("id") or "")
        options = [read_mapping(o) for o in read_list(data.get("options"))]
        text = " ".join(clean_line(o.get("value", ""), 500) for o in options)
        ids = {person, *(str(r) for r in read_list(member.get("roles")))}
        operator = bool(ids & set(self._settings.operators) - {""})
        sender = f"discord:{clean_line(person, 30)}"
        return ChatRequest(
            clean_line(data.get("name", ""), 32),
            text.strip(),
            sender,
            clean_line(user.get("username", "?"), 60),
            operator,
        )

    async def _run_command(self, interaction: Mapping[str, Any], request: ChatRequest) -> Reply:
        command = self._commands.all.get(request.command)
        private = command is not None and command.private
        token = str(interaction.get("token") or "")
        text = await self.late_answers.wait_or_defer(
            self._commands.run_command(request), partial(self._edit_answer, token)
        )
        if text is None:
            return Reply(body={"type": DEFERRED_REPLY, "data": {"flags": EPHEMERAL_FLAG if private else 0}})
        return Reply(body=_build_message(text, private=private))

    async def _edit_answer(self, token: str, text: str) -> None:
        """Replace the placeholder message with the response."""
        message = _build_message(text)["data"]
        message.pop("flags", None)
        url = f"{self._settings.api}/webhooks/{self._settings.application}/{token}/messages/@original"
        for _ in range(MAX_ATTEMPTS):
            try:
                await asyncio.to_thread(call_api, "PATCH", url, message, REQUEST_HEADERS)
            except ApiError as error:
                LOG.warning("Discord rejected a deferred response: %s", error)
                if error.final:
                    return
                await asyncio.sleep(min(MAX_RETRY_WAIT_S, max(1.0, error.wait_s)))
            else:
                return


def _build_message(text: str, *, private: bool = False) -> dict[str, Any]:
    """Build a message that displays the text verbatim, with mentions disabled."""
    data = {
        "content": format_code_block(text, MAX_MESSAGE_LENGTH),
        "allowed_mentions": {"parse": []},
        "flags": EPHEMERAL_FLAG if private else 0,
    }
    return {"type": MESSAGE_REPLY, "data": data}


def format_code_block(text: str, max_length: int) -> str:
    """Wrap text in a code block, truncating at a line break if it is too long."""
    plain = text.replace("```", "'''")
    if len(plain) > max_length:
        plain = plain[:max_length].rpartition("\n")[0] or plain[:max_length]
        plain += "\n… (the console shows the rest)"
    return f"```\n{plain}\n```"


def build_registration(commands: Mapping[str, SlashCommand]) -> list[dict[str, Any]]:
    """Build the payload for Discord's command registration API."""
    payload = []
    for command in commands.values():
        options = []
        if command.argument:
            options.append(
                {
                    "type": TEXT_OPTION,
                    "name": command.argument,
                    "description": command.argument,
                    "required": command.argument_required,
                }
            )
        payload.append({"name": command.name, "description": command.help[:100], "options": options})
    return payload


def register_commands(settings: Settings, token: str, commands: Mapping[str, SlashCommand]) -> int:
    """Replace the bot's commands on the configured server, and return the number registered.

    This call blocks. Raises ApiError on failure.
    """
    url = f"{settings.api}/applications/{settings.application}/guilds/{settings.guild}/commands"
    registered_commands = call_api(
        "PUT", url, build_registration(commands), {**REQUEST_HEADERS, "Authorization": f"Bot {token}"}
    )
    return len(read_list(registered_commands))
