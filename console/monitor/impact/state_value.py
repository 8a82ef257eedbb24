"""The `state` field of `status --json`.

Scripts compare these values, so they never change. They are defined separately from the display text.
"""

from enum import StrEnum

from console.model.component import Role

_NOUNS_BY_ROLE = {
    Role.PD: ("PD member", "PD members"),
    Role.STORE: ("store", "stores"),
    Role.TIDB: ("SQL server", "SQL servers"),
    Role.TIFLASH: ("TiFlash", "TiFlash servers"),
    Role.TICDC: ("TiCDC", "TiCDC servers"),
    Role.TIPROXY: ("SQL proxy", "SQL proxies"),
}


class StateValue(StrEnum):
    """A cluster state, or the template of one."""

    HEALTHY = "healthy"
    RECOVERING = "recovering"
    DEGRADED = "degraded"
    UNKNOWN = "state unknown"
    VIOLATED = "data violated"
    MAJORITY_LOST = "majority lost"
    SERVERS_LOST = "{servers} lost"
    SERVERS_IMPAIRED = "{servers} impaired"
    SERVERS_SUSPECT = "{servers} suspect"
    STALLED = "{subject} stalled for {duration}"
    SLOWED = "{subject} slowed"
    HIGH_LATENCY = "{subject} wait longer"
    FAILING = "{subject} get errors"
    NO_TRAFFIC = "no client traffic"
    TRANSACTIONS_BLOCKED = "no transaction can begin for {duration}"
    APP_ENDED = "the application has ended with {end}"
    APP_STALLED = "the application is stalled for {duration}"
    APP_FAILING = "the application fails in part"

    def fill_servers(self, role: Role, count: int) -> str:
        singular, plural = _NOUNS_BY_ROLE.get(role, (role.value, role.value))
        return self.format(servers=f"a {singular}" if count == 1 else f"{count} {plural}")

    def fill_impact(self, seconds: float = 0.0, *, is_by_reads: bool = False) -> str:
        """Return the value for a client impact that has lasted `seconds`."""
        return self.format(subject="reads" if is_by_reads else "clients", duration=_format_duration(seconds))


def _format_duration(seconds: float) -> str:
    """Return a duration with a space before its unit, which is part of the released JSON value."""
    if seconds < 120:
        return f"{max(1, round(seconds))} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.0f} h"
