"""Test Discord interactions with real signatures and a mock REST API.

`DISCORD_SETTINGS` has application 111, server (guild) 222, and as operators role 9001 and user 7. By default,
`build_interaction` is /status from user 5 on that server, with the interaction token "late".
"""

import asyncio
import json
import time
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from console.extras.watch.chat.context import LateAnswers
from console.extras.watch.chat.discord import Discord, register_commands
from console.extras.watch.chat.slash_commands import build_commands
from console.util.http.signed_request import ForbiddenError
from console.util.structs import replace
from tests.support.local_http import LocalHttp, LocalResponse, serve_http
from tests.ui.fake_session import FakeSession

from .fake_chat import DISCORD_SETTINGS, SIGNING_KEY, FakeChat, build_interaction, sign_discord_request

# These values are defined by the Discord API.
PING = PONG = 1
MESSAGE_REPLY = 4
DEFERRED_REPLY = 5
EPHEMERAL_FLAG = 64


def build_discord(chat: FakeChat | None = None, **more: Any) -> Discord:
    return Discord(replace(DISCORD_SETTINGS, **more), (chat or FakeChat()).commands, LateAnswers(max_immediate_s=30.0))


async def send_signed(discord: Discord, interaction: dict[str, Any]) -> Any:
    """Send a correctly signed interaction, and return the reply body."""
    reply = await discord.handle_request(*sign_discord_request(interaction))
    return reply.body


async def test_a_ping_is_answered() -> None:
    body = await send_signed(build_discord(), {"type": PING, "id": "1"})
    assert body == {"type": PONG}


async def test_a_command_is_answered_as_plain_text() -> None:
    body = await send_signed(build_discord(), build_interaction("status"))
    assert body["type"] == MESSAGE_REPLY
    assert body["data"]["content"].startswith("```\n")
    assert body["data"]["allowed_mentions"] == {"parse": []}


async def test_forged_old_and_replayed_requests_are_refused() -> None:
    """Each request is valid except for one flaw."""
    discord = build_discord()
    headers, body = sign_discord_request(build_interaction())
    wrong_signature = Ed25519PrivateKey.generate().sign(headers["X-Signature-Timestamp"].encode() + body).hex()
    forged = [
        ({**headers, "X-Signature-Ed25519": wrong_signature}, body),
        ({**headers, "X-Signature-Ed25519": "zz"}, body),
        ({**headers, "X-Signature-Timestamp": str(int(time.time()) + 1)}, body),  # not the signed timestamp
        (headers, body.replace(b"status", b"revert")),
        ({}, body),
        sign_discord_request(build_interaction(), time.time() - 3600),  # The allowed clock difference is 5 minutes.
        sign_discord_request(build_interaction(), time.time() + 3600),
    ]
    for wrong in forged:
        with pytest.raises(ForbiddenError):
            await discord.handle_request(*wrong)

    # The genuine request is accepted once.
    await discord.handle_request(headers, body)
    with pytest.raises(ForbiddenError, match="replayed request"):
        await discord.handle_request(headers, body)


@pytest.mark.parametrize("guild_id", ["333", None])
async def test_members_of_other_servers_learn_nothing(guild_id: str | None) -> None:
    body = await send_signed(build_discord(), build_interaction(guild_id=guild_id))
    assert "its configured server" in body["data"]["content"]
    assert body["data"]["flags"] == EPHEMERAL_FLAG


@pytest.mark.parametrize(
    ("roles", "user_id", "is_operator"),
    [((), "5", False), (("9001",), "5", True), ((), "7", True)],
    ids=["ordinary user", "operator role", "operator user"],
)
async def test_only_configured_roles_and_users_are_operators(
    roles: tuple[str, ...], user_id: str, is_operator: bool
) -> None:
    chat = FakeChat()
    interaction = build_interaction("revert", roles=roles)
    interaction["member"]["user"]["id"] = user_id
    body = await send_signed(build_discord(chat), interaction)

    assert ("To confirm: revert" in body["data"]["content"]) is is_operator
    assert chat.calls == [("revert", f"discord:{user_id}", is_operator)]  # audit row: command, user, allowed
    assert body["data"]["flags"] == EPHEMERAL_FLAG


@pytest.mark.parametrize(
    "body",
    [b"", b"[]", b'{"type": 9}', b'{"type": 2, "guild_id": "222"}', b"[" * 5000],
    ids=["empty", "not an object", "unknown type", "command without data", "deep nesting"],
)
async def test_signed_malformed_request_is_refused(body: bytes) -> None:
    timestamp = str(int(time.time()))
    headers = {
        "X-Signature-Ed25519": SIGNING_KEY.sign(timestamp.encode() + body).hex(),
        "X-Signature-Timestamp": timestamp,
    }
    with pytest.raises((ValueError, ForbiddenError)):
        await build_discord().handle_request(headers, body)


async def test_slow_answer_is_edited_in_later(monkeypatch: pytest.MonkeyPatch) -> None:
    """A slow command is deferred, and its answer replaces the placeholder. The edit is retried after a 429."""
    chat = FakeChat()
    unblock = asyncio.Event()
    search = chat.session.search

    class SlowSearch:
        async def find(self, question: str) -> Any:
            await unblock.wait()
            return await search.find(question)

    monkeypatch.setattr(FakeSession, "search", SlowSearch())
    api = LocalHttp(LocalResponse(429, headers={"Retry-After": "0.1"}), LocalResponse(200, {}))
    with serve_http(api) as url:
        late = LateAnswers(max_immediate_s=0.01)
        discord = Discord(replace(DISCORD_SETTINGS, api=url), chat.commands, late)
        reply = await discord.handle_request(*sign_discord_request(build_interaction("search", "tikv1")))

        assert reply.body["type"] == DEFERRED_REPLY
        unblock.set()
        await api.wait_for_requests(2)
        await late.close()

    assert (api.asked[0].method, api.asked[0].path) == ("PATCH", "/webhooks/111/late/messages/@original")
    assert "ticket T1" in api.asked[1].body["content"]  # the mock session's first search result


def test_all_commands_are_registered() -> None:
    commands = build_commands({})
    api = LocalHttp(LocalResponse(200, [{}] * len(commands)))

    with serve_http(api) as url:
        registered_count = register_commands(replace(DISCORD_SETTINGS, api=url), "t0ken", commands)

    assert registered_count == len(commands)

    (request,) = api.asked
    assert (request.method, request.path) == ("PUT", "/applications/111/guilds/222/commands")
    assert request.headers["Authorization"] == "Bot t0ken"
    assert {command["name"] for command in request.body} == set(commands)
    # Discord requires lowercase names and descriptions of at most 100 characters.
    assert all(
        len(command["description"]) <= 100 and command["name"] == command["name"].lower() for command in request.body
    )
    assert "inject" not in json.dumps([command["name"] for command in request.body])
