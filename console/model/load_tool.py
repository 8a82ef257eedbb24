"""The state of the user's load tool (`--load`). Its throughput is in `Cluster.workload`."""

from enum import StrEnum

from msgspec import Struct

from .sql.error_codes import ErrorCodes

STATE_KIND = "state"  # observation kind


class ToolPhase(StrEnum):
    """The phases of a load tool. The values appear in recordings."""

    STARTING = "starting"  # until its first throughput report
    RUNNING = "running"
    RESTARTING = "restarting"  # from a failure until the first report of a new process
    FINISHED = "finished"
    STOPPED = "stopped"
    FAILED = "failed"  # it never reported, so a restart would not help


class ToolFailure(Struct, frozen=True):
    summary: str  # such as `sysbench exited with signal SIGSEGV`
    output: tuple[str, ...] = ()  # its last lines, without secrets
    cause: str = ""  # the output line that best explains the failure
    is_finished: bool = False  # it exited normally, for example at its time limit
    exit_code: int | None = None

    def describe(self) -> str:
        """Return the summary and the cause in one line."""
        return f"{self.summary}; last output: {self.cause}" if self.cause else self.summary


class ToolDowntime(Struct, frozen=True):
    """A period without load because the tool failed, including any failed restarts."""

    began: float
    failure: ToolFailure  # the first failure
    ended: float | None = None  # when the tool reported again, or was stopped
    error_codes: ErrorCodes = ()  # printed since its last report


class ToolReport(Struct, frozen=True):
    """The observation that the supervisor emits on each state change."""

    name: str
    phase: ToolPhase
    failure: ToolFailure | None = None


class LoadToolState(ToolReport, frozen=True):
    """The latest report, plus the downtime history."""

    downtimes: tuple[ToolDowntime, ...] = ()  # oldest first

    @property
    def is_on(self) -> bool:
        """Whether the tool is running or starting."""
        return self.phase in (ToolPhase.STARTING, ToolPhase.RUNNING, ToolPhase.RESTARTING)

    @property
    def is_down(self) -> bool:
        """Whether the tool has failed and has not reported since."""
        return self.phase is ToolPhase.RESTARTING
