"""A fake session for UI tests that records calls, returns canned responses and shows a given view."""

import asyncio
from collections.abc import AsyncGenerator, Collection
from dataclasses import dataclass, field
from typing import Any

from console.model.consistency import CheckPreview, CheckRequest
from console.model.fault import Injection, InjectionRequest, Preview, Refusal, Revert, Target
from console.model.incidents.diagnosis import Advice, AttachedFile, DiagnosisStatus
from console.model.incidents.ticket import Ticket, TicketAct, TicketEntry
from console.model.labs.lab_check import LabCheck
from console.model.results.checklist import Checklist
from console.model.session.listed_rows import (
    AuditEntry,
    Comparison,
    Kpi,
    ReportEntry,
    SearchResult,
    ServiceStatus,
    TrialEntry,
)
from console.model.session.session_api import Demo, Live, Transport, UnavailableError
from console.model.session.tasks import Task, TaskPlan
from console.model.view import ComponentDetails, ExperimentEntry, View
from console.util.own_process import BEAT_S
from console.util.structs import replace

from . import checklists, fakes, kill_samples, screen_data


@dataclass
class FakeReports:
    """A fake ReportsApi."""

    session: FakeSession

    async def list_runs(self) -> tuple[ReportEntry, ...]:
        if self.session.unavailable:
            raise UnavailableError(self.session.unavailable)
        return self.session.past

    async def list_tests(self) -> tuple[Checklist, ...]:
        return self.session.past_tests

    async def read_result(self, _run: str) -> None:
        return None

    async def read_report(self, run: str) -> tuple[str, ...]:
        self.session._record("report", run)
        return tuple(screen_data.REPORT_TEXT.splitlines())

    async def compare(self, first: str, second: str) -> Comparison:
        self.session._record("compare", first, second)
        return screen_data.COMPARISON


@dataclass
class FakeTickets:
    """A fake TicketsApi."""

    session: FakeSession

    async def list_tickets(self) -> tuple[Ticket, ...]:
        if self.session.unavailable:
            raise UnavailableError(self.session.unavailable)
        return self.session.kept

    async def read_history(self, ticket: str) -> tuple[TicketEntry, ...]:
        self.session._record("history", ticket)
        return screen_data.TICKET_ENTRIES

    async def act(self, ticket: str, what: TicketAct, text: str) -> tuple[str, str]:
        self.session._record("act", ticket, what, text)
        return f"{ticket}: {what.value}", "good"


@dataclass
class FakeSearch:
    """A fake SearchApi."""

    session: FakeSession

    async def find(self, question: str, *, logs: bool = False) -> tuple[SearchResult, ...]:
        self.session._record("find", question)
        if self.session.unavailable:
            raise UnavailableError(self.session.unavailable)
        return self.session.found

    async def read_result(self, found: SearchResult) -> tuple[str, ...]:
        return (f"all of {found.name}", "with its words")


class FakeAudit:
    """A fake AuditApi."""

    async def list_rows(self) -> tuple[AuditEntry, ...]:
        return screen_data.AUDIT_ROWS

    async def read_row(self, seq: int) -> tuple[str, ...]:
        return (f"row {seq}", "{", '  "kind": "kill"', "}")

    async def verify_chain(self) -> tuple[str, bool]:
        return "4 rows, verified: none changed or removed", True


@dataclass
class FakeFigures:
    """A fake KpiApi."""

    session: FakeSession

    async def list_kpis(self, days: int) -> tuple[Kpi, ...]:
        self.session._record("kpis", days)
        return screen_data.KPIS


@dataclass
class FakeAdvisor:
    """A fake AdvisorApi that streams its answer in two parts. The session's `hold` event delays the second."""

    session: FakeSession

    async def ask(
        self, question: str, mode: str = "", ticket: str = "", material: AttachedFile | None = None
    ) -> AsyncGenerator[Advice]:
        self.session._record("ask", question, mode, ticket)
        whole = replace(screen_data.ADVICE, question=question, mode=mode, conversation=ticket)
        yield replace(whole, status=DiagnosisStatus.STREAMING, text=whole.text[:60])
        if self.session.hold is not None:
            await self.session.hold.wait()
        yield whole


@dataclass
class FakeTrials:
    """A fake TrialsApi."""

    session: FakeSession

    async def list_trials(self) -> tuple[TrialEntry, ...]:
        return screen_data.TRIALS

    def run_trial(self, name: str) -> str:
        self.session._record("trial", name)
        return f"trying {name}"


@dataclass
class FakeConsistency:
    """A fake ConsistencyApi. The session's `refusal` also applies to check previews."""

    session: FakeSession

    async def preview(self, request: CheckRequest) -> CheckPreview:
        return CheckPreview(fakes.CHECK_PREVIEW_ROWS, self.session.refusal.reason if self.session.refusal else "")

    async def start(self, request: CheckRequest) -> None:
        self.session._record("start check", request)

    def set_stale_reads(self, on: bool) -> bool:
        self.session._record("stale reads", on)
        return True

    async def stop(self) -> None:
        self.session._record("stop check")


@dataclass
class FakeTasks:
    """A fake TasksApi."""

    session: FakeSession

    async def plan(self, task: Task, location: str = "") -> TaskPlan:
        self.session.planned_location = location
        return replace(checklists.PLANS[task], problem=self.session.shown.disarmed)

    def start(self, plan: TaskPlan, selection: Collection[str]) -> None:
        self.session._record("start test", plan.task, sorted(selection))
        self.session.set(replace(self.session.shown, checklist=checklists.RUNNING))

    async def rerun(self, plan: TaskPlan) -> None:
        self.session._record("rerun", plan.list_arguments(()))

    def stop(self, _reason: str) -> None:
        self.session._record("stop test")

    def fast_forward(self) -> None:
        self.session._record("fast-forward")


@dataclass
class FakeSession:
    """A fake SessionApi that implements every capability.

    As in a real session, the current view determines which capabilities are available. Call `set` to change the view,
    and assign fields such as `refusal` or `fail_on` to script failures. `calls` records each call as (name, arguments).
    """

    shown: View = field(default_factory=fakes.build_view)
    refusal: Refusal | None = None
    inject_refusal: Refusal | None = None
    results: tuple[Revert, ...] = (kill_samples.COMPLETE_REVERT,)
    streaming: bool = False
    log: tuple[str, ...] = tuple(f"[2025/11/20 12:00:{n % 60:02d}] [INFO] [raft.rs:77] line {n}" for n in range(80))
    fail_on: str = ""
    calls: list[tuple[str, tuple[Any, ...]]] = field(default_factory=list)
    hold: asyncio.Event | None = None  # if given, `revert_all`, `close` and the advisor wait for this event
    past: tuple[ReportEntry, ...] = screen_data.REPORT_ENTRIES
    past_tests: tuple[Checklist, ...] = ()
    kept: tuple[Ticket, ...] = screen_data.TICKETS
    unavailable: str = ""  # if set, run, ticket and search queries raise UnavailableError with this message
    found: tuple[SearchResult, ...] = screen_data.SEARCH_RESULTS
    eased: bool = False
    planned_location: str = ""
    _version: int = 0

    def _record(self, name: str, *args: Any) -> None:
        self.calls.append((name, args))
        if self.fail_on == name:
            raise RuntimeError(f"{name} broke: token=sk-ant-secretsecret")

    @property
    def launcher(self) -> FakeTasks:
        return FakeTasks(self)

    def list_calls(self, name: str) -> list[tuple[Any, ...]]:
        return [args for n, args in self.calls if n == name]

    def relax_polling(self, relaxed: bool) -> None:
        self.eased = relaxed

    def defer_for_key(self) -> None:
        pass

    async def wait_for_news(self, timeout_s: float) -> None:
        await asyncio.sleep(min(timeout_s, BEAT_S))

    def watch_regions(self, is_watching: bool) -> None:
        self._record("watch_regions", is_watching)

    def set(self, view: View) -> None:
        self.shown = view
        self._version += 1

    @property
    def live(self) -> Live | None:
        return self if self.shown.playback is None else None

    @property
    def check(self) -> FakeConsistency:
        return FakeConsistency(self)

    @property
    def transport(self) -> Transport | None:
        return self if self.shown.playback is not None else None

    @property
    def demo(self) -> Demo | None:
        return self if self.shown.chapter is not None else None

    @property
    def version(self) -> int:
        return self._version

    @property
    def news(self) -> int:
        return self._version

    def view(self) -> View:
        return self.shown

    def now(self) -> float:
        return self.shown.now

    async def preview(self, request: InjectionRequest) -> Preview:
        self._record("preview", request.kind, request.selector, dict(request.params), request.duration_s)
        target = request.selector
        frozen = Target(target, "0" * 12, f"tikvlab-{target}-1", "2025-11-20T12:00:00Z")
        return Preview(
            request.kind,
            (frozen,),
            "docker kill (SIGKILL)",
            "the container exits with code 137; the probe is refused",
            "2 of 3 replicas remain: quorum holds, one more failure would break it",
            request.duration_s or 300.0,
            "docker start, then verify the status port and PD heartbeat",
            self.refusal,
        )

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        self._record("inject", request.kind, request.selector, dict(request.params), request.duration_s)
        if self.inject_refusal is not None:
            return self.inject_refusal
        done = kill_samples.build_injection(kind=request.kind, service=request.selector)
        self.set(replace(self.shown, seq=self.shown.seq + 1, injections=(*self.shown.injections, done)))
        return (done,)

    async def revert(self, injection: str) -> Revert:
        self._record("revert", injection)
        return kill_samples.COMPLETE_REVERT

    async def revert_all(self, reason: str) -> tuple[Revert, ...]:
        self._record("revert_all", reason)
        if self.hold is not None:
            await self.hold.wait()
        self.set(replace(self.shown, seq=self.shown.seq + 1, injections=(), revert=None, disarmed="kill switch"))
        return self.results

    async def check_lab(self) -> LabCheck:
        return LabCheck()

    async def arm(self, reason: str) -> Refusal | None:
        self._record("arm", reason)
        return self.refusal

    async def detach(self) -> tuple[bool, str]:
        self._record("detach")
        return True, "still active: kill on tikv1"

    async def toggle_load(self) -> str:
        self._record("toggle_load")
        return "load off"

    def list_experiments(self) -> tuple[ExperimentEntry, ...]:
        return fakes.EXPERIMENTS

    async def confirm_rollback(self) -> None:
        self._record("confirm_rollback")

    def run_experiment(self, name: str) -> None:
        self._record("run_experiment", name)

    @property
    def lookups(self) -> FakeSession:
        return self

    @property
    def reports(self) -> FakeReports:
        return FakeReports(self)

    @property
    def tickets(self) -> FakeTickets:
        return FakeTickets(self)

    @property
    def audit(self) -> FakeAudit:
        return FakeAudit()

    @property
    def figures(self) -> FakeFigures:
        return FakeFigures(self)

    async def check_services(self) -> tuple[ServiceStatus, ...]:
        self._record("services")
        return screen_data.SERVICE_STATES if self.shown.playback is None else ()

    @property
    def search(self) -> FakeSearch:
        return FakeSearch(self)

    @property
    def trials(self) -> FakeTrials:
        return FakeTrials(self)

    model_consent: Any = None

    def advisor(self) -> FakeAdvisor:
        return FakeAdvisor(self)

    async def run_deciding_test(self) -> str:
        self._record("decide")
        return "tikv1 is paused: its container says so"

    def diagnose(self, incident: str = "") -> str:
        self._record("diagnose", incident)
        return "diagnosing inc-3"

    def cancel_diagnosis(self) -> bool:
        self._record("cancel_diagnosis")
        was, self.streaming = self.streaming, False
        return was

    async def inspect_component(self, component: str) -> ComponentDetails:
        self._record("details", component)
        rows = (("Image", "pingcap/tikv:v8.5.5"), ("Exit code", "137"), ("Restart policy", "on-failure"))
        return ComponentDetails(component, "", self.log, "", rows, screen_data.USAGE_SERIES)

    def note(self, text: str) -> None:
        self._record("note", text)

    def play_pause(self) -> None:
        self._record("play_pause")

    def step(self, seconds: float) -> None:
        self._record("step", seconds)

    def seek(self, t: float) -> None:
        self._record("seek", t)

    def set_speed(self, factor: float) -> None:
        self._record("set_speed", factor)

    def next_chapter(self) -> None:
        self._record("next_chapter")

    def answer(self, text: str) -> str:
        self._record("answer", text)
        return "we will see"

    def previous_chapter(self) -> None:
        self._record("previous_chapter")

    async def abort(self) -> None:
        self._record("abort_demo")

    async def close(self, reason: str) -> tuple[Revert, ...]:
        self._record("close", reason)
        if self.hold is not None:
            await self.hold.wait()
        return self.results if self.shown.active else ()
