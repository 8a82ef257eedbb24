"""Test the verdict of `experiment tune`: only a real and safe improvement gets a config snippet."""

import tomllib
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import pytest

from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.experiment import Status
from console.model.servers.election_advice import ElectionSettings
from console.model.servers.election_settings import RaftSettings
from console.model.session.tasks import Task
from console.reports.result_page import build_page
from console.reports.results import Results
from console.storage import runs
from console.storage.database import open_database
from console.suites.checklist import create_checklist
from console.suites.tuning.document import add_comparison
from console.suites.tuning.report import build_report, format_snippet
from console.suites.tuning.result import PauseResult, TuningCost
from console.suites.tuning.verdict import TuningSide
from console.util.structs import replace
from tests.experiments.fake_world import FakeWorld, run_experiment

SETTINGS = ("raftstore.raft-base-tick-interval=200ms", "raftstore.raft-store-max-leader-lease=1800ms")
TUNED = RaftSettings(tick_s=0.2, lease_s=1.8)
SideBuilder = Callable[..., Awaitable[TuningSide]]


@pytest.fixture
def build_side(tmp_path: Path) -> SideBuilder:
    """Return a builder for the baseline or candidate of a comparison, with one stored run per outage (in seconds).

    `stores` has the Raft settings of each store. In every run, a 3s store pause costs the candidate 1 of 4 leaders.
    """

    async def build(
        name: str, outages: Sequence[float], consistency: str = "valid", stores: tuple = (TUNED,), **fields: object
    ) -> TuningSide:
        run = replace(await run_experiment(FakeWorld(loss=0.2)), **fields)
        stored = []
        async with open_database(tmp_path) as db:
            for number, seconds in enumerate(outages):
                numbered_run = replace(run, id=f"{name}{number}", outage_s=seconds)
                journal = build_journal(numbered_run)
                journal["chaos-console"]["consistency"] = {"verdict": consistency}
                await runs.add_run(db, numbered_run, "", journal)
                stored.append(await runs.find_run(db, numbered_run.id))
        settings = ElectionSettings({f"tikv{n}": each for n, each in enumerate(stores)})
        pause = PauseResult(Role.STORE, seconds=3.0, leaders=4, lost=1 if name == "candidate" else 0)
        cost = TuningCost(settings, idle_cpu_percent=10.0, pauses=(pause,))
        return TuningSide(name, SETTINGS, stored, [cost] * len(stored))

    return build


async def test_improvement_reports_speedup_cost_snippet_and_rollout(build_side: SideBuilder) -> None:
    baseline = await build_side("baseline", [10.4, 10.5, 17.6], stores=(RaftSettings(),))
    candidate = await build_side("candidate", [2.6, 3.5, 3.7])

    report = build_report(baseline, candidate)

    assert report.verdict == "improved"
    assert report.speedup == 3.0  # the ratio of the medians, 10.5s and 3.5s
    assert report.exit_code == ExitCode.OK
    assert tomllib.loads(report.snippet)["raftstore"]["raft-base-tick-interval"] == "200ms"
    assert "lease at 1800ms" in report.rollout[0]
    assert "# requires a restart; do not change it online\nraft-store-max-leader-lease" in report.snippet
    elections = report.cost_rows[1]  # summed over the three runs
    assert (elections.first, elections.second) == ("0 of 12 leaders", "3 of 12 leaders")

    page = build_page(Results("tune", document=add_comparison(create_checklist(Task.TUNE, "lab", "LIVE"), report)))
    assert page.count("<polyline") == 2  # one throughput curve per side
    assert "raft-store-max-leader-lease" in page
    assert "final values; apply them as in the steps below" in page


@pytest.mark.parametrize(
    ("outages", "changes", "verdict", "code"),
    [
        pytest.param([10.9, 12.0, 13.1], {}, "no-significant-difference", ExitCode.CHECK_FAILED, id="similar outages"),
        pytest.param([3.0, 3.5, 11.0], {}, "no-significant-difference", ExitCode.CHECK_FAILED, id="too noisy"),
        pytest.param([40.0, 44.0, 50.0], {}, "worse", ExitCode.CHECK_FAILED, id="longer outages"),
        pytest.param(
            [3.0, 3.5, 3.7], {"status": Status.REJECTED}, "worse", ExitCode.CHECK_FAILED, id="failed criterion"
        ),
        pytest.param([3.0, 3.5, 3.7], {"consistency": "violated"}, "unsafe", ExitCode.CHECK_FAILED, id="violation"),
        # The untuned store's 9s lease outlasts the tuned store's 2s election timeout, which allows stale reads.
        pytest.param(
            [3.0, 3.5, 3.7], {"stores": (TUNED, RaftSettings())}, "unsafe", ExitCode.CHECK_FAILED, id="leases"
        ),
        pytest.param(
            [3.0, 3.5, 3.7], {"consistency": "unknown"}, "inconclusive", ExitCode.NOT_RUN, id="unchecked data"
        ),
        pytest.param([3.0, 3.5, None], {}, "inconclusive", ExitCode.NOT_RUN, id="unmeasured outage"),
        pytest.param([3.0, 3.5], {}, "inconclusive", ExitCode.NOT_RUN, id="fewer than 3 runs"),
    ],
)
async def test_other_verdicts_get_no_snippet(
    build_side: SideBuilder, outages: list[float], changes: dict, verdict: str, code: int
) -> None:
    baseline = await build_side("baseline", [10.4, 12.5, 14.6])
    report = build_report(baseline, await build_side("candidate", outages, **changes))
    data = report.to_data()

    assert data["verdict"] == verdict
    assert report.exit_code == code
    assert data["snippet"] is None
    assert data["rollout"] == []


@pytest.mark.parametrize(("recovery_s", "verdict"), [(13.9, "improved"), (25.0, "worse")])
async def test_only_a_much_longer_recovery_outweighs_a_shorter_outage(
    build_side: SideBuilder, recovery_s: float, verdict: str
) -> None:
    """The time to recover counts as a regression from 1.5 times the baseline's, which is 18.3s here."""
    baseline = await build_side("baseline", [14.0, 12.5, 12.1], recovery_s=12.2)
    candidate = await build_side("candidate", [1.6, 1.9, 2.0], recovery_s=recovery_s)
    assert build_report(baseline, candidate).verdict == verdict


async def test_a_shorter_tso_stall_is_an_improvement_although_rawkv_had_no_outage(build_side: SideBuilder) -> None:
    baseline = await build_side("baseline", [0.0] * 3, tso_stall_s=12.0)
    report = build_report(baseline, await build_side("candidate", [0.0] * 3, tso_stall_s=5.0))
    assert report.reason == "transactions blocked fell from 12.0s to 5.0s"
    assert report.speedup == 2.4


def test_the_snippet_names_each_file_and_keeps_the_last_value_of_a_key() -> None:
    snippet = format_snippet(["pd:lease=3", "raftstore.a=1", "pd:schedule.b=x", "pd:lease=2", "tikv0:c.d.e=true"])
    assert snippet.split("\n\n") == [
        '# pd.toml\nlease = 2\n[schedule]\nb = "x"',
        "# tikv.toml\n[raftstore]\na = 1",
        "# config file of tikv0\n[c.d]\ne = true",
    ]


async def test_released_json_keys(build_side: SideBuilder) -> None:
    data = build_report(await build_side("baseline", [12.0] * 3), await build_side("candidate", [3.0] * 3)).to_data()

    run = data["candidate"]["runs"][0]
    sections = {"baseline", "candidate", "comparison", "cost", "snippet", "rollout"}
    assert data.keys() >= {"verdict", "reason", "speedup", *sections}
    assert data["candidate"].keys() >= {"settings", "runs"}
    assert data["comparison"][0].keys() >= {"name", "first", "second", "better"}
    assert run.keys() >= {"id", "status", "outage_s", "tso_stall_s", "consistency", "throughput", "cost"}
    assert run["cost"].keys() >= {"settings", "idle_cpu_percent", "pauses", "crashes"}
    assert list(run["cost"]["pauses"]) == [{"role": "store", "seconds": 3.0, "leaders": 4, "lost": 1}]
