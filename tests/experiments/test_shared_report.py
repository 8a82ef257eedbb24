"""Test that a run's report can be shared without revealing local directories."""

from console.experiments.analysis import RunSetting, evaluate_run
from console.experiments.protocol import Execution
from console.reports.run_report import build_report

from .fake_world import FakeWorld, build_experiment


async def test_report_names_the_recording_without_its_directory() -> None:
    world = FakeWorld()
    state = await Execution(build_experiment(), world, lambda *_: None).run()
    setting = RunSetting("r1", "lab", "LIVE", 100.0, 100.0 + world.t, ["test"], record="/home/ann/records/a.jsonl")
    report = build_report(evaluate_run(state, setting))
    assert "a.jsonl" in report
    assert "/home/ann" not in report
