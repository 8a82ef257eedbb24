"""Test the comparison of two runs: the differences, which run is better, and what cannot be compared.

`FakeWorld` serves 1,000 ops/s and loses the fraction `loss` during the fault. The experiment requires 50% to remain.
A row's `better` says whether the second run is better, and is None if the values are equal or cannot be ranked.
"""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from console.cli.main import run as run_cli
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.model.exit_codes import ExitCode
from console.model.experiment import Run
from console.model.results.campaign import Budget, Campaign, CampaignItem, CampaignState
from console.model.session.session_api import UnavailableError
from console.reports import run_comparison
from console.reports.run_comparison import to_markdown
from console.session.history.run_reports import Reports
from console.storage import Database, campaigns, runs, started_runs
from console.storage.campaigns import StoredCampaign
from console.util.structs import replace
from tests.experiments.fake_world import FakeWorld, run_experiment


async def store_two_runs(tmp_path: Path) -> tuple[Database, Run, Run]:
    """Store a confirmed run at 100s, and a rejected one at 200s whose report file is missing."""
    confirmed, rejected = await run_experiment(FakeWorld(loss=0.2)), await run_experiment(FakeWorld(loss=0.9))
    rejected = replace(rejected, id="r2", began_wall=200.0, ended_wall=260.0)
    db = await Database.open(tmp_path / "console.db")
    folder = tmp_path / "confirmed"
    folder.mkdir()
    (folder / "report.md").write_text("# A report\n\x1b[31mred\x1b[0m\n")
    await runs.add_run(db, confirmed, str(folder), build_journal(confirmed))
    await runs.add_run(db, rejected, str(tmp_path / "missing"), build_journal(rejected))
    return db, confirmed, rejected


async def store_series(home: Path, name: str, version: str, recoveries: list[float], loss: float = 0.2) -> None:
    """Store the runs of one `--repeat`, which are named `name` and a number."""
    run = await run_experiment(FakeWorld(loss=loss))
    db = await Database.open(home / "console.db")
    for number, recovery_s in enumerate(recoveries):
        versions = {"tikv0": version, "pd0": "8.5.5"}
        repeats = f"{name}0" if number else ""  # A repeat refers to the first run of its series.
        one = replace(run, id=f"{name}{number}", recovery_s=recovery_s, versions=versions, repeats=repeats)
        await runs.add_run(db, one, "", build_journal(one))
    await db.close()


async def test_single_runs_are_compared_by_outcome_only(tmp_path: Path) -> None:
    db, confirmed, rejected = await store_two_runs(tmp_path)
    comparison = await Reports(db).compare(rejected.id, confirmed.id)  # The older run is put first.
    rows = {r.name: r for r in comparison.rows}

    assert rows["status"].first == "CONFIRMED"
    assert rows["status"].second == "REJECTED"
    assert rows["status"].better is False
    assert rows["rollback"].difference == ""
    assert rows["rollback"].better is None
    ops = rows["throughput fault, ops/s"]
    assert ops.first == "800"
    assert ops.second == "100"
    assert ops.difference == "-700"
    assert ops.better is None
    criterion = rows["throughput >= 50%"]
    assert criterion.first == "PASS"
    assert criterion.second == "FAIL"
    assert criterion.better is False
    assert len(comparison.series[0]) == len(confirmed.samples)
    assert comparison.is_worse is None
    assert "estimating noise requires 3 runs per side" in to_markdown(comparison)
    assert "| status | PASS | FAIL | differs, worse |" in to_markdown(comparison)
    await db.close()


@pytest.mark.thorough
def test_upgrade_is_evaluated_by_differences_beyond_the_noise(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    asyncio.run(store_series(tmp_path, "old", "8.5.5", recoveries=[10, 12, 14]))
    asyncio.run(store_series(tmp_path, "same", "8.5.6", recoveries=[13, 15, 16]))
    asyncio.run(store_series(tmp_path, "slow", "8.5.7", recoveries=[30, 31, 35], loss=0.4))
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))

    def compare(first: str, second: str) -> tuple[int, str]:
        return run_cli(["experiment", "compare", first, second, "--fail-if-worse"]), capsys.readouterr().out

    # Any run ID selects its whole series.
    code, text = compare("old1", "same2")
    assert code == ExitCode.OK
    assert "| versions | TiKV 8.5.5, PD 8.5.5 | TiKV 8.5.6, PD 8.5.5 | differs |" in text
    assert "| time to recover | 12s (10 to 14) | 15s (13 to 16) | within noise |" in text
    assert "| longest outage |" in text
    assert "baseline" not in text  # Secondary metrics are omitted unless they differ.

    code, text = compare("old0", "slow0")
    assert code == ExitCode.CHECK_FAILED
    assert "The second is worse in time to recover and throughput during the fault vs. baseline." in text

    code, _ = compare("slow0", "old0")  # an improvement
    assert code == ExitCode.OK

    code, _ = compare("old0,old1", "slow0")  # too few runs to estimate noise
    assert code == ExitCode.NOT_RUN

    code, _ = compare("old0", "old1")  # Two IDs of one series select single runs, which are too few as well.
    assert code == ExitCode.NOT_RUN


async def test_runs_are_listed_newest_first_and_missing_report_is_noted(tmp_path: Path) -> None:
    db, confirmed, rejected = await store_two_runs(tmp_path)
    reports = Reports(db)
    entries = await reports.list_runs()
    assert [e.id for e in entries] == [rejected.id, confirmed.id]
    assert await reports.read_report(confirmed.id) == ("# A report", "red")

    (line,) = await reports.read_report(rejected.id)
    assert "failed to read" in line
    assert await reports.read_report("nothing") == ("no run nothing",)
    with pytest.raises(UnavailableError, match="no run nothing"):
        await reports.compare(confirmed.id, "nothing")
    await db.close()


@pytest.mark.thorough
async def test_saved_run_is_compared_without_its_database(tmp_path: Path) -> None:
    db, confirmed, _ = await store_two_runs(tmp_path)
    elsewhere = replace(await run_experiment(FakeWorld(loss=0.9)), id="r7")
    artifact = tmp_path / "artifact"
    artifact.mkdir()
    with pytest.raises(UnavailableError, match=r"artifact: it has no report\.json"):
        await Reports(db).compare(str(artifact), confirmed.id)
    for damaged in ("{", "[]", json.dumps(build_journal(elsewhere) | {"chaos-console": {"outage_s": "long"}})):
        (artifact / "report.json").write_text(damaged)
        with pytest.raises(UnavailableError, match="failed to read the run"):
            await Reports(db).compare(str(artifact), confirmed.id)

    (artifact / "report.json").write_text(json.dumps(build_journal(elsewhere)), encoding="utf-16")
    for name in (artifact, artifact / "report.json"):
        text = to_markdown(await Reports(db).compare(str(name), confirmed.id, keeps_order=True))
        assert f"# r7 (first) and {confirmed.id} (second)" in text
        assert "| throughput >= 50% | FAIL | PASS |" in text
        assert "different experiments" not in text
    await db.close()


async def test_report_opens_after_the_data_directory_has_moved(tmp_path: Path) -> None:
    run = await run_experiment(FakeWorld(loss=0.2))
    folder = tmp_path / "old" / "experiments" / run.id
    folder.mkdir(parents=True, mode=0o700)
    (folder / "report.md").write_text("# A report")
    db = await Database.open(tmp_path / "old" / "console.db")
    await runs.add_run(db, run, str(folder), build_journal(run))
    await db.close()

    db = await Database.open((tmp_path / "old").rename(tmp_path / "new") / "console.db")
    assert await Reports(db).read_report(run.id) == ("# A report",)
    await db.close()


async def test_reports_are_unavailable_in_replay() -> None:
    with pytest.raises(UnavailableError, match="a recording has no reports"):
        await Reports().list_runs()


def test_compare_command_prints_the_table(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def store_runs() -> tuple[str, str]:
        db, confirmed, rejected = await store_two_runs(tmp_path)
        await db.close()
        return confirmed.id, rejected.id

    confirmed, rejected = asyncio.run(store_runs())
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))

    assert run_cli(["experiment", "compare", confirmed, rejected]) == ExitCode.OK
    assert "| rollback | COMPLETE | COMPLETE |  |" in capsys.readouterr().out
    assert run_cli(["experiment", "compare", confirmed, "zzz"]) == ExitCode.USAGE
    assert "no run zzz; see `chaos-console experiment runs`" in capsys.readouterr().err


async def test_unfinished_run_and_campaign_are_listed_and_described(tmp_path: Path) -> None:
    """A run is listed from its start, regardless of outcome."""
    db, confirmed, rejected = await store_two_runs(tmp_path)

    # Add an interrupted run at 300s.
    place = started_runs.RunLocation("lab", "SIMULATED", "lab1", "console1", "/tmp/flight.jsonl")
    await started_runs.add_begun_run(db, "r9", confirmed.experiment, place, 300.0, str(tmp_path / "r9"))
    await started_runs.record_failure(db, "r9", "the process was ended")

    # Add a finished campaign at 400s.
    planned = Campaign("Every night", "", (CampaignItem("n-1", {}, confirmed.experiment),), Budget(), (), "c.yaml")
    where = ("lab", "SIMULATED", "lab1")
    stored = StoredCampaign(
        "c1", "Every night", "c.yaml", "", Budget(), (), {}, *where, 400.0, None, CampaignState.DONE, ""
    )
    await campaigns.add_campaign(db, stored, planned)

    reports = Reports(db)
    campaign, interrupted, *finished = await reports.list_runs()

    assert campaign.id == "c1"
    assert campaign.status == "DONE"
    assert interrupted.id == "r9"
    assert interrupted.status == "INTERRUPTED"
    assert [run.id for run in finished] == [rejected.id, confirmed.id]

    text = "\n".join(await reports.read_report("r9"))
    assert "**INTERRUPTED**: the process was ended." in text
    assert "- nothing" in text  # the list of injected faults
    assert "Every night" in "\n".join(await reports.read_report("c1"))
    await db.close()


def test_versions_list_each_binary() -> None:
    """An older run has no roles. Its TiKV servers are those in `stores`, and the others are guessed by name."""
    facts = {"versions": {"pd0": "8.5.7", "tidb0": "8.5.4", "tikv0": "8.5.0"}, "stores": [{"store": "tikv0"}]}
    assert run_comparison._describe_versions(SimpleNamespace(facts=facts)) == "TiKV 8.5.0, TiDB 8.5.4, PD 8.5.7"


def test_versions_use_the_recorded_roles() -> None:
    """The role wins over a misleading name: here, tidb0 is a PD member."""
    facts = {"versions": {"tidb0": "8.5.7", "sql-a": "8.5.4"}, "roles": {"tidb0": "pd", "sql-a": "tidb"}}
    assert run_comparison._describe_versions(SimpleNamespace(facts=facts)) == "TiDB 8.5.4, PD 8.5.7"
