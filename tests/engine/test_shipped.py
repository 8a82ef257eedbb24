"""Test the bundled lab from `up` to `down` on a real engine with mock images.

`shipped` is the bundled Compose lab, already running.
"""

import asyncio
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.model.exit_codes import ExitCode

from .conftest import ENGINE_URL, explain_no_lab
from .shipped import PROXY_URL, Shipped, read_error_line

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600), pytest.mark.xdist_group("whole labs"), pytest.mark.thorough]
MAX_OPEN_FILES = 20_000  # the limit in the Compose file; a TiKV of this configuration needs no more


@pytest.fixture(scope="module")
def unstarted_lab() -> Iterator[Shipped]:
    """A second lab that has images but no containers. Each test must leave it that way."""
    if why := explain_no_lab():
        pytest.skip(why)
    lab = Shipped(ENGINE_URL)
    try:
        lab.prepare()
        yield lab
    finally:
        lab.close()


async def test_shipped_lab_is_healthy_and_confirms_an_experiment(shipped: Shipped, tmp_path: Path) -> None:
    """A new user sees GREEN, a confirmed hypothesis, passed mandatory gates and a complete rollback."""
    shell = shipped.create_shell(tmp_path)
    status = await shell.run("status", "--project", shipped.project, "--wait", "60", "--json")
    assert status.code == 0, status.out + status.err
    assert status.data["level"] == "GREEN", status.out + status.err

    run = await shell.run("experiment", "run", "tier-client", "--live", "--project", shipped.project, "--json")
    assert run.code == 0, run.out + run.err

    (journal,) = run.data
    result = journal["chaos-console"]
    assert result["status"] == "HYPOTHESIS_CONFIRMED"
    assert result["rollback"] == "COMPLETE"
    assert all(gate["passed"] for gate in result["gates"] if gate["mandatory"]), result["gates"]


async def test_open_file_limit_is_applied_to_container(shipped: Shipped) -> None:
    """Compose interpolates variables as strings, but the engine requires a number for this limit."""
    found = shipped.run_docker_now(
        "ps", "-q", "--filter", f"label=com.docker.compose.project={shipped.project}",
        "--filter", "label=com.docker.compose.service=tikv0",
    )  # fmt: skip
    limits = (await shipped.inspect_named(found.strip()))["HostConfig"]["Ulimits"]
    assert limits == [{"Name": "nofile", "Hard": MAX_OPEN_FILES, "Soft": MAX_OPEN_FILES}]


async def test_docker_proxy_setting_reaches_no_container(shipped: Shipped) -> None:
    containers = shipped.run_docker_now("ps", "-q", "--filter", f"label=com.docker.compose.project={shipped.project}")
    assert containers.split()
    for container in containers.split():  # With Compose 1, `docker inspect` also lists the overridden values.
        variables = shipped.run_docker_now("exec", container, "cat", "/proc/1/environ")
        assert "HTTP_PROXY=" in variables
        assert PROXY_URL not in variables


async def test_excessive_open_file_limit_is_a_one_line_error(unstarted_lab: Shipped, tmp_path: Path) -> None:
    """The one line names the services, the reason, the remedy, and the command that removes what is left."""
    shell = unstarted_lab.create_shell(tmp_path, NOFILE="100000000")
    failed = await shell.run("up", "--project", unstarted_lab.project)
    assert failed.code == ExitCode.UNREACHABLE

    line = read_error_line(failed)
    for expected in ("tikv0", "rlimit", "NOFILE=", f"`chaos-console down --volumes --project {unstarted_lab.project}`"):
        assert expected in line
    assert not line.endswith("…")

    # The failed start leaves resources behind, and the suggested command removes them.
    assert unstarted_lab.list_remains()
    assert (await shell.run("down", "--volumes", "--project", unstarted_lab.project)).code == 0
    assert unstarted_lab.list_remains() == ""


async def test_lab_starts_without_a_workload_image_that_cannot_run(unstarted_lab: Shipped, tmp_path: Path) -> None:
    """The image's shell gives an `exec format error`, as one for another architecture does."""
    image = f"{unstarted_lab.project}-foreign"
    (tmp_path / "image/bin").mkdir(parents=True)
    (tmp_path / "image/bin/sh").touch(mode=0o755)
    unstarted_lab.run_docker_now("import", shutil.make_archive(tmp_path / "image", "tar", tmp_path / "image"), image)
    shell = unstarted_lab.create_shell(tmp_path, YCSB_IMAGE=image)
    try:
        started = await shell.run("up", "--project", unstarted_lab.project)
        assert started.code == 0, started.out + started.err
        assert "continuing without go-ycsb" in started.out + started.err
        assert "ycsb" not in unstarted_lab.list_remains()
        planned = await shell.run(
            "cluster", "test", "--dry-run", "--only", "store-kill", "--project", unstarted_lab.project
        )
        assert planned.code == 0, planned.err
        assert "the built-in workload" in planned.out
    finally:
        await shell.run("down", "--volumes", "--project", unstarted_lab.project)
        unstarted_lab.run_docker_now("rmi", image)


async def test_lab_works_with_the_older_compose(unstarted_lab: Shipped, tmp_path: Path) -> None:
    """`docker compose` is preferred if both are there; `docker-compose` reads the same file a little differently."""
    old = shutil.which("docker-compose")
    plugin = await asyncio.create_subprocess_exec(
        "docker", "compose", "version", stderr=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.DEVNULL
    )
    if old is None or await plugin.wait():
        pytest.skip("one Compose is installed here, and the other tests are run with it")
    # Hide `docker compose` by putting only `docker-compose` on PATH.
    bin_dir = tmp_path / "bin"
    bin_dir.mkdir()
    (bin_dir / "docker-compose").symlink_to(old)
    shell = unstarted_lab.create_shell(tmp_path, PATH=str(bin_dir))
    started = await shell.run("up", "--project", unstarted_lab.project)

    assert started.code == 0, started.out + started.err
    assert (await shell.run("down", "--volumes", "--project", unstarted_lab.project)).code == 0
    assert unstarted_lab.list_remains() == ""
