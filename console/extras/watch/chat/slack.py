"""Handles signed Slack slash commands.

Slack requires a reply within three seconds, so slower responses are sent later to the request's `response_url`.
"""

import asyncio
import logging
from collections.abc import Mapping
from functools import partial
from html import escape
from urllib.parse import parse_qs

from console.settings import SlackSettings as Settings
from console.util.http.signed_request import Reply, RequestMemory, check_hmac, check_time, lower_header_names
from console.util.http.web_api import ApiError, call_api
from console.util.safe_output import clean_line

from .context import ChatRequest, LateAnswers
from .discord import format_code_block
from .slash_commands import SlashCommands

LOG = logging.getLogger(__name__)
MAX_MESSAGE_LENGTH = 3500
MAX_FORM_FIELDS = 40


class Slack:
    """Handles Slack slash commands. `/status` and `/chaos status` are equivalent.

    Args:
        secret: The Slack signing secret.
    """

    def __init__(self, settings: Settings, secret: str, commands: SlashCommands, late_answers: LateAnswers) -> None:
        self._settings = settings
        self._secret = secret
        self._commands = commands
        self.late_answers = late_answers
        self._request_memory = RequestMemory()

    async def handle_request(self, headers: Mapping[str, str], body: bytes) -> Reply:
        """Verify and handle a slash command request.

        Raises:
            ForbiddenError: If verification fails.
            ValueError: If the body is not a valid form.
        """
        lowercase_headers = lower_header_names(headers)
        stamp = lowercase_headers.get("x-slack-request-timestamp", "")
        given_signature = lowercase_headers.get("x-slack-signature", "")
        check_hmac(self._secret, f"v0:{stamp}:".encode() + body, given_signature.removeprefix("v0="))
        check_time(stamp)
        self._request_memory.check_new(given_signature)
        form = {k: v[0] for k, v in parse_qs(body.decode("utf-8", "replace"), max_num_fields=MAX_FORM_FIELDS).items()}
        if form.get("ssl_check"):
            return Reply()
        deliver = partial(self._send_answer, form.get("response_url", ""))
        text = await self.late_answers.wait_or_defer(self._commands.run_command(self._parse_request(form)), deliver)
        return Reply(body=_build_message("Working on it." if text is None else text))

    def _parse_request(self, form: Mapping[str, str]) -> ChatRequest:
        name = clean_line(form.get("command", "").lstrip("/"), 32)
        text = clean_line(form.get("text", ""), 500).strip()
        if name not in self._commands.all:
            name, _, text = text.partition(" ")
        person = form.get("user_id", "")
        operator = bool(person) and person in self._settings.operators
        sender = f"slack:{clean_line(person, 30)}"
        return ChatRequest(
            name.lower() or "status", text.strip(), sender, clean_line(form.get("user_name", "?"), 60), operator
        )

    async def _send_answer(self, url: str, text: str) -> None:
        if not url.startswith(self._settings.answers):
            LOG.warning("the deferred response URL is not a Slack URL")
            return
        try:
            await asyncio.to_thread(call_api, "POST", url, _build_message(text))
        except ApiError as error:
            LOG.warning("Slack rejected a deferred response: %s", error)


def _build_message(text: str) -> dict[str, str]:
    """Build an ephemeral message that displays the text verbatim, with mentions escaped."""
    return {"response_type": "ephemeral", "text": format_code_block(escape(text, quote=False), MAX_MESSAGE_LENGTH)}
