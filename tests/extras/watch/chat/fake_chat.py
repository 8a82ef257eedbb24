"""Chat test helpers: a chat context backed by a fake session, and signed Discord and Slack requests."""

import hmac
import itertools
import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from console.extras.watch.chat.context import ChatContext, ChatRequest
from console.extras.watch.chat.slash_commands import SlashCommands
from console.settings import DiscordSettings, SlackSettings
from tests.ui.fake_session import FakeSession

SIGNING_KEY = Ed25519PrivateKey.generate()
PUBLIC_KEY = SIGNING_KEY.public_key().public_bytes_raw().hex()
SLACK_SECRET = "slack-signs-with-this"
DISCORD_SETTINGS = DiscordSettings("111", PUBLIC_KEY, "222", operators=["9001", "7"])
SLACK_SETTINGS = SlackSettings("env:SLACK", operators=["U7"])
_REQUEST_IDS = itertools.count(1)


@dataclass
class FakeChat:
    """Mock actions for a chat context. Reverts and requests are recorded in `calls`."""

    session: FakeSession = field(default_factory=FakeSession)
    calls: list[Any] = field(default_factory=list)

    async def list_injected(self) -> list[str]:
        return ["kill on tikv1"]

    async def revert_all(self) -> str:
        self.calls.append("reverted")
        return "kill on tikv1: COMPLETE"

    async def figures(self) -> str:
        return "PASS uptime"

    async def record_request(self, asked: ChatRequest, allowed: bool) -> None:
        self.calls.append((asked.command, asked.who, allowed))

    @property
    def commands(self) -> SlashCommands:
        return SlashCommands(
            ChatContext(self.session, self, self.figures, self.record_request, "https://discord.com/x")
        )


def build_interaction(
    name: str = "status", text: str = "", *, roles: tuple[str, ...] = (), **more: Any
) -> dict[str, Any]:
    """Build a Discord slash command interaction payload."""
    options = [{"type": 3, "name": "text", "value": text}] if text else []
    member = {"user": {"id": "5", "username": "ann"}, "roles": list(roles)}
    data = {"id": "1", "name": name, "type": 1, "options": options}
    base = {
        "id": str(next(_REQUEST_IDS)),
        "type": 2,
        "guild_id": "222",
        "token": "late",
        "member": member,
        "data": data,
    }
    return {**base, **more}


def sign_discord_request(value: Mapping[str, Any], stamp: float | None = None) -> tuple[dict[str, str], bytes]:
    """Return the headers and body of a signed Discord request."""
    body, at = json.dumps(value).encode(), str(int(time.time() if stamp is None else stamp))
    return {"X-Signature-Ed25519": SIGNING_KEY.sign(at.encode() + body).hex(), "X-Signature-Timestamp": at}, body


def sign_slack_request(
    stamp: float | None = None, secret: str = SLACK_SECRET, **form: str
) -> tuple[dict[str, str], bytes]:
    """Return the headers and body of a signed Slack request."""
    given = {"user_id": "U5", "user_name": "ann", "trigger_id": str(next(_REQUEST_IDS)), **form}
    body, at = urlencode(given).encode(), str(int(time.time() if stamp is None else stamp))
    signature = hmac.new(secret.encode(), f"v0:{at}:".encode() + body, "sha256").hexdigest()
    return {"X-Slack-Signature": f"v0={signature}", "X-Slack-Request-Timestamp": at}, body
