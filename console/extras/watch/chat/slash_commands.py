"""Defines and dispatches the chat commands.

Only two commands change state: `ack` acknowledges a ticket, and `revert` triggers the kill switch after the user enters
a confirmation code.
"""

import asyncio
import logging
import secrets
import time
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Mapping

from msgspec import Struct

from console.model.incidents.ticket import TicketAct
from console.util.formatting import find_nearest
from console.util.safe_output import clean_block, clean_line

from . import answers
from .context import ChatContext, ChatRequest

CODE_LIFETIME_S = 60.0
LOG = logging.getLogger(__name__)
ANSWER_TIMEOUT_S = 120.0
MAX_ANSWER_LENGTH = 6000  # characters; each platform also applies a lower limit
MINUTE_S = 60.0
MAX_PER_MINUTE = 20  # commands per user


async def acknowledge_ticket(context: ChatContext, request: ChatRequest) -> str:
    """Acknowledge a ticket. The request text is a ticket ID such as `T3`, optionally followed by a comment."""
    ticket, _, comment = request.text.partition(" ")
    message, _ = await context.session.lookups.tickets.act(
        ticket, TicketAct.ACK, f"{comment} (by {request.name}, {request.who})".strip()
    )
    return message


async def revert_with_code(context: ChatContext, request: ChatRequest) -> str:
    """Revert all faults after confirmation.

    The first request lists the active faults and returns a code. The same user must send that code within a minute to
    confirm.
    """
    code, valid_until = context.revert_codes.get(request.who, ("", 0.0))
    if request.text:
        context.revert_codes.pop(request.who, None)  # each code allows only one attempt
        if (
            not code
            or time.monotonic() > valid_until
            or not secrets.compare_digest(code.encode(), request.text.encode())
        ):
            return "Invalid or expired code (valid for 1min). Send `revert` without a code for a new one."
        return await context.actions.revert_all()
    injections = await context.actions.list_injected()
    code = secrets.token_hex(3)
    context.revert_codes[request.who] = (code, time.monotonic() + CODE_LIFETIME_S)
    injected_lines = (
        "\n".join(f"  {clean_line(i, 200)}" for i in injections) or "  no known faults; will scan for leftovers"
    )
    return (
        f"This reverts, on every cluster of this console:\n{injected_lines}\n"
        f"and blocks injections until the console is re-armed.\nTo confirm: revert {code}"
    )


class SlashCommand(Struct, frozen=True):
    name: str
    help: str
    answer: Callable[[ChatContext, ChatRequest], Awaitable[str]]
    argument: str = ""  # argument name, or empty if the command takes no argument
    argument_required: bool = False
    for_operators: bool = False  # restricted to operators and recorded in the audit log
    private: bool = False  # the response is visible only to the sender


_BUILT_IN_COMMANDS = (
    SlashCommand("status", "cluster status", answers.describe_status),
    SlashCommand("incidents", "open incidents and tickets", answers.list_incidents),
    SlashCommand("diagnose", "diagnose an incident", answers.diagnose_incident, "incident"),
    SlashCommand(
        "ask",
        "ask about the cluster, its history or a fault",
        answers.answer_question,
        "question",
        argument_required=True,
    ),
    SlashCommand(
        "search",
        "search tickets, reports, notes, faults and scenarios",
        answers.search_texts,
        "words",
        argument_required=True,
    ),
    SlashCommand("stats", "KPIs and targets for the last seven days", answers.report_figures),
    SlashCommand("capacity", "space, regions and leaders per store, and N-1 headroom", answers.report_capacity),
    SlashCommand("docs", "describe the system, or a named fault or scenario", answers.explain_fault, "name"),
    SlashCommand(
        "ack",
        "acknowledge a ticket",
        acknowledge_ticket,
        "ticket",
        argument_required=True,
        for_operators=True,
    ),
    SlashCommand(
        "revert",
        "revert all faults; asks for a code first",
        revert_with_code,
        "code",
        for_operators=True,
        private=True,
    ),
    SlashCommand("invite", "bot invite URL", answers.get_invitation, private=True),
)


class SlashCommands:
    """Dispatches chat requests to command handlers, enforcing permissions, rate limits, and timeouts."""

    def __init__(self, context: ChatContext) -> None:
        self.context = context
        self.usage_counts: Counter[str] = Counter()  # number of uses per command
        self._request_times: defaultdict[str, deque[float]] = defaultdict(deque)

    @property
    def all(self) -> Mapping[str, SlashCommand]:
        """All commands by name, including the advisor's topics."""
        return build_commands(self.context.advisor.topics if self.context.advisor is not None else {})

    async def run_command(self, request: ChatRequest) -> str:
        """Run a command and return its sanitized, truncated response. Errors are returned as text."""
        if request.command in ("", "help"):
            return "\n".join(f"{c.name:<12} {c.help}" for c in self.all.values())
        command = self.all.get(request.command)
        if command is None:
            nearest = find_nearest(request.command, self.all)
            hint = f"; did you mean {nearest}?" if nearest else ""
            return f"Unknown command{hint} ({', '.join(self.all)})"

        self.usage_counts[command.name] += 1
        if self._is_too_frequent(request.who):
            return f"Rate limit of {MAX_PER_MINUTE} commands per minute exceeded; try again shortly."
        began = time.monotonic()
        answer = await self._answer_command(command, request)
        self.context.record_answer_time(time.monotonic() - began)
        return answer

    async def _answer_command(self, command: SlashCommand, request: ChatRequest) -> str:
        if command.for_operators:
            await self.context.audit(request, allowed=request.operator)
            if not request.operator:
                return f"{command.name} is for operators, and you are not listed as one in the config file."
        if command.argument_required and not request.text:
            return f"{command.name} requires a {command.argument}."
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                return clean_block(await command.answer(self.context, request), MAX_ANSWER_LENGTH) or "nothing"
        except TimeoutError:
            return f"Timed out after {ANSWER_TIMEOUT_S:.0f}s."
        except Exception:  # always send the user a response
            LOG.exception("chat command %s failed", command.name)
            return "The command failed; see the console log."

    def _is_too_frequent(self, user: str) -> bool:
        now = time.monotonic()
        times = self._request_times[user]
        while times and times[0] < now - MINUTE_S:
            times.popleft()
        times.append(now)
        if len(self._request_times) > 1000:
            self._request_times = defaultdict(
                deque, {w: t for w, t in self._request_times.items() if t and t[-1] > now - MINUTE_S}
            )
        return len(times) > MAX_PER_MINUTE


def build_commands(topics: Mapping[str, str]) -> dict[str, SlashCommand]:
    """Return the built-in commands plus one command per advisor topic, keyed by name."""
    commands_by_name = {c.name: c for c in _BUILT_IN_COMMANDS}
    for name, text in topics.items():
        commands_by_name.setdefault(name, SlashCommand(name, text, answers.answer_question, "question"))
    return commands_by_name
