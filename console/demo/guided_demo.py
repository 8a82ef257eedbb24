"""Runs a demo script in a session, chapter by chapter, for both the UI and plain-text output."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import TYPE_CHECKING

from console.cluster.own_load import has_client, is_serving_load
from console.experiments.application_verdict import FaultTrial
from console.impact.lag import (
    describe_lag,
    find_cluster_return,
    is_serving,
    list_cluster_outages,
)
from console.model.application import Period
from console.model.cluster import name_vantage
from console.model.component import SERVER_ROLES, Role
from console.model.diagnosis import DiagnosisRun, format_confidence
from console.model.election_settings import RaftSettings, find_slowest, read_raft_settings
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest, Outcome, Refusal, Revert
from console.model.fault_outcome import build_outcome
from console.model.health.cluster_level import Level, count_well
from console.model.health.cluster_status import build_cluster_status, evaluate_shown_regions
from console.model.health.component_health import evaluate_components
from console.model.incident import Vantage
from console.model.session_events import Noted
from console.model.vocabulary import FaultWord
from console.observe.supervised_source import run_meanwhile
from console.session.application_controller import NotReadyError
from console.session.load_tool_controller import LoadToolError
from console.util.formatting import pluralize
from console.util.structs import replace

from . import captions
from .application_result import describe_advice, describe_verdict, evaluate_application
from .captions import AudienceGuess
from .check_chapters import ConsistencyChapters
from .demo_run import DemoEnd
from .script import ChapterAct, Script, ScriptChapter
from .stage import DemoAbortedError, DemoStage, PlayOptions, WentBackError
from .stopped_instances import list_stopped_instances, start_instances
from .tuning_chapters import TuningChapters

if TYPE_CHECKING:
    from console.session.live import Session

SETTLE_S = 10.0  # How long to wait before reporting the cluster as unhealthy.
HEALTH_TIMEOUT_S = 90.0  # How long to wait for a healthy cluster before giving up.
LOAD_TIMEOUT_S = 30.0
LIST_TIMEOUT_S = 10.0
LOSS_TIMEOUT_S = 3.0  # The engine may report an exit after PD has responded.
ELECTION_MARGIN_S = 10.0  # Extra time after the longest election for PD to list the new leaders.
DIAGNOSIS_TIMEOUT_S = 60.0
RECOVERY_TIMEOUT_S = 90.0
PD_TIMEOUT_S = 600.0  # How long to keep watching for PD's report while the presenter talks.
MAX_DEMO_S = 1e6
VANTAGE_LANES = tuple(v.value for v in Vantage)


class GuidedDemo:
    """Runs a scripted demo and implements the session's `Demo` interface.

    Create it with a session and a script, then await `run`. Each chapter performs one action, such as injecting a
    fault, and waits for the presenter. The UI controls the pace through `next_chapter`, `previous_chapter` and `abort`.
    """

    def __init__(self, session: Session, script: Script, options: PlayOptions) -> None:
        self._session = session
        self._script = script
        self._options = options
        self._stage = DemoStage(session, script, options)
        self._guess = AudienceGuess(session)
        self._check = ConsistencyChapters(session, self._stage, self._note_deviation)
        self._tuning = TuningChapters(session, self._stage, self._note_deviation)
        self._injected_chapters: list[int] = []  # Chapters whose faults are still active.
        self._has_load = True
        self._has_waited_for_clients = False  # Clients may never be affected, so wait for them only once.
        self._explanations: list[str] = []  # The diagnosed fault types, in order.
        self._is_recovered = False  # Whether the cluster was healthy after the last revert.
        self._app_trial: FaultTrial | None = None  # The verdict of an application demo.
        self.reverts: list[Revert] = []
        self.deviations: list[str] = []  # Any deviation makes the demo a failure.
        self.skipped: list[str] = []  # Waits that were cut short.
        self.fault_s = 0.0  # The longest duration limit among this demo's faults.

    @property
    def target(self) -> str:
        """The override for the scenario's target, or an empty string."""
        return self._options.target

    async def run(self) -> int:
        """Run all chapters. Injected faults are always reverted at the end.

        Returns the exit code: 0 if done, 3 if refused, 4 if the rollback is incomplete, 6 if it could not run, and 130
        if aborted.
        """
        self._session.set_demo(self)
        code = int(ExitCode.NOT_RUN)
        try:
            async with run_meanwhile("kill switch", self._watch_kill_switch()):
                code = await self._play_chapters()
        except DemoAbortedError:
            code = ExitCode.INTERRUPTED
        finally:
            self._session.hide_opinion(hidden=False)
            results = await self._session.operations.revert_all("the demo has ended", disarm=False)
            self.reverts += results
            if any(r.outcome is not Outcome.COMPLETE for r in results):
                code = ExitCode.ROLLBACK
            await self._check.end_check()
            self._session.set_demo(None)
            self._session.set_chapter(None)
        return code

    def summarize_end(self, code: int) -> DemoEnd:
        """Return the demo's outcome for its stored run. Quitting after full recovery does not count as a failure."""
        remaining_acts = [chapter.does for chapter in self._script.chapter[self._stage.number :]]
        is_shown = remaining_acts == [ChapterAct.REPORT] or (
            remaining_acts == [ChapterAct.REVERT, ChapterAct.REPORT] and self._is_recovered
        )
        if code == ExitCode.INTERRUPTED and is_shown and all(r.outcome is Outcome.COMPLETE for r in self.reverts):
            code = ExitCode.OK
        return DemoEnd(
            code=code,
            deviations=self.deviations,
            reverts=self.reverts,
            skipped=self.skipped,
            detect_s=self._options.detect_s,
            fault_s=self.fault_s,
            app_trial=self._app_trial,
        )

    async def _watch_kill_switch(self) -> None:
        """Abort the demo when the kill switch is used, because it reverts the demo's faults."""
        if not self._session.view().disarmed and await self._session.wait_until(
            lambda: bool(self._session.view().disarmed), MAX_DEMO_S
        ):
            self._note_deviation("the kill switch ended the demo; press A to re-arm")
            await self.abort()

    # Presenter controls

    def next_chapter(self) -> None:
        """Advance the demo, skipping any wait for the cluster."""
        self._stage.move_on()

    def previous_chapter(self) -> None:
        """Repeat the previous chapter, first reverting any faults injected since it started."""
        self._stage.go_back()

    def answer(self, text: str) -> str:
        """Record the audience's guess, which is checked after the revert."""
        return self._guess.record_guess(text)

    async def abort(self) -> None:
        """Stop the demo immediately and revert its faults. In the last chapter, it ends normally instead."""
        self._stage.abort()

    # Chapters

    async def _play_chapters(self) -> int:
        acts = {
            ChapterAct.HEALTH: self._show_health,
            ChapterAct.LOAD: self._show_load,
            ChapterAct.INJECT: self._inject_fault,
            ChapterAct.REGIONS: self._show_regions,
            ChapterAct.DETECT: self._show_detection,
            ChapterAct.DIAGNOSE: self._show_diagnosis,
            ChapterAct.GUESS: self._stage.wait_for_presenter,
            ChapterAct.CHECK: self._check.start_check,
            ChapterAct.VERDICT: self._check.show_verdict,
            ChapterAct.STALE_READS: self._check.show_stale_reads,
            ChapterAct.APPLICATION: self._show_application,
            ChapterAct.OUTAGE: self._tuning.show_outage,
            ChapterAct.TUNE: self._tuning.tune_stores,
            ChapterAct.REVERT: self._revert_fault,
            ChapterAct.REPORT: self._show_report,
        }
        while self._stage.number < len(self._script.chapter):
            part = self._script.chapter[self._stage.number]
            try:
                self._open_chapter(part)
                exit_code = await acts[part.does](part)
                if exit_code is not None:
                    return exit_code
                self._stage.number += 1
            except WentBackError:
                await self._go_back()
        return ExitCode.OK if all(r.outcome is Outcome.COMPLETE for r in self.reverts) else ExitCode.ROLLBACK

    async def _go_back(self) -> None:
        if self._script.chapter[self._stage.number].does is ChapterAct.TUNE:
            await self._tuning.restore_defaults()
        self._stage.open_previous()
        if any(n >= self._stage.number for n in self._injected_chapters):
            await self._revert_all("returning to the previous chapter")

    async def _show_health(self, part: ScriptChapter) -> int | None:
        healthy = await self._stage.wait_until(self._is_healthy, SETTLE_S, skips=False)
        if not healthy and await self._repair_lab(part):
            healthy = await self._stage.wait_until(self._is_healthy, HEALTH_TIMEOUT_S, skips=False)
        if healthy:
            self._stage.show_caption(part.shown_caption)
        cluster = self._session.view().cluster
        self._stage.print_line(
            f"{self._count_healthy_stores()} of {len(cluster.stores)} stores are Up, PD leader: "
            f"{cluster.leader or 'none'}"
        )
        if not healthy:
            level = self._session.view().level.value
            self._note_deviation(f"the cluster is {level}, so no fault is injected ({self._describe_unhealthy()})")
        await self._stage.wait_for_presenter(part, next_step="" if healthy else "ends the demo")
        return None if healthy else ExitCode.NOT_RUN

    async def _repair_lab(self, part: ScriptChapter) -> bool:
        """Report why the cluster is unhealthy, and return whether it may still become healthy.

        If containers are stopped, the presenter can start them. An automatic demo never does, because they may have
        been stopped on purpose.
        """
        stopped_instances = await list_stopped_instances(self._session)
        names = ", ".join(c.service for c in stopped_instances)
        if not stopped_instances:
            self._stage.show_caption(f"The cluster is not healthy yet: {self._describe_unhealthy()}.")
        elif self._options.auto:
            command = shlex.join(["docker", "start", *(c.name for c in stopped_instances)])
            self._stage.print_line(f"{names} is not running; on Docker, start it with `{command}`")
            return False
        else:
            self._stage.show_caption(f"{names} is not running. Press Space to start it.")
            await self._stage.wait_for_presenter(part, next_step=f"starts {names}")
            await start_instances(self._session, stopped_instances)
        return True

    def _is_healthy(self) -> bool:
        view = self._session.view()
        return view.level is Level.GREEN and bool(view.cluster.leader) and self._count_healthy_stores() > 0

    def _count_healthy_stores(self) -> int:
        return count_well(self._session.view().cluster, Role.STORE) or 0

    async def _show_load(self, part: ScriptChapter) -> int | None:
        try:
            await self._session.application.wait_until_ready()
        except NotReadyError as error:
            for line in error.output:
                self._stage.print_line(f"| {line}")
            self._note_deviation(str(error))
            return ExitCode.NOT_RUN
        if (tool := self._session.load_tool) is not None:
            tool.repeats = True
            try:
                await tool.start()
            except LoadToolError as error:
                self._note_deviation(str(error))
                return ExitCode.NOT_RUN
            self._stage.print_line(f"load on: {tool.command.name}")
        elif self._session.application.settings is None and (
            self._session.view().load_on is False or not has_client(self._session.view().cluster)
        ):
            self._stage.print_line(await self._session.operations.set_load(on=True))
        self._has_load = has_client(self._session.view().cluster) or await self._wait_for_foreign_load()
        if not self._has_load:
            self._note_deviation("no workload is running, so the demo does not wait for clients")
            await self._stage.wait_for_presenter(part)
            return None
        enough = await self._stage.wait_until(
            lambda: len(self._session.view().cluster.workload.intervals) >= 10, LOAD_TIMEOUT_S
        )
        intervals = self._session.view().cluster.workload.intervals[-5:]
        if intervals:
            self._stage.print_line(f"throughput is {sum(i.ops for i in intervals) / len(intervals):,.0f} ops/s")
        if not enough:
            self._note_deviation("no load detected; the workload lane will stay empty")
        await self._check.start_in_background()
        await self._stage.wait_for_presenter(part)
        return None

    async def _wait_for_foreign_load(self) -> bool:
        """Return whether the servers report requests from clients that the console does not manage."""
        await self._stage.wait_until(lambda: bool(self._session.view().cluster.workload.intervals), LOAD_TIMEOUT_S)
        return is_serving_load(self._session.view().cluster)

    async def _inject_fault(self, part: ScriptChapter) -> int | None:
        if not self._injected_chapters and not self._check.is_refused:
            await self._check.start_in_background()
        await self._stage.wait_for_presenter(part, next_step="injects the fault")
        if not part.refused:
            self._stage.show_caption(f"Now: {self._describe_fault(part)}")
        self._session.hide_opinion(
            any(
                later_chapter.does is ChapterAct.GUESS
                for later_chapter in self._script.chapter[self._stage.number + 1 :]
            )
        )
        self._explanations.clear()
        self._has_waited_for_clients = False
        # Limit "random" to stores. An audience expects a store, and losing one of three PD members shows little.
        target = "random:store" if self._options.target == "random" else self._options.target or part.target
        result = await self._session.operations.inject(
            InjectionRequest(part.kind, self._tuning.target or target, part.params)
        )
        if isinstance(result, Refusal):
            if result.code == part.refused:
                self._stage.show_caption(f"Refused by the guard: {result.reason}.")
                self._stage.print_line(f"refused, as expected ({result.code}): {result.reason}")
                await self._stage.wait_for_presenter(part)
                return None
            self._note_deviation(f"refused ({result.code}): {result.reason}")
            return ExitCode.REFUSED
        self._injected_chapters.append(self._stage.number)
        self._is_recovered = False
        if part.refused:
            self._note_deviation(f"the guard should have refused this ({part.refused})")
        first = result[0]
        duration_s = first.expires_wall - first.began_wall
        self.fault_s = max(self.fault_s, duration_s)
        self._stage.print_line(f"{first.kind} on {first.component} for up to {duration_s:.0f}s")
        return None

    async def _show_application(self, part: ScriptChapter) -> None:
        """Wait until the app has recovered, exited, or stayed down too long after the failover, and show the result."""
        session = self._session
        began = session.now()

        def describe_result() -> str:
            cluster = session.cluster
            if cluster.application is None:
                return "no app probe configured"
            if cluster.application.end:
                return f"app exited with {cluster.application.end}"
            served_s = cluster.t - find_cluster_return(list_cluster_outages(cluster), Period(began, cluster.t))
            if is_serving(cluster.application) and served_s >= SETTLE_S:
                return "the cluster and the app are both available"
            return describe_lag(cluster)

        if await self._stage.wait_until(lambda: bool(describe_result()), RECOVERY_TIMEOUT_S):
            self._stage.show_caption(f"{describe_result().capitalize()}.")
            self._stage.print_line(describe_result())
        await self._stage.wait_for_presenter(part)

    async def _show_regions(self, part: ScriptChapter) -> None:
        self._session.watch_regions(is_watching=True)
        try:
            await self._follow_elections()
            await self._stage.wait_for_presenter(part)
        finally:
            self._session.watch_regions(is_watching=False)

    async def _follow_elections(self) -> None:
        """Report how many regions lost their leader, and wait until each has a new one."""
        session = self._session
        stage = self._stage
        began = session.now()

        def count_leaderless() -> int:
            return sum(health.leader is None for health in evaluate_shown_regions(session.view()))

        if not await stage.wait_until(lambda: (session.view().cluster.region_list.at or 0.0) >= began, LIST_TIMEOUT_S):
            stage.print_line("PD returned no region list")
        elif await stage.wait_until(lambda: count_leaderless() > 0, LOSS_TIMEOUT_S):
            stage.print_line(f"{pluralize(count_leaderless(), 'region')} without a leader")
            settings = find_slowest(read_raft_settings(session.cluster)) or RaftSettings()
            if await stage.wait_until(lambda: not count_leaderless(), settings.max_election_s + ELECTION_MARGIN_S):
                record = session.view().latest_record
                after = f", {session.now() - record.began:.0f}s after the fault" if record is not None else ""
                stage.show_caption(f"Elections complete: every region has a leader again{after}.")
                stage.print_line(f"new leaders elected{after}")

    async def _show_detection(self, part: ScriptChapter) -> None:
        deadline = self._options.detect_s
        view = self._session.view()
        is_partition = any(injection.kind == FaultWord.PARTITION for injection in view.active)
        if view.blind or (is_partition and not view.cluster.traits.shows_networks):
            part = replace(part, lanes=tuple(n for n in part.lanes if n != Vantage.DOCKER))
        if not self._has_load or self._has_waited_for_clients:
            part = replace(part, lanes=tuple(n for n in part.lanes if n != Vantage.WORKLOAD))
        if await self._stage.wait_until(lambda: bool(self._list_detected_lanes()), deadline):
            self._stage.show_caption(self._build_detection_caption(part))
            if not await self._stage.wait_until(lambda: self._list_detected_lanes() >= set(part.lanes), deadline):
                self._note_skipped_lanes(part)
                self._has_waited_for_clients |= Vantage.WORKLOAD in part.lanes
            elif Vantage.PD in part.lanes:
                await self._stage.wait_until(self._is_pd_decided, deadline)
            self._stage.show_caption(self._build_detection_caption(part))
        record = self._session.view().latest_record
        for lane in VANTAGE_LANES:
            at = dict(record.lanes).get(lane) if record else None
            after = "not detected yet" if at is None or record is None else f"{at - record.began:.1f}s"
            self._stage.print_line(f"{name_vantage(lane, self._session.view().cluster):>9}  {after}")
        message = f"nothing was detected within {deadline:.0f}s"
        if not self._list_detected_lanes() and message not in self.deviations:
            self._note_deviation(message)
        async with run_meanwhile("PD status", self._wait_for_pd(part)):
            await self._stage.wait_for_presenter(part)

    def _note_skipped_lanes(self, part: ScriptChapter) -> None:
        missing = [captions.OBSERVER_BY_LANE[lane] for lane in part.lanes if lane not in self._list_detected_lanes()]
        record = self._session.view().latest_record
        waited_s = self._session.now() - record.began if record is not None else 0.0
        self.skipped.append(
            f"the demo continued after {waited_s:.0f}s, before {' and '.join(missing)} detected the fault"
        )
        self._stage.print_line(self.skipped[-1])

    async def _wait_for_pd(self, part: ScriptChapter) -> None:
        """Update the caption if PD reports the fault while the chapter is still open."""
        if not self._list_detected_lanes() or self._is_pd_decided():
            return
        if await self._session.wait_until(self._is_pd_decided, PD_TIMEOUT_S):
            self._stage.show_caption(self._build_detection_caption(part))

    def _is_pd_decided(self) -> bool:
        """Return whether PD has noticed the fault or is unable to see it."""
        record = self._session.view().latest_record
        return record is not None and (record.pd_noticed is not None or not record.pd_sees)

    def _list_detected_lanes(self) -> set[str]:
        record = self._session.view().latest_record
        self._follow_explanation()
        return {lane for lane, seconds in record.lanes if seconds is not None} if record else set()

    def _build_detection_caption(self, part: ScriptChapter) -> str:
        record = self._session.view().latest_record
        return part.shown_caption if record is None else f"{captions.describe_detection(record)} {part.caption}".strip()

    def _follow_explanation(self) -> None:
        verdict = next(reversed([*self._session.view().verdicts.values()]), None)
        if verdict is None or verdict.fault in ("", FaultWord.UNKNOWN):
            return
        if verdict.fault not in self._explanations[-1:]:
            self._explanations.append(verdict.fault)

    async def _show_diagnosis(self, part: ScriptChapter) -> None:
        self._session.hide_opinion(hidden=False)
        if self._session.diagnoser.run is None:
            self._stage.print_line(self._session.diagnose())
        await self._stage.wait_until(
            lambda: self._session.diagnoser.run is not None and not self._session.diagnoser.streaming,
            DIAGNOSIS_TIMEOUT_S,
        )
        run = self._session.diagnoser.run
        if run is not None and self._is_outdated(run):
            self._session.diagnose(run.incident)
            await self._stage.wait_until(lambda: not self._session.diagnoser.streaming, DIAGNOSIS_TIMEOUT_S)
            run = self._session.diagnoser.run
        best = None if run is None else run.diagnosis or self._session.view().verdicts.get(run.incident)
        if run is None or best is None:
            self._note_deviation("no diagnosis" if run is None else f"the diagnosis failed: {run.error}")
        else:
            if run.diagnosis is None:
                self._stage.print_line(f"{run.author}: {run.error or 'no answer yet'}")
            self._follow_explanation()
            self._stage.show_caption(captions.describe_explanations(self._explanations) or part.shown_caption)
            author = run.author if run.diagnosis else "rules"
            self._stage.print_line(f"{author}: {best.fault} on {best.component}, {format_confidence(best.confidence)}")
            self._stage.print_line(best.narrative)
            if not best.is_over:
                self._stage.print_line(f"action: {best.action}")
        await self._stage.wait_for_presenter(part)

    def _is_outdated(self, run: DiagnosisRun) -> bool:
        """Return whether the rules now diagnose a different fault type than `run` did."""
        verdict = self._session.view().verdicts.get(run.incident)
        return verdict is not None and run.diagnosis is not None and verdict.fault != run.diagnosis.fault

    async def _revert_fault(self, part: ScriptChapter) -> None:
        results = await self._revert_all("demo revert step")
        if not results:
            self._stage.show_caption("The fault already ended; there is nothing to revert.")
        for result in results:
            outcome = f"{result.outcome.value} in {result.seconds:.1f}s"
            self._stage.print_line(f"{result.kind} on {result.component}: {outcome}")
            for message in result.verified:
                self._stage.print_line(f"    {message}")
            if self._guess.requested or self._guess.text:
                truth = self._guess.compare_with_truth(result.kind, result.component)
                self._stage.show_caption(truth)
                self._stage.print_line(truth)
        # Keep the consistency check running during recovery. If it finds a violation, stop it, because the violation's
        # incident stays open until the check ends.
        await self._stage.wait_until(lambda: self._has_recovered() or self._check.is_violated(), RECOVERY_TIMEOUT_S)
        if self._check.is_violated():
            await self._check.end_check()
            await self._stage.wait_until(self._has_recovered, RECOVERY_TIMEOUT_S)
        self._is_recovered = self._session.view().level is Level.GREEN
        if results and not (self._guess.requested or self._guess.text):
            healthy = "The fault is fully reverted and the cluster is healthy."
            unhealthy = f"The fault is reverted, but the cluster is not healthy ({self._describe_unhealthy()})."
            self._stage.show_caption(healthy if self._is_recovered else unhealthy)
        self._stage.print_line(
            "the cluster has recovered"
            if self._is_recovered
            else f"the cluster is not healthy yet: {self._describe_unhealthy()}"
        )
        await self._check.end_check()
        await self._stage.wait_for_presenter(part)

    def _has_recovered(self) -> bool:
        """Return whether the fault's incident has ended, and the cluster is healthy or has an unrelated incident."""
        view = self._session.view()
        record = self._session.tracker.latest_injected
        has_other_incident = any(each.running and not each.injections for each in view.fault_records)
        return (record is None or not record.running) and (view.level is Level.GREEN or has_other_incident)

    def _describe_unhealthy(self) -> str:
        """Describe each unhealthy server, or else the cluster state shown in the header."""
        view = self._session.view()
        status = build_cluster_status(view)
        words = {
            name: f"{component_status.word} {component_status.detail}".strip()
            for name, component_status in status.unhealthy_components.items()
        }
        healths = (health for role in SERVER_ROLES for health in evaluate_components(view.cluster, role))
        words |= {health.name: health.why for health in healths if not health.well}
        return "; ".join(f"{name}: {reason}" for name, reason in words.items()) or status.state.summary

    async def _revert_all(self, reason: str) -> Sequence[Revert]:
        results = await self._session.operations.revert_all(reason, disarm=False)
        self.reverts += results
        self._injected_chapters.clear()
        return results

    async def _show_report(self, part: ScriptChapter) -> None:
        await self._check.end_check()
        record = self._session.tracker.latest_injected
        comparison = self._tuning.summarize()
        run = self._session.diagnoser.find_run(record.incident) if record is not None else None
        if record is not None:
            outcome = build_outcome(record)
            summary = comparison or captions.summarize_demo(outcome, self._session.consistency.state)
            if any(chapter.does is ChapterAct.APPLICATION for chapter in self._script.chapter):
                self._app_trial = evaluate_application(self._session.cluster, record)
            if self._app_trial is not None:
                summary = f"{describe_verdict(self._app_trial)} {describe_advice(self._app_trial)}".strip()
                self._stage.print_line(summary)
            self._stage.show_caption(summary)
            for milestone, seconds in captions.list_milestones(record):
                name = name_vantage(milestone, self._session.view().cluster)
                self._stage.print_line(f"{name:>12}  {'-' if seconds is None else f'{seconds - record.began:.1f}s'}")
        if self._check.summary:
            self._stage.print_line(self._check.summary)
        if run is not None and run.score is not None:
            self._stage.print_line(f"diagnosis vs. injected fault: {run.score.format_marks()}")
        for deviation in (*self.deviations, *self.skipped):
            self._stage.print_line(f"deviation: {deviation}")
        self._stage.print_line(f"recording: {self._session.view().record_path or 'none'}")
        if comparison:
            self._stage.print_line(comparison)
        if self._options.save_result is not None:
            await self._options.save_result()
        await self._stage.wait_for_presenter(part)

    # Output

    def _open_chapter(self, part: ScriptChapter) -> None:
        caption = part.shown_caption
        if part.does is ChapterAct.GUESS:
            self._guess.requested = True
        if part.does is ChapterAct.INJECT:  # The fault is not injected until the presenter continues.
            caption = f"Next: {self._describe_fault(part)}"
        self._stage.show_caption(caption)
        self._stage.print_line("")

    def _describe_fault(self, part: ScriptChapter) -> str:
        return f"{part.kind} on {self._options.target}." if self._options.target else part.shown_caption

    def _note_deviation(self, text: str) -> None:
        self.deviations.append(text)
        self._session.emit(Noted(self._session.now(), "demo", text, "warn"))
        self._stage.print_line(text)
