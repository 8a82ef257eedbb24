"""Test that a demo without a screen leaves the faults of other processes alone."""

import asyncio
import time
from contextlib import closing, suppress

import pytest

from console.cli.main import run
from console.demo.chaos_demo import ChaosDemo, DemoFailedError
from console.demo.guided_demo import GuidedDemo
from console.model.exit_codes import ExitCode
from console.model.fault import DETACHED_OWNER, Injection, InjectionState, Target
from console.session.offline_revert import list_injections
from console.sim.server import SimServer
from console.storage.journal import Journal
from console.storage.leases import read_boot_clock, read_boot_id


async def add_foreign_fault(demo: GuidedDemo) -> int:
    """Stand in for the chapters: meanwhile, a shell injects a fault."""
    resources, now = demo._session.resources, time.time()
    lab, target = resources.actor.lab.id, Target("tikv1", "c" * 64, "lab-tikv1-1", "2026-01-01T00:00:00Z")
    fault = Injection(
        "x1", lab, "pause", (target,), undo={"container": "c" * 64}, owner=DETACHED_OWNER, began_wall=now,
        expires_wall=now + 300, boot=read_boot_id(), expires_boot=read_boot_clock() + 300,
        state=InjectionState.VERIFIED,
    )  # fmt: skip
    await Journal(resources.database, lab).begin(fault)
    await resources.actor.refresh()
    return ExitCode.NOT_RUN


@pytest.mark.thorough
@pytest.mark.parametrize(
    "play", [lambda: asyncio.run(ChaosDemo().run()), lambda: run(["demo", "--auto"])], ids=["program", "command"]
)
def test_the_fault_of_another_process_outlasts_the_demo(play, monkeypatch):
    monkeypatch.setattr(GuidedDemo, "_play_chapters", add_foreign_fault)
    with closing(SimServer(seed=2)) as server:
        monkeypatch.setenv("DOCKER_HOST", server.start().docker_host)
        with suppress(DemoFailedError):
            play()
        assert [(i.id, i.state) for i in asyncio.run(list_injections(everything=True))] == [
            ("x1", InjectionState.VERIFIED)
        ]


def test_the_report_of_a_demo_names_the_target_that_was_chosen(tmp_path, monkeypatch):
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    assert run(["demo", "--auto", "--sim", "--seed", "1", "--target", "random:pd"]) == ExitCode.OK
    (report,) = (path.read_text() for path in tmp_path.glob("experiments/*/report.md"))
    assert report.startswith("# Demo: store-kill on random:pd")
    assert "--scenario store-kill --target random:pd" in report
    assert "## Gates" not in report
