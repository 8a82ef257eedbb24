"""Test parsing output from sysbench, go-tpc and old go-ycsb versions, and counting unrecognized lines."""

import pytest

from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.observation import YCSB, Observation
from console.monitor.state.client_metrics.workload import fold_line

SYSBENCH = "[ {t}s ] thds: 8 tps: 50.00 qps: 1000.00 (r/w/o: 700.00/200.00/100.00) lat (ms,95%): 31.00 err/s: 0.50"
GO_TPC = "[Current] {op} - Takes(s): 10.0, Count: 500, TPM: 3000.0, Sum(ms): 8000.0, Avg(ms): 16.0, 50th(ms): 14.0"
OLD_GO_YCSB = "{op}   - Count: {n}, Avg(us): 800, Min(us): 300, Max(us): 90000, 95th(us): 2000, 99th(us): 4000"


def read_lines(*lines: tuple[float, str]) -> Workload:
    """Fold (time, output line) pairs into a workload."""
    cluster = Cluster()
    for t, line in lines:
        cluster = fold_line(cluster, Observation(t, YCSB, "line", line))
    return cluster.workload


def test_sysbench_output_becomes_intervals() -> None:
    load = read_lines(*((t, SYSBENCH.format(t=t)) for t in (10, 20, 30)))

    assert len(load.intervals) == 3

    for interval in load.intervals:
        assert interval.seconds == 10
        assert interval.count == 500  # 50 tps for 10s; transactions count, not queries
        assert interval.ops == 50
        assert interval.errors == 5  # 0.5 err/s for 10s
    assert load.intervals[-1].mean_us is None, "a percentile is not a mean"


def test_go_tpc_operations_are_merged_into_one_interval() -> None:
    # Each report has three lines, printed 10ms apart. Each line counts 500 operations in 10s.
    report_lines = [GO_TPC.format(op=op) for op in ("NEW_ORDER", "PAYMENT", "PAYMENT_ERR")]
    load = read_lines(*((t + n / 100, line) for t in (10, 20) for n, line in enumerate(report_lines)))

    assert len(load.intervals) == 2
    for interval in load.intervals:
        assert interval.count == 1000  # NEW_ORDER and PAYMENT
        assert interval.ops == 100
        assert interval.errors == 500  # PAYMENT_ERR
        assert interval.mean_us == 16_000


def test_older_sysbench_output_becomes_intervals() -> None:
    line = "[  {t}s] threads: 8, tps: 50.00, reads: 700.00, writes: 200.00, response time: 31.00ms (95%){more}"
    load = read_lines(
        (10, line.format(t=10, more="")), (20, line.format(t=20, more=", errors: 2.00, reconnects:  0.00"))
    )

    assert [interval.seconds for interval in load.intervals] == [10, 10]
    assert [interval.ops for interval in load.intervals] == [50, 50]
    assert [interval.errors for interval in load.intervals] == [0, 20]  # 2 errors/s for 10s


JAVA = "2026-03-01 00:00:{t}:123 {t} sec: 5000 operations; "
JAVA_READS = "[READ: Count=3000, Max=9000, Min=100, Avg={read}, 90=900, 99=2000, 99.9=3000, 99.99=9000] "


@pytest.mark.parametrize(("rate", "read"), [("500.5", "400.25"), ("500,5", "400,25")], ids=["English", "German"])
def test_java_ycsb_output_becomes_intervals(rate: str, read: str) -> None:
    start = JAVA.format(t=10) + f"{rate} current ops/sec; est completion in 3 minutes "
    failures = "[READ-FAILED: Count=1000, Max=9, Min=1, Avg=5, 90=9, 99=9, 99.9=9, 99.99=9]"
    load = read_lines(
        (1, "YCSB Client 0.17.0"),
        (10, start + JAVA_READS.format(read=read)),
        (20, start.replace("10 sec", "20 sec") + JAVA_READS.format(read=read) + failures),
        (30, JAVA.format(t=30) + "0 current ops/sec; est completion in 3 minutes "),
    )

    # The second interval has 500.5 ops/s for 10s. A quarter of them fail: 1,000 READ-FAILED to 3,000 READ.
    assert [round(interval.ops) for interval in load.intervals] == [500, 375, 0]
    assert [interval.errors for interval in load.intervals] == [0, 1251, 0]
    assert load.intervals[0].mean_us == pytest.approx(400.25, abs=0.1)
    assert load.not_understood == 0


def test_java_ycsb_overall_line_marks_the_client_finished() -> None:
    load = read_lines((40, "[OVERALL], RunTime(ms), 40000"))
    assert load.finished is True


def test_legacy_go_ycsb_rate_uses_line_timestamps() -> None:
    load = read_lines(*((t, OLD_GO_YCSB.format(op=op, n=t * 100)) for t in (10, 20, 30) for op in ("READ", "UPDATE")))
    assert {round(interval.ops) for interval in load.intervals} == {200}  # 100 reads and 100 updates per second
    assert load.intervals[-1].mean_us == 800


@pytest.mark.parametrize("last", ["SQL statistics:", "[Summary] NEW_ORDER - Takes(s): 60.0, Count: 3000"])
def test_final_summary_marks_the_client_finished(last: str) -> None:
    load = read_lines((10, SYSBENCH.format(t=10)), (20, last), (20, "    tps: 3000"))
    assert load.finished is True
    assert load.not_understood == 0  # Lines after the final summary are ignored.


def test_each_line_of_an_unknown_client_is_counted_once() -> None:
    load = read_lines(*((t, f"{t} s: 50 ops/sec") for t in range(5)))
    assert load.not_understood == 5
    assert load.malformed == 0  # This counts only broken go-ycsb summaries.
    assert load.intervals == ()


@pytest.mark.parametrize(
    "line",
    ["[ 9s ] thds: 1 tps: 1.2.3 err/s: 1", f"[ {'9' * 400}s ] thds: 1 tps: 1 err/s: 1"],
    ids=["invalid rate counts as 0", "huge elapsed time at a rate of 1"],
)
def test_invalid_numbers_in_client_output_are_tolerated(line: str) -> None:
    assert read_lines((1, line)).intervals[0].ops in (0, 1)


@pytest.mark.parametrize(("signal", "errors"), [("", 4), ("Got signal [interrupt] to exit.", 0)])
def test_requests_that_an_exiting_client_cancels_are_not_errors(signal: str, errors: int) -> None:
    row = "{} - Takes(s): {}, Count: {}, OPS: 1.0, Avg(us): 800, 99th(us): 4000".format
    load = read_lines(
        *((t, row("TOTAL", t, 100 * t)) for t in (1, 2)),
        (2.5, signal),
        *[(2.5, "operation err: context canceled")] * 4,
        (2.5, "Run finished, takes 2.5s"),
        (2.5, row("READ_ERROR", 0.0, 4)),
        (2.5, row("TOTAL", 2.5, 250)),
    )
    last = load.intervals[-1]
    assert (last.count, last.errors, sum(count for _, count in last.error_codes)) == (50, errors, errors)
    assert not load.is_exiting
