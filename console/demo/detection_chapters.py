"""The chapters that show how the console detects and diagnoses a fault. A lane is one source's detection time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.model.cluster import name_vantage
from console.model.diagnosis import Diagnosis, DiagnosisRun, format_confidence
from console.model.incident import Vantage
from console.model.vocabulary import FaultWord
from console.observe.supervised_source import run_meanwhile
from console.util.structs import replace

from . import captions

if TYPE_CHECKING:
    from collections.abc import Callable

    from console.session.live import Session

    from .script import ScriptChapter
    from .stage import DemoStage

DIAGNOSIS_TIMEOUT_S = 60.0
PD_TIMEOUT_S = 600.0  # How long to keep watching for PD's report while the presenter talks.
VANTAGE_LANES = tuple(v.value for v in Vantage)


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
        self._explanations: list[str] = []  # The diagnosed fault types, in order.
        self.has_load = True  # Without a workload, clients cannot detect the fault.
        self.skipped: list[str] = []  # Waits that were cut short.

    def reset(self) -> None:
        """Prepare for a new fault."""
        self._explanations.clear()
        self._has_waited_for_clients = False

    async def show_detection(self, part: ScriptChapter) -> None:
        """Wait until the chapter's sources have detected the fault, and report their detection times."""
        part = self._drop_unavailable_lanes(part)
        if await self._stage.wait_until(lambda: bool(self._list_detected_lanes()), self._timeout_s):
            self._stage.show_caption(self._build_detection_caption(part))
            await self._wait_for_all_lanes(part)
            self._stage.show_caption(self._build_detection_caption(part))

        self._print_lanes()
        if not self._list_detected_lanes() and not self._has_noted_timeout:
            self._has_noted_timeout = True
            self._note_deviation(f"nothing was detected within {self._timeout_s:.0f}s")
        async with run_meanwhile("PD status", self._wait_for_pd(part)):
            await self._stage.wait_for_presenter(part)

    def _drop_unavailable_lanes(self, part: ScriptChapter) -> ScriptChapter:
        """Return the chapter without the sources that are not worth waiting for."""
        view = self._session.view()
        is_partition = any(injection.kind == FaultWord.PARTITION for injection in view.active)
        is_hidden_from_platform = is_partition and not view.cluster.traits.shows_networks
        if view.blind or is_hidden_from_platform:
            part = replace(part, lanes=tuple(lane for lane in part.lanes if lane != Vantage.DOCKER))
        if not self.has_load or self._has_waited_for_clients:
            part = replace(part, lanes=tuple(lane for lane in part.lanes if lane != Vantage.WORKLOAD))
        return part

    async def _wait_for_all_lanes(self, part: ScriptChapter) -> None:
        if not await self._stage.wait_until(lambda: self._list_detected_lanes() >= set(part.lanes), self._timeout_s):
            self._note_skipped_lanes(part)
            if Vantage.WORKLOAD in part.lanes:
                self._has_waited_for_clients = True
        elif Vantage.PD in part.lanes:
            await self._stage.wait_until(self._is_pd_decided, self._timeout_s)

    def _print_lanes(self) -> None:
        record = self._session.view().latest_record
        for lane in VANTAGE_LANES:
            elapsed = "not detected yet"
            if record is not None and (detected_at := dict(record.lanes).get(lane)) is not None:
                elapsed = f"{detected_at - record.began:.1f}s"
            self._stage.print_line(f"{name_vantage(lane, self._session.view().cluster):>9}  {elapsed}")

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
        if record is None:
            return False
        return record.pd_noticed is not None or not record.pd_sees

    def _list_detected_lanes(self) -> set[str]:
        """Return the sources that have detected the fault. Waits poll this, so it also tracks the diagnosis."""
        record = self._session.view().latest_record
        self._follow_explanation()
        if record is None:
            return set()
        return {lane for lane, detected_at in record.lanes if detected_at is not None}

    def _build_detection_caption(self, part: ScriptChapter) -> str:
        record = self._session.view().latest_record
        return part.shown_caption if record is None else f"{captions.describe_detection(record)} {part.caption}".strip()

    def _follow_explanation(self) -> None:
        """Record the latest diagnosed fault type if it has changed."""
        verdicts = list(self._session.view().verdicts.values())
        if not verdicts:
            return
        fault = verdicts[-1].fault
        if fault in ("", FaultWord.UNKNOWN):
            return
        if not self._explanations or self._explanations[-1] != fault:
            self._explanations.append(fault)

    async def show_diagnosis(self, part: ScriptChapter) -> None:
        """Reveal the diagnosis. If the model gives no answer, show the rule-based one."""
        self._session.hide_opinion(hidden=False)
        run = await self._wait_for_diagnosis()
        if run is None:
            self._note_deviation("no diagnosis")
        elif diagnosis := run.diagnosis or self._session.view().verdicts.get(run.incident):
            self._present_diagnosis(part, run, diagnosis)
        else:
            self._note_deviation(f"the diagnosis failed: {run.error}")
        await self._stage.wait_for_presenter(part)

    async def _wait_for_diagnosis(self) -> DiagnosisRun | None:
        """Start a diagnosis if there is none, and wait for it. Repeat it once if it is outdated."""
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
        return run

    def _present_diagnosis(self, part: ScriptChapter, run: DiagnosisRun, diagnosis: Diagnosis) -> None:
        if run.diagnosis is None:
            self._stage.print_line(f"{run.author}: {run.error or 'no answer yet'}")
        self._follow_explanation()
        self._stage.show_caption(captions.describe_explanations(self._explanations) or part.shown_caption)
        author = run.author if run.diagnosis else "rules"
        confidence = format_confidence(diagnosis.confidence)
        self._stage.print_line(f"{author}: {diagnosis.fault} on {diagnosis.component}, {confidence}")
        self._stage.print_line(diagnosis.narrative)
        if not diagnosis.is_over:
            self._stage.print_line(f"action: {diagnosis.action}")

    def _is_outdated(self, run: DiagnosisRun) -> bool:
        """Return whether the rules now diagnose a different fault type than `run` did."""
        verdict = self._session.view().verdicts.get(run.incident)
        return verdict is not None and run.diagnosis is not None and verdict.fault != run.diagnosis.fault
