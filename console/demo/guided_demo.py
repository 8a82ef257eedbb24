"""Runs a demo script in a session, chapter by chapter, for both the UI and plain-text output."""

import asyncio
import shlex
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import takewhile

from console.cli import impact_waits
from console.faults.safety.write_consent import suggest_config_remedy
from console.faults.user_commands.command_run import MAX_UNDO_S
from console.model.application import Period
from console.model.clients.traffic_source import has_tidb
from console.model.cluster import format_source
from console.model.component import SERVER_ROLES, Role
from console.model.exit_codes import ExitCode
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.health.cluster_level import Level, count_well
from console.model.health.component_health import evaluate_components
from console.model.injections.fault_record import FaultRecord
from console.model.injections.refusal_code import RefusalCode
from console.model.injections.user_command import COMMAND
from console.model.platform import PlatformError
from console.model.session.session_events import Noted
from console.model.view import Mode
from console.monitor.impact.apps.app_outcome import summarize_clients
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.impact.fault_outcome import build_outcome
from console.monitor.impact.lag import (
    describe_lag,
    find_cluster_return,
    is_serving,
    list_cluster_outages,
)
from console.monitor.observe.supervised_source import run_concurrently
from console.monitor.state.client_metrics.builtin_load import has_client, is_serving_load
from console.session.clients.application_controller import NotReadyError
from console.session.clients.load_tool_controller import LoadToolError
from console.suites.app.result import FaultTrial
from console.util.structs import replace
lazy from console.session.live import Session

from . import captions
from .application_result import describe_advice, describe_verdict, evaluate_application
from .captions import AudienceGuess
from .check_chapters import ConsistencyChapters
from .demo_run import DemoEnd, judge_demo, list_judged_records
from .detection_chapters import DetectionChapters
from .election_chapter import show_elections
from .outage_chapter import show_outage
from .rounds import Rounds
from .script import DEFAULTS_BY_ACT, FAULT_ACTS, ChapterAct, Script, ScriptChapter
from .script_commands import build_command
from .stage import MAX_DEMO_S, DemoAbortedError, DemoStage, PlayOptions, WentBackError
from .stopped_instances import list_stopped_instances, start_instances
from .tuning_chapters import TuningChapters

SETTLE_S = 10.0  # How long to wait before reporting the cluster as unhealthy.
AWAITING_REPORTS = "waiting for every server to report"
HEALTH_TIMEOUT_S = 90.0  # How long to wait for a healthy cluster before giving up.
LOAD_TIMEOUT_S = 30.0
MIN_LOAD_INTERVALS = 10  # Reporting intervals to wait for before showing the throughput.
AVERAGED_INTERVALS = 5
RECOVERY_TIMEOUT_S = 90.0
NOT_SIMULATED = "not run on the simulator"

# Performs a chapter's action (`chapter.does`). Returns None to continue, or an exit code to end the demo.
ChapterHandler = Callable[[ScriptChapter], Awaitable[int | None]]


class GuidedDemo:
    """Runs a scripted demo and implements the session's `Demo` interface.

    Create it with a session and a script, then await `run`. Each chapter performs one action, such as injecting a
    fault, and waits for the presenter. The UI controls the pace through `next_chapter`, `previous_chapter` and `abort`.
    """

    def __init__(self, session: Session, script: Script, options: PlayOptions) -> None:
        self._session = session
        self._script = script
        self._chapters = script.chapter
        self._options = options
        self._stage = DemoStage(session, script, options)
        self._guess = AudienceGuess(session)
        self._check = ConsistencyChapters(session, self._stage, self._note_deviation)
        self._tuning = TuningChapters(session, self._stage, self._note_deviation)
        self._detection = DetectionChapters(session, self._stage, options.detect_s, self._note_deviation)
        self._rounds = Rounds(self._note_failed_command)
        self._is_round_void = False  # The latest command has failed or was not run, so there is nothing to watch.
        self._app_trial: FaultTrial | None = None  # The verdict of an application demo.
        self.deviations: list[str] = []  # Any deviation makes the demo a failure.

    @property
    def reverts(self) -> list[Revert]:
        """The latest result for each fault."""
        return self._rounds.reverts

    @property
    def target(self) -> str:
        """The override for the scenario's target, or an empty string."""
        return self._options.target

    @property
    def skipped(self) -> list[str]:
        """A description of each wait for detection that was cut short."""
        return self._detection.skipped

    async def run(self) -> int:
        """Run all chapters. Injected faults are always reverted at the end.

        Returns the exit code: 0 if done, 3 if refused, 4 if the rollback is incomplete, 6 if it could not run, and 130
        if aborted.
        """
        self._session.present(self._script.shown_apps)
        self._session.set_demo(self)
        self._session.sinks.add_sink(self._rounds)
        code = int(ExitCode.NOT_RUN)
        try:
            async with (
                run_concurrently("kill switch", self._watch_kill_switch()),
                run_concurrently("captions", self._stage.refresh_captions()),
            ):
                code = await self._play_chapters()
        except DemoAbortedError:
            code = ExitCode.INTERRUPTED
        finally:
            self._session.hide_opinion(hidden=False)  # Reveal any diagnosis that was hidden for a guess.
            await self._revert_all("the demo has ended")
            if not self._rounds.are_reverts_complete:
                code = ExitCode.ROLLBACK
            await self._check.end_check()
            self._session.set_demo(None)
            self._session.set_chapter(None)
        return code

    def summarize_end(self, code: int) -> DemoEnd:
        """Return the demo's outcome for its stored run. Quitting after full recovery does not count as a failure."""
        remaining_acts = [each.does for each in self._chapters[self._stage.index :]]
        has_shown_result = remaining_acts == [ChapterAct.REPORT]
        if remaining_acts == [ChapterAct.REVERT, ChapterAct.REPORT]:
            has_shown_result = not self._rounds.active_indexes and self._is_healthy()
        if code == ExitCode.INTERRUPTED and has_shown_result and self._rounds.are_reverts_complete:
            code = ExitCode.OK
        return DemoEnd(
            code=code,
            deviations=self.deviations,
            reverts=self.reverts,
            skipped=self.skipped,
            detect_s=self._options.detect_s,
            fault_s=self._rounds.fault_s,
            judged_ids=self._rounds.judged_ids,
            unrun_count=list(self._stage.fault_labels.values()).count(NOT_SIMULATED),
            app_trial=self._app_trial,
        )

    async def _watch_kill_switch(self) -> None:
        """Abort the demo when the kill switch is used, because it reverts the demo's faults."""
        if self._session.view().disarmed:
            return
        if await self._session.wait_until(lambda: bool(self._session.view().disarmed), MAX_DEMO_S):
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
        handlers: dict[ChapterAct, ChapterHandler] = {
            ChapterAct.CAPTION: self._stage.wait_for_presenter,
            ChapterAct.COMMAND: self._inject_fault,
            ChapterAct.HEALTH: self._show_health,
            ChapterAct.LOAD: self._show_load,
            ChapterAct.INJECT: self._inject_fault,
            ChapterAct.REGIONS: partial(show_elections, self._session, self._stage),
            ChapterAct.DETECT: self._detection.show_detection,
            ChapterAct.DIAGNOSE: self._detection.show_diagnosis,
            ChapterAct.GUESS: self._stage.wait_for_presenter,
            ChapterAct.CHECK: self._check.start_check,
            ChapterAct.VERDICT: self._check.show_verdict,
            ChapterAct.STALE_READS: self._check.show_stale_reads,
            ChapterAct.APPLICATION: self._show_application,
            ChapterAct.OUTAGE: self._tuning.show_outage
            if self._script.needs_simulator
            else partial(show_outage, self._session, self._stage),
            ChapterAct.TUNE: self._tuning.tune_stores,
            ChapterAct.REVERT: self._revert_fault,
            ChapterAct.REPORT: self._show_report,
        }
        while self._stage.index < len(self._chapters):
            chapter = self._chapters[self._stage.index]
            try:
                if not self._is_void(chapter):
                    self._open_chapter(chapter)
                    exit_code = await handlers[chapter.does](chapter)
                    if exit_code is not None:
                        return exit_code
                self._stage.index += 1
            except WentBackError:
                await self._go_back()
        return ExitCode.OK

    def _is_void(self, chapter: ScriptChapter) -> bool:
        return self._is_round_void and chapter.does in FAULT_ACTS and chapter.does is not ChapterAct.REVERT

    async def _go_back(self) -> None:
        if self._chapters[self._stage.index].does is ChapterAct.TUNE:
            await self._tuning.restore_defaults()
        self._stage.open_previous()
        while self._stage.index and self._is_void(self._chapters[self._stage.index]):
            self._stage.open_previous()
        if any(index >= self._stage.index for index in self._rounds.active_indexes):
            await self._revert_all("returning to the previous chapter")

    async def _show_health(self, chapter: ScriptChapter) -> int | None:
        healthy = await self._stage.wait_until(self._is_healthy, SETTLE_S, is_skippable=False)
        if not healthy and await self._repair_lab(chapter):
            healthy = await self._stage.wait_until(self._is_healthy, HEALTH_TIMEOUT_S, is_skippable=False)
        if healthy:
            self._stage.show_caption(chapter.shown_caption)
        cluster = self._session.view().cluster
        self._stage.print_line(
            f"{self._count_healthy_stores()} of {len(cluster.stores)} stores are Up, PD leader: "
            f"{cluster.leader or 'none'}"
        )
        if not healthy:
            level = self._session.view().level.value
            self._stage.show_caption(f"The cluster did not become healthy in time ({self._describe_unhealthy()}).")
            self._note_deviation(f"the cluster is {level}, so no fault is injected ({self._describe_unhealthy()})")
        await self._stage.wait_for_presenter(chapter, next_step="" if healthy else "ends the demo")
        return None if healthy else ExitCode.NOT_RUN

    async def _repair_lab(self, chapter: ScriptChapter) -> bool:
        """Report why the cluster is unhealthy, and return whether it may still become healthy.

        If containers are stopped, the presenter can start them. An automatic demo never does, because they may have
        been stopped on purpose.
        """
        stopped_instances = await list_stopped_instances(self._session)
        names = ", ".join(c.service for c in stopped_instances)
        if not stopped_instances:
            self._stage.show_live_caption(self._describe_health)
        elif self._options.auto:
            command = shlex.join(["docker", "start", *(c.name for c in stopped_instances)])
            self._stage.print_line(f"{names} is not running; on Docker, start it with `{command}`")
            return False
        else:
            self._stage.show_caption(f"{names} is not running. Press Space to start it.")
            await self._stage.wait_for_presenter(chapter, next_step=f"starts {names}")
            await start_instances(self._session, stopped_instances)
        return True

    def _describe_health(self) -> str:
        if self._is_healthy():
            return "The cluster is healthy."
        reason = self._describe_unhealthy()
        return f"{reason.capitalize()}." if reason == AWAITING_REPORTS else f"The cluster is not healthy yet: {reason}."

    def _is_healthy(self) -> bool:
        view = self._session.view()
        return view.level is Level.GREEN and bool(view.cluster.leader) and self._count_healthy_stores() > 0

    def _count_healthy_stores(self) -> int:
        return count_well(self._session.view().cluster, Role.STORE) or 0

    async def _show_load(self, chapter: ScriptChapter) -> int | None:
        if not await self._start_load():
            return ExitCode.NOT_RUN
        has_load = has_client(self._session.view().cluster) or await self._wait_for_foreign_load()
        self._detection.has_load = has_load
        if has_load:
            await self._report_throughput()
            await self._check.start_in_background()
        else:
            self._note_deviation("no workload is running, so the demo does not wait for clients")
        await self._stage.wait_for_presenter(chapter)
        return None

    async def _start_load(self) -> bool:
        """Wait for the app, then start the load tool or the built-in workload if needed. Return False on failure."""
        try:
            await self._session.application.wait_until_ready()
        except NotReadyError as error:
            for line in error.output:
                self._stage.print_line(f"| {line}")
            self._note_deviation(str(error))
            return False

        if (tool := self._session.load_tool) is not None:
            tool.repeats = True
            try:
                await tool.start()
            except LoadToolError as error:
                self._note_deviation(str(error))
                return False
            self._stage.print_line(f"load on: {tool.command.name}")
        elif self._needs_built_in_load():
            is_sql = has_tidb(self._session.view().cluster)
            request = self._session.builtin_load.choose_demo_request() if is_sql else None
            message = await self._session.operations.set_load(on=True, request=request)
            self._stage.print_line(suggest_config_remedy(message))
        return True

    def _needs_built_in_load(self) -> bool:
        if self._session.application.settings is not None:
            return False
        view = self._session.view()
        return view.load_on is False or not has_client(view.cluster)

    async def _report_throughput(self) -> None:
        await self._stage.wait_until(
            lambda: len(self._session.view().cluster.workload.intervals) >= MIN_LOAD_INTERVALS, LOAD_TIMEOUT_S
        )
        intervals = self._session.view().cluster.workload.intervals[-AVERAGED_INTERVALS:]
        if intervals:
            mean_ops = sum(interval.ops for interval in intervals) / len(intervals)
            self._stage.print_line(f"throughput is {mean_ops:,.0f} ops/s")
        if self._stage.has_timed_out:
            self._note_deviation("no load detected; the workload lane will stay empty")

    async def _wait_for_foreign_load(self) -> bool:
        """Return whether the servers report requests from clients that the console does not manage."""
        await self._stage.wait_until(
            lambda: bool(self._session.view().cluster.workload.intervals), LOAD_TIMEOUT_S, is_skippable=False
        )
        return is_serving_load(self._session.view().cluster)

    async def _inject_fault(self, chapter: ScriptChapter) -> int | None:
        if not self._rounds.active_indexes:
            await self._prepare_clients()
        is_command = chapter.does is ChapterAct.COMMAND
        await self._stage.wait_for_presenter(
            chapter, next_step="runs the command" if is_command else "injects the fault"
        )
        if not chapter.refused:
            await self._check.wait_for_baseline()
            await self._wait_for_app_baseline()
            self._stage.show_caption(f"Now: {self._describe_fault(chapter)}")
        rest_of_round = takewhile(lambda each: each.does is not ChapterAct.REVERT, self._chapters[self._stage.index :])
        self._session.hide_opinion(hidden=any(each.does is ChapterAct.GUESS for each in rest_of_round))
        self._detection.reset()
        self._guess.reset()
        self._is_round_void = False

        result = await self._request_fault(chapter)
        if isinstance(result, Refusal):
            return await self._show_refusal(chapter, result)
        first = result[0]
        self._is_round_void = is_command and self._session.is_embedded and not chapter.simulate
        self._rounds.add_round(self._stage.index, result, is_judged=not self._is_round_void)
        if chapter.refused:
            self._note_deviation(f"the guard should have refused this ({chapter.refused})")
        self._stage.print_line(
            f"{first.kind} on {first.component} for up to {first.expires_wall - first.began_wall:.0f}s"
        )
        if self._is_round_void:
            self._stage.fault_labels[first.id] = NOT_SIMULATED
            await self._show_notice(chapter, "The simulator runs no commands, so this round has no effect.")
        elif is_command and self._session.is_embedded:
            self._stage.print_line(f"the simulator stages {chapter.simulate} instead of running the command")
        return None

    async def _prepare_clients(self) -> None:
        """Start the consistency check. A simulated cluster also gets the clients that a real one would have."""
        has_load_chapter = any(each.does is ChapterAct.LOAD for each in self._chapters)
        if not has_load_chapter and self._session.is_embedded and self._needs_built_in_load():
            await self._start_load()
            await self._report_throughput()
        if not self._check.is_refused:
            await self._check.start_in_background()

    async def _wait_for_app_baseline(self) -> None:
        def has_baseline() -> bool:
            return impact_waits.has_sql_baseline(self._session.view())

        if (self._session.mode is Mode.LIVE or self._session.view().cluster.apps.loads) and not has_baseline():
            self._stage.show_caption("Measuring the baseline of each app.")
            await self._stage.wait_until(has_baseline, impact_waits.SQL_BASELINE_TIMEOUT_S)

    async def _request_fault(self, chapter: ScriptChapter) -> tuple[Injection, ...] | Refusal:
        title = "" if chapter.refused else chapter.title
        request = InjectionRequest(chapter.kind, "", chapter.params, chapter.duration_s, title=title)
        if chapter.does is not ChapterAct.COMMAND:
            return await self._session.operations.inject(replace(request, selector=self._choose_target(chapter)))
        try:
            command = await build_command(self._session, self._script, chapter)
        except PlatformError as error:
            return Refusal(RefusalCode.NOT_HERE, str(error))
        return await self._session.operations.inject(replace(request, kind=COMMAND, command=command))

    async def _show_refusal(self, chapter: ScriptChapter, refusal: Refusal) -> int | None:
        if refusal.code == chapter.refused:
            self._stage.show_caption(f"Refused by the guard: {refusal.reason}.")
            self._stage.print_line(f"refused, as expected ({refusal.code}): {refusal.reason}")
            await self._stage.wait_for_presenter(chapter)
            return None
        if chapter.does is not ChapterAct.COMMAND or not refusal.code.was_attempted:
            self._note_deviation(f"refused ({refusal.code}): {refusal.reason}")
            if not self._options.auto:
                self._stage.show_caption(f"The demo cannot continue: {self._session.mask_output(refusal.reason)}.")
                await self._stage.wait_for_presenter(chapter, next_step="ends the demo")
            return ExitCode.REFUSED
        # The other rounds still deserve their result.
        self._session.update_records()
        record = self._session.tracker.latest_injected
        self._note_failed_command(
            record.injection if record is not None and record.kind == COMMAND else "", refusal.reason
        )
        await self._show_notice(chapter, "The command failed, so this round is skipped. The timeline has the reason.")
        return None

    def _note_failed_command(self, injection: str, reason: str) -> None:
        self._is_round_void = True
        self._stage.fault_labels[injection] = "failed"
        self._session.hide_opinion(hidden=False)
        self._note_deviation(self._session.mask_output(reason.removeprefix(f"{COMMAND} on cluster: ")))

    async def _show_notice(self, chapter: ScriptChapter, text: str) -> None:
        self._stage.show_caption(text)
        self._stage.print_line(text)
        await self._stage.wait_for_presenter(chapter)

    def _choose_target(self, chapter: ScriptChapter) -> str:
        if self._tuning.target:
            return self._tuning.target
        # Limit "random" to stores. An audience expects a store, and losing one of three PD members shows little.
        if self._options.target == "random":
            return "random:store"
        return self._options.target or chapter.target

    async def _show_application(self, chapter: ScriptChapter) -> None:
        """Wait until the app has recovered, exited, or stayed down too long after the failover, and show the result."""
        session = self._session
        began = session.now()

        def describe_result() -> str:
            cluster = session.cluster
            if cluster.application is None:
                return "no app probe configured"
            if cluster.application.end:
                return f"app exited with {cluster.application.end}"
            impact = session.pipeline.measure_impact()
            served_s = cluster.t - find_cluster_return(list_cluster_outages(cluster, impact), Period(began, cluster.t))
            if is_serving(cluster.application, impact) and served_s >= SETTLE_S:
                return "the cluster and the app are both available"
            return describe_lag(cluster, impact)

        if await self._stage.wait_until(lambda: bool(describe_result()), RECOVERY_TIMEOUT_S):
            self._stage.show_caption(f"{describe_result().capitalize()}.")
            self._stage.print_line(describe_result())
        await self._stage.wait_for_presenter(chapter)

    async def _revert_fault(self, chapter: ScriptChapter) -> None:
        await self._end_round()
        await self._stage.wait_for_presenter(chapter)

    async def _end_round(self) -> None:
        """Revert the active faults, and wait until the cluster and its clients have recovered."""
        results = await self._revert_all("demo revert step")
        if not results:
            self._stage.show_caption("The fault already ended; there is nothing to revert.")
        for result in results:
            self._report_revert(result)
        if any(result.kind == COMMAND and result.outcome is Outcome.PARTIAL for result in results):
            self._stage.show_caption("The undo is still running.")
            await self._stage.wait_until(self._have_reverts_settled, MAX_UNDO_S)
        if any(result.outcome is Outcome.FAILED for result in self.reverts):
            self._stage.show_live_caption(self._describe_recovery)

        # Keep the consistency check running during recovery. If it finds a violation, stop it, because the violation's
        # incident stays open until the check ends.
        await self._stage.wait_until(lambda: self._is_fault_over() or self._check.is_violated(), RECOVERY_TIMEOUT_S)
        if self._check.is_violated():
            await self._check.end_check()
            await self._stage.wait_until(self._is_fault_over, RECOVERY_TIMEOUT_S)
        if not self._is_healthy() and self._is_fault_over():  # A new PD leader may still lack a store heartbeat.
            await self._stage.wait_until(self._is_healthy, HEALTH_TIMEOUT_S)

        await self._stage.wait_until(
            lambda: impact_waits.is_impact_final(self._session.tracker.latest_injected, self._session.view()),
            impact_waits.RECOVERY_TIMEOUT_S,
        )

        if results and not self._has_guess:
            self._stage.show_live_caption(self._describe_recovery)
        if self._is_healthy():
            self._stage.print_line("the cluster has recovered")
        else:
            self._stage.print_line(f"the cluster is not healthy yet: {self._describe_unhealthy()}")
        await self._check.end_check()

    def _have_reverts_settled(self) -> bool:
        return all(each.state.stuck for each in self._session.view().active)

    def _describe_recovery(self) -> str:
        if not self._rounds.are_reverts_complete:
            return "The revert is incomplete, so the fault may still be active; the console keeps trying."
        record = self._session.tracker.latest_injected
        if self._is_healthy() and record is not None and any(app.periods for app in record.impact.apps.values()):
            return f"The fault is reverted and the cluster is healthy. Impact: {summarize_clients(record)}."
        if self._is_healthy():
            return "The fault is fully reverted and the cluster is healthy."
        return f"The fault is reverted. {self._describe_health()}"

    @property
    def _has_guess(self) -> bool:
        """Whether the audience was asked for a guess or has made one."""
        return self._guess.requested or bool(self._guess.text)

    def _report_revert(self, result: Revert) -> None:
        self._stage.print_line(f"{result.kind} on {result.component}: {result.outcome.value} in {result.seconds:.1f}s")
        for message in result.verified:
            self._stage.print_line(f"    {message}")
        if result.outcome is not Outcome.COMPLETE:
            self._stage.print_line(f"    {self._session.mask_output(result.detail)}")
        if self._has_guess:
            truth = self._guess.compare_with_truth(result.kind, result.component)
            self._stage.show_caption(truth)
            self._stage.print_line(truth)

    def _is_fault_over(self) -> bool:
        """Return whether the fault's incident has ended, and the cluster is healthy or has an unrelated incident."""
        view = self._session.view()
        record = self._session.tracker.latest_injected
        if record is not None and record.running:
            return False
        has_other_incident = any(each.running and not each.injections for each in view.fault_records)
        return view.level is Level.GREEN or has_other_incident

    def _describe_unhealthy(self) -> str:
        """Describe each unhealthy server, or else the cluster state shown in the header."""
        view = self._session.view()
        status = build_cluster_status(view)
        reasons = {
            name: f"{component_status.word} {component_status.detail}".strip()
            for name, component_status in status.unhealthy_components.items()
        }
        for role in SERVER_ROLES:
            for health in evaluate_components(view.cluster, role):
                if not health.well:
                    reasons[health.name] = health.why
        summary = AWAITING_REPORTS if status.state.summary == "healthy" else status.state.summary
        return "; ".join(f"{name}: {reason}" for name, reason in reasons.items()) or summary

    async def _revert_all(self, reason: str) -> Sequence[Revert]:
        results = await self._session.operations.revert_all(reason, disarm=False)
        self._rounds.add_reverts(results)
        self._rounds.active_indexes.clear()
        return results

    async def _show_report(self, chapter: ScriptChapter) -> None:
        if self._rounds.active_indexes and not any(
            each.does in FAULT_ACTS for each in self._chapters[self._stage.index :]
        ):
            self._stage.show_caption(DEFAULTS_BY_ACT[ChapterAct.REVERT].caption)
            await self._end_round()  # The script has no revert chapter for it, and the verdict needs the recovery.
        if not self._rounds.active_indexes:
            await self._check.end_check()
        record = self._session.tracker.latest_injected
        comparison = self._tuning.summarize()
        run = self._session.diagnoser.find_run(record.incident) if record is not None else None
        if record is not None:
            self._show_summary(record, comparison)
            self._print_milestones(record)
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
        following = asyncio.create_task(self._follow_recovery(comparison))
        try:
            await self._stage.wait_for_presenter(chapter)
        finally:
            following.cancel()

    async def _follow_recovery(self, comparison: str) -> None:
        """Update the result once the cluster recovers, if the presenter did not wait for that."""
        tracker = self._session.tracker

        def is_recovering() -> bool:
            return tracker.latest_injected is not None and tracker.latest_injected.healthy is None

        if is_recovering() and await self._session.wait_until(lambda: not is_recovering(), MAX_DEMO_S):
            assert tracker.latest_injected is not None
            self._show_summary(tracker.latest_injected, comparison)

    def _show_summary(self, record: FaultRecord, comparison: str) -> None:
        """Show the final caption.

        This is the verdict on the app if the demo tested one, or the tuning comparison if there is one. Otherwise, it
        summarizes the outcome of the fault.
        """
        check = self._session.consistency.state
        records = list_judged_records(self._session, self.summarize_end(ExitCode.OK))
        if comparison:
            summary = comparison
        elif len(records) == 1:
            summary = captions.summarize_demo(
                replace(build_outcome(records[0]), clients=summarize_clients(records[0])), check
            )
        else:
            summary = captions.summarize_rounds(records, check)
        if any(each.does is ChapterAct.APPLICATION for each in self._chapters):
            self._app_trial = evaluate_application(self._session.cluster, self._session.view().impact, record)
        if self._app_trial is not None:
            summary = f"{describe_verdict(self._app_trial)} {describe_advice(self._app_trial)}".strip()
            self._stage.print_line(summary)
            if self._app_trial.verdict.is_failure:
                self._stage.mark_failed()
        self._stage.result = judge_demo(self._session, self.summarize_end(ExitCode.OK))
        self._stage.show_caption(f"{self._chapters[self._stage.index].caption} {summary}".strip())

    def _print_milestones(self, record: FaultRecord) -> None:
        for milestone, reached_at in captions.list_milestones(record):
            name = format_source(milestone, self._session.view().cluster)
            elapsed = "-" if reached_at is None else f"{reached_at - record.began:.1f}s"
            self._stage.print_line(f"{name:>12}  {elapsed}")

    # Output

    def _open_chapter(self, chapter: ScriptChapter) -> None:
        caption = chapter.shown_caption
        if chapter.does is ChapterAct.GUESS:
            self._guess.requested = True
        if chapter.does in (
            ChapterAct.INJECT,
            ChapterAct.COMMAND,
        ):  # The fault is not injected until the presenter continues.
            caption = f"Next: {self._describe_fault(chapter)}"
        self._stage.show_caption(caption)
        self._stage.print_line("")

    def _describe_fault(self, chapter: ScriptChapter) -> str:
        is_overridden = self._options.target and chapter.does is ChapterAct.INJECT
        return f"{chapter.kind} on {self._options.target}." if is_overridden else chapter.shown_caption

    def _note_deviation(self, text: str) -> None:
        self.deviations.append(text)
        self._session.emit(Noted(self._session.now(), "demo", text, "warn"))
        self._stage.print_line(text)
