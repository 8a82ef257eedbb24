"""Test Slack's slash commands with real signatures."""

from __future__ import annotations

import asyncio
import time

import pytest

from console.boundary.signed_request import ForbiddenError
from console.extras.watch.chat.context import LateAnswers
from console.extras.watch.chat.slack import Slack
from console.util.structs import replace
from tests.support.local_http import LocalHttp, serve_http

from .bench import SLACK_SECRET, SLACK_SETTINGS, Bench, sign_slack_request


def build_slack(
    bench: Bench | None = None, late: LateAnswers | None = None, answers: str = SLACK_SETTINGS.answers
) -> Slack:
    settings = replace(SLACK_SETTINGS, answers=answers)
    return Slack(settings, SLACK_SECRET, (bench or Bench()).commands, late or LateAnswers(max_immediate_s=30.0))


@pytest.mark.parametrize(("command", "text"), [("/status", ""), ("/chaos", "status"), ("/chaos", "")])
async def test_command_is_the_slash_name_or_the_first_word(command: str, text: str) -> None:
    body = (await build_slack().handle_request(*sign_slack_request(command=command, text=text))).body
    assert body["response_type"] == "ephemeral"
    assert "PD leader" in body["text"]


async def test_forged_old_and_replayed_requests_are_refused() -> None:
    slack = build_slack()
    headers, body = sign_slack_request(command="/status")
    for wrong in (
        sign_slack_request(secret="guessed", command="/status"),
        sign_slack_request(time.time() - 600, command="/status"),
        (headers, body + b"&text=x"),
        ({}, body),
    ):
        with pytest.raises(ForbiddenError):
            await slack.handle_request(*wrong)
    await slack.handle_request(headers, body)
    with pytest.raises(ForbiddenError, match="replayed request"):
        await slack.handle_request(headers, body)


async def test_empty_secret_verifies_no_request() -> None:
    with pytest.raises(ForbiddenError):
        await Slack(SLACK_SETTINGS, "", Bench().commands, LateAnswers()).handle_request(
            *sign_slack_request(secret="", command="/status")
        )


@pytest.mark.parametrize(
    ("user_id", "is_operator"), [("U5", False), ("U7", True), ("", False)], ids=["ordinary user", "operator", "no user"]
)
async def test_only_configured_users_are_operators(user_id: str, is_operator: bool) -> None:
    bench = Bench()
    body = (await build_slack(bench).handle_request(*sign_slack_request(command="/revert", user_id=user_id))).body
    assert ("To confirm: revert" in body["text"]) is is_operator
    assert bench.done == [("revert", f"slack:{user_id}", is_operator)]


async def test_answer_has_no_mentions_or_formatting() -> None:
    body = (await build_slack().handle_request(*sign_slack_request(command="/<!channel>", text="`*x*`"))).body
    assert "<!channel>" not in body["text"]


async def test_a_late_answer_goes_to_slack_and_nowhere_else(monkeypatch: pytest.MonkeyPatch) -> None:
    api = LocalHttp()
    late = LateAnswers(max_immediate_s=0.01)
    bench = Bench()
    unblock = asyncio.Event()

    async def wait_for_figures() -> str:
        await unblock.wait()
        return "PASS uptime"

    monkeypatch.setattr(bench, "figures", wait_for_figures)
    with serve_http(api) as url:
        slack = build_slack(bench, late, answers=f"{url}/commands/")
        for path in ("elsewhere/x", "commands/x"):
            body = (
                await slack.handle_request(*sign_slack_request(command="/stats", response_url=f"{url}/{path}"))
            ).body
            assert "Working on it" in body["text"]
        unblock.set()
        await api.wait_for_requests(1)
        await late.close()
    assert [a.path for a in api.asked] == ["/commands/x"]
    assert "uptime" in api.asked[0].body["text"]
