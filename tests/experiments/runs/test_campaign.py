"""Test campaign outcomes, output files and resuming.

`campaign_session` is a mock session. The campaign runs tier-client, domain-n-1 and tier-storage. Each takes 60s and is
confirmed, unless `campaign_session.ends` overrides its result.
"""

import asyncio
import json
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import yaml

from console.experiments.runs.campaign import CampaignError
from console.model.exit_codes import ExitCode
from console.model.experiment import Status
from console.model.fault import Outcome
from console.model.results.campaign import CampaignState, ItemState
from console.reports.campaign_report import build_report, choose_exit_code, describe_trend, to_data
from console.util.structs import replace
from tests.experiments.served import build_short_experiment, open_runner
from tests.support import relaxed_timeouts

from .campaigns import CampaignSession, begin_campaign, build_campaign, create_runner, read_campaign_record

FAILED_RUN = {"status": Status.FAILED}
REJECTED_RUN = {"status": Status.REJECTED}


class Ending(NamedTuple):
    state: str
    code: ExitCode
    run_count: int
    reason: str = ""
    remaining_state: ItemState = ItemState.SKIPPED  # of the experiments that never started


@pytest.mark.parametrize(
    ("run_results", "fields", "expected"),
    [
        pytest.param({}, {}, Ending("done", ExitCode.OK, run_count=3), id="all confirmed"),
        pytest.param(
            {"domain-n-1": REJECTED_RUN}, {}, Ending("done", ExitCode.CHECK_FAILED, run_count=3), id="one rejected"
        ),
        pytest.param(
            {"domain-n-1": FAILED_RUN, "tier-client": REJECTED_RUN},
            {},
            Ending("done", ExitCode.NOT_RUN, run_count=3),
            id="failure outranks rejection",
        ),
        pytest.param(
            {"domain-n-1": {**FAILED_RUN, "refused": "UNAVAILABLE"}},
            {},
            Ending("done", ExitCode.REFUSED, run_count=3),
            id="one refused",
        ),
        pytest.param(
            {"domain-n-1": REJECTED_RUN},
            {"stop_on": ["rejected"]},
            Ending("stopped", ExitCode.CHECK_FAILED, run_count=2, reason="stop_on rejected"),
            id="stop on rejected",
        ),
        pytest.param(
            {"tier-client": {**FAILED_RUN, "rollback": Outcome.PARTIAL}},
            {},
            Ending("stopped", ExitCode.ROLLBACK, run_count=1, reason="rollback PARTIAL"),
            id="incomplete rollback always stops",
        ),
        pytest.param(
            {},
            {"budget": {"time": 120}},
            Ending("stopped", ExitCode.CHECK_FAILED, run_count=2, reason="time budget: 120 of 120s"),
            id="time budget",
        ),
        pytest.param(
            {"domain-n-1": {**FAILED_RUN, "refused": "NOT_STEADY"}},
            {},
            Ending(
                "interrupted", ExitCode.REFUSED, run_count=4, reason="NOT_STEADY", remaining_state=ItemState.PLANNED
            ),
            id="second experiment is tried 3 times and stays resumable",
        ),
    ],
)
async def test_each_campaign_outcome_has_its_exit_code(
    campaign_session: CampaignSession, run_results: dict[str, Any], fields: dict[str, Any], expected: Ending
) -> None:
    campaign_session.ends = run_results
    await begin_campaign(campaign_session, build_campaign(**fields))

    final_state = await create_runner(campaign_session).run()

    assert final_state.value == expected.state

    record = await read_campaign_record(campaign_session)
    assert record.campaign.state.value == expected.state
    assert choose_exit_code(record) == expected.code
    assert len(campaign_session.started) == expected.run_count
    assert expected.reason in record.campaign.reason

    remaining_states = {item.state for item in record.items if item.name not in campaign_session.started}
    assert remaining_states <= {expected.remaining_state}

    text = build_report(record)
    for part in ("Budget", "Matrix", "Trend", "Skipped or Unfinished"):
        assert f"## {part}" in text

    data = to_data(record)
    assert data["exit_code"] == expected.code
    assert len({item["seq"] for item in data["items"]}) == 3
    assert json.dumps(data)


async def test_error_budget_stops_the_campaign(campaign_session: CampaignSession) -> None:
    """A 99.9% SLO allows 86.4 bad seconds a day, and the budget is 50% of that. Two runs of 25 exceed it."""
    campaign_session.bad_s = 25
    slo = {"slo": {"availability": 99.9, "window": 86400}, "error_budget": 50}
    await begin_campaign(campaign_session, build_campaign(budget=slo))

    assert await create_runner(campaign_session).run() is CampaignState.STOPPED

    record = await read_campaign_record(campaign_session)
    assert record.campaign.reason == "error budget: 50 of 43.2s outside the SLO"
    assert [item.spent.bad_s for item in record.items] == [25, 25, 0]
    assert record.items[2].reason == record.campaign.reason
    assert "| error budget | 50s | 43.2s | 116% |" in build_report(record)


async def test_kill_switch_ends_the_campaign_and_it_can_be_resumed(campaign_session: CampaignSession) -> None:
    """The stopped run is run again, and nothing of its first attempt is overwritten."""
    campaign_session.ends = {"tier-client": FAILED_RUN}
    campaign_session.disarmed = "kill switch (by ann)"
    await begin_campaign(campaign_session, build_campaign())

    assert await create_runner(campaign_session).run() is CampaignState.INTERRUPTED

    first = await read_campaign_record(campaign_session)
    assert choose_exit_code(first) == ExitCode.REFUSED
    assert [item.state.value for item in first.items] == ["stopped", "planned", "planned"]

    # Re-arm the console and resume.
    campaign_session.ends = {}
    campaign_session.disarmed = ""
    assert await create_runner(campaign_session).run() is CampaignState.DONE
    record = await read_campaign_record(campaign_session)
    assert choose_exit_code(record) == ExitCode.OK
    assert [(item.seq, item.attempt, item.state.value) for item in record.items] == [
        (0, 0, "stopped"), (0, 1, "done"), (1, 0, "done"), (2, 0, "done"),
    ]  # fmt: skip
    assert replace(first.items[0]) == record.items[0]


async def test_campaign_waits_for_an_unsteady_cluster(campaign_session: CampaignSession) -> None:
    """The unsteady cluster refuses two attempts; the third is confirmed. Each has its row, and the campaign goes on."""
    unsteady = {"status": Status.FAILED, "refused": "NOT_STEADY"}
    campaign_session.ends = {"domain-n-1": unsteady}

    def recover_before_third_attempt(item: Any, _total: int) -> None:
        if item.attempt == 2:
            campaign_session.ends.clear()

    await begin_campaign(campaign_session, build_campaign())
    state = await create_runner(campaign_session, on_run_start=recover_before_third_attempt).run()
    assert state is CampaignState.DONE

    record = await read_campaign_record(campaign_session)
    assert [item.state.value for item in record.items if item.seq == 1] == ["stopped", "stopped", "done"]
    assert choose_exit_code(record) == ExitCode.OK


async def test_campaign_runs_in_one_process_at_a_time(campaign_session: CampaignSession) -> None:
    campaign_session.hanging_experiment = "tier-client"
    await begin_campaign(campaign_session, build_campaign())
    first = asyncio.create_task(create_runner(campaign_session).run())
    while not campaign_session.started:  # noqa: ASYNC110 - no event to wait for
        await asyncio.sleep(0.01)

    with pytest.raises(CampaignError, match="is already being run by process"):
        await create_runner(campaign_session).run()
    assert campaign_session.started == ["tier-client"]

    # Canceling the first runner records an interruption.
    first.cancel()
    with pytest.raises(asyncio.CancelledError):
        await first
    record = await read_campaign_record(campaign_session)
    assert record.campaign.state == CampaignState.INTERRUPTED
    assert choose_exit_code(record) == ExitCode.INTERRUPTED
    assert (record.items[0].state, record.items[0].reason) == (ItemState.STOPPED, "interrupted by a signal")


async def test_process_that_lost_the_lease_stops(campaign_session: CampaignSession) -> None:
    """A process that was frozen past its lease expiry stops when it finds that another has taken over."""
    campaign_session.hanging_experiment = "tier-client"
    await begin_campaign(campaign_session, build_campaign())
    first = asyncio.create_task(create_runner(campaign_session).run())
    while not campaign_session.started:  # noqa: ASYNC110
        await asyncio.sleep(0.01)

    await campaign_session.db.execute("UPDATE leases SET holder = 'another' WHERE name = 'campaign'")
    with pytest.raises(CampaignError, match="taken over"):
        await first

    record = await read_campaign_record(campaign_session)
    assert record.items[0].state is ItemState.RUNNING, "the other process owns this state"


async def test_the_trend_compares_the_same_experiment(campaign_session: CampaignSession) -> None:
    await begin_campaign(campaign_session, build_campaign())
    await create_runner(campaign_session).run()
    await begin_campaign(campaign_session, build_campaign(), "c2")
    campaign_session.ends = {"domain-n-1": REJECTED_RUN}
    await create_runner(campaign_session, "c2").run()
    text = build_report(await read_campaign_record(campaign_session, "c2"))

    # Every mock run recovers in 20s and has no detection time. The first number counts the earlier measurements.
    assert "| N-1: single store failure | recovery | 1 | 20.0 | 20.0 | 20.0 | 20.0 | unchanged |" in text
    assert "| Tier failure: client | detection | 0 | - | - | - | - | not measured |" in text


@pytest.mark.parametrize(
    ("before", "now", "message"),
    [(20, 20.4, "unchanged"), (20, 18.5, "unchanged"), (20, 15, "better"), (2, 3, "worse")],
)
def test_trend_says_better_or_worse(before: float, now: float, message: str) -> None:
    """Shorter durations are better. A change under 10% or under 0.5s does not count."""
    assert describe_trend(before, now) == message


@pytest.mark.longest
def test_a_killed_campaign_is_resumed(tmp_path: Path) -> None:
    """A campaign that gets SIGKILL during a run repeats that run when it is resumed."""
    home, file = tmp_path / "state", tmp_path / "c.yaml"
    (tmp_path / "one.yaml").write_text(
        yaml.safe_dump(build_short_experiment("tier-control-plane", duration=30, baseline_s=8))
    )
    file.write_text("title: x\nexperiments: [one.yaml]\n")
    with open_runner(home, module=relaxed_timeouts.MODULE_NAME) as runner:
        code, output = runner.run("experiment", "campaign", "run", str(file), "--sim")
        assert code == ExitCode.USAGE
        assert "--yes" in output

        # While the first process runs, a second one cannot resume its campaign.
        first = runner.start("experiment", "campaign", "run", str(file), "--sim", "--speed", "5", "--yes")

        def check_resume_is_refused() -> None:
            code, output = runner.run("experiment", "campaign", "resume", "2")  # ID prefix: IDs start with the year
            assert code == ExitCode.REFUSED
            assert "another process" in output

        output = runner.kill_at(first, "injected", before=check_resume_is_refused)

        # After SIGKILL, the campaign is listed as interrupted.
        campaign_id = output.split()[1]
        code, shown = runner.run("experiment", "campaign", "show", campaign_id, "--json")
        assert (code, json.loads(shown)["state"]) == (ExitCode.INTERRUPTED, "interrupted")

        # Resuming repeats the run. On a busy machine, its hypothesis may be rejected.
        code, output = runner.run("experiment", "campaign", "resume", campaign_id)
        assert code == (ExitCode.CHECK_FAILED if "HYPOTHESIS_REJECTED" in output else ExitCode.OK), output
        assert "interrupted: the process exited before the campaign finished" in output
        assert "1 of 1: one, attempt 2" in output

        # Both attempts are recorded.
        code, shown = runner.run("experiment", "campaign", "show", campaign_id, "--json")
        data = json.loads(shown)
        assert [(item["seq"], item["attempt"], item["state"]) for item in data["items"]] == [
            (0, 0, "stopped"), (0, 1, "done"),
        ]  # fmt: skip
        assert data["items"][0]["spent_s"] > 0

        # A finished campaign cannot be resumed.
        code, output = runner.run("experiment", "campaign", "resume", campaign_id)
        assert code == ExitCode.REFUSED
        assert "there is nothing left to run" in output
