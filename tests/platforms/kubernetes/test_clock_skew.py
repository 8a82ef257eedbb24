"""Test that clock skew is verified from pod responses and causes no false store failures.

`server` is the simulator, and `server.call` runs a function in its thread.
"""

import pytest

from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.vocabulary import Symptom
from console.session.live import Session
from console.sim.server import SimServer

from .conftest import TIMEOUT_S

pytestmark = pytest.mark.thorough


async def inject_skew(session: Session, target: str, offset: float) -> str:
    injections = await session.operations.inject(InjectionRequest("clock-skew", target, {"offset": offset}))
    assert not isinstance(injections, Refusal), injections
    return injections[0].id


def read_offset(server: SimServer, name: str) -> float:
    return server.call(lambda world: world.find_container(name).clock_offset)


@pytest.mark.parametrize(
    ("target", "offset", "expected"),
    [
        ("tikv1", -600, "is restored"),
        # TiKV's Date header never decreases, so it freezes when the revert sets the clock back.
        ("tikv1", 300, "moved back again: its Date header stopped advancing"),
        ("pd0", 30, "is restored"),
        ("pd0", -600, "is restored"),
    ],
)
async def test_clock_skew_is_injected_and_reverted(
    session: Session, server: SimServer, target: str, offset: float, expected: str
) -> None:
    injection = await inject_skew(session, target, offset)
    assert read_offset(server, target) == offset

    result = await session.operations.revert(injection)
    assert result.outcome is Outcome.COMPLETE, result
    assert f"{target}'s clock {expected}" in result.verified
    assert read_offset(server, target) == 0


async def test_remaining_skew_is_reported_with_its_remedy(session: Session, server: SimServer) -> None:
    """A restarted chaos-daemon reverts nothing, although Chaos Mesh reports recovery."""
    injection = await inject_skew(session, "tikv1", offset=-600)

    def drop_recovery_state(world: object) -> None:
        assert server.kube is not None
        for recoveries in server.kube.chaos.recoveries.values():
            recoveries.clear()

    server.call(drop_recovery_state)
    result = await session.operations.revert(injection)
    assert result.outcome is not Outcome.COMPLETE
    assert "the clock of tikv1 is still" in result.detail
    assert "delete pod tikv1" in result.detail

    # Otherwise, closing the session would wait for the same timeout again.
    server.call(lambda world: setattr(world.find_container("tikv1"), "clock_offset", 0.0))


async def test_pd_leader_clock_skew_causes_no_false_store_failure(session: Session) -> None:
    """PD sees every heartbeat as overdue until the next ones arrive, within 10s."""
    assert await session.wait_until(lambda: session.view().cluster.leader is not None, TIMEOUT_S)
    assert await session.wait_until(lambda: session.now() > 25, TIMEOUT_S)  # heartbeats of all stores are known

    await inject_skew(session, "pd-leader", offset=600)
    began = session.now()
    assert await session.wait_until(lambda: session.now() > began + 5, TIMEOUT_S)
    found = {finding.symptom for incident in session.view().incidents for finding in incident.findings}
    assert found <= {Symptom.SLOW}  # on a busy machine every process may answer late


async def test_a_skew_that_cannot_be_read_back_is_refused(session: Session) -> None:
    """A skew is verified through HTTP Date headers, whose 1s resolution is too coarse for a small offset."""
    refused = await session.operations.inject(InjectionRequest("clock-skew", "tikv1", {"offset": 2}))
    assert isinstance(refused, Refusal)
    assert "under 5s" in refused.reason
