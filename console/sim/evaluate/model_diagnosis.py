"""Evaluates model-based diagnosis. The console detects the incidents, and the language model diagnoses them."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from console.model.fault import Fault
from console.model.vocabulary import FaultType
from console.monitor.diagnose.llm.message import DiagnosisAnswer, DiagnosisError, TokenUsage
from console.monitor.diagnose.llm.model_client import ModelClient, RequestRefusedError
from console.util.structs import replace

from .flight import FlightResult, ModeResult
from .matching import Ranking

MODEL_MODE = "data-plane, model"


@dataclass
class ModelUsage:
    requests: int = 0
    failures: int = 0
    tokens_in: int = 0
    tokens_out: int = 0


async def diagnose_flights(
    flights: Sequence[FlightResult],
    diagnostician: ModelClient,
    faults: Mapping[str, Fault],
    report: Callable[[str], None],
) -> tuple[list[FlightResult], ModelUsage]:
    """Return the runs with the rule-based ranking replaced by the model's, and the model usage.

    A failed request counts as a diagnosis of an unknown fault. A refused one raises RequestRefusedError, because it
    says nothing about the model. The client is closed afterward.
    """
    usage = ModelUsage()
    out = []
    try:
        for flight in flights:
            out.append(await _diagnose_flight(diagnostician, faults, flight, usage, report))
    finally:
        await diagnostician.close()
    return out, usage


async def _diagnose_flight(
    diagnostician: ModelClient,
    faults: Mapping[str, Fault],
    flight: FlightResult,
    usage: ModelUsage,
    report: Callable[[str], None],
) -> FlightResult:
    result = flight.results_by_mode["data-plane"]
    if flight.bundle is None or not result.incidents:
        return replace(flight, results_by_mode={MODEL_MODE: result})
    usage.requests += 1
    ranked: Ranking = ((FaultType.UNKNOWN, "", 0.0),)
    try:
        async for chunk in diagnostician.stream_diagnosis(flight.bundle, faults):
            if isinstance(chunk, TokenUsage):
                usage.tokens_in = usage.tokens_in + chunk.tokens_in
                usage.tokens_out = usage.tokens_out + chunk.tokens_out
            elif isinstance(chunk, DiagnosisAnswer):
                diagnosis = chunk.diagnosis
                alternatives = tuple((h.fault, h.component, h.confidence) for h in diagnosis.hypotheses)
                ranked = ((diagnosis.fault, diagnosis.component, diagnosis.confidence), *alternatives)
    except RequestRefusedError:
        raise
    except DiagnosisError as error:
        usage.failures += 1
        report(f"{flight.case.title}: {error}")

    first_incident, *later_incidents = result.incidents
    incidents = (replace(first_incident, ranked=ranked), *later_incidents)
    return replace(flight, results_by_mode={MODEL_MODE: ModeResult(incidents, ranked)})
