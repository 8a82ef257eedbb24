"""Decides when to diagnose an incident, and whether to use the rules or the model."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path

from console.model.fault_types import FAULTS
from console.model.incidents.diagnosis import RULES_AUTHOR, Ambiguity
from console.model.incidents.incident import Incident
from console.model.view import ComponentDetails
from console.monitor.diagnose.ambiguity import compare_diagnoses
from console.monitor.diagnose.llm.ask_schedule import MAX_ASKS, AskSchedule, is_inspected
from console.monitor.diagnose.llm.bundle import LogTail, build_bundle
from console.monitor.diagnose.llm.history import ClusterHistory
from console.monitor.diagnose.llm.message import Chunk, DiagnosisAnswer, ToolCall
from console.monitor.diagnose.llm.prompt import Looker
from console.monitor.diagnose.pipeline import (
    DiagnosedIncident,
    DiagnosisPipeline,
    can_displace,
    rank_impact,
    rank_incident,
)
from console.settings import Settings
from console.util.correlation import use_correlation_id
from console.util.safe_output import clean_line

from .diagnoser import Diagnoser, save_prompt, save_tool_calls
from .model_gate import ModelGate

SETTLE_S = 0.6  # time to collect initial evidence before answering
MAX_INSPECTION_WAIT_S = 3.0
LOG_TAIL_LINES = 6
MAX_RECENT_INCIDENTS = 12  # only this many recent incidents are considered
MAX_LOG_TAILS = 3  # number of component logs included in the bundle
LOG = logging.getLogger(__name__)


def list_candidates(
    incidents: Sequence[DiagnosedIncident], shown: DiagnosedIncident | None, now: float
) -> list[DiagnosedIncident]:
    """Return the incidents that opened at least `SETTLE_S` ago and are allowed to replace the displayed one."""
    return [each for each in incidents if now - each.incident.opened >= SETTLE_S and can_displace(each, shown)]


class DiagnosisPolicy:
    """Decides when an incident is diagnosed, and whether by the rules or by the model.

    Args:
        fetch_details: Fetches a component's details, including its log tail.
        prompts: The directory in which model requests are saved.
        run_tool: Executes the model's tool calls, if the settings allow them.
        fetch_earlier_tickets: Describes earlier tickets that resemble an incident.
        fetch_changes: Lists the repository changes before an incident.
        history: Receives the snapshots that a model's evidence needs.
    """

    def __init__(
        self,
        settings: Settings,
        pipeline: DiagnosisPipeline,
        diagnoser: Diagnoser,
        fetch_details: Callable[[str], Awaitable[ComponentDetails]],
        prompts: Path,
        run_tool: Looker | None = None,
        fetch_earlier_tickets: Callable[[DiagnosedIncident], Awaitable[tuple[str, ...]]] | None = None,
        fetch_changes: Callable[[DiagnosedIncident], Awaitable[tuple[str, ...]]] | None = None,
        *,
        history: ClusterHistory | None = None,
        follows_incidents: bool = True,
    ) -> None:
        self._fetch_earlier_tickets = fetch_earlier_tickets
        self._fetch_changes = fetch_changes
        self._auto = settings.diagnose.auto if follows_incidents else "off"
        self._pipeline = pipeline
        self._diagnoser = diagnoser
        self._fetch_details = fetch_details
        self._prompts = prompts
        self.gate = ModelGate(settings)
        self._model = self.gate.create_client()
        max_tool_calls = self._model.settings.looks
        self._run_tool = run_tool if max_tool_calls else None
        self._note = ""
        if settings.diagnose.looks and not max_tool_calls:
            self._note = "diagnose.looks does not apply to a local model"
        self._seen_ids: set[str] = set()  # the incidents that have been considered, whether or not they were answered
        self._requested_id = ""  # the incident that the user last asked about
        self.has_model = self._model.settings.is_available
        self.asks_model_automatically = self.has_model and self._auto == "model"
        self._history = history or ClusterHistory()
        self._schedules: dict[str, AskSchedule] = {}  # by incident
        self.max_answer_s = self._model.settings.whole_s  # the timeout for a whole model answer

    def follow_incidents(self, now: float) -> list[DiagnosedIncident]:
        """Diagnose the most severe incident, and keep its rule-based answer up to date. Return the new incidents.

        The diagnosis moves to another incident when a more severe one appears or the current cause ends. First,
        `can_displace` filters the candidates, so that an unconfirmed incident never replaces a confirmed one. Then
        `rank_incident` picks the most severe candidate. It is diagnosed if it is new, or if `_should_replace_shown` is
        true.
        """
        recent = self._pipeline.diagnosed[-MAX_RECENT_INCIDENTS:]
        self._revise_answers(recent)
        if self.has_model:
            self._history.add(
                self._pipeline.cluster, is_healthy=all(each.incident.ended is not None for each in recent)
            )
        if self._auto == "off":
            return []

        candidates = list_candidates(recent, self._find_shown_incident(), now)
        new = [each for each in candidates if each.incident.id not in self._seen_ids]
        if self._is_model_answering() and not any(self._should_replace_shown(each) for each in new):
            return []  # they stay new until the model has finished
        self._seen_ids |= {each.incident.id for each in new}
        if candidates:
            open_candidates = [each for each in candidates if each.incident.ended is None]  # These always rank higher.
            worst = max(reversed(open_candidates or candidates), key=rank_incident)  # The newest incident wins a tie.
            self._answer_automatically(worst, is_new=worst in new)
        self._ask_model_if_due()
        return new

    def _revise_answers(self, recent: Sequence[DiagnosedIncident]) -> None:
        for diagnosed in recent:
            if diagnosed.incident.id in self._seen_ids:
                self._diagnoser.revise_answer(diagnosed)

    def _answer_automatically(self, worst: DiagnosedIncident, *, is_new: bool) -> None:
        if is_new or self._should_replace_shown(worst):
            self._diagnoser.answer_by_rules(worst)

    def _ask_model_if_due(self) -> None:
        """Ask about the displayed incident, unless the user has canceled that. Until then, the rules answer."""
        shown = self._find_shown_incident()
        if not self.asks_model_automatically or shown is None or self._diagnoser.streaming:
            return
        if shown.incident.ended is None and self._get_schedule(shown).is_due(shown, self._pipeline.cluster):
            self._ask_model(shown)

    def _get_schedule(self, diagnosed: DiagnosedIncident) -> AskSchedule:
        if diagnosed.incident.id not in self._schedules:
            open_ids = {each.incident.id for each in self._pipeline.diagnosed if each.incident.ended is None}
            self._schedules = {key: each for key, each in self._schedules.items() if key in open_ids}
        return self._schedules.setdefault(diagnosed.incident.id, AskSchedule())

    def find_streaming_incident(self) -> Incident | None:
        """Return the incident that a model is diagnosing."""
        shown = self._find_shown_incident()
        return shown.incident if shown is not None and self._is_model_answering() else None

    def _find_incident(self, incident_id: str) -> DiagnosedIncident | None:
        for diagnosed in self._pipeline.diagnosed:
            if diagnosed.incident.id == incident_id:
                return diagnosed
        return None

    def _find_shown_incident(self) -> DiagnosedIncident | None:
        """Return the incident whose diagnosis is on screen."""
        run = self._diagnoser.run
        return None if run is None else self._find_incident(run.incident)

    def _should_replace_shown(self, candidate: DiagnosedIncident) -> bool:
        """Return whether the candidate's cause is active, and the displayed one has ended or affects clients less.

        A diagnosis that the user requested stays on screen until its cause ends.
        """
        shown = self._find_shown_incident()
        if candidate.incident.cause_ended is not None:
            return False
        if shown is None or shown.incident.cause_ended is not None:
            return True
        return shown.incident.id != self._requested_id and rank_impact(candidate) > rank_impact(shown)

    def _is_model_answering(self) -> bool:
        """Return whether a model answer is streaming. Only a new, more urgent incident interrupts it."""
        run = self._diagnoser.run
        return self._diagnoser.streaming and run is not None and run.author != RULES_AUTHOR

    def diagnose_now(self, incident: str = "", *, is_automatic: bool = False) -> str:
        """Diagnose an incident, by default the newest open one or else the newest. Return a one-line reply.

        Uses the model if it is enabled, and otherwise the rules.

        Args:
            is_automatic: The user did not ask for this diagnosis, so it uses the model only with `auto = "model"`.
        """
        if not self._pipeline.diagnosed:
            return "no incident to diagnose"
        diagnosed = self._find_incident(incident)
        if diagnosed is None:
            if incident:
                known_ids = ", ".join(each.incident.id for each in self._pipeline.diagnosed[-8:])
                return f"unknown incident {clean_line(incident, 40)} (available: {known_ids})"
            open_incidents = [each for each in self._pipeline.diagnosed if each.incident.ended is None]
            diagnosed = open_incidents[-1] if open_incidents else self._pipeline.diagnosed[-1]

        self._requested_id = diagnosed.incident.id
        self._seen_ids.add(diagnosed.incident.id)
        if is_automatic and (self._auto != "model" or self._get_schedule(diagnosed).ask_count >= MAX_ASKS):
            self._diagnoser.answer_by_rules(diagnosed)
            return f"rule-based diagnosis of {diagnosed.incident.component}"
        if refusal := self.gate.refusal:
            self._diagnoser.answer_by_rules(diagnosed, f"rule-based: {refusal}")
            reason = "model not enabled" if self.has_model else "no model set"
            return f"rule-based diagnosis of {diagnosed.incident.component} ({reason})"
        self._ask_model(diagnosed)
        return f"asking {self._model.settings.model} about {diagnosed.incident.component}"

    def find_ambiguity(self) -> tuple[str, Ambiguity] | None:
        """Return (incident ID, ambiguity) for the displayed or newest incident, or None.

        A disagreement between the rules and the model takes precedence over one between two rule-based hypotheses.
        """
        if not self._pipeline.diagnosed:
            return None
        shown_incident = self._find_shown_incident()
        diagnosed = shown_incident or self._pipeline.diagnosed[-1]
        ambiguity = diagnosed.diagnosis.ambiguity

        run = self._diagnoser.run
        model_diagnosis = run.diagnosis if run is not None and run.author != RULES_AUTHOR else None
        if shown_incident is not None and model_diagnosis is not None:
            ambiguity = compare_diagnoses(diagnosed.diagnosis, model_diagnosis) or ambiguity
        return None if ambiguity is None else (diagnosed.incident.id, ambiguity)

    def _ask_model(self, diagnosed: DiagnosedIncident) -> None:
        schedule = self._get_schedule(diagnosed)
        schedule.note_ask(diagnosed, self._pipeline.cluster)
        with use_correlation_id():
            chunks = self._stream_model_answer(diagnosed, schedule)
            self._diagnoser.answer_by_model(diagnosed, self._model.settings.model, chunks, self._note)

    async def _stream_model_answer(self, diagnosed: DiagnosedIncident, schedule: AskSchedule) -> AsyncIterator[Chunk]:
        tickets = await self._fetch_earlier_tickets(diagnosed) if self._fetch_earlier_tickets is not None else ()
        changes = await self._fetch_changes(diagnosed) if self._fetch_changes is not None else ()
        logs = await self._read_log_tails(diagnosed)
        if diagnosed.diagnosis.sql is not None and diagnosed.incident.cause_ended is None:
            await self._wait_for_inspection(diagnosed)
        bundle = build_bundle(
            diagnosed.incident,
            self._pipeline.cluster,
            logs,
            earlier_tickets=tickets,
            changes=changes,
            history=self._history,
            impact=diagnosed.impact,
        )
        request = self._model.to_wire_format(self._model.build_request(bundle, FAULTS))
        await self._save(save_prompt, diagnosed.incident.id, request, bundle)

        tool_calls: list[ToolCall] = []
        async for chunk in self._model.stream_diagnosis(bundle, FAULTS, self._run_tool, diagnosed.incident.id):
            if isinstance(chunk, ToolCall):
                tool_calls.append(chunk)
            elif isinstance(chunk, DiagnosisAnswer):
                schedule.answer = chunk.diagnosis
            yield chunk
        if tool_calls:
            await self._save(save_tool_calls, diagnosed.incident.id, tool_calls)

    async def _wait_for_inspection(self, diagnosed: DiagnosedIncident) -> None:
        """Give a new SQL incident's first inspection time to finish, if the user has asked before that."""
        for _ in range(round(MAX_INSPECTION_WAIT_S / SETTLE_S)):
            if is_inspected(diagnosed, self._pipeline.cluster):
                return
            await asyncio.sleep(SETTLE_S)

    async def _save(self, save: Callable[..., Path], *parts: object) -> None:
        try:
            await asyncio.to_thread(save, self._prompts, *parts)
        except OSError as error:
            LOG.warning("failed to save the model request: %s", error)

    async def _read_log_tails(self, diagnosed: DiagnosedIncident) -> tuple[LogTail, ...]:
        tails = []
        for name in diagnosed.incident.components[:MAX_LOG_TAILS]:
            details = await self._fetch_details(name)
            if details.log:
                tails.append((name, details.log[-LOG_TAIL_LINES:]))
        return tuple(tails)

    async def close(self) -> None:
        """Cancel the running answer and close the model's connection."""
        await self._diagnoser.close()
        await self._model.close()
