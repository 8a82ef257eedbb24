"""Test the impact periods of real recordings against independent client measurements.

Each recording in `records` has a CSV file with the client's own per-second counts, which the console never saw.
"""

import csv
from itertools import groupby
from pathlib import Path
from statistics import median

import pytest

from console.model.application import Period
from console.model.impact_periods import ImpactType, measure_overlap
from console.monitor.observe.record import read_record
from console.reports.incident_report import evaluate_record

pytestmark = pytest.mark.thorough

TOLERANCE_S = 3.0
LOSS_TYPES = (ImpactType.STALLED, ImpactType.DEGRADED)


def read_client_losses(path: Path) -> list[tuple[ImpactType, Period]]:
    """Return the stretches of at least 4s below 65% of the client's rate. One with 2s below 30% is a stall."""
    with path.open() as file:
        # The columns are (time, operations) or (time, reads, updates, errors). A row covers the preceding second.
        rows = [(float(row[0]), sum(map(int, row[1:3]))) for row in list(csv.reader(file))[1:]]
    baseline = median(ops for _, ops in rows)
    losses = []
    for is_low, group in groupby(rows, lambda row: row[1] < 0.65 * baseline):
        run = list(group)
        stalled = [t for t, ops in run if ops < 0.3 * baseline]
        if is_low and len(stalled) >= 2:
            losses.append((ImpactType.STALLED, Period(stalled[0] - 1, stalled[-1])))
        elif is_low and len(run) >= 4:
            losses.append((ImpactType.DEGRADED, Period(run[0][0] - 1, run[-1][0])))
    return losses


@pytest.mark.longest
def test_tidb_counters_match_client_impact_behind_haproxy(records: Path) -> None:
    expected = read_client_losses(records / "clients" / "tidb_behind_haproxy.csv")

    diagnosed = evaluate_record(read_record(records / "tidb_behind_haproxy.jsonl.gz")).diagnosed
    reported = [period for incident in diagnosed for period in incident.impact.periods if period.type in LOSS_TYPES]

    assert len(expected) == 7  # The CSV shows 7 losses during the recording's 9 faults.
    assert [period.type for period in reported] == [impact_type for impact_type, _ in expected]
    for period, (_, truth) in zip(reported, expected, strict=True):
        assert (period.began, period.seconds) == pytest.approx((truth.began, truth.seconds), abs=TOLERANCE_S)


@pytest.mark.longest
def test_store_counters_report_no_false_stall_or_false_all_clear(records: Path) -> None:
    """This recording has no read probes, and its stores publish their counters in bursts."""
    expected = read_client_losses(records / "clients" / "tikv_bare_processes.csv")
    diagnosed = evaluate_record(read_record(records / "tikv_bare_processes.jsonl.gz")).diagnosed

    assert len(diagnosed) == 12  # The recording has 12 faults.
    for incident in diagnosed:
        assert "unaffected" not in incident.diagnosis.narrative
        assert incident.diagnosis.stalled_s != 0  # 0 would claim that there was no stall. None means unknown.
        # More than half of each reported period must lie within a real loss.
        for period in incident.impact.periods:
            assert any(measure_overlap(period.span, truth) > period.seconds / 2 for _, truth in expected)


def test_sysbench_stall_excludes_its_slow_tail_and_the_load_of_the_data_check(records: Path) -> None:
    """sysbench fell from 10 to about 7 transactions/s when the check started. It then had 13s below 30% of that."""
    diagnosed = evaluate_record(read_record(records / "clients" / "sysbench_pd_leader_kill.jsonl.gz")).diagnosed
    (impact,) = [each.impact for each in diagnosed if each.diagnosis.component == "pd1"]

    assert impact.stalled_s == pytest.approx(13, abs=1.5)
    assert impact.slow_tail_s > 0
    assert impact.find_longest(ImpactType.STALLED).baseline_ops == pytest.approx(6.5, abs=1)


@pytest.mark.longest
def test_routine_error_with_backoff_is_a_critical_outage(records: Path) -> None:
    with (records / "clients" / "duplicate_key_outage.csv").open() as file:
        rows = [row for row in csv.DictReader(file) if int(row["second"]) > 600]
    diagnosed = evaluate_record(read_record(records / "clients" / "duplicate_key_outage.jsonl.gz")).diagnosed[-1]

    assert diagnosed.diagnosis.severity == "critical"
    assert diagnosed.impact.stalled_s == pytest.approx(sum(row["succeeded"] == "0" for row in rows), abs=2)
    assert diagnosed.impact.error_codes == (("1062", sum(int(row["failed"]) for row in rows)),)


@pytest.mark.longest
def test_errors_of_a_long_outage_are_counted_once(records: Path) -> None:
    """The client failed from its first statement. TiDB had counted 2,285 errors when the recording ends."""
    pipeline = evaluate_record(read_record(records / "clients" / "long_error_outage.jsonl.gz"))
    (diagnosed,) = [each for each in pipeline.diagnosed if each.diagnosis.fault == "schema-mismatch"]

    assert diagnosed.diagnosis.severity == "critical"
    assert [period.type for period in diagnosed.impact.periods] == [ImpactType.STALLED, ImpactType.FAILING]
    assert diagnosed.impact.errors == pytest.approx(2285, rel=0.01)


@pytest.mark.longest
def test_five_kinds_of_outage_match_an_independent_client(records: Path) -> None:
    """The figures are the client's own: its longest time without a success, and the errors that it got."""
    expected = [
        ("sql-errors", 39.6, 32),  # duplicate keys, with an exponential backoff
        ("lock-wait", 22.0, 0),  # a pool that hangs one connection at a time
        ("read-only", 24.1, 96),
        ("failed-logins", 25.9, 100),
        ("sql-errors", 18.3, 72),  # a revoked privilege
    ]
    diagnosed = evaluate_record(read_record(records / "clients" / "five_outages.jsonl.gz")).diagnosed

    for each, (fault, stalled_s, errors) in zip(diagnosed[:5], expected, strict=True):
        assert (each.diagnosis.fault, each.diagnosis.severity) == (fault, "critical")
        assert each.impact.stalled_s == pytest.approx(stalled_s, abs=2)
        assert each.impact.errors == pytest.approx(errors, rel=0.05)
        assert each.diagnosis.narrative.startswith(f"SQL clients were stalled for {each.impact.stalled_s:.0f}s.")
    assert diagnosed[0].incident.opened < 58, "the outage begins at 45s"
    assert "disk-hang" not in [each.diagnosis.fault for each in diagnosed], "PD only rejoins slowly after a quorum loss"
