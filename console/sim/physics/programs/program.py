"""The result and error types of simulated programs."""

from collections.abc import Callable

from msgspec import Struct


class Result(Struct, frozen=True):
    """A program's exit code, output, run time and lifecycle callbacks."""

    code: int = 0
    out: str = ""
    err: str = ""
    duration_s: float | None = 0.01  # None means that it runs until killed
    on_finish: Callable[[], str] | None = None  # called on normal completion; returns the final output
    # Called on SIGTERM or SIGINT, after which the program exits with 0. If unset, these signals are ignored.
    on_signal: Callable[[], None] | None = None
    on_exit: Callable[[], None] | None = None  # called when the process exits for any reason


class NoSuchProgramError(LookupError):
    """The executable does not exist in the image."""
