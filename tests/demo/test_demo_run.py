"""Test that a demo is stored as a run, with a report of what was detected and reverted."""

import asyncio
from pathlib import Path

import pytest

from console.demo import ChaosDemo
from console.demo.demo_run import DemoEnd, DemoRun, store_demo_run
from console.demo.script import load_scripts
from console.demo.tape.virtual_session import play_demo
from console.model.experiment import Status
from console.model.fault import Outcome
from console.storage import Database, runs


@pytest.mark.longest
async def test_demo_is_stored_with_report(tmp_path: Path) -> None:
    script = load_scripts()["store-pause"]
    finished = await asyncio.to_thread(play_demo, script, seed=2)
    demo_run = DemoRun(script.name, script.title, script.blast_radius, "chaos-console demo")
    for t, chapter, line in finished.lines:
        demo_run.add_line(t, chapter.title, line)

    db = await Database.open_in(tmp_path)
    run = await store_demo_run(
        db,
        finished.session,
        tmp_path,
        demo_run,
        DemoEnd(finished.code, finished.demo.deviations, finished.demo.reverts),
    )
    (row,) = await runs.list_runs(db)
    await db.close()

    assert row.id == run.id
    assert row.status == "HYPOTHESIS_CONFIRMED"
    assert row.rollback == "COMPLETE"
    assert row.mode == "SIMULATED"
    text = (Path(row.folder) / "report.md").read_text()
    assert "Demo: Paused store" in text
    assert "type ✓ component ✓" in text  # The diagnosis matches the injected fault.
    assert "within the intended radius" in text  # Only the target was affected.
    assert "nothing was injected" not in text
    assert run.ended_wall - run.began_wall > 30, "the duration is in simulated time"


@pytest.mark.longest
async def test_python_api_runs_complete_demo() -> None:
    """The run records the outage and includes advice."""
    lines: list[str] = []
    demo = ChaosDemo("store-kill", simulated=True, target="random", print_line=lambda chapter, line: lines.append(line))
    run = await demo.run()

    assert run.status == Status.CONFIRMED
    assert run.rollback == Outcome.COMPLETE
    assert run.intended[0].startswith("tikv")  # In a demo, "random" always picks a store.
    assert run.deviated == run.intended  # The affected components are exactly the targets.
    assert any("clients stalled for" in text for text in run.unexpected)
    assert run.advice
    assert "the cluster has recovered" in lines
