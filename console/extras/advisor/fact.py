"""The facts that an answer is based on, with their sources, and the interfaces that provide them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from msgspec import Struct

from console.model.diagnosis import AttachedFile, SuggestedAction
from console.model.session_api import ReportsApi, SearchApi, TicketsApi
from console.model.view import ComponentDetails, View
from console.storage import Database
from console.util.safe_output import clean_line

from .wording import Question


class Fact(Struct, frozen=True):
    """One or more sentences and their source."""

    text: str
    source: str
    proposals: tuple[SuggestedAction, ...] = ()  # commands for the command line that follow from them


class FactSources(Struct, frozen=True):
    """The read-only sources of facts, as the operator may see them.

    `get_view` returns the present view, or None without a cluster; `no_cluster` is the reason. `db` is the database, if
    any, and `lab` the name of the lab in it. `read_details` reads one component; None if no engine can be asked.
    """

    get_view: Callable[[], View | None]
    tickets: TicketsApi
    reports: ReportsApi
    search: SearchApi
    no_cluster: str = ""
    has_secret: bool = False  # a fault was injected that nobody may know yet
    in_drill: bool = False  # the operator has to find the fault alone
    db: Database | None = None
    lab: str = ""
    read_details: Callable[[str], Awaitable[ComponentDetails]] | None = None
    invitation: str = ""  # the address where the bot is added to a chat
    document_folder: Path | None = None  # where `/docs` saves its file; None if it saves none


class AdviceRequest(Struct, frozen=True):
    """A question with everything that is needed to answer it."""

    question: Question
    sources: FactSources
    cluster_view: View | None
    material: AttachedFile | None = None
    detail: str = ""  # what of its topic it asks for, a key in the files of examples
    ticket: str = ""  # the ticket whose conversation it continues

    @property
    def view(self) -> View:
        """The present view; only for code that runs if there is a cluster."""
        assert self.cluster_view is not None
        return self.cluster_view


def format_live_source(subject: str) -> str:
    """Return the name of a source that is read live."""
    return f"live state: {clean_line(subject, 60)}"


def format_list(lines: Sequence[str], limit: int = 20) -> str:
    """Return lines as a list, with the number of lines that were left out."""
    shown_lines = [f"- {text}" for text in lines[:limit]]
    return "\n".join([*shown_lines, f"- and {len(lines) - limit:,} more"] if len(lines) > limit else shown_lines)
