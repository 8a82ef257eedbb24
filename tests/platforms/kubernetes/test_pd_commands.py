"""Test that PD commands do not use the console's own bridge, which the user's shell cannot."""

import pytest

from console.session.live import Session
from console.tikv.pd_curl import format_pd_curl

from .conftest import TIMEOUT_S


@pytest.mark.thorough
async def test_curl_runs_in_the_pd_pod(session: Session) -> None:
    def uses_leader() -> bool:
        return session.cluster.leader in session.cluster.pd_endpoint.curl

    assert await session.wait_until(uses_leader, TIMEOUT_S)

    pod = session.cluster.instances[session.cluster.leader].name
    command = format_pd_curl(session.cluster.pd_endpoint, "GET", "/members")
    assert command.startswith("kubectl --context ")
    assert command.endswith(f" -n tidb exec {pod} -- curl -sS http://127.0.0.1:2379/pd/api/v1/members")
