"""The current host and time, and what they mean for an injection that another boot or host has journaled.

Hosts can share a data directory, as with a home on NFS. Each injection and lease names its host, by host name and
machine ID, and each host runs its own watchdog. Another host's PIDs and boot clock cannot be read, so its leases and
faults are timed by the wall clock.
"""

import time

from msgspec import Struct

from console.model.fault import Injection
from console.util.host_identity import read_boot_clock, read_boot_id, read_host_id


class Moment(Struct, frozen=True):
    host: str
    boot: str
    boot_s: float
    wall: float

    def is_elsewhere(self, injection: Injection) -> bool:
        """Return whether it was injected on another host that shares the data directory."""
        return injection.boot != self.boot and injection.console_host not in ("", self.host)

    def has_rebooted(self, injection: Injection) -> bool:
        return injection.boot != self.boot and not self.is_elsewhere(injection)

    def read_clock(self, injection: Injection) -> float:
        """Return the boot clock of the injection's host. Another host's is derived from the wall clock."""
        if self.is_elsewhere(injection):
            return injection.expires_boot + self.wall - injection.expires_wall
        return self.boot_s

    def get_overdue_seconds(self, injection: Injection) -> float:
        """Return the time since the injection's expiry, which is negative before it."""
        if self.has_rebooted(injection):
            return self.wall - injection.expires_wall
        return self.read_clock(injection) - injection.expires_boot

    def get_pending_seconds(self, injection: Injection) -> float:
        """Return for how long an unanswered inject call may still take effect, or 0 after a reboot."""
        if not (injection.state.live and injection.pending_until_boot) or self.has_rebooted(injection):
            return 0.0
        return max(0.0, injection.pending_until_boot - self.read_clock(injection))


def read_moment() -> Moment:
    return Moment(read_host_id(), read_boot_id(), read_boot_clock(), time.time())
