"""Sample rows for the full-screen views: tickets, reports, services, audit entries and KPIs."""

from console.model.incidents.diagnosis import Advice, DiagnosisStatus, SuggestedAction
from console.model.incidents.ticket import Ticket, TicketEntry, TicketState
from console.model.session.listed_rows import (
    AuditEntry,
    Comparison,
    ComparisonRow,
    FoundIn,
    Kpi,
    KpiResult,
    ReportEntry,
    SearchResult,
    ServiceState,
    ServiceStatus,
    TrialEntry,
    TrialOutcome,
)
from console.model.view import DrillSheet, UsageSeries
from console.util.structs import replace

from .parts import NOW, WALL


def build_ticket(number: int, **changes: object) -> Ticket:
    """Build a resolved ticket, then apply `changes`."""
    base = Ticket(
        id=f"T{number}",
        lab="lab",
        project="tikvlab",
        mode="SIMULATED",
        component="tikv2",
        symptom="exited",
        severity="warning",
        state=TicketState.RESOLVED,
        count=number,
        first_wall=WALL - 86400.0,
        last_wall=WALL - 3600.0 * number,
        began_wall=WALL - 3600.0 * number - 30,
        over_wall=WALL - 3600.0 * number,
        evidence=("+0.1s docker: container tikv2 exited with code 137",),
        diagnosis={"author": "rules", "fault": "kill", "confidence": 0.93, "narrative": "tikv2 was killed."},
        record="/home/ann/records/20251119T120000-tikvlab.jsonl",
        injection="kill on tikv2 (ab12cd34)",
    )
    return replace(base, **changes)


TICKETS = (
    build_ticket(3, component="tikv1", state=TicketState.OPEN, incidents=("inc-3",), over_wall=None),
    build_ticket(2, state=TicketState.HELD),
    build_ticket(1, component="pd0", symptom="refused"),
)
SERVICE_STATES = (
    ServiceStatus("Prometheus", ServiceState.UP, WALL - 7200.0, 7200.0, "127.0.0.1:9090"),
    ServiceStatus("Grafana", ServiceState.DOWN, WALL - 240.0, 240.0, "127.0.0.1:3000: returned HTTP 502"),
    ServiceStatus("Discord", ServiceState.UP, WALL - 9 * 86400.0, 9 * 86400.0, "discord.com"),
    ServiceStatus("PagerDuty", ServiceState.ABSENT),
)
TICKET_ENTRIES = (
    TicketEntry(WALL - 7230.0, "ann@lab pid 7", "opened", "tikv2: exited"),
    TicketEntry(WALL - 7200.0, "ann@lab pid 7", "note", "the disk was full again"),
)
REPORT_ENTRIES = tuple(
    ReportEntry(
        f"20251120T12{n:02d}00-ab12c{n}",
        ("N-1: single store failure", "N-2: double store failure")[n % 2],
        ("HYPOTHESIS_CONFIRMED", "HYPOTHESIS_REJECTED", "EXPERIMENT_FAILED")[n % 3],
        ("COMPLETE", "COMPLETE", "PARTIAL")[n % 3],
        "throughput >= 50% failed: 41.2%",
        "SIMULATED",
        WALL - 3600 * n,
        83.0,
        0.4 + n,
        None if n == 2 else 6.1 * (n + 1),
    )
    for n in range(5)
)
DRILL_SHEET = DrillSheet(
    name="put-back",
    title="Forgotten pause",
    level="operator",
    goal="A colleague paused a store and went home. Identify it and revert the pause safely.",
    ends=NOW + 214,
    hints=("docker ps shows the paused container.",),
    left=1,
    price=10,
)
_DEFENDED, _FAILED = TrialOutcome.DEFENDED, TrialOutcome.FAILED
TRIALS = (
    TrialEntry(
        1,
        "store-crash",
        "A store crashes",
        critical=True,
        result=_DEFENDED,
        evidence="kill tikv1 (0.98) after 0.00s",
        at_wall=WALL,
        history=(_FAILED, _DEFENDED),
        signature=("docker: exited 137",),
        action="Restart it.",
    ),
    TrialEntry(
        2,
        "store-paused",
        "A store is paused",
        critical=True,
        result=_FAILED,
        evidence="diagnosed kill tikv0, expected pause tikv0",
        at_wall=WALL,
        history=(_DEFENDED,),
        signature=("probe: silent",),
        action="Resume it.",
    ),
    TrialEntry(3, "clock-skew", "A node's clock is wrong", critical=False, action="Fix NTP; a restart does not help."),
)
ADVICE = Advice(
    "what is wrong?",
    "answer",
    status=DiagnosisStatus.DONE,
    text="**pause on tikv1** (98% confidence). tikv1 has been paused for 9s: container tikv1 is"
    " paused; tikv1 accepts connections but does not respond. Clients are stalled.\n\nAction: Resume"
    " tikv1. Its data is intact, so do not restart it.\n\n    docker unpause tikvlab-tikv1-1",
    sources=("live state: i1, rule-based", "docs/reference/faults.md: pause"),
    proposals=(
        SuggestedAction("details tikv1", "shows its details and log"),
        SuggestedAction("inject pause tikv1 60", "again"),
    ),
    note="rule-based answer; with ANTHROPIC_API_KEY a model analyzes the findings",
)
SEARCH_RESULTS = (
    SearchResult(FoundIn.TICKET, "T1", "pd0: refused", "…the leader pd0 was killed…", WALL - 3600.0),
    SearchResult(
        FoundIn.REPORT, REPORT_ENTRIES[2].id, REPORT_ENTRIES[2].experiment, "…one store was killed…", WALL - 7200.0
    ),
    SearchResult(FoundIn.AUDIT, "17", "inject by ann@lab", '{"kind":"kill","target":"tikv1"}', WALL - 7200.0),
    SearchResult(FoundIn.FAULT, "kill", "Kill", "docker kill (SIGKILL)"),
)
AUDIT_ROWS = (
    AuditEntry(4, WALL - 20, "ann@lab", "revert", "ids 9f · outcome COMPLETE"),
    AuditEntry(3, WALL - 60, "ann@lab", "inject", "id 9f · kind kill · target tikv1"),
    AuditEntry(2, WALL - 90, "ann@lab", "refused", "code QUORUM · kind kill · target tikv0,tikv1"),
    AuditEntry(1, WALL - 99, "ann@lab", "session", "mode SIMULATED · project tikvlab"),
)
KPIS = (
    Kpi("uptime tikv0", 99.98, "%", "≥ 99.9 %", KpiResult.PASS, "60.0h", (100.0, 99.9, None, 100.0, 99.95, 100.0)),
    Kpi("uptime tikv1", 98.2, "%", "≥ 99.9 %", KpiResult.FAIL, "60.0h", (100.0, 100.0, None, 92.0, 99.0, 100.0)),
    Kpi("detection p95", 1.4, "s", "≤ 20 s", KpiResult.PASS, "12 runs", (0.4, 0.4, None, None, 1.4, 0.6)),
    Kpi("open critical tickets", None, "", "≤ 0", KpiResult.NO_DATA, "0 tickets"),
)
USAGE_SERIES = (
    UsageSeries("cpu", "%", (12.0, 14.0, 13.0, 40.0, 88.0, 86.0, 30.0, 12.0)),
    UsageSeries("memory", "bytes", tuple(2.0**28 + n * 2.0**20 for n in range(8))),
    UsageSeries("received", "bytes/s", (None, 2e5, 2e5, 1e5, 0.0, 0.0, 1e5, 2.2e5)),
)
REPORT_TEXT = """# N-1: single store failure

**Status: HYPOTHESIS_REJECTED**, rollback COMPLETE. Throughput >= 50% failed: 41.2%.

- Run: `20251120T120000-ab12c0`, 2025-11-20 12:00:00 UTC
- Environment: test, SIMULATED cluster `tikvlab`

## Results

| Metric | Expected | Actual | Pass/Fail |
| --- | --- | --- | --- |
| throughput | >= 50% | 41.2% | FAIL |
| recovery | < 120 s | 6.1 s | PASS |

## Recommendations

1. Raise the client's timeout above the election timeout of a region, so that the operations that wait for a leader do
not end as errors, and look at the distribution of leaders before the next run.
"""
COMPARISON = Comparison(
    REPORT_ENTRIES[1],
    REPORT_ENTRIES[0],
    (
        ComparisonRow("status", "REJECTED", "CONFIRMED", "differs", better=True),
        ComparisonRow("time to detect", "1.40s", "0.40s", "-1.00s", better=True),
        ComparisonRow("time to recover", "6.10s", "12.20s", "+6.10s", better=False),
        ComparisonRow("deviated", "tikv1", "tikv1, tikv2", "differs"),
        ComparisonRow("throughput fault, ops/s", "4,043", "8,912", "+4,869", better=True),
        ComparisonRow("stores up fault", "2", "2"),
    ),
    (tuple(9800.0 if n < 15 or n > 60 else 3000.0 for n in range(90)), (*(9700.0 for _ in range(20)), None, 0.0)),
)
