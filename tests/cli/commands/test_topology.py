"""Test `spof`, the guard and `status` end to end on clusters with unusual labels, rules, members and stores.

`spof` lists single points of failure, and exits with 1 if there are any. The guard refuses faults that break quorum.
"""

import json
import time
import urllib.request
from typing import Any

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.sim.server import SimServer
from tests.support.local_http import LocalHttp, LocalRequest, LocalResponse, serve_http

pytestmark = pytest.mark.thorough


def call_pd(server: SimServer, path: str, body: object = None) -> Any:
    url = f"{next(iter(server.addresses.pd.values()))}/pd/api/v1{path}"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url, None if body is None else json.dumps(body).encode(), timeout=30) as response:
        return json.load(response)


def build_rule(name: str, replicas: int, *sites: str) -> dict[str, Any]:
    constraints = [{"key": "site", "op": "in", "values": sites}] if sites else []
    return {"group_id": "pd", "id": name, "role": "voter", "count": replicas, "label_constraints": constraints}


@pytest.mark.parametrize(
    ("sites", "rules", "is_single_point"),
    [
        # Each letter is the site of one store.
        ("aabbcc", [], False),
        ("aabc", [build_rule("default", 2, "a"), build_rule("rest", 1, "b", "c")], True),
        ("aabbc", [build_rule("default", 5)], False),
        ("aaabc", [build_rule("default", 5)], True),
    ],
    ids=["a has 1 of 3 replicas", "a has 2 of 3 replicas", "a has 2 of 5 replicas", "a has 3 of 5 replicas"],
)
def test_spof_and_the_guard_agree_about_a_site(
    sites: str, rules: list[dict], is_single_point: bool, capfd: pytest.CaptureFixture[str], tmp_path, monkeypatch
) -> None:
    config = tmp_path / "config.toml"
    config.write_text("[safety]\nlimit = 3\n")  # Allow three targets, so that only quorum can cause a refusal.
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", str(config))
    monkeypatch.setattr("console.faults.safety.guard_input_reader.REPLICA_WAIT_S", 0)
    with SimServer(seed=1, stores=len(sites), target=100) as server:
        # Label the stores and set the placement rules. Label keys are case-insensitive.
        call_pd(server, "/config", {"location-labels": "Site,host"})
        stores = sorted((row["store"] for row in call_pd(server, "/stores")["stores"]), key=lambda s: s["address"])
        for store, site in zip(stores, sites, strict=True):
            call_pd(server, f"/store/{store['id']}/label", {"SITE": site})
        for rule in rules:
            call_pd(server, "/config/rule", rule)

        engine = ("--docker-host", server.addresses.docker_host)

        assert run(["spof", "--json", *engine]) == int(is_single_point)
        points = [point["what"] for point in json.loads(capfd.readouterr().out)["single_points"]]
        assert points == (["site=a"] if is_single_point else [])

        # The guard refuses to kill site a only if it is a single point of failure.
        targets = ",".join(f"tikv{number}" for number, site in enumerate(sites) if site == "a")
        code = run(["inject", "kill", targets, "--dry-run", *engine])
        assert code == (ExitCode.REFUSED if is_single_point else ExitCode.OK)
        assert ("would lose quorum" if is_single_point else "quorum holds") in "".join(capfd.readouterr())


class MockPd(LocalHttp):
    """A PD that also answers as the status port of every store whose `address` is `"here"`."""

    def __init__(self, stores: list[dict[str, Any]], extra_members: list[dict[str, Any]]) -> None:
        super().__init__()
        self.address = ""
        self._stores = stores
        self._extra_members = extra_members

    def take(self, asked: LocalRequest) -> LocalResponse:
        member = {"name": "pd0", "member_id": 1, "client_urls": [f"http://{self.address}"], "health": True}
        listed = [member, *({"member_id": int(extra["ID"])} for extra in self._extra_members)]
        pages: dict[str, Any] = {
            "/ping": {},
            "/status": {},
            "/stores": {"stores": [self._build_store(n, store) for n, store in enumerate(self._stores, 1)]},
            "/members": {"members": listed, "leader": member, "etcd_leader": member},
            "/leader": member,
            "/health": listed,
            "/stats/region": {"count": 12},
            "/operators": [],
            "/schedulers": [],
            "/config/schedule": {"leader-schedule-limit": 4, "region-schedule-limit": 4, "replica-schedule-limit": 4},
            "/config/rules": [{"role": "voter", "count": 3}],
            "/v3/maintenance/status": {"leader": "1", "raftTerm": "2"},
            "/v3/cluster/member/list": {"members": [{"ID": "1"}, *self._extra_members]},
        }
        path = asked.path.partition("?")[0].removeprefix("/pd/api/v1")
        if path.startswith("/regions/check/"):
            return LocalResponse(body={"count": 0, "regions": []})
        return LocalResponse(body=pages[path]) if path in pages else LocalResponse(404)

    def _build_store(self, number: int, changes: dict[str, Any]) -> dict[str, Any]:
        store = {"id": number, "address": f"tikv{number}:20160", "state_name": "Up", "age_s": 0, **changes}
        store["start_timestamp"] = 1_700_000_000
        if store["address"] == "here":
            store["address"] = store["status_address"] = self.address
        if store["age_s"] is not None:
            store["last_heartbeat"] = int((time.time() - store["age_s"]) * 1e9)
        return {"store": store, "status": {"region_count": 0 if store["age_s"] is None else 12}}


def read_status(pd: MockPd, capfd: pytest.CaptureFixture[str], *options: str) -> dict[str, Any]:
    with serve_http(pd) as url:
        pd.address = url.removeprefix("http://")
        code = run(["status", "--json", "--pd", url, *options])
    status = json.loads(capfd.readouterr().out)
    assert code == (ExitCode.OK if status["level"] == "GREEN" else ExitCode.CHECK_FAILED)
    return status


# Each store is given as overrides of a healthy one. `age_s` is its heartbeat age.
HEALTHY: dict[str, Any] = {}
NEVER_UP = {"state_name": "Down", "age_s": None}
STALE_OFFLINE = {"state_name": "Offline", "age_s": 5000}
TIFLASH = {"labels": [{"key": "engine", "value": "tiflash"}]}


@pytest.mark.parametrize(
    ("stores", "levels"),
    [
        pytest.param([HEALTHY, HEALTHY, HEALTHY], ["GREEN"], id="all up"),
        pytest.param([HEALTHY, HEALTHY, HEALTHY, {"state_name": "Offline"}], ["GREEN"], id="one store is draining"),
        pytest.param([HEALTHY, HEALTHY, HEALTHY, NEVER_UP], ["YELLOW"], id="one store never started"),
        pytest.param([NEVER_UP, NEVER_UP], ["RED"], id="no store ever started"),
        pytest.param([NEVER_UP, {"state_name": "Offline", "age_s": None}], ["RED"], id="offline store never started"),
        pytest.param([STALE_OFFLINE, STALE_OFFLINE], ["RED"], id="offline stores without recent heartbeats"),
        pytest.param(
            [{**STALE_OFFLINE, "physically_destroyed": True, "address": "here"}],
            ["RED"],
            id="destroyed store whose address responds",
        ),
        pytest.param([NEVER_UP, TIFLASH], ["RED"], id="only TiFlash is up"),
        # No TiKV store is left to evaluate. BLIND means that the console cannot observe the cluster.
        ([{"state_name": "Tombstone"}], ["YELLOW", "BLIND"]),
        ([TIFLASH], ["YELLOW", "BLIND"]),
    ],
)
def test_cluster_is_healthy_only_if_a_store_serves(stores: list[dict], levels: list[str], capfd) -> None:
    status = read_status(MockPd(stores=stores, extra_members=[]), capfd)
    assert status["level"] in levels


@pytest.mark.parametrize(
    "old_store", [{**STALE_OFFLINE, "physically_destroyed": True}, {"state_name": "Down", "age_s": 5000}]
)
def test_destroyed_store_stays_down_when_its_address_is_reused(old_store: dict, capfd) -> None:
    # Store 3 now responds at the address of store 4, which is therefore named by its ID.
    stores = [HEALTHY, HEALTHY, {"address": "here"}, {**old_store, "address": "here"}]
    status = read_status(MockPd(stores=stores, extra_members=[]), capfd, "--for", "3")
    assert status["troubles"] == ["store-4 is down: it was destroyed or replaced"]
    assert status["stores"]["store-4"]["probe"] == "unknown"
    assert status["incidents"] == []


@pytest.mark.parametrize(("is_learner", "level"), [(False, "RED"), (True, "YELLOW")])
def test_status_asks_etcd_whether_an_unstarted_member_votes(is_learner: bool, level: str, capfd) -> None:
    """If it is a voter, only one of two voters is up, which is no quorum. A learner does not affect quorum."""
    unstarted_member = {"ID": "13195394291058371180", "isLearner": is_learner}
    status = read_status(MockPd(stores=[HEALTHY] * 3, extra_members=[unstarted_member]), capfd)
    assert status["level"] == level
    assert status["pd"]["members"]["member-131953"]["health"] == "lost"  # named by the first six digits of its ID
