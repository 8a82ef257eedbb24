"""Test that `status` and `incidents` give the same verdict and exit code when PD is the only source."""

import time
from collections.abc import Mapping
from typing import Any

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from tests.support.local_http import LocalHttp, LocalRequest, LocalResponse, serve_http

PREFIX = "/pd/api/v1"
SCHEDULE = {"leader-schedule-limit": 4, "region-schedule-limit": 2048, "replica-schedule-limit": 64}


class SingleMemberPd(LocalHttp):
    """A PD with three stores. `schedule` overrides its config, and `status` the first store's status."""

    def __init__(self, schedule: Mapping[str, Any], status: Mapping[str, Any]) -> None:
        super().__init__()
        self._schedule, self._status = schedule, status

    def take(self, asked: LocalRequest) -> LocalResponse:
        """Return the response to one HTTP request."""
        member = {"name": "pd0", "member_id": 1, "client_urls": ["http://pd0:2379"], "health": True}
        answers: dict[str, Any] = {
            "/ping": {},
            "/stores": {"stores": [self._build_store(number) for number in (1, 2, 3)]},
            "/members": {"members": [member], "leader": member, "etcd_leader": member},
            "/leader": member,
            "/health": [member],
            "/stats/region": {"count": 12},
            "/operators": [],
            "/schedulers": [],
            "/config/schedule": {**SCHEDULE, **self._schedule},
            "/config/rules": [{"role": "voter", "count": 3}],
        }
        path = asked.path.partition("?")[0].removeprefix(PREFIX)
        if path.startswith("/regions/check/"):
            return LocalResponse(body={"count": 0, "regions": []})
        if asked.path == "/v3/maintenance/status":
            return LocalResponse(body={"leader": "1", "raftTerm": "2"})
        return LocalResponse(body=answers[path]) if path in answers else LocalResponse(404)

    def _build_store(self, number: int) -> dict[str, Any]:
        status = {"capacity": "500GiB", "available": "400GiB", "leader_count": 4, "region_count": 12, "slow_score": 1}
        store = {"id": number, "address": f"tikv{number}:20160", "state_name": "Up"}
        store["last_heartbeat"] = int(time.time() * 1e9)
        return {"store": store, "status": {**status, **(self._status if number == 1 else {})}}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("schedule", "status", "code", "message"),
    [
        ({}, {}, ExitCode.OK, ""),
        # PD's config arrives last, so both commands must wait for it.
        ({"halt-scheduling": "true"}, {}, ExitCode.CHECK_FAILED, "scheduling-stopped"),
        (dict.fromkeys(SCHEDULE, 0), {}, ExitCode.CHECK_FAILED, "scheduling-stopped"),
        ({}, {"available": "0B"}, ExitCode.CHECK_FAILED, "disk-full"),
    ],
    ids=["healthy", "scheduling halted", "all schedule limits are 0", "disk full"],
)
def test_both_commands_give_the_same_verdict(
    schedule: dict[str, Any], status: dict[str, Any], code: int, message: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with serve_http(SingleMemberPd(schedule, status)) as url:
        for command in (["status"], ["incidents", "--wait", "1"]):
            assert run([*command, "--pd", url]) == code
            assert message in capfd.readouterr().out
