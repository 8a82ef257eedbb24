"""Decides when to diagnose an incident, and whether to use the rules or the model."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

from console.diagnose.llm.bundle import BaselineHistory, build_bundle
from console.diagnose.llm.message import Chunk, ToolCall
from console.diagnose.llm.model_client import NO_MODEL_REASON, ModelClient, build_model_settings
from console.diagnose.llm.prompt import Looker
from console.diagnose.narrative import compare_diagnoses
from console.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline, can_displace, rank_incident
from console.model.diagnosis import Ambiguity
from console.model.fault_catalogue import FAULTS
from console.model.view import ComponentDetails
from console.settings import DiagnoseSettings
from console.util.correlation import use_correlation_id
from console.util.safe_output import clean_line

from .diagnoser import RULES_AUTHOR, Diagnoser, save_looks, save_prompt

SETTLE_S = 0.6  # time to collect initial evidence before answering
LOG_TAIL_LINES = 6
MAX_RECENT_INCIDENTS = 12  # only this many recent incidents are considered
MAX_LOG_TAILS = 3  # number of component logs included in the bundle
LOG = logging.getLogger(__name__)


class DiagnosisPolicy:
    """Decides when an incident is diagnosed, and whether by the rules or by the model.

    Args:
        details: Fetches a component's details, including its log tail.
        prompts: The directory in which model requests are saved.
        look: Executes the model's tool calls, if the settings allow them.
        earlier: Describes earlier tickets that resemble an incident.
        audit: Called for every model request.
        changes: Lists the repository changes before an incident.
    """

    def __init__(
        self,
        settings: DiagnoseSettings,
        pipeline: DiagnosisPipeline,
        diagnoser: Diagnoser,
        details: Callable[[str], Awaitable[ComponentDetails]],
        prompts: Path,
        look: Looker | None = None,
        earlier: Callable[[DiagnosedIncident], Awaitable[tuple[str, ...]]] | None = None,
        audit: Callable[..., Awaitable[None]] | None = None,
        changes: Callable[[DiagnosedIncident], Awaitable[tuple[str, ...]]] | None = None,
    ) -> None:
        self._earlier = earlier
        self._audit = audit
        self._changes = changes
        self._auto = settings.auto
        self._pipeline = pipeline
        self._diagnoser = diagnoser
        self._details = details
        self._prompts = prompts
        self._model = ModelClient(build_model_settings(settings))
        self._look = look if self._model.settings.looks else None
        self._note = (
            "diagnose.looks does not apply to a local model"
            if settings.looks and not self._model.settings.looks
            else ""
        )
        self._answered: set[str] = set()
        self._calm = BaselineHistory()
        self.max_answer_s = self._model.settings.whole_s

    def follow_incidents(self, now: float) -> list[DiagnosedIncident]:
        """Diagnose the most severe incident, and keep its rule-based answer up to date. Return the new incidents.

        The diagnosis moves to another incident when a more severe one appears or the current cause ends.
        """
        recent = self._pipeline.diagnosed[-MAX_RECENT_INCIDENTS:]
        for diagnosed in recent:
            if diagnosed.incident.id in self._answered:
                self._diagnoser.revise_answer(diagnosed)
        if self._model.settings.is_available and all(j.incident.ended is not None for j in recent):
            self._calm.add_sample(self._pipeline.cluster)
        run = self._diagnoser.run
        shown_incident = next(
            (j for j in self._pipeline.diagnosed if run is not None and j.incident.id == run.incident), None
        )
        settled_incidents = [
            j for j in recent if now - j.incident.opened >= SETTLE_S and can_displace(j, shown_incident)
        ]
        new = [j for j in settled_incidents if j.incident.id not in self._answered]
        if self._auto == "off" or (self._is_model_answering() and not any(map(self._is_more_urgent, new))):
            return []
        self._answered |= {j.incident.id for j in new}
        worst = max(reversed(settled_incidents), key=rank_incident, default=None)
        if worst is not None and (worst in new or self._is_more_urgent(worst)):
            first = worst in new
            if first and self._auto == "model" and self._model.settings.is_available:
                self._ask_model(worst)
            else:
                self._diagnoser.answer_by_rules(worst)
        return new

    def _is_more_urgent(self, worst: DiagnosedIncident) -> bool:
        """Return whether an incident should replace the displayed one, because only its cause is still active.

        An answer that the user requested stays on screen until this is true.
        """
        run = self._diagnoser.run
        shown_incident = next(
            (j for j in self._pipeline.diagnosed if run is not None and j.incident.id == run.incident), None
        )
        is_over = shown_incident is None or shown_incident.incident.cause_ended is not None
        return is_over and worst is not shown_incident and worst.incident.cause_ended is None

    def _is_model_answering(self) -> bool:
        """Return whether a model answer is streaming. Only a new, more urgent incident interrupts it."""
        run = self._diagnoser.run
        return self._diagnoser.streaming and run is not None and run.author != RULES_AUTHOR

    def diagnose_now(self, incident: str = "") -> str:
        """Diagnose an incident, by default the newest open one or else the newest. Return a one-line reply.

        Uses the model if one is configured, and otherwise the rules.
        """
        if not self._pipeline.diagnosed:
            return "no incident to diagnose"
        diagnosed_incident = next((j for j in self._pipeline.diagnosed if j.incident.id == incident), None)
        if diagnosed_incident is None:
            if incident:
                known_ids = ", ".join(j.incident.id for j in self._pipeline.diagnosed[-8:])
                return f"unknown incident {clean_line(incident, 40)} (available: {known_ids})"
            open_incidents = [j for j in self._pipeline.diagnosed if j.incident.ended is None]
            diagnosed_incident = (open_incidents or list(self._pipeline.diagnosed))[-1]
        self._answered.add(diagnosed_incident.incident.id)
        if self._model.settings.is_available:
            self._ask_model(diagnosed_incident)
            return f"asking {self._model.settings.model} about {diagnosed_incident.incident.component}"
        self._diagnoser.answer_by_rules(diagnosed_incident, f"rule-based: {NO_MODEL_REASON}")
        return f"rule-based diagnosis of {diagnosed_incident.incident.component} (no model set)"

    def find_ambiguity(self) -> tuple[str, Ambiguity] | None:
        """Return (incident ID, ambiguity) for the displayed or newest incident, or None.

        A disagreement between the rules and the model takes precedence over one between two rule-based hypotheses.
        """
        if not self._pipeline.diagnosed:
            return None
        run = self._diagnoser.run
        shown_incident = next(
            (j for j in self._pipeline.diagnosed if run is not None and j.incident.id == run.incident), None
        )
        rules = shown_incident or self._pipeline.diagnosed[-1]
        ambiguity = rules.diagnosis.ambiguity
        if run is not None and run.author != RULES_AUTHOR and shown_incident is not None and run.diagnosis is not None:
            ambiguity = compare_diagnoses(rules.diagnosis, run.diagnosis) or ambiguity
        return None if ambiguity is None else (rules.incident.id, ambiguity)

    def _ask_model(self, diagnosed: DiagnosedIncident) -> None:
        with use_correlation_id():
            self._diagnoser.answer_by_model(
                diagnosed.incident.id, self._model.settings.model, self._stream_model_answer(diagnosed), self._note
            )

    async def _stream_model_answer(self, diagnosed: DiagnosedIncident) -> AsyncIterator[Chunk]:
        before = await self._earlier(diagnosed) if self._earlier is not None else ()
        changes = await self._changes(diagnosed) if self._changes is not None else ()
        logs = await self._read_log_tails(diagnosed)
        bundle = build_bundle(
            diagnosed.incident, self._pipeline.cluster, logs, earlier_tickets=before, changes=changes, calm=self._calm
        )
        request = self._model.to_wire_format(self._model.build_request(bundle, FAULTS))
        await self._save(save_prompt, diagnosed.incident.id, request, bundle)
        if self._audit is not None:
            model = self._model.settings.model
            await self._audit("model", incident=diagnosed.incident.id, model=model, tokens=bundle.tokens)
        looks: list[ToolCall] = []
        async for chunk in self._model.stream_diagnosis(bundle, FAULTS, self._look):
            if isinstance(chunk, ToolCall):
                looks.append(chunk)
            yield chunk
        if looks:
            await self._save(save_looks, diagnosed.incident.id, looks)

    async def _save(self, save: Callable[..., Path], *parts: object) -> None:
        try:
            await asyncio.to_thread(save, self._prompts, *parts)
        except OSError as error:
            LOG.warning("failed to save the model request: %s", error)

    async def _read_log_tails(self, diagnosed: DiagnosedIncident) -> tuple[tuple[str, tuple[str, ...]], ...]:
        tails = []
        for name in diagnosed.incident.components[:MAX_LOG_TAILS]:
            details = await self._details(name)
            if details.log:
                tails.append((name, details.log[-LOG_TAIL_LINES:]))
        return tuple(tails)

    async def close(self) -> None:
        """Cancel the running answer and close the model's connection."""
        await self._diagnoser.close()
        await self._model.close()
