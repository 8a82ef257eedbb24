"""The facts that an answer is based on, with their sources, and the interfaces that provide them."""

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from string.templatelib import Template

from msgspec import Struct

from console.model.incidents.diagnosis import AttachedFile, SuggestedAction
from console.model.session.session_api import ReportsApi, SearchApi, TicketsApi
from console.model.view import ComponentDetails, View
from console.storage import Database
from console.util.markdown import build_list, render, unescape
from console.util.safe_output import clean_line

from .wording import Question


class Fact(Struct, frozen=True):
    """A statement for an answer, with its source."""

    body: Template  # Markdown
    source: str
    proposals: tuple[SuggestedAction, ...] = ()  # suggested console commands

    @property
    def text(self) -> str:
        """The statement without escapes, so that a model sees names and log lines as they are."""
        return unescape(render(self.body))


class FactSources(Struct, frozen=True):
    """The read-only data sources for an answer, limited to what the operator may see.

    `get_view` returns the current view, or None without a cluster, in which case `no_cluster` gives the reason. `db` is
    the database, if any, and `lab` is the lab's ID in it. `read_details` inspects one component, and is None if no
    engine is available.
    """

    get_view: Callable[[], View | None]
    tickets: TicketsApi
    reports: ReportsApi
    search: SearchApi
    no_cluster: str = ""
    has_secret: bool = False  # a hidden fault is active
    in_drill: bool = False  # the operator must diagnose the fault without help
    db: Database | None = None
    lab: str = ""
    read_details: Callable[[str], Awaitable[ComponentDetails]] | None = None
    invitation: str = ""  # URL for adding the bot to a chat
    document_folder: Path | None = None  # where `/docs` saves its file; None disables saving


class AdviceRequest(Struct, frozen=True):
    question: Question
    sources: FactSources
    cluster_view: View | None
    material: AttachedFile | None = None
    detail: str = ""  # the subtopic, as a key in the example files
    ticket: str = ""  # the ticket whose conversation is being continued

    @property
    def view(self) -> View:
        """The current view. Use this only where a cluster is known to be available."""
        assert self.cluster_view is not None
        return self.cluster_view


def format_live_source(subject: str) -> str:
    """Return the source label for a fact from live state."""
    return f"live state: {clean_line(subject, 60)}"


def format_list(items: Sequence[Template | str], limit: int = 20) -> Template:
    """Format up to `limit` items as a Markdown list, followed by a count of any omitted items."""
    return build_list([*items[:limit], t"and {len(items) - limit:,} more"] if len(items) > limit else items)
