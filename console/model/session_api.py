"""The interface of a session: the only one between the screens and the rest of the console.

Every session can be looked at. Acting on the cluster, moving in time and presenting a demo are capabilities that a
session may lack; a caller that needs one asks for it, and tells the operator if it is missing.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Protocol

from .consistency import CheckPreview, CheckRequest, CheckState
from .diagnosis import Advice, AttachedFile
from .fault import Injection, InjectionRequest, Preview, Refusal, Revert
from .listed_rows import AuditEntry, Comparison, Kpi, ReportEntry, SearchResult, ServiceStatus, TrialEntry
from .own_load import LoadRequest
from .ticket import Ticket, TicketAct, TicketEntry
from .view import ComponentDetails, ExperimentEntry, View


class RefusedError(Exception):
    """A check, a load or an experiment was not started, or a rollback not confirmed. The message is one line."""


class UnavailableError(Exception):
    """Stored data cannot be shown: it cannot be read, the session has none, or it is a secret for now.

    The message is one line for the operator.
    """


class ReportsApi(Protocol):
    """Past runs on disk."""

    async def list_runs(self) -> tuple[ReportEntry, ...]:
        """Return the runs, newest first. Raises UnavailableError."""

    async def read_report(self, run: str) -> tuple[str, ...]:
        """Return the lines of a run's report (Markdown)."""

    async def compare(self, first: str, second: str) -> Comparison:
        """Return two runs side by side. Raises UnavailableError."""


class TicketsApi(Protocol):
    """Tickets of incidents, from this session and all earlier ones on the same lab."""

    async def list_tickets(self) -> tuple[Ticket, ...]:
        """Return the tickets, unresolved ones first, then the newest. Raises UnavailableError."""

    async def read_history(self, ticket: str) -> tuple[TicketEntry, ...]:
        """Return the history of a ticket, oldest entry first."""

    async def act(self, ticket: str, what: TicketAct, text: str) -> tuple[str, str]:
        """Acknowledge, hold or resolve a ticket, add a note or draft a post-mortem; return a message and its tone."""


class SearchApi(Protocol):
    """Full-text search in stored data, in the components' logs and in the console's own texts."""

    async def find(self, question: str, *, logs: bool = False) -> tuple[SearchResult, ...]:
        """Return the places that hold all words, stored data first, newest first. Raises UnavailableError.

        Args:
            logs: Search them too. They are for the operator's eyes, not for chats.
        """

    async def read_result(self, found: SearchResult) -> tuple[str, ...]:
        """Return the whole text of a result."""


class AuditApi(Protocol):
    """The log of all requests, refusals and acts."""

    async def list_rows(self) -> tuple[AuditEntry, ...]:
        """Return the rows, newest first. Raises UnavailableError."""

    async def read_row(self, seq: int) -> tuple[str, ...]:
        """Return one row whole, with the rows of the same intent."""

    async def verify_chain(self) -> tuple[str, bool]:
        """Check the chain of the log; return one line with the result, and whether the log is intact."""
        ...


class KpiApi(Protocol):
    """Key figures of the lab, each beside its target."""

    async def list_kpis(self, days: int) -> tuple[Kpi, ...]:
        """Return the figures of the last `days` days. Raises UnavailableError."""


class AdvisorApi(Protocol):
    """Questions in plain words about the cluster, runs, code and documents. The advisor reads and never acts."""

    def ask(
        self, question: str, mode: str = "", ticket: str = "", material: AttachedFile | None = None
    ) -> AsyncGenerator[Advice, None]:
        """Yield the answer as it grows, the last one complete; closing the generator cancels it.

        Args:
            mode: The name of a mode.
            ticket: The ticket whose conversation it belongs to.
            material: The file in question.
        """
        ...


class TrialsApi(Protocol):
    """The failure modes, with the results of staging each on a simulated cluster."""

    async def list_trials(self) -> tuple[TrialEntry, ...]:
        """Return all of them in the order of their numbers. Raises UnavailableError."""

    def run_trial(self, name: str) -> str:
        """Begin the trial of one failure mode by its id, or of `all`; return one line of reply."""
        ...


class LookupsApi(Protocol):
    """The stored data and the services that an operator can look at beside the cluster."""

    @property
    def reports(self) -> ReportsApi:
        """The past runs."""
        ...

    @property
    def tickets(self) -> TicketsApi:
        """The tickets of incidents."""
        ...

    @property
    def audit(self) -> AuditApi:
        """The audit log."""
        ...

    @property
    def figures(self) -> KpiApi:
        """The key figures."""
        ...

    @property
    def search(self) -> SearchApi:
        """The full-text search."""
        ...

    @property
    def trials(self) -> TrialsApi:
        """The trials of the failure modes."""
        ...

    async def check_services(self) -> tuple[ServiceStatus, ...]:
        """Ask the services around the console for their present state; this may take some seconds."""
        ...


class ConsistencyApi(Protocol):
    """The consistency check; `Cluster.consistency` holds its state."""

    async def preview(self, request: CheckRequest) -> CheckPreview:
        """Return what a check would do, and why it cannot start; the cluster is not touched."""

    async def start(self, request: CheckRequest) -> CheckState:
        """Start a check, and wait until it records. Raises RefusedError."""

    def set_stale_reads(self, on: bool) -> bool:
        """Let reads go to followers, or to leaders again. Returns False if no check runs."""

    async def stop(self) -> CheckState | None:
        """End the check, wait until it has read and removed its keys, and return its last state."""


class Live(Protocol):
    """Acting on a live cluster. The guard evaluates every injection anew."""

    async def preview(self, request: InjectionRequest) -> Preview:
        """Return the expected consequences of an injection and the guard's answer; the cluster is not touched."""

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        """Check, journal, inject and verify a fault. Returns an injection per target, or a refusal."""

    async def revert(self, injection: str) -> Revert:
        """Revert one injection and verify the result.

        Args:
            injection: The id of one in `View.injections`.
        """

    async def revert_all(self, reason: str) -> tuple[Revert, ...]:
        """Revert all live injections in parallel, then disarm the console: the kill switch. Idempotent."""

    async def arm(self, reason: str) -> Refusal | None:
        """Allow injections again after a kill switch; the reason goes to the audit log."""

    async def detach(self) -> tuple[bool, str]:
        """Let the injected faults outlive this session: the watchdog reverts each at the end of its duration.

        Returns whether that is so, and one line for the operator.
        """

    @property
    def check(self) -> ConsistencyApi:
        """The consistency check."""
        ...

    async def toggle_load(self) -> str:
        """Start or stop the workload; return one line for the operator."""

    async def set_load(self, on: bool, request: LoadRequest | None = None) -> str:
        """Start or stop the workload, or start the console's own anew as requested; return one line."""

    def list_experiments(self) -> tuple[ExperimentEntry, ...]:
        """Return the experiments that can be run here."""

    def run_experiment(self, name: str) -> None:
        """Begin an experiment; `View.experiment` shows its progress. Raises RefusedError."""

    async def confirm_rollback(self) -> None:
        """Confirm the rollback of the last run in the audit log. Raises RefusedError."""


class Transport(Protocol):
    """Moving in a record; `View.playback` holds the position."""

    def play_pause(self) -> None:
        """Play or pause; at the end, play from the beginning."""

    def step(self, seconds: float) -> None:
        """Move by this many seconds of the record, backwards if negative, and pause."""

    def seek(self, t: float) -> None:
        """Move to a time in seconds of the record's clock, limited to the record's beginning and end."""

    def set_speed(self, factor: float) -> None:
        """Set the speed of playing, relative to the original speed and limited to the offered range."""


class Demo(Protocol):
    """Presenting a guided demo; `View.chapter` holds its caption."""

    def next_chapter(self) -> None:
        """Continue, if the demo waits for the presenter."""

    def previous_chapter(self) -> None:
        """Play the previous chapter again; injections made since are reverted first."""

    def answer(self, text: str) -> str:
        """Take the diagnosis of the audience or learner, as `KIND COMPONENT`; return one line of reply."""

    async def abort(self) -> None:
        """End the demo and revert its injections."""


class Capabilities(Protocol):
    """The acts that a session may offer besides being looked at.

    The app has the same properties, all None before it has a session.
    """

    @property
    def live(self) -> Live | None:
        """The capability to act on the cluster; None in a record, or if the cluster cannot be changed."""

    @property
    def transport(self) -> Transport | None:
        """The capability to move in time; None except in a record."""

    @property
    def demo(self) -> Demo | None:
        """The guided demo that is being presented, or None."""


class SessionApi(Capabilities, Protocol):
    """A running session: live, simulated or replayed. No call blocks the event loop; none raises for bad input."""

    @property
    def version(self) -> int:
        """A number that rises whenever `view()` would differ; compare it before drawing."""

    @property
    def news(self) -> int:
        """A number that rises with every event, but not with every measurement; a change is to be drawn at once."""

    def view(self) -> View:
        """Return the present state, built on demand and cached by version."""

    def now(self) -> float:
        """Return the session clock in seconds, for the digits of the timer between two views."""

    def relax_polling(self, relaxed: bool) -> None:
        """Poll the cluster less often while the operator is idle and the cluster calm."""

    def defer_for_key(self) -> None:
        """Let a key that the operator has pressed go before the observations."""

    async def wait_for_news(self, timeout_s: float) -> None:
        """Wait for the next event, at most so many real seconds."""

    def watch_regions(self, is_watching: bool) -> None:
        """Begin or end to watch the regions, in pairs of calls; PD is asked for them while anybody does."""

    def set_own_reads(self, is_wanted: bool) -> str:
        """Start or stop the console's own reads, and return one line of reply."""

    @property
    def lookups(self) -> LookupsApi:
        """The stored data and the services beside the cluster."""
        ...

    def advisor(self) -> AdvisorApi:
        """Return the advisor, which answers questions."""

    def diagnose(self, incident: str = "") -> str:
        """Request a diagnosis of the incident with this id, else of the newest open one; return one line of reply."""

    def cancel_diagnosis(self) -> bool:
        """Cancel the streaming diagnosis; return False if there is none."""

    async def run_deciding_test(self) -> str:
        """Run the read-only test that decides between two contradictory explanations; return one line of result."""

    async def inspect_component(self, component: str) -> ComponentDetails:
        """Return the engine's description and the end of the log of one component, read-only."""

    def note(self, text: str) -> None:
        """Add an operator's note to the timeline."""

    async def close(self, reason: str) -> tuple[Revert, ...]:
        """Revert live injections, stop the sources and finish the record. Idempotent, also for simultaneous calls."""
