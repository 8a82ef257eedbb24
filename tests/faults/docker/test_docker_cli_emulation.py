"""Test that the SDK-based Docker CLI emulation matches the real CLI.

`lab_env` is a test cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. If the CLI path `DOCKER` is
None, it emulates the CLI with the Docker SDK.
"""

from typing import Any

import pytest

from tests.faults import environment
from tests.faults.environment import DOCKER, SERVICES, SimEnv


@pytest.mark.thorough
@pytest.mark.skipif(DOCKER is None, reason="no docker command line on this machine to compare the SDK with")
async def test_sdk_and_command_line_see_the_same_cluster(lab_env: SimEnv, monkeypatch: pytest.MonkeyPatch) -> None:
    began = await lab_env.read_time()
    await lab_env.run_docker("kill", lab_env.name("tikv1"))
    await lab_env.add_guest("guest", {"of": "nobody"})  # Create an extra container with this label.

    results: list[dict[str, Any]] = []
    for docker in (DOCKER, None):  # None makes the test environment use the SDK.
        monkeypatch.setattr(environment, "DOCKER", docker)
        await lab_env.wait_for_status("tikv1", "exited")
        listed = await lab_env.run_docker(
            "ps", "-aq", "--filter", f"label=com.docker.compose.project={lab_env.project}"
        )
        results.append(
            {
                "snapshots": {service: await lab_env.snapshot_service(service) for service in SERVICES},
                "engine": (await lab_env.read_info())["ID"],
                "helpers": await lab_env.list_helpers(),
                "changes": [c for c in await lab_env.list_changes(began) if c.startswith(("kill", "die", "create"))],
                "container count": len(listed.split()),
            }
        )

    from_cli, from_sdk = results
    assert from_cli == from_sdk
    assert len(from_cli["changes"]) >= 3  # at least tikv1's kill and die, and the guest's create


@pytest.mark.thorough
async def test_the_sdk_acts_as_the_command_line_does(lab_env: SimEnv, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(environment, "DOCKER", None)
    for command, status in (("pause", "paused"), ("unpause", "running"), ("restart", "running"), ("kill", "exited")):
        await lab_env.run_docker(command, lab_env.name("tikv1"))
        await lab_env.wait_for_status("tikv1", status)
    assert "is not running" in await lab_env.run_docker("kill", lab_env.name("tikv1"), code=1)
    assert "No such container" in await lab_env.run_docker("inspect", "nobody", code=1)

    await lab_env.recreate_container("tikv2")  # `docker rm`, then `docker run ... sleep 600`
    assert (await lab_env.inspect("tikv2"))["Config"]["Cmd"] == ["sleep", "600"]


async def test_command_line_only_calls_are_skipped_with_a_reason(
    lab_env: SimEnv, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(environment, "DOCKER", None)
    for args in (("top", "tikv1"), ("ps", "--latest"), ("info", "--format", "{{.Name}}")):
        with pytest.raises(pytest.skip.Exception, match=f"SDK does not stand in for it: docker {args[0]}"):
            lab_env.run_docker_now(*args)
