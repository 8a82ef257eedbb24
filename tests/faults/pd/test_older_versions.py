"""Test against mocks of the responses of older LTS releases."""

from typing import Any

import pytest

from console.faults.lab import Lab
from console.faults.pd import admin, slow_store_eviction
from console.faults.version_check import check_versions
from console.faults.versions import GRACEFUL_SHUTDOWN, VOLATILE_SETTINGS
from console.model.platform import PlatformError
from console.model.servers.pd_endpoint import PdEndpoint
from console.monitor.observe.tidb_metrics import count_store_requests
from console.tikv.pd_client import PdResponse
from console.tikv.pd_responses import reduce_election


class MockLab:
    """A lab whose PD gives the same response to every request. Store N is tikvN."""

    def __init__(self, status: int, body: Any) -> None:
        self.pd = self.pd_queries = self
        self.response = PdResponse("pd0", status, body, str(body))
        self.stores = [{"id": n, "component": f"tikv{n}", "slow_score": 1, "leaders": 5} for n in range(3)]
        self.failing_method = ""  # The first request with this HTTP method gets a 503.
        self.methods: list[str] = []

    async def find_pd_endpoint(self) -> PdEndpoint:
        return PdEndpoint()

    async def request_any(self, method: str, *_: Any, **__: Any) -> PdResponse:
        if method == self.failing_method:
            self.failing_method = ""
            return PdResponse("pd0", 503, None, "no leader")
        self.methods.append(method)
        return self.response

    async def list_stores(self) -> list[dict[str, Any]]:
        return self.stores


@pytest.mark.parametrize(
    ("status", "text", "retryable"),
    [
        (503, "no leader", True),
        (500, "redirect failed", True),
        (429, "", True),
        (500, "[PD:core:ErrStoreNotFound]store 9 not found", False),
        (404, "", False),
    ],
)
async def test_transient_errors_are_retryable_whatever_their_text(status: int, text: str, retryable: bool) -> None:
    """Each PD release words its election errors differently, so any 5xx is retried unless known to be permanent."""
    with pytest.raises(PlatformError) as failure:
        await admin.request_pd(MockLab(status, text), "DELETE", "/schedulers/x")
    assert failure.value.retryable is retryable


@pytest.mark.parametrize("config", ["not implements", {"recovery-duration": 600}], ids=["no config", "no store list"])
@pytest.mark.parametrize(
    ("slow_store_ids", "warns", "cancels"),
    [
        pytest.param([], False, False, id="no slow store"),
        pytest.param([1], True, True, id="target"),
        pytest.param([2], False, False, id="other store"),
        pytest.param([1, 2], True, False, id="canceling would also release the other store"),
    ],
)
async def test_only_an_eviction_of_the_target_is_canceled(
    config: Any, slow_store_ids: list[int], warns: bool, cancels: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A revert cancels a slow-store eviction by deleting and recreating PD's scheduler.

    Older PD versions do not list evicted stores, so a raised slow score with no leaders counts as an eviction.
    """
    monkeypatch.setattr(slow_store_eviction, "POLL_S", 0)
    lab = MockLab(200, config)
    lab.failing_method = "DELETE"  # The release must retry.
    undo = {"service": "tikv1", "role": "store", **await slow_store_eviction.plan_release(lab)}
    for number in slow_store_ids:
        lab.stores[number].update(slow_score=90, leaders=0)

    next_plan = await slow_store_eviction.plan_release(lab)
    warning = await slow_store_eviction.describe_eviction(lab, undo)
    checks = await slow_store_eviction.release_store(lab, undo)

    assert bool(next_plan) == (not slow_store_ids), "no release is planned while a store is already evicted"
    assert bool(warning) == warns
    assert all(check.ok for check in checks)
    was_scheduler_removed = "DELETE" in lab.methods
    assert was_scheduler_removed == cancels


def test_election_settings_with_go_field_names() -> None:
    config = {"TickInterval": "500ms", "ElectionInterval": "3s", "lease": 3}
    assert reduce_election(config) == {"tick_s": 0.5, "election_s": 3, "lease_s": 3}


@pytest.mark.parametrize(
    ("internal", "external"), [("", ""), ('scope="true",', 'scope="false",')], ids=["TiDB 6.5", "scope label"]
)
def test_client_requests_count_once_with_and_without_the_scope_label(internal: str, external: str) -> None:
    """Both metrics count the same requests. Store 1 receives only TiDB's internal ones."""
    page = (
        f'tidb_tikvclient_request_counter{{{internal}source="internal_ddl",store="1"}} 900\n'
        f'tidb_tikvclient_request_counter{{{external}source="external_Select",store="2"}} 7\n'
        f'tidb_tikvclient_request_seconds_count{{{internal}store="1"}} 900\n'
        f'tidb_tikvclient_request_seconds_count{{{external}store="2"}} 7\n'
    )
    assert count_store_requests(page) == {2: 7}


async def test_doctor_states_what_a_version_lacks(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("console.sim.wire.pd.views.PD_VERSION", "7.5.7")  # also reported for the stores
    monkeypatch.setattr("console.faults.version_check.TIMEOUT_S", 60)
    pd, tikv = await check_versions(lab)

    assert pd.ok is None  # informational: neither a pass nor a failure
    assert tikv.ok is None
    assert "7.5.7: slow-store evictions are inferred" in pd.message
    assert "do not move leaders" in tikv.message


@pytest.mark.parametrize(
    ("version", "is_missing"),
    [("9.0.0-beta.1", True), ("v9.0.0-alpha", True), ("9.0.0-beta.2.pre", False), ("9.0.0", False)],
)
def test_early_previews_lack_the_features_of_later_patches(version: str, is_missing: bool) -> None:
    assert GRACEFUL_SHUTDOWN.is_missing_in(version) == is_missing
    assert not VOLATILE_SETTINGS.is_missing_in(version)


@pytest.mark.parametrize("status", [200, 503], ids=["current", "unknown"])
async def test_doctor_has_no_note_for_a_current_or_unknown_version(status: int) -> None:
    assert await check_versions(MockLab(status, {"members": [{"binary_version": "v8.5.7"}]})) == []
