"""Builds diagnosis requests and collects the responses of a mock model endpoint."""

from collections.abc import AsyncIterator
from unittest.mock import AsyncMock

import pytest

from console.model.fault_types import FAULTS
from console.model.observation import Observation
from console.monitor.diagnose.llm.bundle import Bundle, build_bundle
from console.monitor.diagnose.llm.message import Chunk, DiagnosisError, NarrativeText
from console.monitor.diagnose.llm.model_client import ModelClient, ModelSettings
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from tests.monitor.detect.builders import REFUSED_ANSWER, Stream, build_event
from tests.support.model_server import ModelBehaviour, ScriptedEndpoint, serve_model

API_KEY = "sk-ant-api03-canary-0123456789"


def observe_kill(*, hostile: str = "") -> DiagnosisPipeline:
    """Return a pipeline that saw a store killed, the injector's own lines, and a log that addresses the model."""
    pipeline, stream = DiagnosisPipeline(), Stream()
    for obs in stream.run(0, 20):
        pipeline.feed(obs)
    pipeline.feed(Observation(20.0, "lab", "inject", {"kind": "kill", "target": "tikv1", "canary": "INJECTOR-CANARY"}))
    pipeline.feed(build_event(20.0, "kill", "tikv1", signal="9"))
    pipeline.feed(build_event(20.1, "die", "tikv1", exitCode="137"))
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    stream.states["tikv1"] = "exited"
    for obs in stream.run(20.25, 26):
        pipeline.feed(obs)
    if hostile:
        pipeline.feed(Observation(26, "console", "source/docker", {"ok": False, "error": hostile}))
    return pipeline


def build_kill_bundle(hostile: str = "", log: tuple[str, ...] = ()) -> Bundle:
    pipeline = observe_kill(hostile=hostile)
    return build_bundle(pipeline.diagnosed[-1].incident, pipeline.cluster, (("tikv1", log),) if log else ())


@pytest.fixture
async def endpoint(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ScriptedEndpoint]:
    monkeypatch.setenv("ANTHROPIC_API_KEY", API_KEY)
    async with serve_model(ModelBehaviour(pace_s=0.001, stall_s=60)) as (served, url):
        served.url = url  # type: ignore[attr-defined]
        yield served


def create_ungated_client(settings: ModelSettings) -> ModelClient:
    """Return a client whose gate admits every request."""
    return ModelClient(settings, AsyncMock())


def create_diagnostician(endpoint: ScriptedEndpoint, **more: float) -> ModelClient:
    return create_ungated_client(ModelSettings(base_url=endpoint.url, **more))  # type: ignore[attr-defined,arg-type]


async def collect_chunks(diagnostician: ModelClient, given: Bundle | None = None) -> list[Chunk]:
    try:
        return [chunk async for chunk in diagnostician.stream_diagnosis(given or build_kill_bundle(), FAULTS)]
    finally:
        await diagnostician.close()


async def collect_failure(diagnostician: ModelClient) -> tuple[str, str]:
    """Return the text that was streamed before the failure, and the failure's one line."""
    texts: list[str] = []

    async def listen() -> None:
        async for chunk in diagnostician.stream_diagnosis(build_kill_bundle(), FAULTS):
            texts.append(chunk.text if isinstance(chunk, NarrativeText) else "")

    with pytest.raises(DiagnosisError) as failed:
        await listen()
    await diagnostician.close()
    assert "\n" not in str(failed.value)
    assert API_KEY not in str(failed.value)
    return "".join(texts), str(failed.value)
