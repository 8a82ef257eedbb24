"""Test the guided demo: chapters, exit codes, and reverting faults on every exit path.

The default script is store-kill, whose chapters are: 1 health, 2 load, 3 fault, 4 detection, 5 regions, 6 detection
by PD, 7 diagnosis, 8 revert and 9 result. Each chapter waits, for a timer or with `auto=False` for the presenter.
A test can act at that point through `DemoSession.on_wait`. The fault is injected after the third wait.
A deviation is a departure from the script, which the demo reports.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, NamedTuple, cast
from unittest.mock import AsyncMock

import pytest

from console.demo.captions import ANSWER_FORM
from console.demo.guided_demo import GuidedDemo
from console.demo.script import load_scripts
from console.demo.stage import MAX_DEMO_S, PlayOptions
from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.fault import Injection, InjectionRequest, InjectionState, Outcome, Refusal, Revert, Target
from console.model.health.cluster_level import Level
from console.model.incidents.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.injections.fault_record import FaultRecord
from console.model.observation import Reach
from console.model.servers.state import Probe, Store
from console.model.session.session_api import RefusedError
from console.model.view import Chapter, Mode, View
from console.session.live import Session
from tests.support.builders import build_pd_store, build_traffic

CHAPTERS = load_scripts()["store-kill"].chapter
KILL_DIAGNOSIS = Diagnosis(
    "kill", "tikv1", confidence=0.9, narrative="tikv1 was killed.", hypotheses=(), action="start it again"
)


def build_cluster() -> Cluster:
    pd = build_pd_store(1, "tikv1:20160", leaders=1, regions=1, slow_score=None)
    store = Store("tikv1", pd=pd)
    probes = {"tikv1": {"status": Probe(Reach.OK)}}
    intervals = tuple(build_traffic(t=float(n), ops=100.0, mean_us=1000.0) for n in range(10))
    return Cluster(t=10.0, stores={"tikv1": store}, probes=probes, leader="pd0", workload=Workload(intervals=intervals))


@dataclass
class DemoSession:
    """A fake session in which every event has happened as soon as the demo waits for it."""

    level: Level = Level.GREEN
    # When each source detected the fault, which begins at 10.0 and is reverted at 30.0.
    lanes: tuple[tuple[str, float | None], ...] = (("docker", 10.2), ("probe", 10.4), ("pd", 21.0), ("workload", 11.0))
    refusal: Refusal | None = None
    outcome: Outcome = Outcome.COMPLETE
    diagnosis: Diagnosis | None = KILL_DIAGNOSIS
    load_on: bool = True
    load_tool: None = None
    db: None = None
    live: list[Injection] = field(default_factory=list)  # the active faults
    injected: list[tuple[str, str]] = field(default_factory=list)
    revert_reasons: list[str] = field(default_factory=list)
    waited: int = 0
    region_watchers: int = 0
    on_wait: Callable[[int], Any] = lambda _: None  # called with the number of each wait, starting at 1
    demo: Any = None
    diagnosis_hidden: bool = False
    disarmed: str = ""
    switch: asyncio.Event = field(default_factory=asyncio.Event)
    captions: list[str] = field(default_factory=list)

    @property
    def operations(self) -> Any:
        return self

    @property
    def application(self) -> Any:
        return SimpleNamespace(settings=None, wait_until_ready=AsyncMock())

    @property
    def consistency(self) -> Any:
        return SimpleNamespace(
            state=None, is_running=False, start=AsyncMock(side_effect=RefusedError("it has not consented"))
        )

    def emit(self, event: object) -> None:
        pass

    def report_action(self, text: str) -> None:
        pass

    actor = None
    mode = Mode.LIVE
    is_embedded = False
    sinks = SimpleNamespace(add_sink=lambda _: None)

    def present(self, shown_apps: object) -> None:
        pass

    def mask_output(self, text: str) -> str:
        return text

    @property
    def clock(self) -> Any:
        return SimpleNamespace(to_real_seconds=lambda s: s, sleep=self._sleep)

    async def _sleep(self, seconds: float) -> None:
        self.waited += 1
        self.on_wait(self.waited)
        await asyncio.sleep(0)
        await asyncio.sleep(0)

    policy = SimpleNamespace(asks_model_automatically=False)

    @property
    def diagnoser(self) -> Any:
        run = DiagnosisRun(
            "i1", "rules", DiagnosisStatus.DONE, started=11.0, diagnosis=self.diagnosis, error="no answer"
        )
        return SimpleNamespace(run=run if self.injected else None, streaming=False, find_run=lambda _: run)

    def diagnose(self, incident: str, *, is_automatic: bool) -> str:
        assert is_automatic
        return "asked"

    def view(self) -> View:
        timer = FaultRecord("kill on tikv1", began=10.0, lanes=self.lanes, reverted=30.0) if self.injected else None
        return View(
            seq=1, now=10.0, wall=0.0, mode=Mode.SIMULATED, project="lab", cluster=build_cluster(), level=self.level,
            fault_records=(timer,) if timer else (),
            load_on=self.load_on, record_path="/records/x.jsonl", disarmed=self.disarmed,
        )  # fmt: skip

    async def wait_until(self, done: Callable[[], bool], seconds: float) -> bool:
        if seconds >= MAX_DEMO_S:  # Only the kill switch watcher waits this long.
            await self.switch.wait()
        return done()

    def press_kill_switch(self) -> None:
        self.disarmed = "kill switch"
        self.switch.set()

    def now(self) -> float:
        return 10.0

    def watch_regions(self, is_watching: bool) -> None:
        self.region_watchers += 1 if is_watching else -1

    def wake_waiting(self) -> None:
        pass

    def hide_opinion(self, hidden: bool) -> None:
        self.diagnosis_hidden = hidden

    @property
    def tracker(self) -> Any:
        return SimpleNamespace(
            latest_injected=self.view().latest_record, find_record=lambda _: self.view().latest_record
        )

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        if self.refusal is not None:
            return self.refusal
        target = Target("tikv1", "c", "n", "s")
        injection = Injection(
            "x1", "lab", request.kind, (target,), state=InjectionState.VERIFIED, began_wall=0.0, expires_wall=300.0
        )
        self.injected.append((request.kind, request.selector))
        self.live.append(injection)
        return (injection,)

    async def revert_all(self, reason: str, *, disarm: bool) -> tuple[Revert, ...]:
        assert not disarm, "an intentional exit does not disarm"
        self.revert_reasons.append(reason)
        reverted, self.live = self.live, []
        return tuple(Revert(i.id, i.kind, i.component, self.outcome, "so", ("it runs",), 2.0) for i in reverted)

    async def set_load(self, on: bool, request: object = None) -> str:
        self.load_on = on
        return "load is on"

    def set_demo(self, demo: Any) -> None:
        self.demo = demo or self.demo

    def set_chapter(self, chapter: Chapter | None) -> None:
        self.captions.append(chapter.caption if chapter is not None else "")
        if chapter is not None and chapter.waiting:  # The presenter continues immediately.
            self.waited += 1
            self.on_wait(self.waited)
            asyncio.get_running_loop().call_soon(self.demo.next_chapter)


class DemoResult(NamedTuple):
    code: int
    lines: list[tuple[int, str]]  # (chapter number, printed line)
    demo: GuidedDemo

    @property
    def output(self) -> list[str]:
        return [line for _, line in self.lines]

    @property
    def started_chapters(self) -> list[int]:
        """Every chapter starts with an empty line."""
        return [number for number, line in self.lines if line == ""]


async def play_demo(session: DemoSession, *, auto: bool = True, script: str = "store-kill") -> DemoResult:
    lines: list[tuple[int, str]] = []

    def record_line(chapter: Chapter, line: str) -> None:
        lines.append((chapter.number, line))

    demo = GuidedDemo(cast(Session, session), load_scripts()[script], PlayOptions(record_line, auto=auto))
    return DemoResult(await demo.run(), lines, demo)


@pytest.mark.parametrize("auto", [True, False])
async def test_demo_runs_to_its_end(auto: bool) -> None:
    session = DemoSession()
    result = await play_demo(session, auto=auto)
    assert result.code == ExitCode.OK
    assert result.demo.deviations == []
    assert result.started_chapters == list(range(1, len(CHAPTERS) + 1))
    assert session.injected == [("kill", "store-with-most-leaders")]
    assert session.revert_reasons == ["demo revert step", "the demo has ended"]
    for line in (
        "1 of 1 stores are Up, PD leader: pd0",
        "throughput is 100 ops/s",
        "kill on tikv1 for up to 300s",
        "       pd  11.0s",  # 21.0 - 10.0
        "rules: kill on tikv1, 90% confidence",
        "action: start it again",
        "kill on tikv1: COMPLETE in 2.0s",
        "the cluster has recovered",
        "    reverted  20.0s",  # 30.0 - 10.0
        "recording: /records/x.jsonl",
    ):
        assert line in result.output


async def test_demo_injects_nothing_into_an_unhealthy_cluster() -> None:
    session = DemoSession(level=Level.YELLOW)
    result = await play_demo(session)
    assert result.code == ExitCode.NOT_RUN
    assert session.injected == []
    assert result.demo.deviations == ["the cluster is YELLOW, so no fault is injected (degraded)"]


async def test_refusal_ends_the_demo() -> None:
    session = DemoSession(refusal=Refusal("QUORUM", "that would take the majority"))
    result = await play_demo(session)
    assert result.code == ExitCode.REFUSED
    assert result.demo.deviations == ["refused (QUORUM): that would take the majority"]


async def test_partial_revert_sets_the_exit_code() -> None:
    session = DemoSession(outcome=Outcome.PARTIAL)
    result = await play_demo(session)
    assert result.code == ExitCode.ROLLBACK
    assert (8, "kill on tikv1: PARTIAL in 2.0s") in result.lines


def stop_at(session: DemoSession, stop_wait: int) -> Callable[[int], Any]:
    """Return a callback that stops the demo at that wait."""
    stopped: list[asyncio.Task[None]] = []  # keep the task: Python may collect one that has no reference

    def stop_demo(number: int) -> None:
        if number == stop_wait:
            stopped.append(asyncio.create_task(session.demo.abort()))

    return stop_demo


async def test_presenter_can_stop_the_demo_in_any_chapter() -> None:
    """The injected faults are reverted."""
    for stop_wait in range(1, len(CHAPTERS)):
        session = DemoSession()
        session.on_wait = stop_at(session, stop_wait)
        result = await play_demo(session, auto=False)

        assert result.code == ExitCode.INTERRUPTED
        assert session.revert_reasons[-1] == "the demo has ended"
        assert session.live == []
        assert session.region_watchers == 0
        assert session.waited == stop_wait, "the demo must not continue after the stop"
        assert result.lines


async def test_stopping_in_last_chapter_is_not_an_interruption() -> None:
    session = DemoSession()
    session.on_wait = stop_at(session, len(CHAPTERS))
    result = await play_demo(session, auto=False)
    assert result.code == ExitCode.OK
    assert result.demo.deviations == []


async def test_abandoned_wait_is_reported_and_is_no_failure() -> None:
    """PD never detects the fault. The demo waits "0s" because the fake clock does not advance."""
    session = DemoSession(lanes=(("docker", 10.2), ("probe", 10.4), ("pd", None), ("workload", 11.0)))
    result = await play_demo(session)
    assert result.code == ExitCode.OK
    assert result.demo.deviations == []
    assert result.demo.skipped == ["the demo continued after 0s, before PD metrics detected the fault"]
    assert f"deviation: {result.demo.skipped[0]}" in result.output


async def test_missing_client_impact_skips_only_one_wait() -> None:
    session = DemoSession(lanes=(("docker", 10.2), ("probe", 10.4), ("pd", 21.0), ("workload", None)))
    result = await play_demo(session)
    assert result.code == ExitCode.OK
    assert len(result.demo.skipped) == 1


async def test_an_error_in_the_middle_leaves_nothing_behind() -> None:
    def raise_error(number: int) -> None:
        if number == 5:  # The fault is active.
            raise RuntimeError("the screen is gone")

    session = DemoSession(on_wait=raise_error)
    with pytest.raises(RuntimeError):
        await play_demo(session)

    assert session.injected
    assert session.live == []


async def test_timeout_is_reported_and_the_demo_continues() -> None:
    undetected = (("docker", None), ("probe", None), ("pd", None), ("workload", None))
    session = DemoSession(lanes=undetected, diagnosis=None, load_on=False)
    result = await play_demo(session)

    assert result.code == ExitCode.OK
    assert result.demo.deviations == ["nothing was detected within 30s", "the diagnosis failed: no answer"]
    assert "load is on" in result.output
    assert "       pd  not detected yet" in result.output
    assert "deviation: nothing was detected within 30s" in result.output


async def test_going_back_to_the_fault_reverts_it_first() -> None:
    """Going back from the regions to detection reverts nothing; going back to the fault reverts everything."""
    session = DemoSession()

    def go_back(number: int) -> None:
        if number in (5, 6):  # from chapter 5 (regions) to 4 (detection), and then to 3 (the fault)
            session.demo.previous_chapter()

    session.on_wait = go_back
    result = await play_demo(session, auto=False)

    assert result.code == ExitCode.OK
    assert result.started_chapters == [1, 2, 3, 4, 5, 4, 3, 4, 5, 6, 7, 8, 9]
    assert session.revert_reasons == ["returning to the previous chapter", "demo revert step", "the demo has ended"]
    assert len(session.injected) == 2


async def test_expected_refusal_does_not_end_the_demo() -> None:
    """The `refused` script kills a store, and expects the quorum guard to refuse a second kill in chapter 5."""
    session = DemoSession()
    quorum_refusal = Refusal("QUORUM", "that is the majority")

    def refuse_second_fault(_: int) -> None:
        session.refusal = quorum_refusal if session.live else None

    session.on_wait = refuse_second_fault
    result = await play_demo(session, script="refused")

    assert result.code == ExitCode.OK
    assert result.demo.deviations == []
    assert (5, "refused, as expected (QUORUM): that is the majority") in result.lines
    assert "Refused by the guard: that is the majority." in session.captions


async def test_caption_announces_no_event_early() -> None:
    session = DemoSession()
    fault_caption = CHAPTERS[2].shown_caption
    captions_before_fault = []

    def record_caption(_: int) -> None:
        if not session.injected:
            captions_before_fault.append(session.captions[-1])

    session.on_wait = record_caption
    await play_demo(session, auto=False)

    assert captions_before_fault[-1] == f"Next: {fault_caption}"
    assert fault_caption not in session.captions
    assert session.captions[-1] == ""  # The caption is cleared at the end.


async def test_kill_switch_ends_the_demo() -> None:
    session = DemoSession()

    def press_during_fault(number: int) -> None:
        if number == 4:
            session.press_kill_switch()

    session.on_wait = press_during_fault
    result = await play_demo(session)

    assert result.code == ExitCode.INTERRUPTED
    assert result.demo.deviations == ["the kill switch ended the demo; press A to re-arm"]
    assert session.live == []


async def test_fault_stays_hidden_until_the_audience_has_guessed() -> None:
    """The `game-master` script injects a secret fault in chapter 3, asks for a guess in 4, and reverts in 6 of 7."""
    session = DemoSession()
    diagnosis_hidden = list[bool]()
    messages = list[str]()

    def answer_as_audience(number: int) -> None:
        diagnosis_hidden.append(session.diagnosis_hidden)
        if number == 4:
            messages.extend(session.demo.answer(text) for text in ("kil tikv1", "kill tikv", "kill", "kill  tikv1"))

    session.on_wait = answer_as_audience
    result = await play_demo(session, auto=False, script="game-master")

    assert result.code == ExitCode.OK
    assert diagnosis_hidden == [False, False, False, True, False, False, False]
    assert messages == [
        "unknown fault type kil; kill?",
        "unknown component tikv; tikv1?",
        ANSWER_FORM,  # the usage hint, because the component is missing
        "kill tikv1: recorded",
    ]
    # The fake session never resolves "game-master" to a real fault type, so the guess cannot match.
    assert (6, "It was game-master on tikv1, so the audience's guess, kill tikv1, was wrong.") in result.lines


async def test_caption_names_the_chosen_target() -> None:
    session = DemoSession()
    demo = GuidedDemo(
        cast(Session, session), load_scripts()["store-kill"], PlayOptions(lambda *_: None, auto=True, target="pd0")
    )
    await demo.run()
    assert "Next: kill on pd0." in session.captions


@pytest.mark.parametrize(
    ("stop_wait", "code"),
    [(len(CHAPTERS) - 2, ExitCode.INTERRUPTED), (len(CHAPTERS) - 1, ExitCode.OK), (len(CHAPTERS), ExitCode.OK)],
    ids=["diagnosis chapter", "revert chapter", "result chapter"],
)
async def test_quitting_after_recovery_counts_as_completed(stop_wait: int, code: int) -> None:
    def quit_console(number: int) -> None:
        if number == stop_wait:
            raise asyncio.CancelledError

    session = cast(Session, DemoSession(on_wait=quit_console))
    demo = GuidedDemo(session, load_scripts()["store-kill"], PlayOptions(lambda *_: None, auto=False))
    with pytest.raises(asyncio.CancelledError):
        await demo.run()

    assert demo.summarize_end(ExitCode.INTERRUPTED).code == code


async def test_the_caption_says_that_space_starts_a_stopped_store(monkeypatch: pytest.MonkeyPatch) -> None:
    """At 80 columns the key hint only says `continues`."""
    stopped = [SimpleNamespace(service="tikv1")]
    start = AsyncMock()
    monkeypatch.setattr("console.demo.guided_demo.list_stopped_instances", AsyncMock(return_value=stopped))
    monkeypatch.setattr("console.demo.guided_demo.start_instances", start)
    monkeypatch.setattr(GuidedDemo, "_is_healthy", lambda _: start.called)
    session = DemoSession()
    await play_demo(session, auto=False)

    assert "tikv1 is not running. Press Space to start it." in session.captions


async def test_an_automatic_demo_names_the_command_for_a_stopped_store(monkeypatch: pytest.MonkeyPatch) -> None:
    stopped = [SimpleNamespace(service="tikv1", name="lab-tikv1-1")]
    monkeypatch.setattr("console.demo.guided_demo.list_stopped_instances", AsyncMock(return_value=stopped))
    result = await play_demo(DemoSession(level=Level.YELLOW))
    assert result.code == ExitCode.NOT_RUN
    assert any("`docker start lab-tikv1-1`" in line for line in result.output)


@pytest.mark.longest
def test_caption_and_result_follow_a_recovery_whose_wait_was_skipped() -> None:
    async def present() -> None:
        async with open_virtual_session(seed=1) as session:
            demo = GuidedDemo(session, load_scripts()["store-kill"], PlayOptions(lambda *_: None))
            running = asyncio.create_task(demo.run())
            await asyncio.sleep(1)

            # Advance through the demo, and skip the wait for recovery in the second-to-last chapter.
            while not session.view().chapter.caption.startswith("The fault is reverted. "):
                chapter = session.view().chapter
                if chapter.waiting or chapter.number == chapter.total - 1:
                    demo.next_chapter()
                await asyncio.sleep(0.5)

            # The cluster recovers while the result is shown.
            await asyncio.sleep(30)
            assert session.view().chapter.caption.endswith("the cluster is healthy.")

            await demo.abort()
            assert demo.summarize_end(await running).code == ExitCode.OK

    run_in_virtual_time(present())


@pytest.mark.longest
def test_verdict_waits_for_a_recovery_whose_wait_was_skipped() -> None:
    async def present() -> None:
        async with open_virtual_session(seed=1) as session:
            demo = GuidedDemo(session, load_scripts()["store-kill"], PlayOptions(lambda *_: None))
            running = asyncio.create_task(demo.run())
            await asyncio.sleep(1)
            while (chapter := session.view().chapter).result is None:
                if chapter.waiting or chapter.number == chapter.total - 1:
                    demo.next_chapter()
                await asyncio.sleep(0.1)
            assert chapter.result.verdict == "INCONCLUSIVE: recovery < 90s was not measured"

            await asyncio.sleep(60)
            assert session.view().chapter.result.verdict.startswith("PASS: ")
            await demo.abort()
            await running

    run_in_virtual_time(present())


@pytest.mark.longest
def test_skipping_every_wait_is_not_a_deviation() -> None:
    async def present() -> GuidedDemo:
        async with open_virtual_session(seed=1) as session:
            demo = GuidedDemo(session, load_scripts()["store-kill"], PlayOptions(lambda *_: None))
            running = asyncio.create_task(demo.run())
            while not running.done():
                demo.next_chapter()
                await asyncio.sleep(0.1)
            await running
            return demo

    demo = run_in_virtual_time(present())
    assert demo.deviations == []
