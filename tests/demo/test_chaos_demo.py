"""Test demo reports, and that a headless demo does not revert faults injected by other processes."""

import asyncio
import time
from contextlib import closing, suppress

import pytest

from console.cli.main import run
from console.demo.chaos_demo import ChaosDemo, DemoFailedError, play_and_store
from console.demo.guided_demo import GuidedDemo
from console.demo.script import find_script
from console.demo.stage import PlayOptions
from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.exit_codes import ExitCode
from console.model.experiment import Run
from console.model.fault import DETACHED_OWNER, Injection, InjectionState, Target
from console.session.crash_recovery.offline_revert import list_injections
from console.settings import get_config_path
from console.sim.server import SimServer
from console.storage import Database
from console.storage.journal import Journal
from console.util.host_identity import read_boot_clock, read_boot_id


async def add_foreign_fault(demo: GuidedDemo) -> int:
    """Replace the demo's chapters: journal an active fault, as `inject` in another shell would, and end the demo."""
    resources = demo._session.resources
    now = time.time()
    lab = resources.actor.lab.id
    target = Target("tikv1", "c" * 64, "lab-tikv1-1", "2026-01-01T00:00:00Z")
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
    "run_demo", [lambda: asyncio.run(ChaosDemo().run()), lambda: run(["demo", "--auto"])], ids=["Python API", "CLI"]
)
def test_the_fault_of_another_process_outlasts_the_demo(run_demo, monkeypatch):
    monkeypatch.setattr(GuidedDemo, "_play_chapters", add_foreign_fault)
    with closing(SimServer(seed=2)) as server:
        monkeypatch.setenv("DOCKER_HOST", server.start().docker_host)
        with suppress(DemoFailedError):  # The Python API raises this for NOT_RUN.
            run_demo()

        (injection,) = asyncio.run(list_injections(everything=True))
        assert injection.id == "x1"
        assert injection.state == InjectionState.VERIFIED  # still active


@pytest.mark.thorough
def test_python_api_honors_the_read_only_setting(monkeypatch):
    get_config_path().parent.mkdir(parents=True, exist_ok=True)
    get_config_path().write_text("[safety]\nread_only = true\n")
    with closing(SimServer(seed=2)) as server:
        monkeypatch.setenv("DOCKER_HOST", server.start().docker_host)
        with pytest.raises(DemoFailedError, match=r"safety\.read_only"):
            asyncio.run(ChaosDemo().run())
        assert asyncio.run(list_injections(everything=True)) == []


@pytest.mark.longest
def test_demo_report_names_chosen_target(tmp_path, monkeypatch):
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    assert run(["demo", "--auto", "--sim", "--seed", "1", "--target", "random:pd"]) == ExitCode.OK
    (report,) = (path.read_text() for path in tmp_path.glob("experiments/*/report.md"))
    assert report.startswith("# Demo: store-kill on random:pd")  # store-kill is the default scenario.
    assert "--scenario store-kill --target random:pd" in report
    assert "## Gates" not in report  # That section applies only to experiments.


@pytest.mark.longest
def test_the_report_exists_on_the_result_screen_and_is_stored_once(tmp_path):
    async def present() -> tuple[list[str], list[str], Run | None]:
        """Return the stored run IDs on the result screen and after the demo, and the final run."""
        async with open_virtual_session(seed=1) as session:
            session.resources.db = Database.open_in_memory(tmp_path)
            options = PlayOptions(lambda chapter, line: None)
            playing = asyncio.create_task(play_and_store(session, tmp_path, find_script("store-kill"), options, fail))
            at_result: list[str] = []
            while not playing.done():
                await asyncio.sleep(1)
                chapter = session.view().chapter
                if chapter is not None and chapter.waiting:
                    at_result = await list_run_ids(session)  # The last chapter to wait is the result screen.
                    session._demo.next_chapter()
            _, stored_run = playing.result()
            return at_result, await list_run_ids(session), stored_run

    async def list_run_ids(session) -> list[str]:
        return [row["id"] for row in await session.resources.db.fetch_rows("SELECT id FROM runs", ())]

    def fail(error: Exception) -> None:
        raise error

    at_result, at_end, stored = run_in_virtual_time(present())
    assert len(at_result) == 1
    assert at_end == [stored.id] == [folder.name for folder in (tmp_path / "experiments").iterdir()]
