"""Test that results named after the same time do not overwrite each other."""

from pathlib import Path

import pytest

import console
from console.model.results import checklist
from console.model.session.tasks import Task
from console.suites.checklist import create_checklist
from console.suites.cluster.lifecycle import publish_report
from console.suites.cluster.results import ClusterReport
from console.util.data_folder import claim_path
from console.util.structs import replace

# These add a random ID, or create their files exclusively.
UNIQUE_BY_OTHER_MEANS = {
    "cli/commands/backup.py",
    "workloads/consistency/config.py",
    "experiments/runs/experiment.py",
    "extras/assessment/asked_world.py",
    "session/history/retention.py",
}
ONLY_READING = {"storage/checklists.py", "storage/session_logs.py"}


@pytest.mark.parametrize("is_folder", [False, True])
def test_taken_name_gets_a_number(tmp_path: Path, is_folder: bool) -> None:
    (tmp_path / "a-2.md").symlink_to("missing")
    names = [claim_path(tmp_path / "a.md", is_folder=is_folder).name for _ in range(2)]
    assert names == ["a.md", "a-3.md"]


def test_tests_that_start_in_the_same_second_keep_both_reports(tmp_path: Path) -> None:
    reports = [
        ClusterReport(project=name, mode="SIMULATED", began_wall=1000, rto_s=30, tested=checklist.Tested(cluster=name))
        for name in ("east", "west")
    ]
    blank = create_checklist(Task.CLUSTER_TEST, "", "SIMULATED")
    east, west = [Path(publish_report(replace(blank, project=each.project), each, tmp_path).page) for each in reports]
    assert "test of east" in east.read_text()
    assert "test of west" in west.read_text()


def test_every_name_with_a_timestamp_is_claimed() -> None:
    root = Path(console.__file__).parent
    unclaimed = set()
    for path in root.rglob("*.py"):
        source = path.read_bytes()
        if b"%Y%m%d" in source and b"claim_path(" not in source:
            unclaimed.add(str(path.relative_to(root)))
    assert unclaimed == UNIQUE_BY_OTHER_MEANS | ONLY_READING
