"""The limit of open files of this process: a usual shell allows 1,024, and each store of a cluster needs some."""

from __future__ import annotations

import contextlib
import resource

FILES_PER_STORE = 4


def allow_files_for(stores: int) -> None:
    """Raise the limit to what so many stores need, as far as the system allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = FILES_PER_STORE * stores
    if 0 <= soft < needed:
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(needed, hard) if hard >= 0 else needed, hard))
