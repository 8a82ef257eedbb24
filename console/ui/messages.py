"""Messages from panes, dialogs and the command line to the app, which passes the intents among them to the session."""

from __future__ import annotations

from dataclasses import dataclass

from textual.message import Message

from console.model.fault import InjectionRequest
from console.model.ticket import TicketAct


@dataclass(eq=False)
class Notice(Message):
    """A message for the operator."""

    text: str
    tone: str = "info"  # good, warn, bad or info


class Intent(Message):
    """A request to the session."""


@dataclass(eq=False)
class PreviewRequested(Intent):
    """Preview an injection."""

    request: InjectionRequest


@dataclass(eq=False)
class InjectRequested(Intent):
    """Inject a fault."""

    request: InjectionRequest


@dataclass(eq=False)
class RevertRequested(Intent):
    """Revert one injection."""

    injection: str


class DecidingTestRequested(Intent):
    """Run the test that decides between two explanations."""


@dataclass(eq=False)
class ArmRequested(Intent):
    """Allow injections again, with the reason for the audit log."""

    reason: str


@dataclass(eq=False)
class TicketActRequested(Intent):
    """Acknowledge, hold, resolve or note a ticket, or draft its post-mortem."""

    ticket: str
    act: TicketAct
    text: str = ""


class TicketsChanged(Message):
    """A ticket was changed by this console: screens that show tickets load them again."""


@dataclass(eq=False)
class CommandEntered(Message):
    """A line of the command line was entered."""

    text: str


@dataclass(eq=False)
class FilterChanged(Message):
    """The text of a filter while it is typed; `done` once it was entered."""

    text: str
    done: bool = False
