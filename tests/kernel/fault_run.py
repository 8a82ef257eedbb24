"""Runs one fault in the guest, measures it, and ends it in one of several ways."""

from collections.abc import Awaitable, Callable
from typing import Any

from console.model.fault_types import FAULTS
from tests.faults.journal_file import kill_watchdog, map_states, read_revert_reason

from .deployment import Deployment, find_database, run_console, wait_until
from .effects import EFFECTS

KERNEL_KINDS = [str(kind) for kind, fault in FAULTS.items() if fault.family in ("network", "resource")]
EXPIRY_S = 45  # long enough to inject and measure a fault under emulation


class FaultRun:
    """Each `end_by_` method requires a healthy measurement, a faulty one, and then a healthy one again."""

    def __init__(self, cluster: Deployment, kind: str) -> None:
        self._cluster = cluster
        self._kind = kind
        self._effect = EFFECTS[kind]
        self._values: list[Any] = []

    def describe_values(self) -> str:
        """Return the measurements so far."""
        return f"{self._effect.label}: {' -> '.join(map(str, self._values))}"

    async def end_by_revert(self) -> None:
        await self._inject()
        await self._revert()
        await self._measure(self._effect.is_healthy)

    async def end_by_revert_after_reload(self) -> None:
        """On a reload, as during a package upgrade, systemd rewrites the cgroup files of its units."""
        await self._inject()
        await self._cluster.guest.run("systemctl daemon-reload")
        await self._measure(self._effect.is_faulty)
        await self._revert()
        await self._measure(self._effect.is_healthy)

    async def end_by_reload(self) -> None:
        """systemd restores the unit's own limit, and the console must stop reporting the fault as active."""

        async def is_closed() -> bool:
            return list(map_states(find_database()).values()) == ["reverted"]

        await self._inject()
        await self._cluster.guest.run("systemctl daemon-reload")
        await wait_until(is_closed)
        assert "daemon-reload" in read_revert_reason(find_database(), *map_states(find_database()))
        await self._measure(self._effect.is_healthy)

    async def end_by_expiry_after_crash(self) -> None:
        """No console process survives, so only the guest can end the fault."""

        async def has_expired() -> bool:
            return not await self._cluster.has_timer()

        await self._inject(EXPIRY_S)
        assert kill_watchdog(find_database())
        assert await self._cluster.has_timer()
        await wait_until(has_expired)
        await self._cluster.wait_until_up()
        await self._measure(self._effect.is_healthy)
        assert list(map_states(find_database()).values()) == ["verified"]
        await self._revert()

    async def end_by_reboot(self) -> None:
        await self._inject()
        await self._cluster.reboot()
        await self._revert()
        await self._cluster.wait_until_up()
        await self._measure(self._effect.is_healthy)

    async def _inject(self, seconds: int = 600) -> None:
        await self._measure(self._effect.is_healthy)
        assert (await self._cluster.request_fault(self._kind, self._effect.params, seconds)).code == 0
        await self._measure(self._effect.is_faulty)

    async def _revert(self) -> None:
        (injection,) = map_states(find_database())
        result = await run_console("revert", injection)
        assert map_states(find_database())[injection] in ("reverted", "gone-with-target")
        assert result.code == 0

    async def _measure(self, is_expected: Callable[[Any], bool]) -> None:
        self._values.append(await self._effect.measure(self._cluster))
        assert is_expected(self._values[-1]), self.describe_values()


async def check_defaults_are_restored(cluster: Deployment, run_fault: Callable[[], Awaitable[None]]) -> None:
    """Like `check_state_is_restored`, for a target without settings of its own."""
    before = await cluster.capture()
    await run_fault()
    assert await cluster.capture() == before


async def check_refusal(cluster: Deployment, kind: str, reason: str) -> None:
    """Check that `inject` refuses a fault with this reason, and journals nothing."""
    result = await cluster.request_fault(kind, {})
    assert result.code != 0
    assert reason in " ".join((result.out + result.err).split())
    assert not map_states(find_database())
