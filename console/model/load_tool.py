"""The state of the user's load tool (`--load`). Its throughput is in `Cluster.workload`."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from .error_codes import ErrorCodes

STATE_KIND = "state"  # of the observation


class ToolPhase(StrEnum):
    """The phases of a load tool. The values appear in recordings."""

    STARTING = "starting"  # until its first throughput report
    RUNNING = "running"
    RESTARTING = "restarting"  # from a failure until the first report of a new process
    FINISHED = "finished"
    STOPPED = "stopped"
    FAILED = "failed"  # it never reported, so a restart would not help


class ToolFailure(Struct, frozen=True):
    """Why a process of the tool ended."""

    summary: str  # such as `sysbench exited with signal SIGSEGV`
    output: tuple[str, ...] = ()  # its last lines, without secrets
    cause: str = ""  # the one of them that best explains the failure

    def describe(self) -> str:
        """Return the summary and the cause in one line."""
        return f"{self.summary}; last output: {self.cause}" if self.cause else self.summary


class ToolDowntime(Struct, frozen=True):
    """A time without load, because the tool had failed. It includes all unsuccessful restarts."""

    began: float
    failure: ToolFailure  # the first one
    ended: float | None = None  # when the tool reported again, or was stopped
    error_codes: ErrorCodes = ()  # printed since its last report


class ToolReport(Struct, frozen=True):
    """The observation that the supervisor emits at each change."""

    name: str
    phase: ToolPhase
    failure: ToolFailure | None = None


class LoadToolState(ToolReport, frozen=True):
    """The latest report, with the history that the fold keeps."""

    downtimes: tuple[ToolDowntime, ...] = ()  # oldest first

    @property
    def is_on(self) -> bool:
        """Whether it is running, or about to."""
        return self.phase in (ToolPhase.STARTING, ToolPhase.RUNNING, ToolPhase.RESTARTING)

    @property
    def is_down(self) -> bool:
        """Whether it has failed and not reported since."""
        return self.phase is ToolPhase.RESTARTING
