"""Test the metrics and verdict of one `cluster test` scenario, from synthetic client samples.

`measure` takes the throughput in each second since the injection, as a percentage of the baseline. For example,
`[0] * 10 + [100] * 20` is a 10s outage followed by 20s at full throughput. None is a missing report, and `fault_s` is
the time of the revert. `judge` applies a 30s RTO; all other checks pass unless a keyword overrides their evidence.
The default scenario kills tidb0. The *rejoin* is the time after the revert, and the *tool* is the load generator.
"""

from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest

from console.model.checks import CheckResult, CheckStatus
from console.model.fault import LEFT_OUT, Injection, Outcome, Revert
from console.model.load_tool import ToolDowntime, ToolFailure
from console.model.platform import load_traits
from console.reports.result_page import build_page
from console.reports.results import Results, build_junit
from console.suites.cluster.document import add_report
from console.suites.cluster.hung_requests import RequestWaits
from console.suites.cluster.measurement import add_restart
from console.suites.cluster.results import ClusterReport, DataResult, ScenarioResult
from console.suites.cluster.rows import build_row
from console.suites.proxy_advice import SqlProxy
from console.util.structs import replace
from tests.monitor.impact.clusters import FAULT_AT
from tests.suites.cluster.builders import INTACT, judge, measure
from tests.ui.checklists import CHART, RUNNING

CRASHES = (SimpleNamespace(summary="tikv1 crashed"),)
TIME_LIMIT = ToolFailure("sysbench finished too early", is_finished=True)
SEGFAULT = ToolFailure("sysbench failed with signal SIGSEGV")


@pytest.mark.parametrize(("capacity", "verdict"), [(0.5, "PASS"), (0.9, "FAIL")])
def test_throughput_must_return_only_to_the_remaining_capacity(capacity, verdict) -> None:
    """Latency doubles from 1ms, so the remaining servers are saturated. They must deliver 80% of their capacity."""
    measurement = measure([0] * 10 + [50] * 50, capacity=capacity, latency_ms=2.0)
    assert judge(measurement).verdict == verdict


def test_lost_capacity_does_not_excuse_clients_that_are_stuck() -> None:
    """Half the throughput at the baseline latency means stuck clients, not saturated servers."""
    measurement = measure([50] * 60, capacity=0.5, latency_ms=1.0)
    assert measurement.recovery_s is None
    assert judge(measurement).verdict == "FAIL"


@pytest.mark.parametrize("period_s", [2, 5, 8])
def test_rare_errors_fail_if_they_keep_recurring(period_s) -> None:
    errors = [int(second % period_s == 0) for second in range(60)]
    recurring = measure([100] * 60, errors=errors)
    ending_after_20s = measure([100] * 60, errors=errors[:20] + [0] * 40)

    assert judge(recurring).explanation.startswith("Requests still failed after 60s")
    assert judge(ending_after_20s).verdict == "PASS"


def test_zone_with_unlocated_servers_is_not_a_plain_pass() -> None:
    """Servers without a zone label stay up, so the test may not have taken down the whole zone."""
    judgment = judge(measure([0] * 5 + [100] * 25), unlocated=("pd0", "pd1"))
    assert judgment.verdict == "INCONCLUSIVE"
    assert judgment.decisive.is_final is True
    assert "pd0" in judgment.explanation


@pytest.mark.parametrize(("left_out", "verdict"), [([], "PASS"), (["far:20160"], "INCONCLUSIVE")])
def test_fault_that_left_out_servers_is_not_a_plain_pass(left_out, verdict) -> None:
    injection = Injection("0a", "lab", "kill", (), undo={LEFT_OUT: left_out})
    revert = Revert("0a", "kill", "", Outcome.COMPLETE, "")
    judgment = judge(measure([0] * 5 + [100] * 25), injections=[injection], reverts=[revert])
    assert (judgment.verdict, judgment.decisive.is_final) == (verdict, bool(left_out))
    assert all(name in judgment.explanation for name in left_out)


@pytest.mark.parametrize(
    ("data", "crashes", "unrecovered", "verdict"),
    [
        (INTACT, (), "", "INCONCLUSIVE"),
        (DataResult(CheckStatus.FAIL, "7 is missing"), (), "", "FAIL"),
        (INTACT, CRASHES, "", "FAIL"),
        (INTACT, (), "tikv1 is down", "FAIL"),
    ],
    ids=["no damage", "lost write", "server crash", "server still down"],
)
def test_unfinished_run_fails_if_it_did_damage(data, crashes, unrecovered, verdict) -> None:
    assert judge(None, is_complete=False, data=data, crashes=crashes, unrecovered=unrecovered).verdict == verdict


def test_rolling_restart_keeps_an_outage_that_left_the_sample_history() -> None:
    first_restart, second_restart = measure([0] * 40 + [100] * 20), measure([100] * 30)
    merged = add_restart(first_restart, second_restart)
    assert round(merged.outage_s) == 40
    assert judge(merged).verdict == "FAIL"


def test_recovery_ends_with_the_last_interruption() -> None:
    measurement = measure([0] * 10 + [100] * 20 + [0] * 5 + [100] * 20)

    assert round(measurement.outage_s) == 10  # the longest one, not the sum
    assert round(measurement.recovery_s) == 35
    assert measurement.lowest_percent == 0
    assert judge(measurement).explanation.startswith("Service took 35s to return (RTO 30s)")


def test_lasting_errors_fail_at_full_throughput_and_name_the_proxy() -> None:
    measurement = measure([100] * 60, errors=[5] * 60)
    judgment = judge(measurement, sql_targets=("tidb0",), is_storage_available=True)
    assert judgment.verdict == "FAIL"
    assert "clients stayed on a failed TiDB server" in judgment.explanation
    assert "health checks" in judgment.decisive.next_step


def test_proxy_is_not_blamed_unless_storage_is_known_to_be_available() -> None:
    measurement = measure([100] * 60, errors=[5] * 60)
    assert "clients did not move" not in judge(measurement, sql_targets=("tidb0",)).explanation


def test_one_late_error_does_not_delay_recovery() -> None:
    measurement = measure([100] * 60, errors=[8, *[0] * 44, 1, *[0] * 14])  # 8 in second 1, and 1 in second 46
    assert measurement.errors == 9
    assert measurement.recovery_s == 1
    assert judge(measurement).verdict == "PASS"


def test_service_that_returns_only_with_the_revert_fails() -> None:
    measurement = measure([0] * 40 + [100] * 30, fault_s=40)
    assert measurement.recovery_s is None
    assert judge(measurement).verdict == "FAIL"


def test_rejoin_is_reported_apart_from_the_outage() -> None:
    measurement = measure([0] * 10 + [100] * 25 + [0] * 4 + [100] * 20, fault_s=30)
    assert round(measurement.outage_s) == 10
    assert round(measurement.rejoin_outage.at_most_s) == 4


@pytest.mark.parametrize(
    ("percents", "facts", "verdict", "words"),
    [
        ([100] * 30, {"target_requests_per_s": 0}, "INCONCLUSIVE", "did not depend on tidb0"),
        ([0] * 5 + [100] * 25, {"data": DataResult(detail="no consent")}, "INCONCLUSIVE", "not checked: no consent"),
        ([0] * 5 + [100] * 25, {"crashes": CRASHES}, "FAIL", "tikv1 crashed"),
        ([0] * 5 + [100] * 25, {"unrecovered": "tidb0 is down"}, "FAIL", "did not recover"),
        ([100] * 30, {"data": DataResult(CheckStatus.FAIL, "7 is missing")}, "FAIL", "7 is missing"),
    ],
)
def test_timely_recovery_alone_is_not_a_pass(percents, facts, verdict, words) -> None:
    judgment = judge(measure(percents), **facts)
    assert judgment.verdict == verdict
    assert words in judgment.explanation


@pytest.mark.parametrize("stall_s", [0, 10])
@pytest.mark.parametrize(("requests_per_s", "verdict"), [(20, "PASS"), (0, "INCONCLUSIVE"), (None, "INCONCLUSIVE")])
def test_requests_decide_whether_the_workload_depended_on_the_target(stall_s, requests_per_s, verdict) -> None:
    """Surviving the loss of an unused server proves nothing. None means that its requests were not counted."""
    measurement = measure([0] * stall_s + [100] * 30)
    assert judge(measurement, "store-disk-hang", target_requests_per_s=requests_per_s).verdict == verdict


def test_error_before_the_fault_does_not_hide_later_ones() -> None:
    measurement = measure([0] * 10 + [85] * 50, errors=[15] * 60, early_errors=1)
    assert measurement.errors == 15 * 60
    assert judge(measurement).verdict == "FAIL"


@pytest.mark.parametrize(
    ("rejoin", "verdict"),
    [
        pytest.param([0] * 20, "PASS", id="20s outage"),
        pytest.param([0] * 40, "FAIL", id="40s outage"),
        pytest.param([0] * 20 + [100] * 5 + [0] * 20, "FAIL", id="two close outages count as one of 45s"),
        pytest.param([20] * 40, "FAIL", id="40s slowdown"),
        pytest.param([None] * 40, "INCONCLUSIVE", id="no reports"),
    ],
)
def test_rto_applies_to_the_rejoin(rejoin, verdict) -> None:
    measurement = measure([0] * 10 + [100] * 25 + rejoin + [100] * 15, fault_s=30)
    assert judge(measurement).verdict == verdict


@pytest.mark.parametrize("restart_s", [8, 24, 30], ids=["during the outage", "after the recovery", "at the RTO"])
def test_tool_restart_does_not_change_the_recovery_time(restart_s) -> None:
    percents = [0] * 19 + [100] * 21
    percents[restart_s : restart_s + 2] = [None, None]
    restart = ToolDowntime(FAULT_AT + restart_s + 0.2, TIME_LIMIT, ended=FAULT_AT + restart_s + 3)
    measurement = measure(percents, downtimes=[restart])

    assert measurement.outage_s == 19
    assert measurement.recovery_s == 19
    assert judge(measurement).verdict == "PASS"


@pytest.mark.parametrize(("wait_s", "verdict"), [(8, "PASS"), (35, "FAIL")])
def test_rto_applies_to_a_request_that_hangs_on_rejoin(wait_s, verdict) -> None:
    assert judge(measure([100] * 30), rejoin_wait_s=wait_s).verdict == verdict


def test_silent_tool_is_inconclusive() -> None:
    """Service is back for only 6s before the reports stop, which does not prove a recovery."""
    result = judge(measure([0] * 21 + [100] * 6 + [None] * 33))
    assert result.verdict == "INCONCLUSIVE"
    assert "did not report for 33s" in result.explanation


@pytest.mark.parametrize(("down_s", "verdict"), [(13, "PASS"), (45, "FAIL")])
def test_tool_crash_is_shown_as_a_possible_outage(down_s, verdict) -> None:
    crash = ToolDowntime(FAULT_AT + 0.5, SEGFAULT, ended=FAULT_AT + down_s + 1, error_codes=(("2013", 7),))
    result = judge(measure([None] * down_s + [100] * 15, downtimes=[crash]))
    row = build_row(result, ClusterReport(project="lab", mode="LIVE", began_wall=0.0, rto_s=30))

    assert result.verdict == verdict
    assert row.clients == f"stalled ≤{down_s}s"
    assert row.figure == f"{down_s}s"
    assert dict(row.columns)["min rate"] == "-"  # unknown without reports
    assert dict(row.columns)["errors"] == "≥7"  # The tool counted 7 lost connections (2013) before it crashed.


@pytest.mark.parametrize(("write_gap_s", "verdict"), [(8, "PASS"), (60, "FAIL")])
def test_committed_sql_overrides_a_blocked_tso_probe(write_gap_s, verdict) -> None:
    """The console gets no timestamp for 60s. If SQL writes resumed within the RTO, only the console had lost PD."""
    measurement = replace(measure([0] * 8 + [100] * 52), blocked_s=60)
    assert judge(measurement, "zone-partition", data=replace(INTACT, write_gap_s=write_gap_s)).verdict == verdict


@pytest.mark.parametrize(
    ("waits", "client_timeout_s", "verdict", "recovery_s"),
    [
        pytest.param(RequestWaits(is_observed=True, longest_s=12), None, "PASS", 12, id="short wait"),
        pytest.param(RequestWaits(is_observed=True, longest_s=60, hung_count=4), None, "FAIL", None, id="hung"),
        pytest.param(
            RequestWaits(is_observed=True, longest_s=60, hung_count=4), 10, "PASS", 10, id="short client timeout"
        ),
        pytest.param(
            RequestWaits(is_observed=True, longest_s=60, hung_count=4), 45, "FAIL", None, id="long client timeout"
        ),
        pytest.param(
            RequestWaits(is_observed=True, longest_s=20, ended_by="a restart"),
            None,
            "INCONCLUSIVE",
            20,
            id="ended by a tool restart",
        ),
        pytest.param(
            RequestWaits(is_observed=True, longest_s=25, hung_until_s=40), None, "FAIL", 40, id="hung beyond the RTO"
        ),
        pytest.param(RequestWaits(is_observed=False), None, "INCONCLUSIVE", 0, id="not observed"),
    ],
)
def test_hung_connections_count_at_full_throughput(waits, client_timeout_s, verdict, recovery_s) -> None:
    """Recovery lasts until the last wait ends. A connection that stays hung needs a client timeout within the RTO."""
    facts = {"sql_targets": ("tidb0",), "waits": waits, "client_timeout_s": client_timeout_s}
    result = judge(measure([100] * 60), "tidb-pause", **facts)
    assert (result.verdict, result.measurement.recovery_s) == (verdict, recovery_s)


def test_reports_keep_outside_text_as_text() -> None:
    result = ScenarioResult(
        name="zone-kill",
        chart=CHART,
        checks=(
            CheckResult("failover-within-rto", CheckStatus.FAIL, "zone <script>a</script> is late.", "Run `<b>`."),
        ),
        measurement=measure([0] * 40),
    )
    report = ClusterReport(project="<i>", mode="LIVE", began_wall=0.0, rto_s=30, runs=[result])
    results = Results("cluster test", document=add_report(RUNNING, report))
    page = build_page(results)

    assert "<script>" not in page
    assert "<code>&lt;b&gt;</code>" in page
    assert "<polyline" in page  # The chart's own markup is not escaped.

    failure = fromstring(build_junit(results)).find(".//testcase[@name='zone-kill']/failure")
    assert failure.get("message").startswith(result.explanation)


@pytest.mark.parametrize(
    ("platform", "has_tiproxy", "balancer"),
    [("docker", False, "HAProxy"), ("kubernetes", False, "Kubernetes Service"), ("kubernetes", True, "TiProxy")],
)
def test_advice_for_stuck_clients_fits_the_load_balancer(platform, has_tiproxy, balancer) -> None:
    judgment = judge(
        measure([50] * 60),
        sql_targets=("tidb0",),
        is_storage_available=True,
        proxy=SqlProxy(has_tiproxy=has_tiproxy, balancer_advice=load_traits(platform).balancer_advice),
    )
    assert balancer in judgment.decisive.next_step


@pytest.mark.parametrize(
    ("gap_s", "unwritten_s", "verdict"), [(0.1, 9, "PASS"), (6, 9, "FAIL"), (0.1, 40, "INCONCLUSIVE")]
)
def test_only_failed_writes_miss_the_rto(gap_s, unwritten_s, verdict) -> None:
    data = replace(INTACT, write_gap_s=gap_s, unwritten_s=unwritten_s)
    assert judge(measure([100] * 30), rto_s=5, data=data).verdict == verdict


def test_stall_and_slow_tail_are_reported_separately() -> None:
    result = judge(measure([0] * 12 + [50] * 8 + [100] * 20))
    assert result.explanation.startswith("Clients stalled for 12s and were slow for another 8s")


@pytest.mark.parametrize(("wait_s", "verdict"), [(0.0, "INCONCLUSIVE"), (3.0, "PASS")])
def test_hung_tidb_server_must_have_held_up_a_request(wait_s: float, verdict: str) -> None:
    """A proxy can move every session of a light workload away before a request hangs, which proves nothing."""
    waits = RequestWaits(is_observed=True, longest_s=wait_s)
    assert judge(measure([100] * 60), "tidb-partition", sql_targets=("tidb0",), waits=waits).verdict == verdict
