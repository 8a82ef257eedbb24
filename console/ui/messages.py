"""Messages that panes, dialogs and prompts post to the app. The app forwards `Intent` messages to the session."""

from dataclasses import dataclass

from textual.message import Message

from console.model.fault import InjectionRequest
from console.model.incidents.ticket import TicketAct


@dataclass(eq=False)
class Notice(Message):
    text: str
    tone: str = "info"  # good, warn, bad or info


class Intent(Message):
    """Base class for requests to the session."""


@dataclass(eq=False)
class PreviewRequested(Intent):
    request: InjectionRequest


@dataclass(eq=False)
class InjectRequested(Intent):
    request: InjectionRequest


@dataclass(eq=False)
class RevertRequested(Intent):
    injection: str


class DecidingTestRequested(Intent):
    """Run the test that distinguishes between two hypotheses."""


@dataclass(eq=False)
class ArmRequested(Intent):
    """Re-arm the console. The reason is recorded in the audit log."""

    reason: str


@dataclass(eq=False)
class TicketActRequested(Intent):
    """Acknowledge, hold, resolve or annotate a ticket, or draft its postmortem."""

    ticket: str
    act: TicketAct
    text: str = ""


class TicketsChanged(Message):
    """Posted after this console changes a ticket, so that screens reload their tickets."""


@dataclass(eq=False)
class CommandEntered(Message):
    """Posted when a command is entered at the `:` prompt."""

    text: str


@dataclass(eq=False)
class FilterChanged(Message):
    """Posted as the filter text changes."""

    text: str
