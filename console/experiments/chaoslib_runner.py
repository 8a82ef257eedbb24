"""Runs third-party activities, controls and hypotheses with chaoslib in a subprocess (`chaoslib_child.py`).

The isolation keeps an activity from blocking, crashing or impersonating the console. Each run uses one subprocess. If a
request times out, the subprocess and its children are killed, and the next request starts a new one.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import shutil
import signal
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import to_builtins

from console.model.experiment import HypothesisState, ProbeResult, Runtime, Sample
from console.util.own_process import build_own_command, build_own_environment
from console.util.safe_output import clean_line
from console.util.secrets import register_secret

from .run_state import RunInterruptedError

DEADLINE_S = 30.0
START_TIMEOUT_S = 60.0  # Time to import chaoslib and the modules that the file references.
KILL_TIMEOUT_S = 2.0  # A process blocked on a dead mount can survive SIGKILL.
MAX_STDERR_BYTES_PER_S = 10_000_000
CHILD_MODULE = f"{__package__}.chaoslib_child"
_MAX_ANSWER_BYTES = 1 << 26


class ToolkitProcess:
    """A client for the chaoslib subprocess of one experiment.

    The subprocess starts on the first request. Call `close` at the end of the run to stop it.
    """

    def __init__(self, experiment: Mapping[str, Any], runtime: Runtime | None = None) -> None:
        self._experiment = experiment
        self._runtime = runtime or Runtime()
        self._process: asyncio.subprocess.Process | None = None
        self._reader_tasks: list[asyncio.Task[None]] = []
        self._pending_requests: dict[int, asyncio.Future[Mapping[str, Any]]] = {}
        self._numbers = itertools.count()
        self._last_error_line = ""
        self._open_lock = asyncio.Lock()
        self._is_open = False

    async def list_complaints(self) -> list[tuple[str, str]]:
        """Return chaoslib's validation errors as (field path, message) pairs. Raises RuntimeError on failure."""
        answer = await self._request(
            START_TIMEOUT_S, op="check", experiment=self._experiment, variables=self._get_variables()
        )
        return [(clean_line(path, 200), _format_line(message)) for path, message in answer["complaints"]]

    async def open(self) -> tuple[str, ...]:
        """Load the configuration, secrets and controls, and register the secrets for redaction.

        Returns the configuration keys that could not be loaded. Raises RuntimeError on failure.
        """
        async with self._open_lock:
            if self._is_open and self._alive:
                return ()
            answer = await self._request(
                START_TIMEOUT_S + DEADLINE_S,
                op="open",
                experiment=self._experiment,
                variables=self._get_variables(),
                dry=self._runtime.dry,
            )
            register_secret(*answer["secrets"])
            self._is_open = True
            return tuple(clean_line(key, 120) for key in answer["lost"])

    async def perform_activity(self, activity: Mapping[str, Any], path: str = "") -> str:
        """Run one activity and return its output as a single line.

        Args:
            path: The activity's location in the file, such as `method/0`.

        Raises:
            RuntimeError: The activity failed.
            RunInterruptedError: A control interrupted the run.
        """
        _refuse_missing_command(activity.get("provider"))
        await self.open()
        reference = {"path": path} if path else {"activity": activity}
        run = await self._request(_get_timeout(activity), op="activity", **reference)
        if run.get("status") != "succeeded":
            raise RuntimeError(_format_line(run.get("said")) or "failed with no error message")
        _refuse_errors(activity, run.get("output"))
        return _format_line(run.get("output"))

    async def evaluate_hypothesis(self, sample: Sample, phase: str = "before") -> HypothesisState | None:
        """Run the probes of the file's steady-state hypothesis, or return None if it has none.

        Built-in probes take their values from `sample`. Raises RuntimeError on failure.

        Args:
            phase: `before`, `during` or `after` the method.
        """
        declared_hypothesis = self._experiment.get("steady-state-hypothesis")
        probes = declared_hypothesis.get("probes") if isinstance(declared_hypothesis, Mapping) else None
        if not isinstance(probes, list) or not probes:
            return None
        await self.open()
        seconds = sum(_get_timeout(p) + _sum_pauses(p) for p in probes if isinstance(p, Mapping))
        state = await self._request(seconds, op="hypothesis", sample=to_builtins(sample), when=phase)
        runs = state.get("probes") or []
        results = tuple(_build_result(probe, runs[n] if n < len(runs) else None) for n, probe in enumerate(probes))
        return HypothesisState(bool(state.get("steady_state_met")), results)

    async def apply_controls(
        self, level: str, scope: str, path: str = "", state: Mapping[str, Any] | None = None
    ) -> None:
        """Apply the `before` or `after` controls for a level: experiment, method, rollback or activity.

        Raises RuntimeError on failure, or RunInterruptedError if a control interrupts the run.
        """
        await self.open()
        await self._request(DEADLINE_S, op="control", level=level, scope=scope, path=path, state=state)

    async def close(self) -> None:
        """Run the controls' cleanup, then kill the subprocess and its children."""
        if self._alive:
            with contextlib.suppress(RuntimeError):
                await self._request(DEADLINE_S / 3, op="close")
        await self._end_process("the runner was closed")

    @property
    def _alive(self) -> bool:
        return self._process is not None and self._process.returncode is None

    def _get_variables(self) -> Mapping[str, Any]:
        return dict(self._runtime.variables)

    async def _request(self, seconds: float, **question: Any) -> Mapping[str, Any]:
        process = await self._ensure_started()
        number = next(self._numbers)
        answer = self._pending_requests[number] = asyncio.get_running_loop().create_future()
        assert process.stdin is not None, "it was started with a pipe"
        try:
            process.stdin.write(json.dumps({"id": number, **question}, default=str).encode() + b"\n")
            async with asyncio.timeout(seconds + 5):  # chaoslib enforces the activity's own timeout.
                with contextlib.suppress(ConnectionError):  # `_read_responses` reports the process exit.
                    await process.stdin.drain()
                reply: Mapping[str, Any] = await answer
        except TimeoutError as error:
            await self._end_process("the process was killed because another activity did not finish")
            raise RuntimeError(f"timed out after {seconds:g}s") from error
        finally:
            self._pending_requests.pop(number, None)
        if "interrupted" in reply:
            raise RunInterruptedError(_format_line(reply["interrupted"]) or "a control interrupted the execution")
        if "error" in reply:
            raise RuntimeError(_format_line(reply["error"]) or "failed with no error message")
        return reply

    async def _ensure_started(self) -> asyncio.subprocess.Process:
        if self._process is not None and self._process.returncode is None:
            return self._process
        self._fail_all(self._last_error_line or "the process exited")
        pipe = asyncio.subprocess.PIPE
        self._is_open = False
        self._last_error_line = ""
        process = self._process = await asyncio.create_subprocess_exec(
            *build_own_command(CHILD_MODULE),
            env=build_own_environment(),
            stdin=pipe,
            stdout=pipe,
            stderr=pipe,
            start_new_session=True,
            limit=_MAX_ANSWER_BYTES,
        )
        self._reader_tasks = [
            asyncio.create_task(self._read_responses(process), name="chaoslib answers"),
            asyncio.create_task(self._read_errors(process), name="chaoslib stderr"),
        ]
        return process

    async def _read_responses(self, process: asyncio.subprocess.Process) -> None:
        assert process.stdout is not None, "it was started with a pipe"
        async for line in process.stdout:
            with contextlib.suppress(ValueError, TypeError, AttributeError):  # An activity may also write to this pipe.
                reply = json.loads(line)
                waiting_request = self._pending_requests.get(reply.get("id"))
                if waiting_request is not None and not waiting_request.done():
                    waiting_request.set_result(reply)
        await process.wait()
        if self._process is process:  # The process has not been replaced.
            self._fail_all(_format_line(self._last_error_line) or f"exit code {process.returncode}")

    async def _read_errors(self, process: asyncio.subprocess.Process) -> None:
        """Drain stderr so that the subprocess never blocks on it. Keep the last line, which may explain an exit."""
        assert process.stderr is not None, "it was started with a pipe"
        while chunk := await process.stderr.read(1 << 16):
            words = chunk.decode(errors="replace").strip().rpartition("\n")[2]
            self._last_error_line = words or self._last_error_line
            await asyncio.sleep(len(chunk) / MAX_STDERR_BYTES_PER_S)

    def _fail_all(self, reason: str) -> None:
        for future in self._pending_requests.values():
            if not future.done():
                future.set_result({"error": reason})

    async def _end_process(self, reason: str) -> None:
        """Kill the subprocess and its children, and fail all pending requests with `reason`."""
        process = self._process
        self._process = None
        self._is_open = False
        self._fail_all(reason)
        if process is None:
            return
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(KILL_TIMEOUT_S):
                await process.wait()
        for task in self._reader_tasks:
            task.cancel()
        await asyncio.gather(*self._reader_tasks, return_exceptions=True)
        if process.stdin is not None:
            process.stdin.close()


async def perform_activity(experiment: Mapping[str, Any], activity: Mapping[str, Any]) -> str:
    """Run one activity in a temporary subprocess. See `ToolkitProcess.perform_activity`."""
    _refuse_missing_command(activity.get("provider"))
    async with contextlib.aclosing(_ClosingToolkit(ToolkitProcess(experiment))) as alone:
        return await alone.toolkit.perform_activity(activity)


async def evaluate_hypothesis(experiment: Mapping[str, Any], sample: Sample) -> HypothesisState | None:
    """Evaluate the hypothesis in a temporary subprocess. See `ToolkitProcess.evaluate_hypothesis`."""
    async with contextlib.aclosing(_ClosingToolkit(ToolkitProcess(experiment))) as alone:
        return await alone.toolkit.evaluate_hypothesis(sample)


async def list_complaints(experiment: Mapping[str, Any], runtime: Runtime | None = None) -> list[tuple[str, str]]:
    """Validate an experiment in a temporary subprocess. See `ToolkitProcess.list_complaints`."""
    async with contextlib.aclosing(_ClosingToolkit(ToolkitProcess(experiment, runtime))) as alone:
        return await alone.toolkit.list_complaints()


class _ClosingToolkit:
    """Adapts a `ToolkitProcess` for use with `contextlib.aclosing`."""

    def __init__(self, toolkit: ToolkitProcess) -> None:
        self.toolkit = toolkit

    async def aclose(self) -> None:
        await self.toolkit.close()


def _build_result(probe: Any, run: Mapping[str, Any] | None) -> ProbeResult:
    name = str(probe.get("name") or probe.get("ref")) if isinstance(probe, Mapping) else "?"
    if run is None:
        return ProbeResult(clean_line(name, 120), None, "skipped: an earlier probe failed")
    output = _format_line(run.get("said")) or _format_line(run.get("output"))
    failed = run.get("status") != "succeeded"
    return ProbeResult(clean_line(name, 120), run.get("tolerance_met") is True, output, failed)


def _get_timeout(activity: Mapping[str, Any]) -> float:
    provider = activity.get("provider")
    inner = provider.get("timeout") if isinstance(provider, Mapping) else None
    for limit in (inner, activity.get("timeout")):
        if isinstance(limit, (int, float)) and not isinstance(limit, bool) and 0 < limit <= 600:
            return float(limit)
    return DEADLINE_S


def _sum_pauses(activity: Mapping[str, Any]) -> float:
    """Return a probe's total pause time in seconds. An unresolved variable counts as `DEADLINE_S`."""
    pauses = activity.get("pauses")
    all_pauses: Sequence[Any] = list(pauses.values()) if isinstance(pauses, Mapping) else ()
    return sum(float(p) if isinstance(p, (int, float)) else DEADLINE_S for p in all_pauses)


def _refuse_missing_command(provider: Any) -> None:
    """Raise RuntimeError if the command does not exist. chaoslib would try to run a command named `None`."""
    path = provider.get("path") if isinstance(provider, Mapping) and provider.get("type") == "process" else None
    if isinstance(path, str) and "${" not in path and shutil.which(os.path.expanduser(path)) is None:
        raise RuntimeError(f"{_format_line(path)}: command not found")


def _refuse_errors(activity: Mapping[str, Any], output: Any) -> None:
    """Raise RuntimeError if an action returned a nonzero exit code or an HTTP error. chaoslib ignores both."""
    if activity.get("type") != "action" or not isinstance(output, Mapping):
        return
    status = output.get("status")
    if "stderr" in output and status:
        raise RuntimeError(f"exit code {status}: {_format_line(output['stderr'])}")
    if "stderr" not in output and isinstance(status, int) and status >= 400:
        raise RuntimeError(f"HTTP {status}")


def _format_line(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, Mapping) and "status" in value:  # The output of a process or HTTP request.
        value = value.get("stdout") or f"status {value['status']}"
    return clean_line(" ".join(str(value).split()), 300)
