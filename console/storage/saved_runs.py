"""Reads a run from its saved files, such as a CI artifact, so that it needs no row in this host's database."""

from datetime import datetime
from pathlib import Path

import msgspec

from console.model.results.experiment_titles import resolve_title
from console.model.results.run_facts import RunFacts
from console.util.input import caps, json_text, text_file
from console.util.safe_output import clean_line

from .runs import StoredRun

REPORT_NAME = "report.json"


class _Experiment(msgspec.Struct):
    title: str


class _Journal(msgspec.Struct):
    """The part of a journal that describes a run."""

    experiment: _Experiment
    start: datetime
    end: datetime
    facts: RunFacts = msgspec.field(name="chaos-console")


def read_saved_run(path: Path) -> StoredRun:
    """Read a run's directory, its `report.json` or its `--json` output. Raises OSError and ValueError.

    These files do not name the cluster, so the run's `project` and `mode` are empty.
    """
    report = path / REPORT_NAME if path.is_dir() else path
    if not report.is_file():
        raise ValueError(f"it has no {REPORT_NAME}")
    data = json_text.decode_json(text_file.read_text_file(report, caps.OWN_FILE), caps.OWN_FILE)
    try:
        journal = msgspec.convert(data, _Journal)
    except msgspec.ValidationError as error:
        raise ValueError(f"it is not the report of one run ({error})") from error
    facts = journal.facts
    if not facts.get("id") or not facts.get("status"):
        raise ValueError("it has no run ID or status")
    return StoredRun(
        id=clean_line(facts["id"], 80),
        experiment=resolve_title(journal.experiment.title),
        source="",
        type="",
        scope="",
        max_targets=0,
        status=clean_line(facts["status"], 80),
        rollback=clean_line(facts.get("rollback", ""), 80),
        why=facts.get("why", ""),
        project="",
        mode="",
        began_wall=journal.start.timestamp(),
        ended_wall=journal.end.timestamp(),
        detection_s=facts.get("detection_s"),
        recovery_s=facts.get("recovery_s"),
        folder=str(report.parent),
        journal=data,
    )
