"""Runs third-party activities, controls and hypotheses with chaoslib in a subprocess (`chaoslib_child.py`).

The isolation keeps an activity from blocking, crashing or impersonating the console. Each run uses one subprocess. If a
request times out, the subprocess and its children are killed, and the next request starts a new one.
"""

import asyncio
import contextlib
import itertools
import json
import os
import shutil
import signal
from collections.abc import Mapping
from typing import Any

from msgspec import to_builtins

from console.experiments.run_state import RunInterruptedError
from console.model.experiment import HypothesisState, ProbeResult, Runtime, Sample
from console.util.child_input import write_input
from console.util.own_process import build_own_command, build_own_environment
from console.util.safe_output import clean_line
from console.util.secrets import register_secret
from console.util.virtual_time import stop_virtual_time

DEADLINE_S = 30.0
START_TIMEOUT_S = 60.0  # Time to import chaoslib and the modules that the file references.
KILL_TIMEOUT_S = 2.0  # A process blocked on a dead mount can survive SIGKILL.
MAX_STDERR_BYTES_PER_S = 10_000_000
CHILD_MODULE = f"{__package__}.chaoslib_child"
_MAX_ANSWER_BYTES = 1 << 26
_STDERR_CHUNK_BYTES = 1 << 16
_MAX_ACTIVITY_TIMEOUT_S = 600
_TIMEOUT_GRACE_S = 5  # chaoslib enforces an activity's own timeout, so give it time to report that first.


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
        self._request_ids = itertools.count()
        self._last_error_line = ""
        self._open_lock = asyncio.Lock()
        self._is_open = False

    async def list_complaints(self) -> list[tuple[str, str]]:
        """Return chaoslib's validation errors as (field path, message) pairs. Raises RuntimeError on failure."""
        reply = await self._request(
            START_TIMEOUT_S, op="check", experiment=self._experiment, variables=dict(self._runtime.variables)
        )
        return [(clean_line(path, 200), _format_line(message)) for path, message in reply["complaints"]]

    async def open(self) -> tuple[str, ...]:
        """Load the configuration, secrets and controls, and register the secrets for redaction.

        Returns the configuration keys that could not be loaded. Raises RuntimeError on failure.
        """
        async with self._open_lock:
            if self._is_open and self._alive:
                return ()
            reply = await self._request(
                START_TIMEOUT_S + DEADLINE_S,
                op="open",
                experiment=self._experiment,
                variables=dict(self._runtime.variables),
                dry=self._runtime.dry,
            )
            register_secret(*reply["secrets"])
            self._is_open = True
            return tuple(clean_line(key, 120) for key in reply["lost"])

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
        results = []
        for index, probe in enumerate(probes):
            run = runs[index] if index < len(runs) else None  # chaoslib stops at the first probe that fails.
            results.append(_build_result(probe, run))
        return HypothesisState(bool(state.get("steady_state_met")), tuple(results))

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

    async def _request(self, seconds: float, **fields: Any) -> Mapping[str, Any]:
        with stop_virtual_time(seconds + _TIMEOUT_GRACE_S):
            return await self._exchange(seconds, fields)

    async def _exchange(self, seconds: float, fields: Mapping[str, Any]) -> Mapping[str, Any]:
        process = await self._ensure_started()
        request_id = next(self._request_ids)
        pending_reply = asyncio.get_running_loop().create_future()
        self._pending_requests[request_id] = pending_reply
        assert process.stdin is not None, "it was started with a pipe"
        try:
            write_input(process.stdin, json.dumps({"id": request_id, **fields}, default=str).encode() + b"\n")
            async with asyncio.timeout(seconds + _TIMEOUT_GRACE_S):
                with contextlib.suppress(ConnectionError):  # `_read_responses` reports the process exit.
                    await process.stdin.drain()
                reply: Mapping[str, Any] = await pending_reply
        except TimeoutError as error:
            await self._end_process("the process was killed because another activity did not finish")
            raise RuntimeError(f"timed out after {seconds:g}s") from error
        finally:
            self._pending_requests.pop(request_id, None)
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
        while chunk := await process.stderr.read(_STDERR_CHUNK_BYTES):
            last_line = chunk.decode(errors="replace").strip().rpartition("\n")[2]
            self._last_error_line = last_line or self._last_error_line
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
        with contextlib.suppress(TimeoutError), stop_virtual_time(KILL_TIMEOUT_S):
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
    async with contextlib.aclosing(_ClosingToolkit(ToolkitProcess(experiment))) as closing:
        return await closing.toolkit.perform_activity(activity)


async def evaluate_hypothesis(experiment: Mapping[str, Any], sample: Sample) -> HypothesisState | None:
    """Evaluate the hypothesis in a temporary subprocess. See `ToolkitProcess.evaluate_hypothesis`."""
    async with contextlib.aclosing(_ClosingToolkit(ToolkitProcess(experiment))) as closing:
        return await closing.toolkit.evaluate_hypothesis(sample)


async def list_complaints(experiment: Mapping[str, Any], runtime: Runtime | None = None) -> list[tuple[str, str]]:
    """Validate an experiment in a temporary subprocess. See `ToolkitProcess.list_complaints`."""
    async with contextlib.aclosing(_ClosingToolkit(ToolkitProcess(experiment, runtime))) as closing:
        return await closing.toolkit.list_complaints()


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
    provider_timeout = provider.get("timeout") if isinstance(provider, Mapping) else None
    for timeout in (provider_timeout, activity.get("timeout")):
        if isinstance(timeout, bool) or not isinstance(timeout, (int, float)):
            continue
        if 0 < timeout <= _MAX_ACTIVITY_TIMEOUT_S:
            return float(timeout)
    return DEADLINE_S


def _sum_pauses(activity: Mapping[str, Any]) -> float:
    """Return a probe's total pause time in seconds. An unresolved variable counts as `DEADLINE_S`."""
    pauses = activity.get("pauses")
    if not isinstance(pauses, Mapping):
        return 0
    total_s = 0.0
    for pause in pauses.values():
        total_s += float(pause) if isinstance(pause, (int, float)) else DEADLINE_S
    return total_s


def _refuse_missing_command(provider: Any) -> None:
    """Raise RuntimeError if the command does not exist. chaoslib would try to run a command named `None`."""
    if not isinstance(provider, Mapping) or provider.get("type") != "process":
        return
    path = provider.get("path")
    if not isinstance(path, str) or "${" in path:  # Variables are substituted later, in the subprocess.
        return
    if shutil.which(os.path.expanduser(path)) is None:
        raise RuntimeError(f"{_format_line(path)}: command not found")


def _refuse_errors(activity: Mapping[str, Any], output: Any) -> None:
    """Raise RuntimeError if an action returned a nonzero exit code or an HTTP error. chaoslib ignores both."""
    if activity.get("type") != "action" or not isinstance(output, Mapping):
        return
    status = output.get("status")
    is_process = "stderr" in output
    if is_process and status:
        raise RuntimeError(f"exit code {status}: {_format_line(output['stderr'])}")
    if not is_process and isinstance(status, int) and status >= 400:
        raise RuntimeError(f"HTTP {status}")


def _format_line(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, Mapping) and "status" in value:  # The output of a process or HTTP request.
        value = value.get("stdout") or f"status {value['status']}"
    return clean_line(" ".join(str(value).split()), 300)
