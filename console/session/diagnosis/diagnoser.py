"""Runs one diagnosis at a time, and stores the answers."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path

import msgspec

from console.model.incidents.diagnosis import RULES_AUTHOR, DiagnosisRun, DiagnosisScore, DiagnosisStatus
from console.monitor.diagnose.llm.bundle import Bundle
from console.monitor.diagnose.llm.message import (
    Chunk,
    DiagnosisAnswer,
    DiagnosisError,
    Investigation,
    NarrativeText,
    TokenUsage,
    ToolCall,
)
from console.monitor.diagnose.llm.model_client import estimate_cost
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.util.data_folder import make_private_folder, refuse_link
from console.util.input import caps, json_text, text_file
from console.util.safe_output import clean_line
from console.util.structs import replace

MAX_EARLIER = 10
CLOSE_S = 2.0  # a connection that takes longer to close is abandoned
PROMPTS_FOLDER = "prompts"  # in the data directory, with one subdirectory per recording
UNRECORDED_FOLDER = "unrecorded"  # subdirectory for sessions without a recording, such as shell commands
LOG = logging.getLogger(__name__)


class Diagnoser:
    """Runs one diagnosis at a time and holds its current state.

    Args:
        clock: Returns the session time.
        changed: Called whenever the run changes.
        ended: Called with each finished run.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        changed: Callable[[], None],
        ended: Callable[[DiagnosisRun], None] | None = None,
    ) -> None:
        self._clock = clock
        self._changed = changed
        self._ended = ended
        self._run: DiagnosisRun | None = None
        self._earlier: list[DiagnosisRun] = []
        self._task: asyncio.Task[None] | None = None

    @property
    def run(self) -> DiagnosisRun | None:
        """The newest run."""
        return self._run

    @property
    def earlier(self) -> tuple[DiagnosisRun, ...]:
        """The previous runs, newest first."""
        return tuple(reversed(self._earlier))

    @property
    def streaming(self) -> bool:
        return self._run is not None and self._run.status is DiagnosisStatus.STREAMING

    def answer_by_rules(self, diagnosed: DiagnosedIncident, note: str = "") -> None:
        """Publish the rule-based diagnosis as a completed run."""
        run = self._start_run(diagnosed.incident.id, RULES_AUTHOR, note)
        diagnosis = diagnosed.diagnosis
        finished_run = replace(run, diagnosis=diagnosis, text=diagnosis.narrative, finished=run.started)
        self._set_run(replace(finished_run, status=DiagnosisStatus.DONE))

    def answer_by_model(
        self, diagnosed: DiagnosedIncident, name: str, chunks: AsyncIterator[Chunk], note: str = ""
    ) -> None:
        """Start streaming a model's answer."""
        incident = diagnosed.incident.id
        self._run = replace(self._start_run(incident, name, note), rules_cause=diagnosed.diagnosis.confident_cause)
        self._task = asyncio.create_task(self._read_chunks(chunks), name=f"diagnosis {incident}")

    def revise_answer(self, diagnosed: DiagnosedIncident) -> None:
        """Update a completed rule-based answer with new evidence. A model is asked again instead."""
        run = self._run
        if run is None or run.author != RULES_AUTHOR or run.status is not DiagnosisStatus.DONE:
            return
        before = run.diagnosis
        after = diagnosed.diagnosis
        if run.incident != diagnosed.incident.id or before == after:
            return
        self._run = replace(run, diagnosis=after, text=after.narrative)
        # Updated numbers alone are not an event. They are redrawn with the observation that changed them.
        if before is None or (before.fault, before.component) != (after.fault, after.component):
            self._changed()

    def find_run(self, incident: str) -> DiagnosisRun | None:
        """Return the newest run about an incident."""
        for run in (self._run, *self.earlier):
            if run is not None and run.incident == incident:
                return run
        return None

    def set_scores(self, incident: str, score: DiagnosisScore | None, rules_score: DiagnosisScore | None) -> None:
        """Attach the scores against the injected fault to an incident's newest answer."""
        newest = self.find_run(incident)
        if newest is None or (scored := replace(newest, score=score, rules_score=rules_score)) == newest:
            return
        self._earlier = [scored if run is newest else run for run in self._earlier]
        if self._run is newest:
            self._set_run(scored)

    def cancel(self) -> bool:
        """Cancel the streaming answer, keeping its partial text. Return False if there is none."""
        if not self.streaming or self._run is None:
            return False
        if self._task is not None:
            self._task.cancel()
        now = self._clock()
        self._set_run(
            replace(self._run, status=DiagnosisStatus.CANCELLED, finished=now, error="canceled by the operator")
        )
        return True

    async def close(self) -> None:
        """Cancel the running diagnosis and wait for it to stop."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task], timeout=CLOSE_S)

    def _start_run(self, incident: str, author: str, note: str) -> DiagnosisRun:
        if self._task is not None and not self._task.done():
            self._task.cancel()
        if self._run is not None:
            self._earlier = [*self._earlier[-MAX_EARLIER:], self._run]
        run = DiagnosisRun(incident, author, DiagnosisStatus.STREAMING, self._clock(), note=note)
        self._set_run(run)
        return run

    def _set_run(self, run: DiagnosisRun) -> None:
        was_streaming = self.streaming
        self._run = run
        self._changed()
        if was_streaming and not self.streaming and self._ended is not None:
            self._ended(run)

    async def _read_chunks(self, chunks: AsyncIterator[Chunk]) -> None:
        try:
            async for chunk in chunks:
                self._add_chunk(chunk)
        except DiagnosisError as error:
            self._end_run(DiagnosisStatus.FAILED, clean_line(error, 300))
        except Exception as error:  # a malformed response must not crash the session
            LOG.exception("diagnosis")
            self._end_run(DiagnosisStatus.FAILED, clean_line(f"invalid response: {type(error).__name__}: {error}", 300))
        else:
            if self.streaming:
                self._end_run(DiagnosisStatus.FAILED, "the response ended without a result")

    def _add_chunk(self, chunk: Chunk) -> None:
        run = self._run
        if run is None or run.status is not DiagnosisStatus.STREAMING:
            return
        now = self._clock()
        first_text_at = now if run.first_text is None else run.first_text
        if isinstance(chunk, NarrativeText):
            self._set_run(replace(run, text=run.text + chunk.text, first_text=first_text_at))
        elif isinstance(chunk, TokenUsage):
            cost = estimate_cost(run.author, chunk)
            self._set_run(replace(run, tokens_in=chunk.tokens_in, tokens_out=chunk.tokens_out, cost_usd=cost))
        elif isinstance(chunk, ToolCall):
            self._set_run(replace(run, text="", steps=(*run.steps, f"checked {clean_line(chunk.line, 200)}")))
        elif isinstance(chunk, Investigation):
            self._set_run(replace(run, text="", steps=(f"unsure: {chunk.first.summary}",)))
        elif isinstance(chunk, DiagnosisAnswer):
            note = "; ".join(filter(None, (run.note, chunk.note)))
            finished_run = replace(run, diagnosis=chunk.diagnosis, note=note, first_text=first_text_at, finished=now)
            self._set_run(replace(finished_run, status=DiagnosisStatus.DONE))

    def _end_run(self, status: DiagnosisStatus, error: str) -> None:
        if self._run is not None and self._run.status is DiagnosisStatus.STREAMING:
            self._set_run(replace(self._run, status=status, error=error, finished=self._clock()))


def save_tool_calls(folder: Path, incident: str, looks: Sequence[ToolCall]) -> Path:
    """Save the model's tool calls to a private file next to its prompt."""
    path = refuse_link(folder / f"prompt-{incident}-looks.json")
    rows = [{"tool": call.tool, "asked": call.asked, "said": call.message} for call in looks]
    path.write_bytes(msgspec.json.format(msgspec.json.encode(rows)))
    path.chmod(0o600)
    return path


def save_prompt(folder: Path, incident: str, request: dict[str, object], bundle: Bundle) -> Path:
    """Save a model request to a private file, and return its path."""
    path = make_private_folder(folder) / f"prompt-{incident}.json"
    refuse_link(path)
    path.write_bytes(msgspec.json.format(msgspec.json.encode({"request": request, "components": bundle.components})))
    path.chmod(0o600)
    return path


def read_last_prompt(home: Path) -> object:
    """Return the newest saved model request. Raises OSError, or ValueError if it is missing or corrupt."""
    files = (home / PROMPTS_FOLDER).glob("*/prompt-*.json")
    saved_prompts = [file for file in files if not file.stem.endswith("-looks")]  # `save_tool_calls` writes the others
    if not saved_prompts:
        raise ValueError(f"no saved model request in {home / PROMPTS_FOLDER}; rule-based diagnosis sends none")
    path = max(saved_prompts, key=lambda file: file.stat().st_mtime)
    try:
        return json_text.decode_json(text_file.read_file(path, caps.EXPERIMENT_FILE), caps.EXPERIMENT_FILE)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error
