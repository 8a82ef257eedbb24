"""The session interface, which is the only way that the UI accesses the rest of the console.

Every session provides views. Fault injection, replay control and demos are optional capabilities. Callers check for a
capability and tell the user if it is missing.
"""

from collections.abc import AsyncGenerator, Collection
from typing import Protocol

from console.model.clients.builtin_load import LoadRequest
from console.model.consistency import CheckPreview, CheckRequest, CheckState
from console.model.fault import Injection, InjectionRequest, Preview, Refusal, Revert
from console.model.incidents.diagnosis import Advice, AttachedFile
from console.model.incidents.ticket import Ticket, TicketAct, TicketEntry
from console.model.labs.lab_check import LabCheck
from console.model.results.checklist import Checklist
from console.model.view import ComponentDetails, ExperimentEntry, View

from .listed_rows import AuditEntry, Comparison, Kpi, ReportEntry, SearchResult, ServiceStatus, TrialEntry
from .tasks import Task, TaskPlan


class RefusedError(Exception):
    """A request was refused or could not be carried out, such as starting a check, workload or experiment."""


class UnavailableError(Exception):
    """Stored data is unreadable, does not exist for this session, or is currently hidden.

    The message is one line and is shown to the user.
    """


class ReportsApi(Protocol):
    async def list_runs(self) -> tuple[ReportEntry, ...]:
        """Return the runs, newest first. Raises UnavailableError."""

    async def list_tests(self) -> tuple[Checklist, ...]:
        """Return the stored cluster tests, app tests and tuning comparisons, newest first."""

    async def read_result(self, run: str) -> Checklist | None:
        """Return the result of a finished run, or None for any other entry. Raises UnavailableError."""

    async def read_report(self, run: str) -> tuple[str, ...]:
        """Return the lines of a run's report (Markdown)."""

    async def compare(self, first: str, second: str) -> Comparison:
        """Return two runs side by side. Raises UnavailableError."""


class TicketsApi(Protocol):
    """Access to the lab's incident tickets, including those from earlier sessions."""

    async def list_tickets(self) -> tuple[Ticket, ...]:
        """Return the tickets, unresolved first, then newest first. Raises UnavailableError."""

    async def read_history(self, ticket: str) -> tuple[TicketEntry, ...]:
        """Return the history of a ticket, oldest entry first."""

    async def act(self, ticket: str, what: TicketAct, text: str) -> tuple[str, str]:
        """Acknowledge, hold or resolve a ticket, add a note or draft a post-mortem; return a message and its tone."""


class SearchApi(Protocol):
    """Full-text search over stored data, server logs and built-in documentation."""

    async def find(self, question: str, *, logs: bool = False) -> tuple[SearchResult, ...]:
        """Return the results that match all words, stored data first, then newest first. Raises UnavailableError.

        Args:
            logs: Also search server logs. Log results must not be sent to chats.
        """

    async def read_result(self, found: SearchResult) -> tuple[str, ...]:
        """Return the full text of a result."""


class AuditApi(Protocol):
    """Access to the audit log of requests, refusals and actions."""

    async def list_rows(self) -> tuple[AuditEntry, ...]:
        """Return the rows, newest first. Raises UnavailableError."""

    async def read_row(self, seq: int) -> tuple[str, ...]:
        """Return the full text of a row and of the other rows for the same request."""

    async def verify_chain(self) -> tuple[str, bool]:
        """Verify the log's hash chain. Return a one-line result and whether the log is intact."""
        ...


class KpiApi(Protocol):
    async def list_kpis(self, days: int) -> tuple[Kpi, ...]:
        """Return the KPIs for the last `days` days. Raises UnavailableError."""


class ModelConsent(Protocol):
    """The user's one-time decision whether data may be sent to the model."""

    @property
    def question(self) -> str:
        """What would be sent, and where. Empty if there is nothing to ask."""

    async def store_answer(self, *, is_allowed: bool) -> str:
        """Store the answer. Return an error message, or an empty string."""


class AdvisorApi(Protocol):
    """Answers natural-language questions about the cluster, runs, code and documentation. The advisor is read-only."""

    def ask(
        self, question: str, mode: str = "", ticket: str = "", material: AttachedFile | None = None
    ) -> AsyncGenerator[Advice]:
        """Stream the answer as successive snapshots, ending with the complete one. Close the generator to cancel.

        Args:
            mode: The name of an advisor mode.
            ticket: The ticket whose conversation the question belongs to.
            material: A file that the question is about.
        """
        ...


class TrialsApi(Protocol):
    """Runs failure mode trials on a simulated cluster and reports their results."""

    async def list_trials(self) -> tuple[TrialEntry, ...]:
        """Return all failure modes, ordered by number. Raises UnavailableError."""

    def run_trial(self, name: str) -> str:
        """Start the trial for a failure mode ID, or for `all`. Return a one-line reply."""
        ...


class LookupsApi(Protocol):
    """Access to stored data and the status of external services."""

    @property
    def reports(self) -> ReportsApi:
        """The stored experiment runs."""
        ...

    @property
    def tickets(self) -> TicketsApi: ...

    @property
    def audit(self) -> AuditApi: ...

    @property
    def figures(self) -> KpiApi: ...

    @property
    def search(self) -> SearchApi: ...

    @property
    def trials(self) -> TrialsApi: ...

    async def check_services(self) -> tuple[ServiceStatus, ...]:
        """Check the status of the external services. This can take several seconds."""
        ...


class ConsistencyApi(Protocol):
    """Controls the consistency check. Its state is in `Cluster.consistency`."""

    async def preview(self, request: CheckRequest) -> CheckPreview:
        """Describe what a check would do and whether it can start, without changing the cluster."""

    async def start(self, request: CheckRequest) -> CheckState:
        """Start a check and wait until it is recording. Raises RefusedError."""

    def set_stale_reads(self, on: bool) -> bool:
        """Direct reads to followers or back to leaders. Returns False if no check is running."""

    async def stop(self) -> CheckState | None:
        """Stop the check, wait for its final reads and cleanup, and return its final state."""


class TasksApi(Protocol):
    """Plans tasks and starts tests. A test's progress is in `View.checklist`."""

    async def plan(self, task: Task, location: str = "") -> TaskPlan:
        """Describe what a task would do, or why it cannot start. This can take several seconds.

        Args:
            location: The host or zone that a cluster test takes down. By default, the test chooses.
        """

    def start(self, plan: TaskPlan, selection: Collection[str]) -> None:
        """Run the selected scenarios of a plan. Raises RefusedError."""

    def stop(self, reason: str) -> None:
        """Cancel the running task without waiting. It reverts its fault, and keeps its results."""

    async def rerun(self, plan: TaskPlan) -> None:
        """Start a plan from `Checklist.plan_simulated_rerun`. Raises RefusedError."""

    def fast_forward(self) -> None:
        """Finish a simulated test in virtual time."""


class Live(Protocol):
    """Operations that change a live cluster. The guard evaluates every injection."""

    async def preview(self, request: InjectionRequest) -> Preview:
        """Return an injection's expected effects and the guard's decision, without changing the cluster."""

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        """Check, journal, inject and verify a fault. Returns an injection per target, or a refusal."""

    async def revert(self, injection: str) -> Revert:
        """Revert one injection and verify the result.

        Args:
            injection: The ID of an entry in `View.injections`.
        """

    async def revert_all(self, reason: str) -> tuple[Revert, ...]:
        """Trigger the kill switch: revert all active injections in parallel, then disarm the console. Idempotent."""

    async def check_lab(self) -> LabCheck:
        """Find the faults of other data directories, and servers that are down. Call it after `revert_all`."""

    async def arm(self, reason: str) -> Refusal | None:
        """Allow injections again after a kill switch; the reason goes to the audit log."""

    async def detach(self) -> tuple[bool, str]:
        """Let active faults outlive this session. The watchdog reverts each one when its duration expires.

        Returns whether detaching succeeded, and a one-line message.
        """

    @property
    def check(self) -> ConsistencyApi: ...

    @property
    def launcher(self) -> TasksApi: ...

    async def toggle_load(self) -> str:
        """Start or stop the workload, and return a one-line message."""

    async def set_load(self, on: bool, request: LoadRequest | None = None) -> str:
        """Start or stop the workload, or restart the built-in one with `request`. Return a one-line message."""

    def list_experiments(self) -> tuple[ExperimentEntry, ...]:
        """Return the experiments that can be run here."""

    def run_experiment(self, name: str) -> None:
        """Begin an experiment; `View.experiment` shows its progress. Raises RefusedError."""

    async def confirm_rollback(self) -> None:
        """Write to the audit log that the user has confirmed the last run's rollback. Raises RefusedError."""


class Transport(Protocol):
    """Playback controls for a recording. The current position is in `View.playback`."""

    def play_pause(self) -> None:
        """Toggle playback. At the end of the recording, restart from the beginning."""

    def step(self, seconds: float) -> None:
        """Move forward by `seconds`, or backward if negative, and pause."""

    def seek(self, t: float) -> None:
        """Jump to time `t`, clamped to the bounds of the recording."""

    def set_speed(self, factor: float) -> None:
        """Set the playback speed multiplier, clamped to the supported range."""


class Demo(Protocol):
    """Controls a guided demo. The current caption is in `View.chapter`."""

    def next_chapter(self) -> None:
        """Continue if the demo is waiting for the presenter."""

    def previous_chapter(self) -> None:
        """Revert any faults injected since the previous chapter, then replay that chapter."""

    def answer(self, text: str) -> str:
        """Submit a participant's diagnosis as `KIND COMPONENT`, and return a one-line reply."""

    async def abort(self) -> None:
        """End the demo and revert its injections."""


class Capabilities(Protocol):
    """The optional capabilities of a session.

    The app exposes the same properties, which are None until it has a session.
    """

    @property
    def live(self) -> Live | None:
        """Fault injection and other cluster operations. None in a replay, or if the cluster cannot be changed."""

    @property
    def transport(self) -> Transport | None:
        """Playback controls. None except in a replay."""

    @property
    def demo(self) -> Demo | None:
        """The guided demo that is being presented, or None."""


class SessionApi(Capabilities, Protocol):
    """A live, simulated or replayed session.

    The UI polls `version` and calls `view()` when it changes. No method blocks the event loop or raises on invalid
    input.
    """

    @property
    def version(self) -> int:
        """A counter that increases whenever `view()` would change. Check it before redrawing."""

    @property
    def news(self) -> int:
        """A counter that increases on events but not on routine measurements. Redraw immediately when it changes."""

    def view(self) -> View:
        """Return the current state, built on demand and cached by version."""

    def now(self) -> float:
        """Return the session time in seconds, so that the timer can update between views."""

    def relax_polling(self, relaxed: bool) -> None:
        """Poll less often while the user is idle and the cluster is healthy."""

    def defer_for_key(self) -> None:
        """Briefly defer observation processing so that a key press is handled first."""

    async def wait_for_news(self, timeout_s: float) -> None:
        """Wait for the next event, or for `timeout_s` wall-clock seconds."""

    def watch_regions(self, is_watching: bool) -> None:
        """Start or stop watching regions. Calls must be paired. PD is polled while there is at least one watcher."""

    def set_own_reads(self, is_wanted: bool) -> str:
        """Start or stop the read probes, and return a one-line reply."""

    @property
    def lookups(self) -> LookupsApi:
        """Access to stored data and external services."""
        ...

    def advisor(self) -> AdvisorApi:
        """Return the advisor, which answers questions."""

    @property
    def model_consent(self) -> ModelConsent | None:
        """The consent to ask for before a diagnosis or question, or None if this session never asks."""

    def diagnose(self, incident: str = "") -> str:
        """Request a diagnosis of an incident, by default the newest open one. Return a one-line reply."""

    def cancel_diagnosis(self) -> bool:
        """Cancel the streaming diagnosis; return False if there is none."""

    async def run_deciding_test(self) -> str:
        """Run the read-only test that decides between two competing hypotheses. Return a one-line result."""

    async def inspect_component(self, component: str) -> ComponentDetails:
        """Return a component's platform details and log tail."""

    def note(self, text: str) -> None:
        """Add an operator's note to the timeline."""

    async def close(self, reason: str) -> tuple[Revert, ...]:
        """Revert active injections, stop the sources and finish the recording.

        Safe to call repeatedly or concurrently.
        """
