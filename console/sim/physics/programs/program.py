"""The ways in which a program ends."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct


class Result(Struct, frozen=True):
    """The end of a program."""

    code: int = 0
    out: str = ""
    err: str = ""
    duration_s: float | None = 0.01  # how long it runs; None: until it is killed
    on_finish: Callable[[], str] | None = None  # called at its natural end, returns its last output
    # Called on SIGTERM or SIGINT, after which it exits with 0 (without it such signals are ignored, as PID 1 ignores
    # them).
    on_signal: Callable[[], None] | None = None
    on_exit: Callable[[], None] | None = None  # called whenever its process has ended


class NoSuchProgramError(LookupError):
    """The image does not have this file."""
