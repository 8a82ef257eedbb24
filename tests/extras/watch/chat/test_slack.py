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
    return Slack(settings, SLACK_SECRET, (bench or Bench()).commands, late or LateAnswers(30.0))


@pytest.mark.parametrize(("command", "text"), [("/status", ""), ("/chaos", "status"), ("/chaos", "")])
async def test_command_is_the_slash_name_or_the_first_word(command: str, text: str) -> None:
    body = (await build_slack().handle_request(*sign_slack_request(command=command, text=text))).body
    assert body["response_type"] == "ephemeral"
    assert "PD leader" in body["text"]


async def test_forged_old_and_replayed_requests_are_refused() -> None:
    there, (headers, body) = build_slack(), sign_slack_request(command="/status")
    for wrong in (
        sign_slack_request(secret="guessed", command="/status"),
        sign_slack_request(time.time() - 600, command="/status"),
        (headers, body + b"&text=x"),
        ({}, body),
    ):
        with pytest.raises(ForbiddenError):
            await there.handle_request(*wrong)
    await there.handle_request(headers, body)
    with pytest.raises(ForbiddenError, match="replayed request"):
        await there.handle_request(headers, body)


async def test_empty_secret_verifies_no_request() -> None:
    with pytest.raises(ForbiddenError):
        await Slack(SLACK_SETTINGS, "", Bench().commands, LateAnswers()).handle_request(
            *sign_slack_request(secret="", command="/status")
        )


@pytest.mark.parametrize(("person", "may"), [("U5", False), ("U7", True), ("", False)])
async def test_only_configured_users_are_operators(person: str, may: bool) -> None:
    bench = Bench()
    body = (await build_slack(bench).handle_request(*sign_slack_request(command="/revert", user_id=person))).body
    assert ("To confirm: revert" in body["text"]) is may
    assert bench.done == [("revert", f"slack:{person}", may)]


async def test_answer_has_no_mentions_or_formatting() -> None:
    body = (await build_slack().handle_request(*sign_slack_request(command="/<!channel>", text="`*x*`"))).body
    assert "<!channel>" not in body["text"]


async def test_a_late_answer_goes_to_slack_and_nowhere_else(monkeypatch: pytest.MonkeyPatch) -> None:
    api, late, bench, go_on = LocalHttp(), LateAnswers(0.01), Bench(), asyncio.Event()

    async def wait_for_figures() -> str:
        await go_on.wait()
        return "PASS uptime"

    monkeypatch.setattr(bench, "figures", wait_for_figures)
    with serve_http(api) as url:
        there = build_slack(bench, late, answers=f"{url}/commands/")
        for path in ("elsewhere/x", "commands/x"):
            body = (
                await there.handle_request(*sign_slack_request(command="/stats", response_url=f"{url}/{path}"))
            ).body
            assert "Working on it" in body["text"]
        go_on.set()
        await api.wait_for_requests(1)
        await late.close()
    assert [a.path for a in api.asked] == ["/commands/x"]
    assert "uptime" in api.asked[0].body["text"]
