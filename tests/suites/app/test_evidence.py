"""Test that an app passes only if its probe uses the cluster, and that each failed request is counted."""

import asyncio
import json
from pathlib import Path

import pytest

from console.cli.commands import app
from console.cli.main import run
from console.model.application import ProbeOutcome, ProbeResult
from console.model.fault import Outcome, Revert
from console.sim.application import SimulatedApplication
from console.suites.app import store_search
from console.suites.app.series import ApplicationTest
from console.suites.app.trial import ApplicationTrial
from tests.suites.virtual_commands import use_virtual_time

pytestmark = pytest.mark.thorough


@pytest.fixture
def run_test(monkeypatch, capsys):
    """Return a function that tests the sample app as if it were a real one, whose use of the cluster is unknown."""
    use_virtual_time(monkeypatch, app)
    prepare = ApplicationTest.prepare

    async def forget_proof(test):
        await prepare(test)
        test._state.probe_uses_cluster = None

    def run_test(only: str) -> dict:
        code = run(["app", "test", "--sim", "--url", "sim:healthy", "--only", only, "--json"])
        result = json.loads(capsys.readouterr().out)
        assert code == result["exit_code"]
        return result

    monkeypatch.setattr(ApplicationTest, "prepare", forget_proof)
    return run_test


def test_static_page_is_inconclusive_after_every_store_was_tried(run_test, monkeypatch) -> None:
    async def serve_page(*_):
        return ProbeResult()

    monkeypatch.setattr(SimulatedApplication, "probe", serve_page)
    result = run_test("store-kill,pd-leader-kill")
    assert (result["result"], result["exit_code"]) == ("INCONCLUSIVE", 6)
    assert [(each["result"], each["run"]) for each in result["faults"]] == [("ERROR", ""), ("SKIP", "")]
    assert "kept passing while each store was down" in result["faults"][0]["reason"]


@pytest.mark.longest
def test_honest_app_passes_although_other_clients_keep_another_store_busier(run_test, monkeypatch) -> None:
    monkeypatch.setattr(store_search, "rank_stores", lambda _: ["tikv1", "tikv2", "tikv0"])
    result = run_test("pd-leader-transfer,store-kill")
    assert (result["result"], result["probe_uses_cluster"]) == ("PASS", True)
    assert result["faults"][0]["longest_stall_s"] > 5, "the kill targets the store that the app uses"


def test_failed_revert_of_the_search_is_reported(run_test, monkeypatch) -> None:
    async def fail_revert(search):
        search.evidence.reverts += [
            Revert(each.id, each.kind, each.component, Outcome.FAILED, "no response")
            for each in search.evidence.unreverted
        ]

    monkeypatch.setattr(store_search.StoreSearch, "_revert", fail_revert)
    result = run_test("store-kill")
    assert (result["result"], result["exit_code"]) == ("FAIL", 4)


def test_fault_that_cannot_show_the_use_of_the_cluster_names_one_that_can(run_test) -> None:
    result = run_test("pd-leader-transfer")
    (check,) = (each for each in result["faults"][0]["checks"] if each["status"] != "pass")
    assert result["result"] == "INCONCLUSIVE"
    assert "Also select store-pause" in check["next_step"]


def test_request_that_was_in_flight_at_the_injection_is_counted(run_test, monkeypatch) -> None:
    """One request fails in the baseline, and one is sent two seconds before the fault and fails after it."""
    inject = ApplicationTrial._inject_and_hold
    delays_s = []

    async def fail_on_demand(*_):
        if not delays_s:
            return ProbeResult()
        await asyncio.sleep(delays_s.pop())
        return ProbeResult(ProbeOutcome.UNKNOWN, "HTTP 500")

    async def inject_late(trial, request):
        delays_s.append(3)
        await asyncio.sleep(2)
        await inject(trial, request)

    async def fail_early(test, *arguments, **options):
        delays_s.append(0)
        await asyncio.sleep(3)
        await run_faults(test, *arguments, **options)

    run_faults = ApplicationTest.run_faults
    monkeypatch.setattr(SimulatedApplication, "probe", fail_on_demand)
    monkeypatch.setattr(ApplicationTrial, "_inject_and_hold", inject_late)
    monkeypatch.setattr(ApplicationTest, "run_faults", fail_early)
    result = run_test("pd-leader-transfer")

    (fault,) = result["faults"]
    log = next(Path(path) for path in fault["logs"] if path.endswith("probe-errors.log"))
    assert (fault["errors"], result["other_failures"], len(log.read_text().splitlines())) == (1, 1, 2)
