"""Resolves the endpoint that SQL clients use to connect to a cluster."""

from console.faults.lab import Lab
from console.settings import SqlSettings


async def find_sql_address(lab: Lab | None, settings: SqlSettings) -> str:
    """Return `host:port` from `--sql` or the config file, else a scratch lab's own endpoint, else an empty string.

    Raises PlatformError.
    """
    if settings.address or lab is None:
        return settings.address
    scratch = await lab.find_scratch()
    return "" if scratch is None else scratch.sql_endpoint
