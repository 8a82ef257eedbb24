"""The downtime and the error codes of a load tool, from its output to the client impact."""

import random
from collections import Counter

import pytest

from console.experiments.criteria import parse_criterion, take_sample
from console.experiments.criterion_metrics import RunMeasures
from console.model.application import Period
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.experiment import Sample
from console.model.impact_periods import ImpactType
from console.model.observation import BUILTIN_LOAD, CONSOLE, LOAD_TOOL, YCSB, Observation
from console.model.sql.error_codes import count_errors, describe_error_codes, read_error_codes, sum_error_codes
from console.monitor.impact.attribution import summarize_span
from console.monitor.impact.impact_text import describe_impact, summarize_impact
from console.monitor.observe.ycsb import LogThinner
from console.monitor.state.fold import fold
from console.tikv.ycsb_output import parse_error_code
from console.util.structs import replace
from tests.support.impact import measure_impact

SYSBENCH = "[ {n}s ] thds: 4 tps: {ops} qps: 1.0 (r/w/o: 1/1/1) lat (ms,95%): 31.37 err/s: 0.00 reconn/s: 0.00"
GO_TPC = "[Current] {op} - Takes(s): {takes}, Count: {count}, TPM: 1.0, Sum(ms): 8.0, Avg(ms): 16.0, 50th(ms): 14.0"
GO_YCSB = "TOTAL  - Takes(s): {n}.0, Count: {total}, OPS: 1.0, Avg(us): 800, 99th(us): 4000"
LOST_CONNECTION_LINE = (
    "FATAL: mysql_stmt_execute() returned error 2013 (Lost connection to server during query) for query 'COMMIT'"
)
GO_TPC_ERROR = "[2026-03-01 10:00:00] execute run failed, err {}"
FAULT = Period(began=30.0, ended=60.0)
INCONCLUSIVE = None


class MockTool:
    """A load tool that the console supervises. Its output updates `cluster`, which is sampled once per second."""

    def __init__(self, tool: str = "sysbench") -> None:
        self.tool = tool
        self.cluster = Cluster()
        self.samples = list[Sample]()
        self.t = 0.0
        self.report("starting")

    def feed(self, kind: str, data: object, source: str = LOAD_TOOL) -> None:
        self.cluster = fold(self.cluster, Observation(self.t, source, kind, data))

    def report(self, phase: str) -> None:
        failure = {"summary": f"{self.tool} failed with signal SIGSEGV", "output": [LOST_CONNECTION_LINE]}
        self.feed("state", {"name": self.tool, "phase": phase, "failure": failure if phase == "restarting" else None})

    def wait(self, seconds: int) -> None:
        for _ in range(seconds):
            self.t += 1
            self.feed("tick", {}, CONSOLE)
            phase = "baseline" if self.t < FAULT.began else "fault"
            self.samples.append(take_sample(self.cluster, self.t, phase, (), "GREEN"))

    def run_process(self, *rates: int) -> None:
        """Print one report per second, with these operation counts."""
        for n, ops in enumerate(rates, start=1):
            self.wait(1)
            if n == 1:
                self.report("running")
            if self.tool == "sysbench":
                self.feed("line", SYSBENCH.format(n=n, ops=ops))
            elif self.tool == "go-ycsb":
                self.feed("line", GO_YCSB.format(n=n, total=sum(rates[:n])))
            elif ops:
                self.feed("line", GO_TPC.format(op="PAYMENT", takes=1.0, count=ops))

    def run_steadily(self, *, ops: int, seconds: int) -> None:
        self.run_process(*[ops] * seconds)

    def crash(self, down_s: int) -> None:
        """Print one error 2013, exit, and stay down for `down_s`."""
        self.feed("line", LOST_CONNECTION_LINE)
        self.report("restarting")
        self.wait(down_s)

    def summarize(self) -> ImpactSummary:
        return summarize_span(measure_impact(self.cluster, (FAULT,)), *FAULT)

    def evaluate(self, criterion: str) -> bool | None:
        """Return whether the criterion passed, or None if it is inconclusive."""
        measures = RunMeasures(
            samples=self.samples, impact=self.summarize(), detection_s=None, recovery_s=None, incidents=0, affected=0
        )
        return parse_criterion(criterion).evaluate(measures).passed


@pytest.mark.parametrize("tool", ["sysbench", "go-tpc", "go-ycsb"])
@pytest.mark.parametrize("down_s", [1, 8, 45])
def test_tool_downtime_is_not_a_stall_and_keeps_baseline(tool: str, down_s: int) -> None:
    mock_tool = MockTool(tool)
    mock_tool.run_steadily(ops=100, seconds=30)

    mock_tool.crash(down_s=down_s)
    (ongoing,) = mock_tool.summarize().periods
    assert ongoing.type == ImpactType.NO_TRAFFIC
    assert ongoing.is_ongoing is True
    assert ongoing.seconds == down_s

    mock_tool.run_steadily(ops=40, seconds=10)
    impact = measure_impact(mock_tool.cluster, (FAULT,))
    down, slowdown = impact.periods
    assert down.span == (30, 30 + down_s)
    assert down.is_ongoing is False
    assert down.error_codes == (("2013", 1),)
    assert slowdown.type == ImpactType.DEGRADED
    assert slowdown.baseline_ops == 100
    assert slowdown.mean_ops == 40
    assert down.to_data()["tool_failure"] == {
        "summary": f"{tool} failed with signal SIGSEGV",
        "output": [LOST_CONNECTION_LINE],
    }


def test_baseline_survives_a_crash_without_a_fault() -> None:
    mock_tool = MockTool()
    mock_tool.run_steadily(ops=100, seconds=20)
    mock_tool.crash(down_s=10)
    mock_tool.run_steadily(ops=20, seconds=7)
    assert measure_impact(mock_tool.cluster, ()).traffic.baseline_ops == 100


def test_silent_crash_is_summarized_as_tool_downtime() -> None:
    mock_tool = MockTool()
    mock_tool.run_steadily(ops=100, seconds=30)
    mock_tool.report("restarting")
    mock_tool.wait(5)
    assert summarize_impact(mock_tool.summarize()) == "load tool down 5s"


def test_stall_before_a_crash_ends_with_it() -> None:
    mock_tool = MockTool()
    rates = [100] * 30 + [0] * 10
    mock_tool.run_process(*rates)
    mock_tool.crash(down_s=6)
    mock_tool.run_steadily(ops=100, seconds=20)

    summary = mock_tool.summarize()
    assert summary.stalled_s == 10
    assert summary.missed_operations == 1000  # 10s at 100 ops/s
    assert summarize_impact(summary) == "clients stalled 10s or more, 1 error, load tool down 6s"
    assert describe_impact(summary, is_open=False) == (
        "Clients stalled for 10s or more. 1 request failed (error 2013, lost connection). "
        "The load tool was down for 6s (sysbench failed with signal SIGSEGV), which is not counted as an outage."
    )


def test_failed_restarts_form_one_downtime_until_stop() -> None:
    mock_tool = MockTool()
    mock_tool.run_steadily(ops=100, seconds=30)

    mock_tool.crash(down_s=2)
    mock_tool.feed("line", "FATAL: error 2002: Can't connect to server on '127.0.0.1' (115)")
    mock_tool.crash(down_s=3)
    mock_tool.report("stopped")
    mock_tool.wait(20)

    (down,) = mock_tool.summarize().periods
    assert down.seconds == 5
    assert down.is_ongoing is False
    assert down.to_data()["errors_by_code"] == {"2013": 2, "2002": 1}
    assert mock_tool.summarize().stalled_s is None  # unknown, because no load ran during the fault


@pytest.mark.parametrize(
    ("down_s", "ops", "throughput_passes", "minimum_passes"),
    [
        pytest.param(0, 100, True, True, id="no downtime"),
        pytest.param(4, 100, True, INCONCLUSIVE, id="brief downtime"),
        pytest.param(4, 10, False, False, id="brief downtime then slow"),
        pytest.param(26, 100, INCONCLUSIVE, INCONCLUSIVE, id="mostly down"),
    ],
)
def test_no_criterion_passes_on_time_without_load(
    down_s: int, ops: int, throughput_passes: bool | None, minimum_passes: bool | None
) -> None:
    """Downtime can turn a pass into inconclusive, but never hides a failure.

    `throughput_min` tolerates no downtime. `throughput` is the median of the fault's second half, and needs the tool to
    run for at least half of that.
    """
    mock_tool = MockTool()
    mock_tool.run_steadily(ops=100, seconds=30 if down_s else 60)
    if down_s:
        mock_tool.crash(down_s=down_s)
        mock_tool.run_steadily(ops=ops, seconds=30 - down_s)

    assert mock_tool.evaluate("throughput >= 70%") == throughput_passes
    assert mock_tool.evaluate("throughput_min >= 70%") == minimum_passes


def test_sysbench_percentile_serves_as_the_latency_of_an_experiment() -> None:
    mock_tool = MockTool()
    mock_tool.run_process(100, 100)
    assert mock_tool.samples[-1].latency_ms == 31.37  # the p95 in the SYSBENCH line


def test_other_generators_are_ignored_beside_the_tool() -> None:
    mock_tool = MockTool()
    mock_tool.run_process(100, 100)
    mock_tool.feed("line", SYSBENCH.format(n=9, ops=5), YCSB)
    mock_tool.feed("state", {"run": "a-load", "phase": "running", "tick": {"seconds": 1.0, "count": 5}}, BUILTIN_LOAD)
    assert [interval.ops for interval in mock_tool.cluster.workload.intervals] == [100, 100]


def test_first_go_tpc_report_is_as_long_as_its_longest_row() -> None:
    mock_tool = MockTool("go-tpc")
    mock_tool.wait(10)
    mock_tool.report("running")

    mock_tool.feed("line", GO_TPC.format(op="DELIVERY", takes=2.0, count=10))
    mock_tool.feed("line", GO_TPC.format(op="PAYMENT", takes=10.0, count=190))

    (interval,) = mock_tool.cluster.workload.intervals
    assert interval.seconds == 10
    assert interval.ops == 20  # (10 + 190) / 10s
    assert interval.idle_s == 0


def test_go_tpc_rate_is_not_inflated_by_a_late_first_transaction() -> None:
    """go-tpc times a report from its first completion (0.0s here), so the usual 1s report period is used instead."""
    mock_tool = MockTool("go-tpc")
    mock_tool.run_process(4, 4, 4)
    mock_tool.crash(down_s=3)
    mock_tool.report("running")
    mock_tool.feed("line", GO_TPC.format(op="PAYMENT", takes=0.0, count=1))
    assert mock_tool.cluster.workload.intervals[-1].ops == 1


def test_flood_of_errors_is_counted_exactly_once() -> None:
    mock_tool = MockTool("go-tpc")
    mock_tool.run_steadily(ops=100, seconds=30)
    thinner = LogThinner(LOAD_TOOL)  # drops repeated lines, but still counts their error codes
    lines = [GO_TPC_ERROR.format("exec x failed Error 9005 (HY000): Region is unavailable")] * 40
    lines += [GO_TPC_ERROR.format("invalid connection")] * 9
    report = [GO_TPC.format(op=op, takes=1.0, count=n) for op, n in (("PAYMENT", 100), ("PAYMENT_ERR", 45))]

    for batch in (lines, report):
        for line in batch:
            for obs in thinner.filter_line(mock_tool.t, line):
                mock_tool.feed(obs.kind, obs.data)
        mock_tool.wait(1)

    summary = mock_tool.summarize()
    assert summary.errors == 49  # the logged errors, without adding the report's 45
    assert summary.error_codes == (("9005", 40), ("other", 9))


def test_built_in_workload_reports_codes_that_the_diagnosis_names() -> None:
    """Two ticks have 9 errors each. The invalid code "[red]" is dropped, which leaves 1 per tick as "other"."""
    cluster = Cluster()
    for t in range(1, 50):
        codes = {"2013": 6, "timeout": 2, "[red]": 5} if t in (31, 32) else {}
        tick = {"seconds": 1.0, "count": 100, "errors": 9 if codes else 0, "error_codes": codes}
        cluster = fold(
            cluster, Observation(t, BUILTIN_LOAD, "state", {"run": "a-load", "phase": "running", "tick": tick})
        )

    summary = summarize_span(measure_impact(cluster, (FAULT,)), *FAULT)
    assert describe_impact(summary, is_open=False) == (
        "18 requests failed (12 × error 2013, lost connection; 4 × timeout; 2 × other)."
    )

    without_codes = replace(summary, periods=(replace(summary.periods[0], error_codes=()),))
    assert "(" not in describe_impact(without_codes, is_open=False)


@pytest.mark.parametrize(
    ("line", "code"),
    [
        (LOST_CONNECTION_LINE, "2013"),
        ("FATAL: mysql_drv_query() returned error 8027 (Information schema is out of date) for query 'BEGIN'", "8027"),
        ("FATAL: error 1045: Access denied for user 'root'@'127.0.0.1' (using password: YES)", "1045"),
        ("DEBUG: Ignoring error 9007 Write conflict, txnStartTS=1, ", "9007"),
        # This repeats an error that sysbench has already printed, so it must not count again.
        ("FATAL: `thread_run' function failed: oltp_common.lua:419: SQL error, errno = 2013, state = 'HY000'", ""),
        (GO_TPC_ERROR.format("exec UPDATE failed Error 1205 (HY000): Lock wait timeout exceeded"), "1205"),
        (GO_TPC_ERROR.format("Error 9002: TiKV server timeout"), "9002"),
        (GO_TPC_ERROR.format("dial tcp 127.0.0.1:4000: connect: connection refused"), "other"),
        ("execute run failed, err Error 9002: TiKV server timeout", ""),  # no timestamp, so not a go-tpc error line
        ("operation err: Error 1105 (HY000): unknown", "1105"),
    ],
)
def test_parse_error_code(line: str, code: str) -> None:
    assert parse_error_code(line) == code


@pytest.mark.parametrize("seed", range(5))
def test_error_code_sums_are_bounded_and_keep_total(seed: int) -> None:
    rng = random.Random(seed)
    parts = [Counter(str(rng.randint(1000, 1060)) for _ in range(rng.randint(1, 50))) for _ in range(8)]
    total = sum_error_codes(map(read_error_codes, parts))
    assert count_errors(total) == sum(part.total() for part in parts)
    assert len(total) <= 21  # 20 codes plus "other"
    assert describe_error_codes(total).count("×") == 5  # the 4 most frequent codes plus the rest


@pytest.mark.parametrize(
    ("code", "stated_total", "text"),
    [
        ("9005", 2, "error 9005, region unavailable"),
        ("9005", None, "2 × error 9005, region unavailable"),
        ("9005", 3, "2 × error 9005, region unavailable"),
        ("4321", 2, "error 4321"),
    ],
)
def test_describe_error_codes(code: str, stated_total: int | None, text: str) -> None:
    """The count is omitted if the surrounding text already states it as the total. 4321 has no known meaning."""
    assert describe_error_codes(((code, 2),), stated_total) == text


@pytest.mark.parametrize(("delay_s", "is_cause"), [(1, True), (5, False)])
def test_error_during_a_stall_is_the_cause_of_a_prompt_restart(delay_s: int, is_cause: bool) -> None:
    """go-tpc's empty reports are backdated, so one can be added between its error and its restart."""
    tool = MockTool("go-tpc")
    tool.run_steadily(ops=30, seconds=30)
    tool.wait(12)
    tool.feed("line", GO_TPC_ERROR.format("invalid connection"))
    tool.wait(delay_s)
    tool.report("restarting")

    (downtime,) = tool.cluster.load_tool.downtimes
    reported = sum(count_errors(interval.error_codes) for interval in tool.cluster.workload.intervals)
    assert (count_errors(downtime.error_codes), reported) == ((1, 0) if is_cause else (0, 1))
