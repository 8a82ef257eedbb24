"""The chapters that show how the console detects and diagnoses a fault.

A source (`DetectionSource`) is the platform, a probe, PD or the workload. Scripts and fault records list them under
`lanes`.
"""

lazy from collections.abc import Callable

from console.model.cluster import format_source
from console.model.incidents.diagnosis import RULES_AUTHOR, Diagnosis, DiagnosisRun, format_confidence
from console.model.incidents.incident import DetectionSource
from console.model.injections.fault_record import FaultRecord
from console.model.injections.user_command import COMMAND
from console.model.vocabulary import FaultType
lazy from console.session.live import Session

from . import captions
lazy from .script import ScriptChapter
lazy from .stage import DemoStage

DIAGNOSIS_TIMEOUT_S = 60.0


class DetectionChapters:
    """Waits for each source to detect the fault, then presents the diagnosis."""

    def __init__(
        self, session: Session, stage: DemoStage, timeout_s: float, note_deviation: Callable[[str], None]
    ) -> None:
        self._session = session
        self._stage = stage
        self._timeout_s = timeout_s
        self._note_deviation = note_deviation
        self._has_waited_for_clients = False  # Clients may never be affected, so wait for them only once.
        self._has_noted_timeout = False
        self._diagnosed_faults: list[str] = []  # Each fault type that the rules have diagnosed, in order.
        self.has_load = True  # Without a workload, clients cannot detect the fault.
        self.skipped: list[str] = []  # Waits that were cut short.

    def reset(self) -> None:
        """Prepare for a new fault."""
        self._diagnosed_faults.clear()
        self._has_waited_for_clients = self._has_noted_timeout = False

    @property
    def _record(self) -> FaultRecord | None:
        return self._session.tracker.latest_injected

    @property
    def _is_command(self) -> bool:
        return self._record is not None and self._record.kind == COMMAND

    async def show_detection(self, chapter: ScriptChapter) -> None:
        """Wait until the chapter's sources have detected the fault, and report their detection times."""
        if not chapter.caption and not self._can_pd_notice():
            self._stage.show_caption("How soon does the console notice, from symptoms alone?")
        if await self._wait_for_detection(lambda: bool(self._list_detecting_sources())):
            self._stage.show_live_caption(lambda: self._build_detection_caption(chapter))
            await self._wait_for_all_sources(self._choose_sources(chapter))

        self._print_detection_times()
        self._track_diagnosis()
        if self._stage.has_timed_out and not self._list_detecting_sources() and not self._has_noted_timeout:
            self._has_noted_timeout = True
            self._note_deviation(f"nothing was detected within {self._timeout_s:.0f}s")
        await self._stage.wait_for_presenter(chapter)

    def _can_pd_notice(self) -> bool:
        return self._record is None or (self._record.pd_sees and not self._is_command)

    def _choose_sources(self, chapter: ScriptChapter) -> list[DetectionSource]:
        """Return the chapter's detection sources, except those that cannot see the fault or were already waited for."""
        if self._is_command and chapter.lanes == tuple(DetectionSource):  # Only its author knows who can see it.
            return []
        view = self._session.view()
        is_partition = any(injection.kind == FaultType.PARTITION for injection in view.active)
        is_hidden_from_platform = is_partition and not view.cluster.traits.shows_networks
        unavailable = set[DetectionSource]()
        if view.blind or is_hidden_from_platform:
            unavailable.add(DetectionSource.DOCKER)
        if not self._can_pd_notice() and not self._is_command:
            unavailable.add(DetectionSource.PD)
        if not self.has_load or self._has_waited_for_clients:
            unavailable.add(DetectionSource.WORKLOAD)
        return [source for source in chapter.lanes if source not in unavailable]

    async def _wait_for_detection(self, condition: Callable[[], bool]) -> bool:
        """Wait for `condition`, and track how the diagnosis changes in the meantime."""

        def poll() -> bool:
            self._track_diagnosis()
            return condition()

        return await self._stage.wait_until(poll, self._timeout_s)

    async def _wait_for_all_sources(self, sources: list[DetectionSource]) -> None:
        if not await self._wait_for_detection(lambda: self._list_detecting_sources() >= set(sources)):
            self._note_skipped_sources(sources)
            if DetectionSource.WORKLOAD in sources:
                self._has_waited_for_clients = True
        elif DetectionSource.PD in sources:
            await self._stage.wait_until(self._is_pd_decided, self._timeout_s)

    def _print_detection_times(self) -> None:
        record = self._record
        for source in DetectionSource:
            elapsed = "not detected yet"
            if record is not None and (detected_at := dict(record.lanes).get(source)) is not None:
                elapsed = f"{detected_at - record.began:.1f}s"
            self._stage.print_line(f"{format_source(source.value, self._session.view().cluster):>9}  {elapsed}")

    def _note_skipped_sources(self, sources: list[DetectionSource]) -> None:
        detecting = self._list_detecting_sources()
        missing = [captions.NAME_BY_SOURCE[source] for source in sources if source not in detecting]
        record = self._record
        waited_s = self._session.now() - record.began if record is not None else 0.0
        self.skipped.append(
            f"the demo continued after {waited_s:.0f}s, before {' and '.join(missing)} detected the fault"
        )
        self._stage.print_line(self.skipped[-1])

    def _is_pd_decided(self) -> bool:
        """Return whether PD has noticed the fault or is unable to see it."""
        record = self._record
        if record is None:
            return False
        return record.pd_noticed is not None or not record.pd_sees

    def _list_detecting_sources(self) -> set[str]:
        record = self._record
        if record is None:
            return set()
        return {source for source, detected_at in record.lanes if detected_at is not None}

    def _build_detection_caption(self, chapter: ScriptChapter) -> str:
        record = self._record
        if record is None:
            return chapter.shown_caption
        return f"{captions.describe_detection(record)} {chapter.caption}".strip()

    def _track_diagnosis(self) -> None:
        """Record the latest diagnosed fault type if it has changed."""
        if self._record is None or self._record.diagnosis is None:
            return
        fault = self._record.diagnosis.fault
        if fault in ("", FaultType.UNKNOWN):
            return
        if not self._diagnosed_faults or self._diagnosed_faults[-1] != fault:
            self._diagnosed_faults.append(fault)

    async def show_diagnosis(self, chapter: ScriptChapter) -> None:
        """Reveal the diagnosis. If the model gives no answer, show the rule-based one."""
        self._session.hide_opinion(hidden=False)  # It may have been hidden for the audience's guess.
        run = await self._wait_for_diagnosis()
        if run is None and self._stage.has_timed_out:
            self._note_deviation("no diagnosis")
        elif run is None:
            self.skipped.append("the demo continued before the diagnosis")
        elif diagnosis := run.diagnosis or self._session.view().verdicts.get(run.incident):
            self._present_diagnosis(chapter, run, diagnosis)
        else:
            self._note_deviation(f"the diagnosis failed: {run.error}")
        await self._stage.wait_for_presenter(chapter)

    async def _wait_for_diagnosis(self) -> DiagnosisRun | None:
        """Start a diagnosis of the latest fault if there is none, and wait for it. Repeat it once if outdated."""
        session = self._session

        def has_symptoms() -> bool:
            record = self._record
            return self._find_run() is not None or (record is not None and bool(record.incident))

        if not await self._stage.wait_until(has_symptoms, DIAGNOSIS_TIMEOUT_S):
            return None
        if self._is_command:  # The cause of a SQL outage follows its first symptom by some seconds.
            await self._wait_for_detection(lambda: self._record is not None and self._record.diagnosed is not None)
        run = self._find_run()
        incident = "" if self._record is None else self._record.incident
        is_other = run is None or (bool(incident) and run.incident != incident)
        if is_other or (run is not None and run.author == RULES_AUTHOR and session.policy.asks_model_automatically):
            self._stage.print_line(session.diagnose(incident, is_automatic=True))
        await self._stage.wait_until(
            lambda: self._find_run() is not None and not session.diagnoser.streaming, DIAGNOSIS_TIMEOUT_S
        )
        run = self._find_run()
        if run is not None and self._is_outdated(run):
            self._session.diagnose(run.incident, is_automatic=True)
            await self._stage.wait_until(lambda: not self._session.diagnoser.streaming, DIAGNOSIS_TIMEOUT_S)
            run = self._session.diagnoser.run
        return run

    def _find_run(self) -> DiagnosisRun | None:
        """Return the current diagnosis, unless it is from an earlier round."""
        run = self._session.diagnoser.run
        record = self._record
        if run is None or record is None or run.started >= record.began or record.has_incident(run.incident):
            return run
        return None

    def _present_diagnosis(self, chapter: ScriptChapter, run: DiagnosisRun, diagnosis: Diagnosis) -> None:
        if run.diagnosis is None:
            self._stage.print_line(f"{run.author}: {run.error or 'no answer yet'}")
        self._track_diagnosis()
        self._stage.show_caption(captions.describe_diagnosis_change(self._diagnosed_faults) or chapter.shown_caption)
        author = run.author if run.diagnosis else "rules"
        confidence = format_confidence(diagnosis.confidence)
        self._stage.print_line(f"{author}: {diagnosis.fault} on {diagnosis.component}, {confidence}")
        self._stage.print_line(diagnosis.narrative)
        if not diagnosis.is_over:
            self._stage.print_line(f"action: {diagnosis.action}")

    def _is_outdated(self, run: DiagnosisRun) -> bool:
        """Return whether the rules now diagnose a different fault type than `run` did."""
        rule_diagnosis = self._session.view().verdicts.get(run.incident)
        return rule_diagnosis is not None and run.diagnosis is not None and rule_diagnosis.fault != run.diagnosis.fault
