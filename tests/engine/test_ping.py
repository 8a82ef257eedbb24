"""Test diagnosing network faults on a real engine whose container addresses are out of reach, as in Docker Desktop."""

from functools import partial
from unittest import mock

import pytest

from console.model.fault import InjectionRequest
from console.monitor.observe.direct_probe import DirectProbe
from tests.faults.environment import DEADLINE_S
from tests.faults.fixtures import Sessions

from .docker_environment import DockerEnv

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
BASELINE_S = 8.0


async def test_pings_diagnose_latency_and_loss_and_leave_nothing_behind(lab_env: DockerEnv, sessions: Sessions) -> None:
    if reason := lab_env.cannot.get("latency") or lab_env.cannot.get("loss"):
        pytest.skip(reason)
    with mock.patch.object(DirectProbe, "request_directly", mock.AsyncMock()):
        session = await sessions()

        def has_baseline() -> bool:
            path = session.view().cluster.paths.get("tikv1")
            return path is not None and path.at - path.since > BASELINE_S

        def is_diagnosed(fault: str, target: str) -> bool:
            return any((each.fault, each.component) == (fault, target) for each in session.view().verdicts.values())

        assert await session.wait_until(has_baseline, DEADLINE_S)
        for fault, target in (("latency", "tikv1"), ("loss", "pd0")):  # pd0 is also an origin of the pings
            await session.operations.inject(InjectionRequest(fault, target))
            is_named = await session.wait_until(partial(is_diagnosed, fault, target), DEADLINE_S)
            assert is_named, session.view().verdicts
            await session.operations.revert_all("test", disarm=False)
        await session.close("the test is over")

    assert not lab_env.run_docker_now("ps", "-aq", "--filter", "label=chaos-console.injection=ping")
