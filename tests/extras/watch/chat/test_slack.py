"""Test Slack's slash commands with real signatures."""

import asyncio
import time

import pytest

from console.extras.watch.chat.context import LateAnswers
from console.extras.watch.chat.slack import Slack
from console.util.http.signed_request import ForbiddenError
from console.util.structs import replace
from tests.support.local_http import LocalHttp, serve_http

from .fake_chat import SLACK_SECRET, SLACK_SETTINGS, FakeChat, sign_slack_request


def build_slack(
    chat: FakeChat | None = None, late: LateAnswers | None = None, answers: str = SLACK_SETTINGS.answers
) -> Slack:
    settings = replace(SLACK_SETTINGS, answers=answers)
    return Slack(settings, SLACK_SECRET, (chat or FakeChat()).commands, late or LateAnswers(max_immediate_s=30.0))


async def send_signed(slack: Slack, **form: str) -> dict[str, str]:
    """Send a correctly signed slash command, and return the reply body."""
    reply = await slack.handle_request(*sign_slack_request(**form))
    return reply.body


@pytest.mark.parametrize(("command", "text"), [("/status", ""), ("/chaos", "status"), ("/chaos", "")])
async def test_command_is_the_slash_name_or_the_first_word(command: str, text: str) -> None:
    """Each form runs `status`, which is the default command and names the PD leader."""
    body = await send_signed(build_slack(), command=command, text=text)
    assert body["response_type"] == "ephemeral"
    assert "PD leader" in body["text"]


async def test_forged_old_and_replayed_requests_are_refused() -> None:
    slack = build_slack()
    headers, body = sign_slack_request(command="/status")
    for wrong in (
        sign_slack_request(secret="guessed", command="/status"),
        sign_slack_request(time.time() - 600, command="/status"),  # The maximum age is 5 minutes.
        (headers, body + b"&text=x"),
        ({}, body),
    ):
        with pytest.raises(ForbiddenError):
            await slack.handle_request(*wrong)

    # The genuine request is accepted once.
    await slack.handle_request(headers, body)
    with pytest.raises(ForbiddenError, match="replayed request"):
        await slack.handle_request(headers, body)


async def test_empty_secret_verifies_no_request() -> None:
    slack = Slack(SLACK_SETTINGS, "", FakeChat().commands, LateAnswers())
    headers, body = sign_slack_request(secret="", command="/status")
    with pytest.raises(ForbiddenError):
        await slack.handle_request(headers, body)


@pytest.mark.parametrize(
    ("user_id", "is_operator"), [("U5", False), ("U7", True), ("", False)], ids=["ordinary user", "operator", "no user"]
)
async def test_only_configured_users_are_operators(user_id: str, is_operator: bool) -> None:
    """`SLACK_SETTINGS` lists U7 as the only operator."""
    chat = FakeChat()
    body = await send_signed(build_slack(chat), command="/revert", user_id=user_id)
    assert ("To confirm: revert" in body["text"]) is is_operator
    assert chat.calls == [("revert", f"slack:{user_id}", is_operator)]  # audit row: command, user, allowed


async def test_answer_has_no_mentions_or_formatting() -> None:
    """Echoing this unknown command's name would notify the whole channel."""
    body = await send_signed(build_slack(), command="/<!channel>", text="`*x*`")
    assert "<!channel>" not in body["text"]


async def test_a_late_answer_goes_to_slack_and_nowhere_else(monkeypatch: pytest.MonkeyPatch) -> None:
    """A slow answer is posted to the request's `response_url` only if that starts with the `answers` setting."""
    api = LocalHttp()
    late = LateAnswers(max_immediate_s=0.01)
    chat = FakeChat()
    unblock = asyncio.Event()

    async def wait_for_figures() -> str:
        await unblock.wait()
        return "PASS uptime"

    monkeypatch.setattr(chat, "figures", wait_for_figures)  # /stats waits for this.
    with serve_http(api) as url:
        slack = build_slack(chat, late, answers=f"{url}/commands/")
        for path in ("elsewhere/x", "commands/x"):
            body = await send_signed(slack, command="/stats", response_url=f"{url}/{path}")
            assert "Working on it" in body["text"]
        unblock.set()
        await api.wait_for_requests(1)
        await late.close()
    assert [request.path for request in api.asked] == ["/commands/x"]
    assert "uptime" in api.asked[0].body["text"]
