"""Test the verification after a run: each check passes on a healthy cluster and fails on a damaged one."""

import datetime
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from console.cli.main import run as run_command
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.runs.run_files import write_run_files
from console.experiments.runs.verification import REPORT_FILES, check_cluster, check_evidence, find_errors, to_data
from console.model.checks import CheckResult, CheckStatus
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.fault import Injection, InjectionState, Target
from console.model.observation import Reach
from console.model.servers.regions import Regions
from console.model.servers.state import Member, Probe, Store
from console.platforms.docker.lab import _parse_time
from console.storage import Database, runs, started_runs
from console.storage.audit_log import audit
from console.storage.journal import Journal
from console.util.structs import replace
from tests.experiments.fake_world import FakeWorld, run_experiment
from tests.support.builders import build_pd_store

RUN_LOCATION = started_runs.RunLocation("lab", "LIVE", "lab/1", "console 1", "")


async def store_run(db: Database, folder: Path) -> Any:
    """Store the confirmed run r1 with all its rows and files, and its reverted injection."""
    run = await run_experiment(FakeWorld())
    await started_runs.add_begun_run(db, run.id, run.experiment, RUN_LOCATION, run.began_wall, str(folder))
    target = Target("tikv1", "c1", "lab-tikv1-1", "x")
    state = InjectionState.REVERTED
    await Journal(db, "lab/1").begin(
        Injection(
            "i1", "lab/1", "kill", (target,), state=state, began_wall=run.began_wall + 1, owner="console 1", undo={}
        )
    )
    write_run_files(folder, run, build_journal(run), None, (0, 0))
    (folder / "behaviour.jsonl").write_text("{}\n")
    await runs.add_run(db, run, str(folder), build_journal(run))
    await audit.append(db, "experiment", "run", {"id": run.id, "status": run.status})
    return run


async def check_run(db: Database, run: str = "r1") -> dict[str, bool | None]:
    checks = await check_evidence(db, await runs.find_run(db, run), await started_runs.find_begun_run(db, run))
    return {check["check"]: check["passed"] for check in to_data(checks)}


# Each row names the check that must fail after the damage.
DAMAGED_FILES = [
    pytest.param("files", lambda folder: (folder / "plot.svg").unlink(), id="missing plot"),
    pytest.param("files", lambda folder: (folder / "behaviour.jsonl").write_text(""), id="empty samples"),
    pytest.param("report", lambda folder: (folder / "report.json").write_text("{"), id="invalid JSON"),
    pytest.param("report", lambda folder: (folder / "report.json").write_text("[" * 100_000), id="deeply nested JSON"),
    pytest.param("report", lambda folder: (folder / "report.md").write_bytes(b"\xff"), id="invalid UTF-8"),
    pytest.param("report", lambda folder: (folder / "report.md").write_text("# another\n"), id="replaced report"),
    pytest.param("report", lambda folder: _alter_status(folder / "report.json"), id="altered status"),
]


def _alter_status(path: Path) -> None:
    data = json.loads(path.read_text())
    data["chaos-console"]["status"] = "HYPOTHESIS_REJECTED"
    path.write_text(json.dumps(data))


@pytest.mark.thorough
@pytest.mark.parametrize(("failing", "damage"), DAMAGED_FILES)
async def test_damaged_file_fails_only_its_own_check(
    tmp_path: Path, failing: str, damage: Callable[[Path], object]
) -> None:
    db = await Database.open(tmp_path / "console.db")
    folder = tmp_path / "experiments" / "r1"
    await store_run(db, folder)

    assert await check_run(db) == {"injections": True, "files": True, "report": True, "audit log": True}
    assert len(REPORT_FILES) == 5  # two reports, the samples, the recovery data and the plot

    damage(folder)
    passed_by_check = await check_run(db)
    assert {name for name, passed in passed_by_check.items() if not passed} == {failing}
    await db.close()


async def test_live_injection_and_changed_log_are_reported(tmp_path: Path) -> None:
    db = await Database.open(tmp_path / "console.db")
    await store_run(db, tmp_path / "experiments" / "r1")
    await db.execute("UPDATE injections SET state = 'partial'")
    await db.execute("UPDATE audit SET data = replace(data, 'CONFIRMED', 'REJECTED')")
    passed_by_check = await check_run(db)

    assert passed_by_check["injections"] is False
    assert passed_by_check["audit log"] is False
    await db.close()


@pytest.mark.thorough
async def test_injections_outside_the_run_are_not_counted(tmp_path: Path) -> None:
    """Injections of another console, or after the run's end, do not count."""
    db = await Database.open(tmp_path / "console.db")
    run = await store_run(db, tmp_path / "experiments" / "r1")
    target = (Target("tikv1", "c1", "lab-tikv1-1", "x"),)
    other_console = Injection("x0", "lab/1", "kill", target, began_wall=run.began_wall + 1, owner="console 2", undo={})
    after_run = Injection("x1", "lab/1", "kill", target, began_wall=run.ended_wall + 9, owner="console 1", undo={})

    await Journal(db, "lab/1").begin(other_console)
    await Journal(db, "lab/1").begin(after_run)

    passed_by_check = await check_run(db)
    assert passed_by_check["injections"] is True
    await db.close()


HEALTHY_PROBE, LOST_PROBE = Probe(Reach.OK, at=1.0), Probe(Reach.REFUSED, at=1.0, misses=5)
UP_STORE = build_pd_store(1, "a", slow_score=None)
HEALTHY_PROBES = {"tikv0": {"status": HEALTHY_PROBE}, "pd0": {"ping": HEALTHY_PROBE}}
HEALTHY_CLUSTER = Cluster(
    t=1.0,
    leader="pd0",
    stores={"tikv0": Store("tikv0", UP_STORE)},
    members={"pd0": Member("pd0")},
    probes=HEALTHY_PROBES,
    regions=Regions(total=12, counts={"miss-peer": 0, "pending-peer": 3}),
)


@pytest.mark.parametrize(
    ("cluster", "failing", "unknown"),
    [
        pytest.param(HEALTHY_CLUSTER, set(), set(), id="pending peers are tolerated"),
        pytest.param(
            replace(HEALTHY_CLUSTER, regions=Regions(total=12, counts={"miss-peer": 2})),
            {"regions"},
            set(),
            id="missing peers",
        ),
        pytest.param(replace(HEALTHY_CLUSTER, regions=Regions()), set(), {"regions"}, id="no region data"),
        pytest.param(
            replace(HEALTHY_CLUSTER, probes=HEALTHY_PROBES | {"tikv0": {"status": LOST_PROBE}}),
            {"tikv0"},
            set(),
            id="store refuses connections",
        ),
        pytest.param(
            replace(HEALTHY_CLUSTER, stores={"tikv0": Store("tikv0", replace(UP_STORE, state="Down"))}),
            {"tikv0"},
            set(),
            id="PD reports the store as Down",
        ),
        pytest.param(
            replace(HEALTHY_CLUSTER, stores={"tikv0": Store("tikv0", None)}),
            set(),
            {"tikv0"},
            id="PD has not reported the store",
        ),
        pytest.param(
            replace(HEALTHY_CLUSTER, probes=HEALTHY_PROBES | {"pd0": {"ping": LOST_PROBE}}),
            {"pd0"},
            set(),
            id="PD member refuses connections",
        ),
    ],
)
def test_verification_checks_the_present_cluster(cluster: Cluster, failing: set[str], unknown: set[str]) -> None:
    checks = check_cluster(cluster)
    assert {check.name for check in checks} == {"pd0", "tikv0", "regions"}
    assert {check.name for check in checks if check.status is CheckStatus.FAIL} == failing
    assert {check.name for check in checks if check.status is CheckStatus.UNKNOWN} == unknown


def test_error_lines_are_grouped_by_time() -> None:
    def build_line(at: int, level: str) -> str:
        moment = datetime.datetime.fromtimestamp(at, datetime.UTC).strftime("%Y/%m/%d %H:%M:%S.000 +00:00")
        return f'[{moment}] [{level}] [a.go:1] ["{at}"]'

    lines = [
        build_line(5, "ERROR"),
        build_line(11, "INFO"),
        build_line(12, "ERROR"),
        "panic: during",
        build_line(13, "WARN"),
        build_line(21, "FATAL"),
        "thread 'main' panicked at x",
        "no time and no error",
        "[nonsense] [ERROR]",
    ]
    during, after = find_errors(lines, began_wall=10, ended_wall=20)

    # A panic has no timestamp, so it belongs with the line before it.
    error, go_panic = during
    assert error.endswith('"12"]')
    assert go_panic.endswith("during")
    fatal, rust_panic = after
    assert fatal.endswith('"21"]')
    assert rust_panic.endswith("panicked at x")


@pytest.mark.parametrize(
    ("timestamp", "unix_s"),
    [
        ("1970-01-01T00:01:40.123456789Z", pytest.approx(100.123456)),
        ("1970-01-01T00:00:00Z", 0.0),
        ("", None),
        ("soon", None),
    ],
)
def test_verification_reads_the_engine_clock(timestamp: str, unix_s: object) -> None:
    assert _parse_time(timestamp) == unix_s


def test_unknown_run_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["verify", "nothing"]) == ExitCode.USAGE
    assert run_command(["experiment", "verify", "nothing"]) == ExitCode.USAGE
    assert "experiment runs" in capsys.readouterr().err


@pytest.mark.parametrize(("passed", "exit_code"), [(True, ExitCode.OK), (False, ExitCode.CHECK_FAILED)])
def test_a_rollback_is_confirmed_only_if_no_check_fails(passed, exit_code, monkeypatch, capsys) -> None:
    async def check_run(*_):
        return [CheckResult("stores", CheckStatus.from_condition(passed), "")]

    monkeypatch.setattr("console.cli.commands.verify._check_run", check_run)
    code = run_command(["verify", "run7", "--confirm"])
    assert code == exit_code

    # Only a successful confirmation is written to the audit log.
    capsys.readouterr()
    run_command(["audit", "search", "confirm"])
    assert ("run7" in capsys.readouterr().out) is passed
