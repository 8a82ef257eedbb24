"""Test that results saved by 0.11.0 and 0.12.0 open in full, and are judged by today's rules."""

import json
from pathlib import Path

import msgspec
import pytest

from console.model.checks import Duration
from console.model.results.checklist import Checklist
from console.model.results.verdict import judge
from console.reports.result_page import build_test_page
from console.storage.checklists import find_recorded_checklist, read_checklist, save_checklist
from console.storage.old_checklists import convert_checklist
from console.util.structs import replace
from tests.support.results import format_result

FOLDER = Path(__file__).parent


def read(name: str, version: str = "0.12.0") -> Checklist:
    return read_checklist(FOLDER / f"results-{version}" / f"{name}.json")


def load(name: str) -> dict:
    return json.loads((FOLDER / "results-0.12.0" / f"{name}.json").read_text())


@pytest.mark.parametrize(
    "path", sorted(FOLDER.glob("results-0.1?.0/*.json")), ids=lambda path: "/".join(path.parts[-2:])
)
def test_nothing_is_lost(path: Path) -> None:
    saved = json.loads(path.read_text())
    result = read_checklist(path)
    assert saved["summary"]["verdict"] in (result.summary.verdict, dict(result.facts).get("Saved as"))
    assert judge([result]).status is result.summary.status
    assert msgspec.json.decode(msgspec.json.encode(result), type=Checklist) == result
    for old, row in zip(saved["rows"], result.rows, strict=True):
        assert (row.verdict, row.figure, row.summarize().verdict) == (
            old["verdict"],
            old["outage"],
            old["summary"]["verdict"],
        )
        assert {*row.details, *row.diagnostics} == set(old["details"])
        assert dict(old.get("columns", ())).items() <= dict(row.columns).items()
        assert row.name in format_result(result)
        assert row.name in build_test_page([result])


def test_setup_and_figures_become_data() -> None:
    failed, passed = read("cluster-test"), read("cluster-test-with-timeout")
    zone = failed.find_row("zone-partition")
    assert (zone.location, zone.measured.at_most_s) == ("zone=a", None)
    assert (passed.tested.client_timeout_s, dict(passed.tested.settings)["proxy.health-check"]) == (5, "http")
    assert read("cluster-test-with-skip").rows[0].figures.stall == Duration.exactly(13)
    assert read("app-test").rows[0].figures.timeouts == 1
    assert "tidb-pause passed only with the assumption that clients time out after 5s" in judge([passed, failed]).reason
    assert (
        "proxy.health-check changed"
        in judge([replace(passed, tested=replace(passed.tested, client_timeout_s=None)), failed]).reason
    )


def test_failure_without_a_recorded_setup_stays() -> None:
    old = replace(read("cluster-test", "0.11.0"), began_wall=0.0)
    assert "cannot be compared" in judge([old, read("cluster-test-with-timeout")]).reason


def test_pass_without_evidence_is_now_inconclusive() -> None:
    assert read("cluster-test-with-skip").verdict == "INCONCLUSIVE"  # `--only` named the skipped scenario.

    gaps = load("cluster-test-with-timeout")
    gaps["summary"]["verdict"] = "PASS WITH GAPS: 1 of 2 scenarios met the 30s RTO"
    gaps["rows"].append({"name": "zone-kill", "verdict": "INCONCLUSIVE", "status": "unknown"})
    unproven = load("cluster-test-with-timeout")
    unproven["summary"]["next_steps"] = ["No cluster outage interrupted the probe; make sure that it uses the cluster."]
    assert [convert_checklist(each).verdict for each in (gaps, unproven)] == ["INCONCLUSIVE"] * 2


@pytest.mark.parametrize(
    "damage", [{"summary": None}, {"rows": [1]}, {"notes": [[]]}, {"rows": [{"verdict": 3}]}, {"format": 3}]
)
def test_damaged_or_newer_result_is_unreadable(tmp_path: Path, damage: dict) -> None:
    (tmp_path / "a.json").write_text(json.dumps(load("app-test") | damage))
    assert read_checklist(tmp_path / "a.json").verdict == "UNREADABLE"


def test_result_is_found_for_a_compressed_recording(tmp_path: Path) -> None:
    result = read("app-test")
    save_checklist(tmp_path, result)
    assert find_recorded_checklist(tmp_path, Path(f"{result.recording}.gz")).id == result.id
    assert find_recorded_checklist(tmp_path, Path("other.jsonl")) is None
