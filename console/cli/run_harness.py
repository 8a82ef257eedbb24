"""Creates the harness for commands that run faults."""

from pathlib import Path

from console.model.exit_codes import ExitCode
from console.model.injections.refusal_code import RefusalCode
lazy from console.experiments.runs.harness import RunHarness
lazy from console.session.live import Session

from .common import CommandError


def require_harness(session: Session, home: Path) -> RunHarness:
    """Return the harness for a session. Raises CommandError if the session is read-only."""
    if reason := session.read_only_reason:
        raise CommandError(f"{RefusalCode.READ_ONLY}: {reason}", ExitCode.REFUSED)
    return RunHarness(session, home)
