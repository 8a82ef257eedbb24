"""Creates the harness for commands that run faults."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from console.model.exit_codes import ExitCode
from console.model.injections.refusal_code import RefusalCode

from .common import CommandError

if TYPE_CHECKING:
    from console.experiments.runs.harness import RunHarness
    from console.session.live import Session


def require_harness(session: Session, home: Path) -> RunHarness:
    """Return the harness for a session. Raises CommandError if the session is read-only."""
    from console.experiments.runs.harness import RunHarness

    if reason := session.read_only_reason:
        raise CommandError(f"{RefusalCode.READ_ONLY}: {reason}", ExitCode.REFUSED)
    return RunHarness(session, home)
