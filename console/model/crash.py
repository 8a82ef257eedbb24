"""Data types for server crashes and shutdowns, derived from logs and exit codes."""

from collections.abc import Mapping

from msgspec import Struct

from .labeled_enum import LabeledEnum

CRASH_LOG_KIND = "last-words"  # observation kind
SIGNAL_BASE = 128  # shells and container runtimes report a fatal signal as 128 + its number
# Signals that indicate a program crash, by exit code.
CRASH_SIGNALS: Mapping[float | None, str] = frozendict(
    {132: "SIGILL", 133: "SIGTRAP", 134: "SIGABRT", 135: "SIGBUS", 136: "SIGFPE", 139: "SIGSEGV", 159: "SIGSYS"}
)


class EndReason(LabeledEnum):
    """How a process without an exit code ended, according to its log or platform. Recordings store the value."""

    SILENT = "ended without a shutdown", "exited abruptly"
    SHUT_DOWN = "shut down"
    EXITED = "exited"
    REMOVED = "was removed"


class CrashLog(Struct, frozen=True):
    """The crash message from a server's log. All fields are untrusted text."""

    message: str
    place: str = ""  # source location, such as `raft.rs:701`
    excerpt: tuple[str, ...] = ()  # the crash lines, with a few lines of preceding context

    @property
    def summary(self) -> str:
        """The message with its source location."""
        return f"{self.message} ({self.place})" if self.place else self.message


class Shutdown(Struct, frozen=True):
    """A log line showing that a server received a shutdown signal."""

    logged_s: float | None = None  # Unix time; None if the log has no timestamps


LoggedEnd = CrashLog | Shutdown


class Crash(Struct, frozen=True):
    """An unexpected server exit, with its crash log."""

    component: str
    t: float  # exit time on the session clock
    log: CrashLog

    @property
    def summary(self) -> str:
        """A one-line description of the crash."""
        return f"{self.component} crashed: {self.log.summary}"

    def to_data(self, zero: float = 0.0) -> dict[str, object]:
        """Return a JSON-serializable dict, with the time relative to `zero`."""
        return {
            "component": self.component,
            "t": round(self.t - zero, 1),
            "message": self.log.message,
            "place": self.log.place,
            "excerpt": list(self.log.excerpt),
        }
