"""Test that the hottest store is selected by PD's request counts.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.
"""

import pytest

from console.model.platform import PlatformError
from console.platforms.docker.lab import DockerLab
from console.tikv.pd_client import PdResponse
from console.tikv.pd_responses import reduce_flow

from .environment import STORES, SimEnv
from .fixtures import Injector


@pytest.mark.thorough
async def test_hottest_store_is_found_and_can_be_a_target(lab_env: SimEnv, lab: DockerLab, injector: Injector) -> None:
    hottest = await lab.pd_queries.find_hottest_store()
    assert hottest in STORES
    injection = await injector.inject_or_fail("pause", "hottest-store")
    assert [target.service for target in injection.targets] == [hottest]
    assert (await lab_env.inspect(hottest))["State"]["Paused"]


async def test_no_store_is_hottest_before_any_request(lab: DockerLab, monkeypatch: pytest.MonkeyPatch) -> None:
    """PD's hotspot endpoint panics until the cluster is bootstrapped. The console must not guess a store."""

    async def answer_with_panic(*_: object, **__: object) -> PdResponse:
        return PdResponse("pd0", 500, None, "runtime error: invalid memory address")

    monkeypatch.setattr(lab.pd, "request_any", answer_with_panic)
    with pytest.raises(PlatformError):
        await lab.pd_queries.find_hottest_store()


@pytest.mark.parametrize(
    ("response", "rate_by_store"),
    [
        pytest.param(
            {"query-read-rate": {"1": 5, "2": 1}, "query-write-rate": {"2": 9}}, {1: 5, 2: 10}, id="reads plus writes"
        ),
        pytest.param({"query-read-rate": {"1": 0}, "bytes-read-rate": {"1": 7.5}}, {1: 7.5}, id="bytes as fallback"),
        pytest.param({"query-read-rate": {"x": 1, "1": "9", "2": float("inf")}}, {}, id="invalid values"),
        pytest.param("panic", {}, id="not an object"),
        pytest.param(None, {}, id="no body"),
    ],
)
def test_flow_prefers_requests_to_bytes(response: object, rate_by_store: dict[int, float]) -> None:
    """Each response is from PD's /hotspot/stores, which lists rates by store ID."""
    assert reduce_flow(response) == rate_by_store
