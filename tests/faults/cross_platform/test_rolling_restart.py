"""Test the order and the waits of a rolling restart, on a mock clock.

A rolling restart evicts a store's leaders, checks that the restart is still safe, restarts it and awaits its recovery.

`injector` injects and reverts faults without a session.
"""

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from console.faults.cross_platform import process
from console.faults.kind import NoEffectError
from console.faults.pd import leader_handover
from console.model.fault import InjectionRequest
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.tikv.pd_client import PdResponse
from console.util.structs import replace
from tests.faults.fixtures import Injector, read_monitored_cluster

LEADERS = 20_000  # enough for the longest eviction timeout, 400s
STORE_ID = 1  # tikv1, the restarted store
PEER_ID = 2


async def restart_store(
    patch: pytest.MonkeyPatch,
    count_leaders: Callable[[float], float],
    stop_s: float,
    evicted: list[int],
    peer_state: str = "Up",
    failed_reads: int = 0,
) -> str:
    """Restart a store whose leader count is a function of time, and return the reported effect.

    Each poll takes 10s. The shutdown takes `stop_s`, with a grace period of 90s. In the safety check, PD is evicting
    the stores in `evicted`, fails `failed_reads` store list requests, and then reports another store as `peer_state`.
    """
    clock = SimpleNamespace(now=0.0)

    async def find_store(_: str) -> dict[str, float]:
        clock.now += 10
        return {"leaders": count_leaders(clock.now)}

    async def restart(*_: object) -> None:
        clock.now += stop_s

    for module in (process, leader_handover):
        patch.setattr(module, "read_loop_time", lambda: clock.now)
        patch.setattr(module, "POLL_S", 0)
    patch.setattr(leader_handover.pd_admin, "request_pd", AsyncMock())
    patch.setattr(leader_handover, "list_evicted_stores", AsyncMock(return_value=evicted))
    patch.setattr(process, "check_running", AsyncMock(return_value=[]))
    patch.setattr(process.Restart, "send_signal", restart)
    patch.setattr(process.Restart, "check_effect", AsyncMock(return_value="restarted"))

    # A failed read is an empty list.
    patch.setattr(leader_handover.pd_admin, "RETRY_DELAY_S", 0)
    unreadable = [[]] * failed_reads
    list_stores = AsyncMock(
        side_effect=[[{"id": PEER_ID, "state": "Up"}], *unreadable, [{"id": PEER_ID, "state": peer_state}]]
    )
    lab = SimpleNamespace(pd_queries=SimpleNamespace(find_store=find_store, list_stores=list_stores))

    undo = {
        "service": "tikv1",
        "container": "c",
        "params": {"grace": 90},
        "leaders": LEADERS,
        "client_rate": 0,
        "handover": {"store": STORE_ID},
    }
    kind = process.RollingRestart(FAULTS["rolling-restart"], "docker")
    await kind.apply(lab, undo)
    return await kind.check_effect(lab, undo)


def drain_then_refill(now: float) -> float:
    """Return a leader count that falls to zero at 300s, then rises again."""
    return abs(now - 300)


async def test_slow_leader_moves_do_not_fail_the_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    effect = await restart_store(monkeypatch, drain_then_refill, stop_s=45, evicted=[STORE_ID])
    assert effect == "restarted; it has recovered"


async def test_unfinished_eviction_and_forced_kill_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    effect = await restart_store(monkeypatch, lambda _: LEADERS, stop_s=91, evicted=[STORE_ID])
    assert "still a leader after 400s; it exceeded the 90s grace period and was probably killed" in effect


async def test_store_is_not_restarted_after_an_external_revert(monkeypatch: pytest.MonkeyPatch) -> None:
    """PD no longer evicts the store, which means that someone else has reverted the fault."""
    with pytest.raises(PlatformError, match="tikv1 was not restarted"):
        await restart_store(monkeypatch, lambda _: LEADERS, stop_s=1, evicted=[])


async def test_store_is_not_restarted_after_another_one_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(PlatformError, match="a store went down"):
        await restart_store(monkeypatch, lambda _: 0, stop_s=1, evicted=[STORE_ID], peer_state="Disconnected")


async def test_unreadable_store_list_is_not_a_store_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    effect = await restart_store(monkeypatch, drain_then_refill, stop_s=1, evicted=[STORE_ID], failed_reads=2)
    assert "restarted" in effect


async def test_store_list_that_stays_unreadable_fails_the_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    pd_admin = leader_handover.pd_admin
    monkeypatch.setattr(pd_admin, "retry_transient", partial(pd_admin.retry_transient, timeout_s=0))
    with pytest.raises(PlatformError, match="failed to read the store list"):
        await restart_store(monkeypatch, lambda _: 0, stop_s=1, evicted=[STORE_ID], failed_reads=100)


@pytest.mark.parametrize(("leader", "order"), [("pd0", "pd1 pd2 pd0 tikv0"), ("pd2", "pd0 pd1 pd2 tikv0")])
async def test_pd_leader_restarts_after_its_followers(injector: Injector, leader: str, order: str) -> None:
    cluster, now = read_monitored_cluster()
    request = InjectionRequest("rolling-restart", "tikv0,pd0,pd1,pd2")
    preview = await injector.actor.preview(request, lambda: (replace(cluster, leader=leader), now))
    assert [target.service for target in preview.targets] == order.split()


async def wait_for_member(patch: pytest.MonkeyPatch, statuses: list[int]) -> int:
    """Wait for a PD member that responds to pings, and return the number of readiness requests. Each takes 10s."""
    request = AsyncMock(side_effect=[PdResponse("pd1", status) for status in statuses])
    patch.setattr(process, "read_loop_time", lambda: 10.0 * request.await_count)
    patch.setattr(process, "POLL_S", 0)
    patch.setattr(process, "check_running", AsyncMock(return_value=[]))
    patch.setattr(process, "require_instance", AsyncMock())
    patch.setattr(process.Restart, "check_effect", AsyncMock(return_value="restarted"))
    lab = Mock(pd=Mock(request_member=request))
    undo = {"service": "pd1", "role": "pd", "container": "c", "leaders": 0, "client_rate": 0}
    await process.RollingRestart(FAULTS["rolling-restart"], "docker").check_effect(lab, undo)
    return request.await_count


@pytest.mark.parametrize("statuses", [[500, 0, 500, 200], [404]], ids=["loading regions", "before PD 8.5.2"])
async def test_restart_waits_until_pd_is_ready(monkeypatch: pytest.MonkeyPatch, statuses: list[int]) -> None:
    assert await wait_for_member(monkeypatch, statuses) == len(statuses)


async def test_pd_that_never_becomes_ready_fails_the_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(NoEffectError, match="pd1 has not recovered within 120s: it is not ready"):
        await wait_for_member(monkeypatch, [500] * 20)
