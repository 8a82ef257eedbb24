"""The ends of servers: what their output and their exit codes say of a crash."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from msgspec import Struct

from .labeled_enum import LabeledEnum

CRASH_LOG_KIND = "last-words"  # of the observation
SIGNAL_BASE = 128  # a shell and a container runtime add it to the number of the signal that has ended a process
# The signals by which Linux ends a faulty program, by their exit codes.
CRASH_SIGNALS: Mapping[float | None, str] = MappingProxyType(
    {132: "SIGILL", 133: "SIGTRAP", 134: "SIGABRT", 135: "SIGBUS", 136: "SIGFPE", 139: "SIGSEGV", 159: "SIGSYS"}
)


class EndReason(LabeledEnum):
    """How a process without an exit code ended, according to its log. Flight records store the value."""

    SILENT = "ended without a shutdown", "exited abruptly"
    SHUT_DOWN = "shut down"


class CrashLog(Struct, frozen=True):
    """The reason that a server gave for its own end. All of it is outside text."""

    message: str
    place: str = ""  # in its source code: `raft.rs:701`
    excerpt: tuple[str, ...] = ()  # the lines of its output that say so, and a few before them

    @property
    def summary(self) -> str:
        """The message with its place."""
        return f"{self.message} ({self.place})" if self.place else self.message


class Shutdown(Struct, frozen=True):
    """The line in which a server says that a signal has asked it to end."""

    logged_s: float | None = None  # in Unix seconds; None in a log without times


LoggedEnd = CrashLog | Shutdown


class Crash(Struct, frozen=True):
    """The end of a server that was not ordered, with what is known of its reason."""

    component: str
    t: float  # of the end, on the session's clock
    log: CrashLog

    @property
    def summary(self) -> str:
        """The crash in one line."""
        return f"{self.component} crashed: {self.log.summary}"

    def to_data(self, zero: float = 0.0) -> dict[str, object]:
        """Return the crash for JSON, with its time counted from `zero`."""
        return {
            "component": self.component,
            "t": round(self.t - zero, 1),
            "message": self.log.message,
            "place": self.log.place,
            "excerpt": list(self.log.excerpt),
        }
