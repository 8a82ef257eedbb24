"""Loads experiments and inspects the files of their runs."""

import json
from pathlib import Path

from console.experiments import library
from console.experiments.parser import read_document
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment

RUN_FILES = {"report.md", "report.json", "behaviour.jsonl", "recovery.json", "plot.svg", "ci.sh"}


def load_experiment(name: str) -> Experiment:
    path = library.find_experiment(name)
    assert path is not None
    found = check_experiment(read_document(path))
    assert isinstance(found, Experiment)
    return found


def has_run_files(folder: Path, run: str) -> bool:
    """Check the files of a run and its report in the outbox; return whether its behaviour file has the injection."""
    assert {p.name for p in (folder.parent.parent / "outbox" / "reports" / run).iterdir()} == {*RUN_FILES} - {
        "behaviour.jsonl",
        "recovery.json",
    }
    assert {p.name for p in folder.iterdir() if not p.name.startswith("history-")} == RUN_FILES
    assert json.loads((folder / "report.json").read_text())["chaos-console"]["id"] == run
    behaviour = [json.loads(line) for line in (folder / "behaviour.jsonl").read_text().splitlines()]
    return any(o.get("src") == "lab" and o.get("kind") == "inject" for o in behaviour)
