"""The results of `cluster test`, as they are measured. `document.py` turns them into the saved result."""

import math
from functools import partial

from msgspec import Struct, field

from console.model.checks import CheckResult, CheckStatus, merge_results
from console.model.fault import Outcome
from console.model.impact_periods import ImpactType
from console.model.results.checklist import ScenarioChart, Skip, Tested
from console.model.sql.error_codes import ErrorCodes
from console.monitor.impact.recovery import Bounds
from console.suites.proxy_advice import SqlProxy
from console.suites.shell_options import ShellOptions
from console.suites.topology import ServerRow
from console.util.structs import replace

REPORTS_FOLDER = "cluster-tests"  # in the data directory


class DataResult(Struct, frozen=True):
    """The consistency check's result on acknowledged writes."""

    status: CheckStatus = CheckStatus.UNKNOWN
    detail: str = ""  # the violation, or why nothing was checked
    operations: int = 0
    history: str = ""  # the directory of the recorded history
    write_gap_s: float = math.inf  # the longest write outage of a checked key range
    unwritten_s: float = 0.0  # the longest time between two commits in a key range, even if no write was attempted


class ScenarioMeasurement(Struct, frozen=True, kw_only=True):
    """The client impact of one run. Times are seconds since the injection."""

    has_impact: bool = field(name="is_felt")  # the workload showed any impact
    outage: Bounds  # the longest stall during the fault
    failover: Bounds  # the time that is compared with the RTO
    recovery_s: float | None  # None if service did not return during the fault
    blocked_s: float  # the longest TSO outage
    unmeasured_s: float  # the time that no report of the workload covers
    reverted_s: float
    baseline_ops: float | None
    lowest_ops: float | None
    final_ops: float | None  # the mean of the last seconds of the fault
    capacity: float  # fraction of stores or TiDB servers that remained, whichever is smaller
    errors: int
    error_codes: ErrorCodes
    is_failing_at_end: bool  # requests still returned errors when the fault was reverted
    tool_down_s: float  # the time in which the user's load tool was restarting
    tool_failure: str = ""  # why it was restarted
    longest_wait_s: float | None = None  # of one SQL request; None if the connections were not observed
    failure_s: float = 0.0  # the part of the time compared with the RTO that no slowdown explains
    probe_stall_s: float = 0.0  # the longest stall of the read probes, during or after the fault
    settled_ops: float | None = None  # the mean of the last seconds after the rejoin
    rejoin_blocked_s: float = 0.0  # the longest TSO outage after the revert
    rejoin: str = ""  # the impact after the revert, in a few words; empty if there was none
    rejoin_outage: Bounds = Bounds()
    rejoin_interruption: Bounds = Bounds()  # includes errors and severe slowdowns
    hung_connections: tuple[int, int] | None = None  # how many of how many, if any hung until the revert
    slow_tail_s: float = 0.0  # the slowdown that directly followed the longest stall
    all_errors: int = 0  # unlike `errors`, including those at the baseline rate and after the revert
    max_blocked_s: float = 0.0  # the longest TSO outage, if it also covered the adjacent time without probes

    @property
    def outage_s(self) -> float:
        """The longest time during the fault in which clients were stalled or not measured."""
        return self.outage.at_most_s

    @property
    def lowest_percent(self) -> float | None:
        """The lowest throughput during the fault, relative to the baseline."""
        if self.lowest_ops is None or not self.baseline_ops:
            return None
        return min(100.0, 100 * self.lowest_ops / self.baseline_ops)


class RunConditions(Struct, frozen=True):
    """What makes the throughput of a run unreliable. Each problem is a clause, or empty."""

    baseline_problem: str = ""
    remedy: str = ""  # a sentence that suggests a rate
    overload: str = ""

    def describe_doubt(self) -> str:
        return " and ".join(filter(None, (self.baseline_problem, self.overload)))


class MaintenanceOutage(Struct, frozen=True):
    """A period in which clients stalled or got errors."""

    began_s: float  # since the command started
    seconds: float
    type: ImpactType
    servers: tuple[str, ...]  # those that were down or restarting
    slow_tail_s: float = 0.0


class CommandResult(Struct, frozen=True):
    """What happened while the command of `--during` ran."""

    command: str  # without its arguments, which may be secret
    pid: int
    log: str  # the path of its output
    exit_code: int | None = None  # None if it is still running; negative if a signal ended it
    stopped: tuple[str, ...] = ()  # the servers that went down, in order
    outages: tuple[MaintenanceOutage, ...] = ()
    has_changed_members: bool = False  # a server was added or removed


class ScenarioResult(Struct, frozen=True, kw_only=True):
    """One run of a scenario, or the reason why it was not run."""

    name: str
    checks: tuple[CheckResult, ...]  # The first of the worst status decides.
    skip: Skip | None = None
    pass_explanation: str = ""  # What clients experienced, if every check passed.
    target: str = ""  # a server, or a domain such as `zone b`
    location: str = ""  # See `ChecklistRow`, also for the next field.
    command_id: str = ""
    servers: tuple[str, ...] = ()
    measurement: ScenarioMeasurement | None = None
    data: DataResult = DataResult()
    conditions: RunConditions = RunConditions()
    rollback: Outcome = Outcome.COMPLETE
    duration_s: float = 0.0
    command: CommandResult | None = None
    forced_restarts: tuple[str, ...] = ()  # a sentence for each server that did not restart gracefully
    chart: ScenarioChart | None = None
    repeated_for: tuple[str, ...] = ()  # the explanations of the inconclusive attempts before this one

    @property
    def decisive(self) -> CheckResult:
        return merge_results(self.checks)

    @property
    def status(self) -> CheckStatus | None:
        """None if it was skipped."""
        return None if self.skip else self.decisive.status

    @property
    def verdict(self) -> str:
        return "SKIP" if self.status is None else self.status.label

    @property
    def reason(self) -> str:
        """One sentence on its verdict."""
        return self.pass_explanation if self.status is CheckStatus.PASS else self.decisive.explanation

    @property
    def explanation(self) -> str:
        """The reason, and the cause of a failure if it is known."""
        advice = self.decisive.advice
        return f"{self.reason} {advice.why}" if advice and advice.why else self.reason


class ClusterReport(Struct, kw_only=True):
    """The results of `cluster test`. It is updated as the test runs, so an interrupted test still has a report."""

    project: str
    mode: str
    began_wall: float
    rto_s: float
    client_timeout_s: float | None = None  # assumed for SQL clients; None if they wait indefinitely
    through_sql: bool = False
    may_use_virtual_ip: bool = False  # the SQL endpoint is not the address of any server
    servers: list[ServerRow] = field(default_factory=list)
    proxy: SqlProxy = SqlProxy()
    workload: str = ""
    tested: Tested = Tested()
    failed_requests: int = 0  # in every attempt
    runs: list[ScenarioResult] = field(default_factory=list)  # every repeat, in order
    stop_reason: str = ""  # why scenarios were left out
    record: str = ""  # the path of the recording
    warnings: list[str] = field(default_factory=list)  # conditions that outlast the test
    shell: ShellOptions = ShellOptions()

    @property
    def scenarios(self) -> list[ScenarioResult]:
        """The worst run of each scenario, in the order of the plan."""
        names = dict.fromkeys(run.name for run in self.runs)
        return [max(self.list_runs(name), key=_rank_run) for name in names]

    def complete_commands(self, result: ScenarioResult) -> ScenarioResult:
        """Add this test's cluster and recording to the commands in a result's next steps."""
        complete = partial(self.shell.complete_commands, record=self.record)
        checks = tuple(replace(check, next_step=complete(check.next_step)) for check in result.checks)
        return replace(result, checks=checks)

    def add_check(self, run: ScenarioResult, check: CheckResult) -> None:
        """Add what only the end of the test shows about a run."""
        self.runs[self.runs.index(run)] = replace(run, checks=(*run.checks, check))

    def list_runs(self, name: str) -> list[ScenarioResult]:
        return [run for run in self.runs if run.name == name]


def _rank_run(run: ScenarioResult) -> tuple[int, bool, bool, float]:
    """Return a sort key that is highest for the worst run: by verdict, lost writes, revert and recovery time."""
    recovery_s = 0.0
    if run.measurement is not None:
        recovery_s = run.measurement.recovery_s if run.measurement.recovery_s is not None else float("inf")
    severity = [None, *CheckStatus].index(run.status)
    return severity, run.data.status is CheckStatus.FAIL, run.rollback is not Outcome.COMPLETE, recovery_s
