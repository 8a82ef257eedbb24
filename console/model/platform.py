"""The error of a platform: whatever runs the cluster's containers."""

from __future__ import annotations


class PlatformError(Exception):
    """The platform refused, failed or did not answer.

    `status`: the HTTP code of its answer, or None if the error is not from the platform. `away`: there was no answer
    at all, and a later call may succeed.
    """

    def __init__(self, message: str, status: int | None = None, *, away: bool = False) -> None:
        super().__init__(message)
        self.status = status
        self.away = away

    @property
    def missing(self) -> bool:
        """Return whether the platform reports that the object does not exist."""
        return self.status == 404
