"""Task plans and test checklists for UI tests."""

from console.model.advice import Advice
from console.model.checks import CheckResult, CheckStatus
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.result_summary import ResultSummary
from console.model.results.checklist import Checklist, ChecklistRow, ScenarioChart
from console.model.session.tasks import Task, TaskChoice, TaskPlan
from console.util.structs import replace

CHOICES = (
    TaskChoice("store-kill", "kill on the busiest store", estimate_s=60),
    TaskChoice("host-kill", "SKIP: all servers are on one host", is_available=False),
    TaskChoice("tidb-pause", "pause on the busiest TiDB server", estimate_s=120),
)
PLANS = {task: TaskPlan(task=task, choices=CHOICES, options=("--tiup", "my lab")) for task in Task}
FAILURE = ResultSummary(
    status=CheckStatus.FAIL,
    reason="Requests hung until the revert.",
    client_impact="outage 40s",
    data="no write lost",
    next_steps=("Enable HTTP health checks.",),
)
STALL = ImpactPeriod(ImpactType.STALLED, Source.CLIENT, began=10, ended=50, baseline_ops=30)
CHART = ScenarioChart(
    source=Source.CLIENT,
    baseline_ops=30,
    rates=tuple((t, 1, 0 if STALL.began < t <= STALL.ended else 30) for t in range(1, 70)),
    periods=(STALL,),
    marks=((STALL.began, "fault"),),
)
PASSED_ROW = ChecklistRow(
    name="store-kill",
    estimate_s=60,
    figure="12s",
    is_finished=True,
    checks=(CheckResult("failover-within-rto", CheckStatus.PASS),),
    rerun_as="store-kill",
)
FAILED_ROW = ChecklistRow(
    name="tidb-pause",
    figure="40s",
    is_finished=True,
    checks=(CheckResult("no-hung-requests", CheckStatus.FAIL),),
    reason=FAILURE.reason,
    client_impact=FAILURE.client_impact,
    data=FAILURE.data,
    advice=(Advice(fix=FAILURE.next_steps[0]),),
    chart=CHART,
    rerun_as="tidb-pause",
)
RUNNING = Checklist(
    id="test-1",
    task=Task.CLUSTER_TEST,
    project="lab",
    mode="LIVE",
    began_wall=1.8e9,
    rows=(PASSED_ROW, ChecklistRow(name="tidb-pause", estimate_s=120, phase="measuring")),
)
FAILED = replace(RUNNING, rows=(PASSED_ROW, FAILED_ROW), summary=replace(FAILURE, reason="1 passed, 1 failed"))
