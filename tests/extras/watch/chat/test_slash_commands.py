"""Test the chat commands: none injects, and those that act need an operator, a confirmation and an audit row.

`FakeChat` has a mock session with three healthy stores and an open ticket, T3. Its `calls` list records audit rows,
and "reverted" for each revert.
"""

import time

import pytest

from console.extras.watch.chat import slash_commands as command_module
from console.extras.watch.chat.context import ChatRequest
from console.extras.watch.chat.slash_commands import SlashCommands, build_commands
from console.model.view import View
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.parts import HOSTILE_TEXT

from .fake_chat import FakeChat


@pytest.fixture(autouse=True)
def _short_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command_module, "ANSWER_TIMEOUT_S", 0.3)


def build_request(name: str, text: str = "", *, operator: bool = False, who: str = "discord:5") -> ChatRequest:
    return ChatRequest(name, text, who, "ann", operator)


@pytest.mark.parametrize("name", build_commands({}))
async def test_every_command_answers(name: str) -> None:
    reply = await FakeChat().commands.run_command(build_request(name, "tikv1"))
    assert reply
    assert "The command failed" not in reply
    assert "\x1b" not in reply


@pytest.mark.parametrize("name", build_commands({}))
async def test_no_command_injects(name: str) -> None:
    """No command injects, whoever asks and whatever the text."""
    chat = FakeChat()
    for text in ("", "kill tikv1", "T3 inject kill tikv1"):
        await chat.commands.run_command(build_request(name, text, operator=True))
    assert not chat.session.list_calls("inject")
    assert not chat.session.list_calls("run_experiment")


async def test_status_gives_level_and_pd_leader() -> None:
    chat = FakeChat()
    chat.session.set(fakes.build_view(project=HOSTILE_TEXT))  # contains terminal escape sequences
    reply = await chat.commands.run_command(build_request("status"))

    assert "GREEN" in reply
    assert "PD leader" in reply
    assert "\x1b" not in reply


async def test_diagnosis_suggests_action_only_while_cause_is_active() -> None:
    """Both sample views have incident inc-3, a kill of tikv1. In the second, the kill has been reverted."""
    chat = FakeChat()
    for view, has_action in ((fakes.build_explained(), True), (fakes.build_ended(), False)):
        chat.session.set(view)
        reply = await chat.commands.run_command(build_request("diagnose", "inc-3"))
        assert "tikv1 was killed" in reply
        assert ("Action: Restart tikv1" in reply) is has_action


async def test_capacity_shows_impact_of_losing_one_store() -> None:
    chat = FakeChat()
    cluster = fakes.build_view().cluster
    sized = {
        name: replace(store, pd=replace(store.pd, capacity="100GiB", available="80GiB") if store.pd else None)
        for name, store in cluster.stores.items()
    }
    chat.session.set(fakes.build_view(cluster=replace(cluster, stores=sized)))
    reply = await chat.commands.run_command(build_request("capacity"))

    assert "tikv1: 80GiB free of 100GiB" in reply
    assert "would need 30% of the others' space" in reply  # 3 x 20GiB used, on the remaining 200GiB


async def test_docs_list_the_components() -> None:
    reply = await FakeChat().commands.run_command(build_request("docs"))
    assert "PD members" in reply
    assert "tikv1, store" in reply


async def test_non_operator_cannot_revert_and_is_audited() -> None:
    chat = FakeChat()

    commands = chat.commands
    assert "operators" in await commands.run_command(build_request("revert"))
    assert "operators" in await commands.run_command(build_request("ack", "T3"))
    assert chat.calls == [("revert", "discord:5", False), ("ack", "discord:5", False)]  # command, user, allowed
    assert not chat.session.list_calls("act")  # The ticket was not acknowledged.


def extract_code(reply: str) -> str:
    """Return the code from a reply that ends with "To confirm: revert CODE"."""
    return reply.rpartition("revert ")[2].strip()


async def test_revert_is_confirmed_by_its_requester() -> None:
    chat = FakeChat()
    commands = chat.commands

    async def revert(code: str = "", *, who: str = "discord:5") -> str:
        return await commands.run_command(build_request("revert", code, operator=True, who=who))

    # Another operator cannot use the code.
    code = extract_code(await revert())
    assert "Invalid or expired code" in await revert(code, who="discord:6")

    # A wrong guess invalidates the code.
    assert "Invalid or expired code" in await revert("000000")
    assert "Invalid or expired code" in await revert(code)

    # A new code works exactly once.
    code = extract_code(await revert())
    assert "reverted" not in chat.calls
    assert "COMPLETE" in await revert(code)
    assert chat.calls.count("reverted") == 1
    assert "Invalid or expired code" in await revert(code)


async def test_expired_code_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    commands = FakeChat().commands
    code = extract_code(await commands.run_command(build_request("revert", operator=True)))
    now = time.monotonic()
    monkeypatch.setattr(time, "monotonic", lambda: now + 61)  # A code is valid for 60s.

    assert "Invalid or expired code" in await commands.run_command(build_request("revert", code, operator=True))


async def test_commands_are_rate_limited_by_person() -> None:
    commands = FakeChat().commands
    replies = [await commands.run_command(build_request("invite")) for _ in range(command_module.MAX_PER_MINUTE + 1)]
    assert "Rate limit" in replies[-1]
    assert "Rate limit" not in await commands.run_command(build_request("invite", who="discord:6"))


async def test_unknown_command_suggests_closest_match() -> None:
    assert "did you mean stat" in await FakeChat().commands.run_command(build_request("statsu"))  # status or stats


class EchoAdvisor:
    """An advisor with a topic of its own."""

    topics = {"review": "look over what changed"}

    async def answer_question(self, topic: str, question: str, view: View) -> str:
        return f"{topic}: {question}\x1b[31m"


async def test_advisor_answers_if_available() -> None:
    context = replace(FakeChat().commands.context, advisor=EchoAdvisor())
    commands = SlashCommands(context)
    assert await commands.run_command(build_request("ask", "why?")) == "ask: why?"  # The escape sequence is stripped.
    assert await commands.run_command(build_request("review", "today")) == "review: today"


async def test_help_lists_all_commands() -> None:
    chat = FakeChat()
    answer = await chat.commands.run_command(build_request("help"))
    assert [line.split()[0] for line in answer.splitlines()] == list(chat.commands.all)


async def test_only_commands_that_exist_are_timed() -> None:
    commands = FakeChat().commands
    times = list[float]()
    commands.context = replace(commands.context, record_answer_time=times.append)
    for name in ("status", "nonsense", "stats"):
        await commands.run_command(build_request(name))

    assert len(times) == 2
