"""Test that a server crash is diagnosed, ticketed and replayed, and that it fails the running check.

A simulated TiKV panic logs `SNAPSHOT_WORDS`: "failed to get snapshot after 5 times (raft.rs:701)".
"""

import json
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import pytest_asyncio

from console.model.exit_codes import ExitCode
from console.monitor.detect.crashes import ExpectedExit
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.record import read_record
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.sim.physics.kernel.kernel import PlantedBug
from console.sim.physics.panics import panic
from console.sim.physics.world import World
from console.sim.server import SimServer
from console.storage import tickets
from tests.faults.journal_file import kill_watchdog
from tests.tikv.crash_logs import SNAPSHOT_WORDS

from .served import ConsoleRunner, build_short_experiment, open_runner, wait_until

INSTANCE_COUNT = 7  # three PD members, three stores and the client
pytestmark = pytest.mark.thorough

TIMEOUT_S = 60
PLATFORMS = ["docker", "kubernetes"]


@pytest.fixture(params=PLATFORMS)
def server(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[SimServer]:
    with SimServer(seed=3, speed=10.0, warmup=30.0, kube=request.param == "kubernetes") as started:
        monkeypatch.setenv("KUBECONFIG", started.addresses.kubeconfig)
        monkeypatch.setenv("DOCKER_HOST", started.addresses.docker_host)
        yield started


@pytest_asyncio.fixture
async def session(server: SimServer, tmp_path: Path) -> AsyncIterator[Session]:
    address = {"address": "kube:///tidb/"} if server.kube else {}
    opened = await open_session(Options(home=tmp_path / "state", **address))
    listeners = server.call(lambda world: world.engine.bus.listeners)
    count = len(listeners)
    await opened.start()
    assert await opened.wait_until(lambda: server.kube or len(listeners) > count, TIMEOUT_S)  # subscribed to events
    assert await opened.wait_until(lambda: len(opened.view().cluster.instances) == INSTANCE_COUNT, TIMEOUT_S)
    yield opened
    await opened.close("the test is over")
    kill_watchdog(tmp_path / "state" / "console.db")


def panic_under_supervisor(world: World, name: str) -> None:
    container = world.find_container(name)
    container.limits.restart_policy = "always"
    panic(world.engine, container)


def list_diagnosed_faults(diagnosed: object, component: str) -> list[str]:
    return [each.diagnosis.fault for each in diagnosed if each.diagnosis.component == component and each.incident.facts]


@pytest.mark.parametrize("server", PLATFORMS, indirect=True)
async def test_crash_with_a_supervisor_restart_is_reported_and_kept(server: SimServer, session: Session) -> None:
    # tikv1 panics, and its supervisor restarts it.
    server.call(lambda world: panic_under_supervisor(world, "tikv1"))
    assert await session.wait_until(lambda: session.view().cluster.crashes, TIMEOUT_S)
    assert await session.wait_until(lambda: server.call(lambda w: w.find_container("tikv1").running), TIMEOUT_S)
    assert await session.wait_until(lambda: session.view().cluster.instances["tikv1"].state == "running", TIMEOUT_S)
    diagnosis = next(each.diagnosis for each in session.diagnosed if each.diagnosis.fault == "crash")
    assert diagnosis.narrative.startswith(f"tikv1 crashed: {SNAPSHOT_WORDS}.")
    assert diagnosis.action.startswith("Back up tikv1's logs and data")

    # An external kill counts as a second crash, unless kills are allowed.
    server.call(lambda world: world.crash(world.find_container("tikv1")))
    assert await session.wait_until(
        lambda: list_diagnosed_faults(session.diagnosed, "tikv1") == ["crash", "kill"], TIMEOUT_S
    )
    assert len(await session.list_crashes(since=0.0, allows_kills=True)) == 1
    unexpected = await session.list_crashes(since=0.0, allows_kills=False)
    assert unexpected[1].summary == "tikv1 crashed: it exited with code 137, not caused by an injected fault"

    # An `ExpectedExit` is a period in which an injected fault may end the process. It explains the kill, not the panic.
    injected = ExpectedExit("tikv1", since=0.0, until=session.now())
    assert await session.list_crashes(0.0, [injected], allows_kills=False) == unexpected[:1]

    # It explains neither if its revert began before both.
    reverted = ExpectedExit("tikv1", since=0.0, until=session.now(), revert_began=unexpected[0].t - 0.001)
    assert await session.list_crashes(0.0, [reverted], allows_kills=False) == unexpected

    # The ticket quotes the log.
    await session.ticket_writer.write_tickets(include_unsettled=True)
    similar = await tickets.find_similar_tickets(session.resources.db, session.ticket_writer.lab, "tikv1", "crashed")
    (ticket,) = (ticket for ticket in similar if ticket.symptom == "crashed")
    assert any(line.startswith("log of tikv1: ") and "[FATAL]" in line for line in ticket.evidence)

    # Replaying the recording gives the same diagnoses, even if most platform reports are ignored (`blind`).
    await session.close("the record is read")
    for blind in (False, True):
        replay = DiagnosisPipeline(blind=blind)
        for obs in read_record(session.resources.recording.path).observations:
            replay.feed(obs)
        assert list_diagnosed_faults(replay.diagnosed, "tikv1") == ["crash", "kill"]


async def test_pd_panic_is_reported(server: SimServer, session: Session) -> None:
    """A simulated PD panic logs a Go stack trace for a nil pointer at cluster.go:1712."""
    server.call(lambda world: panic(world.engine, world.find_container("pd2")))
    assert await session.wait_until(lambda: session.view().cluster.crashes, TIMEOUT_S)

    (crash,) = await session.list_crashes(since=0.0, allows_kills=False)
    assert (
        crash.summary
        == "pd2 crashed: runtime error: invalid memory address or nil pointer dereference (cluster.go:1712)"
    )


@pytest.fixture
def buggy_cluster(tmp_path: Path) -> Iterator[tuple[SimServer, ConsoleRunner]]:
    """A simulator, and a CLI runner for it. A store panics and restarts when a rejoining store needs its snapshot."""
    with SimServer(seed=3, speed=10.0, warmup=30.0, bug=PlantedBug.SNAPSHOT_PANIC) as started:
        for store in started.call(lambda world: list(world.stores.values())):
            store.container.limits.restart_policy = "always"
        with open_runner(tmp_path / "state", started.addresses.docker_host) as runner:
            yield started, runner


def test_a_crash_after_the_revert_rejects_the_experiment(
    buggy_cluster: tuple[SimServer, ConsoleRunner], tmp_path: Path
) -> None:
    """domain-n-1 kills one store. The revert restarts it, which triggers the snapshot panic."""
    _, runner = buggy_cluster
    file = tmp_path / "kill.json"
    file.write_text(json.dumps(build_short_experiment("domain-n-1", duration=2)))
    code, output = runner.run("experiment", "run", str(file), "--live")

    assert code == ExitCode.CHECK_FAILED, output
    assert f"crashed: {SNAPSHOT_WORDS}" in output, output

    (folder,) = (tmp_path / "state" / "experiments").iterdir()
    report = (folder / "report.md").read_text()
    assert "**Status: HYPOTHESIS_REJECTED**" in report
    assert "[FATAL]" in report.partition("## Crashes")[2]
    assert "log and a copy of its data" in report
    assert json.loads((folder / "report.json").read_text())["chaos-console"]["crashes"][0]["place"] == "raft.rs:701"


@pytest.mark.longest
def test_a_crash_ends_an_exploration(buggy_cluster: tuple[SimServer, ConsoleRunner]) -> None:
    _, runner = buggy_cluster
    code, output = runner.run(
        "experiment", "explore", "--live", "--raw", "--fault", "restart", "--for", "25s", "--seed", "1"
    )
    assert code == ExitCode.CHECK_FAILED, output
    assert f"crashed: {SNAPSHOT_WORDS}" in output, output


@pytest.mark.longest
def test_a_crash_rejects_a_recorded_history(buggy_cluster: tuple[SimServer, ConsoleRunner], tmp_path: Path) -> None:
    server, runner = buggy_cluster
    recording = runner.start("history", "record", "--raw", "--for", "4s", "--json")
    wait_until(lambda: any((tmp_path / "state").glob("histories/*/*.jsonl")), "history", TIMEOUT_S)
    server.call(lambda world: panic(world.engine, world.find_container("tikv0")))
    output = recording.communicate(timeout=TIMEOUT_S)[0]

    assert recording.returncode == ExitCode.CHECK_FAILED, output
    assert json.loads(output)["crashes"][0]["component"] == "tikv0"
