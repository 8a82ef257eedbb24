"""Test that runs stored under a former library title still match their experiment.

Runs are matched by title. An experiment's `widens` is the title of the smaller one that must be confirmed first:
domain-n-2 (two stores fail) widens domain-n-1 (one store fails).
"""

from pathlib import Path

from console.experiments import library
from console.experiments.parser import ExperimentDocument, read_document
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment
from console.model.results.experiment_titles import _TITLES_BY_FORMER_TITLE, resolve_title
from console.storage import Database, runs
from console.suites.app.faults import APPLICATION_FAULTS

FORMER_TITLE = "N-1: one store is removed"  # domain-n-1, now "N-1: single store failure"


def load_experiment(path: Path) -> Experiment:
    experiment = check_experiment(read_document(path))
    assert isinstance(experiment, Experiment)
    return experiment


async def test_run_with_a_former_title_is_matched(tmp_path: Path) -> None:
    single = load_experiment(library.find_experiment("domain-n-1"))
    double = load_experiment(library.find_experiment("domain-n-2"))
    # Only the title, the target count (1), the verdict and the rollback result matter.
    row = ("r1", FORMER_TITLE, "", "", "", 1, "HYPOTHESIS_CONFIRMED", "COMPLETE", "", "", "", 0.0, 1.0, None, None)
    db = await Database.open(tmp_path / "console.db")
    try:
        await db.transact(lambda c: c.execute(f"INSERT INTO runs VALUES ({', '.join('?' * 17)})", (*row, "", "{}")))
        assert await runs.is_confirmed(db, double.widens, max_targets=1)
        assert await runs.is_confirmed(db, FORMER_TITLE, max_targets=1)
        assert not await runs.is_confirmed(db, double.title, max_targets=1)  # It has never run.
        assert [run.experiment for run in await runs.list_runs(db)] == [single.title]
    finally:
        await db.close()


def test_file_with_a_former_title_widens_the_renamed_experiment() -> None:
    data = read_document(library.find_experiment("domain-n-2")).data
    data["extensions"][0]["widens"] = FORMER_TITLE
    experiment = check_experiment(ExperimentDocument("copy.yaml", data))
    assert isinstance(experiment, Experiment)
    assert experiment.widens == load_experiment(library.find_experiment("domain-n-1")).title


def test_campaign_variant_keeps_its_axes() -> None:
    """A campaign appends each variant's parameters (axes) to the title in brackets."""
    assert resolve_title(f"{FORMER_TITLE} [target=tikv0]") == "N-1: single store failure [target=tikv0]"
    assert resolve_title("My experiment [a]") == "My experiment [a]"


def test_former_titles_resolve_to_distinct_library_titles() -> None:
    titles = {read_document(path).data["title"] for path in (*library.list_files(), *library.list_finding_files())}
    titles |= {f"Application: {fault.title}" for fault in APPLICATION_FAULTS}
    assert set(_TITLES_BY_FORMER_TITLE.values()) <= titles
    assert len(set(_TITLES_BY_FORMER_TITLE.values())) == len(_TITLES_BY_FORMER_TITLE)
    assert not titles & set(_TITLES_BY_FORMER_TITLE)
