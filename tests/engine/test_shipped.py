"""Test the bundled lab from `up` to `down` on a real engine with mock images."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from .conftest import ENGINE_URL, explain_no_lab
from .shipped import Shipped, read_error_line

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600), pytest.mark.xdist_group("whole labs"), pytest.mark.thorough]
MAX_OPEN_FILES = 20_000  # the limit in the Compose file; a TiKV of this configuration needs no more


@pytest.fixture(scope="module")
def another() -> Iterator[Shipped]:
    """A second lab of which only the images exist, before each test and after it."""
    if why := explain_no_lab():
        pytest.skip(why)
    lab = Shipped(ENGINE_URL)
    try:
        lab.prepare()
        yield lab
    finally:
        lab.close()


async def test_shipped_lab_is_healthy_and_confirms_an_experiment(shipped: Shipped, tmp_path: Path) -> None:
    """A new user sees GREEN and a confirmed hypothesis with every mandatory gate, and no fault is left."""
    shell = shipped.create_shell(tmp_path)
    status = await shell.run("status", "--project", shipped.project, "--wait", "60", "--json")
    assert (status.code, status.data["level"]) == (0, "GREEN"), status.out + status.err
    run = await shell.run("experiment", "run", "tier-client", "--live", "--project", shipped.project, "--json")
    assert run.code == 0, run.out + run.err
    (journal,) = run.data
    about = journal["chaos-console"]
    assert (about["status"], about["rollback"]) == ("HYPOTHESIS_CONFIRMED", "COMPLETE")
    assert all(g["passed"] for g in about["gates"] if g["mandatory"]), about["gates"]


async def test_open_file_limit_is_applied_to_container(shipped: Shipped) -> None:
    """Compose interpolates variables as strings, but the engine requires a number for this limit."""
    found = shipped.run_docker_now(
        "ps", "-q", "--filter", f"label=com.docker.compose.project={shipped.project}",
        "--filter", "label=com.docker.compose.service=tikv0",
    )  # fmt: skip
    limits = (await shipped.inspect_named(found.strip()))["HostConfig"]["Ulimits"]
    assert limits == [{"Name": "nofile", "Hard": MAX_OPEN_FILES, "Soft": MAX_OPEN_FILES}]


async def test_excessive_open_file_limit_is_a_one_line_error(another: Shipped, tmp_path: Path) -> None:
    """The one line names the services, the reason, the remedy, and the command that removes what is left."""
    shell = another.create_shell(tmp_path, NOFILE="100000000")
    failed = await shell.run("up", "--project", another.project)
    assert failed.code == 5
    line = read_error_line(failed)
    for said in ("tikv0", "rlimit", "NOFILE=", f"`chaos-console down --volumes --project {another.project}`"):
        assert said in line
    assert not line.endswith("…")
    assert another.list_remains()
    assert (await shell.run("down", "--volumes", "--project", another.project)).code == 0
    assert another.list_remains() == ""


async def test_lab_works_with_the_older_compose(another: Shipped, tmp_path: Path) -> None:
    """`docker compose` is preferred if both are there; `docker-compose` reads the same file a little differently."""
    old = shutil.which("docker-compose")
    plugin = await asyncio.create_subprocess_exec("docker", "compose", "version", stderr=-3, stdout=-3)
    if old is None or await plugin.wait():
        pytest.skip("one Compose is installed here, and the other tests are run with it")
    alone = tmp_path / "bin"
    alone.mkdir()
    (alone / "docker-compose").symlink_to(old)
    shell = another.create_shell(tmp_path, PATH=str(alone))
    started = await shell.run("up", "--project", another.project)
    assert started.code == 0, started.out + started.err
    assert (await shell.run("down", "--volumes", "--project", another.project)).code == 0
    assert another.list_remains() == ""
