"""Replays a recording, and asks the model whenever a live session with `auto = "model"` would have."""

import hashlib
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from console.model.fault_types import FAULTS
from console.model.incidents.diagnosis import Diagnosis
from console.model.incidents.incident import Incident
from console.monitor.diagnose.llm.ask_schedule import AskSchedule
from console.monitor.diagnose.llm.bundle import build_bundle
from console.monitor.diagnose.llm.history import ClusterHistory
from console.monitor.diagnose.llm.message import DiagnosisAnswer, DiagnosisError, TokenUsage, ToolCall
from console.monitor.diagnose.llm.model_client import ModelClient, RequestRefusedError
from console.monitor.diagnose.llm.observed_tools import OBSERVED_TOOLS, run_observed_tool
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline, rank_incident
from console.monitor.observe.record import FlightRecord
from console.reports.incident_report import replay_observations
from console.session.diagnosis.diagnosis_policy import list_candidates

CHECK_PERIOD_S = 0.25
FENCE_LENGTH = 16


@dataclass
class Ask:
    """One question about an incident, with any investigation. The model is taken to answer instantly."""

    t: float
    incident: Incident
    rules: Diagnosis  # at that time
    answer: Diagnosis | None = None
    error: str = ""
    tool_calls: int = 0
    usage: TokenUsage = field(default_factory=lambda: TokenUsage(0, 0))
    request_tokens: list[int] = field(default_factory=list)  # the input of each request


async def ask_about_record(record: FlightRecord, client: ModelClient, *, blind: bool) -> list[Ask]:
    """Return the asks in order. Raises RequestRefusedError, because a refusal says nothing about the model."""
    pipeline = DiagnosisPipeline(blind=blind, sparse=record.sparse)
    history = ClusterHistory()
    schedules = defaultdict[str, AskSchedule](AskSchedule)
    asks = []
    checked_at = 0.0
    shown_id = ""
    for t in replay_observations(record, pipeline):
        if t - checked_at < CHECK_PERIOD_S:
            continue
        checked_at = t
        history.add(pipeline.cluster, is_healthy=all(each.incident.ended is not None for each in pipeline.diagnosed))
        if (worst := _find_worst(pipeline, shown_id)) is None:
            continue
        shown_id = worst.incident.id
        if (schedule := schedules[shown_id]).is_due(worst, pipeline.cluster):
            schedule.note_ask(worst, pipeline.cluster)
            asks.append(await _ask(client, worst, pipeline, history))
            schedule.answer = asks[-1].answer
    return asks


def _find_worst(pipeline: DiagnosisPipeline, shown_id: str) -> DiagnosedIncident | None:
    shown = next((each for each in pipeline.diagnosed if each.incident.id == shown_id), None)
    candidates = list_candidates(pipeline.diagnosed, shown, pipeline.cluster.t)
    return max((each for each in reversed(candidates) if each.incident.ended is None), key=rank_incident, default=None)


async def _ask(
    client: ModelClient, diagnosed: DiagnosedIncident, pipeline: DiagnosisPipeline, history: ClusterHistory
) -> Ask:
    async def run_tool(name: str, arguments: Mapping[str, Any]) -> str:
        return run_observed_tool(name, arguments, diagnosed.incident, pipeline.cluster, history)

    bundle = build_bundle(diagnosed.incident, pipeline.cluster, history=history, impact=diagnosed.impact)
    # A text cannot contain its own hash, and unlike a random fence, it makes the request repeatable.
    bundle = replace(bundle, fence=hashlib.sha256(bundle.text.encode()).hexdigest()[:FENCE_LENGTH])
    ask = Ask(pipeline.cluster.t, diagnosed.incident, diagnosed.diagnosis)
    try:
        async for chunk in client.stream_diagnosis(bundle, FAULTS, run_tool, diagnosed.incident.id, OBSERVED_TOOLS):
            if isinstance(chunk, TokenUsage):
                ask.request_tokens.append(chunk.tokens_in - ask.usage.tokens_in)
                ask.usage = chunk
            elif isinstance(chunk, ToolCall):
                ask.tool_calls += 1
            elif isinstance(chunk, DiagnosisAnswer):
                ask.answer = chunk.diagnosis
    except RequestRefusedError:
        raise
    except DiagnosisError as error:
        ask.error = str(error)
    return ask
