"""A user's shell command and its undo, which a demo script injects like a fault."""

from collections.abc import Mapping
from typing import Final

from console.model.sql.sql_causes import SqlCause

COMMAND: Final = "command"  # its fault type, which is not in the catalog
SIMULATED_OUTAGES = (SqlCause.READ_ONLY.value, SqlCause.THROTTLING.value)


class UserCommand:
    """Two shell commands that the user has confirmed, with the directory and environment to run them in.

    This is deliberately not a struct or dataclass. No decoder can then build one from external data, and no encoder or
    `repr` can write out its passwords.

    Args:
        simulated_outage: What the built-in simulator does instead, one of `SIMULATED_OUTAGES`.
    """

    def __init__(
        self, run: str, undo: str, *, directory: str, environment: Mapping[str, str], simulated_outage: str = ""
    ) -> None:
        self.run = run
        self.undo = undo
        self.directory = directory
        self.environment = dict(environment)
        self.simulated_outage = simulated_outage
