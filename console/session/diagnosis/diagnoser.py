"""Runs one diagnosis at a time, stores the answers, and executes the model's read-only tool calls."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from console.model.incidents.diagnosis import RULES_AUTHOR, DiagnosisRun, DiagnosisScore, DiagnosisStatus
from console.model.view import ComponentDetails
from console.monitor.diagnose.llm.bundle import Bundle
from console.monitor.diagnose.llm.message import (
    Chunk,
    DiagnosisAnswer,
    DiagnosisError,
    NarrativeText,
    TokenUsage,
    ToolCall,
)
from console.monitor.diagnose.llm.model_client import estimate_cost
from console.monitor.diagnose.llm.prompt import MAX_LOG_LINES, PD_PATHS
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.observe.addresses import ComponentAddresses
from console.tikv.pd_client import PdClient, PdResponse
from console.util.data_folder import make_private_folder, refuse_link
from console.util.input import caps, json_text, text_file
from console.util.safe_output import clean_line
from console.util.structs import replace

MAX_ANSWER_LENGTH = 2000
MAX_EARLIER = 10
CLOSE_S = 2.0  # a connection that takes longer to close is abandoned
PROMPTS_FOLDER = "prompts"  # in the data directory, with one subdirectory per recording
UNRECORDED_FOLDER = "unrecorded"  # subdirectory for sessions without a recording, such as shell commands
LOG = logging.getLogger(__name__)


class ModelTools:
    """The read-only tools that a model can call during a diagnosis.

    Args:
        pd: The client for PD queries.
        directory: The known components.
        details: Fetches a component's details, including its log.
        inspect_sql: Returns the sanitized results of the fixed SQL queries.
    """

    def __init__(
        self,
        pd: PdClient,
        directory: ComponentAddresses,
        details: Callable[[str], Awaitable[ComponentDetails]],
        inspect_sql: Callable[[], Awaitable[str]],
    ) -> None:
        self._pd = pd
        self._directory = directory
        self._details = details
        self._inspect_sql = inspect_sql

    async def run_tool(self, name: str, arguments: Mapping[str, Any]) -> str:
        """Execute a tool call. Invalid input and failed requests are returned as text rather than raised."""
        if name == "pd_query":
            path = str(arguments.get("path")).lower()
            if path not in PD_PATHS:
                return f"no such path; there are {', '.join(PD_PATHS)}"
            return await self._request_pd(path)
        if name == "region_check":
            region = arguments.get("region")
            if not isinstance(region, int):
                return "region: a number is expected"
            return await self._request_pd(f"region/id/{region}")
        if name == "log_tail":
            return await self._read_log_tail(str(arguments.get("component")), arguments.get("lines"))
        if name == "sql_inspect":
            return (await self._inspect_sql())[:MAX_ANSWER_LENGTH]
        return f"no such tool: {clean_line(name, 40)}"

    async def _request_pd(self, path: str) -> str:
        response = await self._pd.request_any("GET", f"/{path}")
        if response.status:
            reply = f"{response.member} answered {response.status}: {_format_body(response)}"
        else:
            reply = response.failure
        return clean_line(" ".join(reply.split()), MAX_ANSWER_LENGTH)

    async def _read_log_tail(self, component: str, lines: object) -> str:
        if component not in self._directory.instances:
            return f"no such component; there are {', '.join(sorted(self._directory.instances))}"
        line_count = MAX_LOG_LINES
        if isinstance(lines, int):
            line_count = min(MAX_LOG_LINES, max(1, lines))
        details = await self._details(component)
        if details.error:
            return clean_line(details.error, 300)
        return "\n".join(clean_line(line, 200) for line in details.log[-line_count:]) or "its log is empty"


def _format_body(response: PdResponse) -> str:
    return json.dumps(response.body) if response.ok else response.text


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

    def answer_by_model(self, incident: str, name: str, chunks: AsyncIterator[Chunk], note: str = "") -> None:
        """Start streaming a model's answer."""
        self._start_run(incident, name, note)
        self._task = asyncio.create_task(self._read_chunks(chunks), name=f"diagnosis {incident}")

    def revise_answer(self, diagnosed: DiagnosedIncident) -> None:
        """Update a completed rule-based answer with new evidence. Model answers are never revised."""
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

    def set_score(self, incident: str, score: DiagnosisScore) -> None:
        """Attach a score against the injected fault to an incident's newest answer."""
        newest = self.find_run(incident)
        for index, run in enumerate(self._earlier):
            if run is newest:
                self._earlier[index] = replace(run, score=score)
        if self._run is not None and self._run.incident == incident and self._run.score != score:
            self._set_run(replace(self._run, score=score))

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
            self._set_run(replace(run, text=f"{run.text}{clean_line(chunk.line, 200)}\n"))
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
