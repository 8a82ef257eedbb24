"""The result of `app test` for one fault."""

from msgspec import Struct

from console.model.application import NOT_VERIFIED, Period, ProbeErrorKind, Verification
from console.model.checks import CheckResult, CheckStatus, Duration
from console.model.fault import Outcome
from console.model.labeled_enum import LabeledEnum
from console.model.results.checklist import Skip
from console.tidb.sql_activity import SqlDriver
from console.util.formatting import pluralize


class Survival(LabeledEnum):
    """The verdict on how the application handled one fault."""

    SURVIVED = "survived"
    LATE = "late"  # The app recovered, but later than `--within` allows.
    AFTER_REVERT = "only after the revert", "only after revert"  # The app missed the cluster's failover.
    NEVER = "never"  # The app did not recover.
    CRASHED = "crashed"
    VERIFY_FAILED = "verify failed"
    SERVER_CRASHED = "server crashed"  # A cluster server exited unexpectedly.
    CHECK_FAILED = "check failed"  # Any other check.
    NOT_JUDGED = "not judged", "inconclusive"  # The cluster did not recover, or the fault ended early.
    SKIPPED = "not played", "skipped"  # The fault was not injected.

    @property
    def is_failure(self) -> bool:
        return self not in (Survival.SURVIVED, Survival.NOT_JUDGED, Survival.SKIPPED)

    @property
    def status(self) -> CheckStatus:
        if self is Survival.SURVIVED:
            return CheckStatus.PASS
        return CheckStatus.FAIL if self.is_failure else CheckStatus.UNKNOWN


class FaultTrial(Struct, frozen=True):
    """The result of testing the application against one fault. Times are in seconds since the fault began."""

    fault: str  # The fault name.
    verdict: Survival
    reason: str = ""  # A single clause.
    target: str = ""
    began_wall: float | None = None
    reverted_s: float | None = None
    cluster_back_s: float | None = None  # 0 if the cluster did not stall, None if it did not recover.
    application_back_s: float | None = None  # 0 if the app did not stall, None if it did not recover.
    lag_s: float | None = None  # The longest time that the app was down while the cluster was serving.
    stalls: tuple[Period, ...] = ()  # Periods in which no probe passed.
    error: str = ""  # The error of the last failed probe.
    panics: tuple[str, ...] = ()
    output: tuple[str, ...] = ()  # The last output lines, if the app crashed or stayed down.
    control: str = ""  # The result of the control run with a restarted app, if there was one.
    refused: str = ""  # The guard's refusal code.
    rollback: Outcome = Outcome.COMPLETE
    run: str = ""  # The stored run ID.
    error_kind: ProbeErrorKind = ProbeErrorKind.OTHER  # The category of `error`.
    control_output: tuple[str, ...] = ()  # The last output lines of a failed control run.
    data: Verification = NOT_VERIFIED
    probe_uses_cluster: bool | None = None  # None if this fault gives no evidence either way.
    logs: tuple[str, ...] = ()  # Log file paths.
    hung_s: float = 0.0  # How long a request hung, even beyond its probe's timeout. TiDB faults only.
    driver: SqlDriver | None = None  # Set only for SQL apps.
    has_missed_app: bool = False  # No probe reached the hung TiDB server, so the fault must be repeated.
    is_cut_short: bool = False  # The trial ended before the recovery was observed, so its times are incomplete.
    crashes: tuple[str, ...] = ()  # Server crashes, one line each.
    checks: tuple[CheckResult, ...] = ()
    hung_until_s: float = 0.0  # When the request of `hung_s` ended.
    skip: Skip | None = None
    errors: int = 0  # The probes that returned an error, from the injection until the app was judged.
    timeouts: int = 0  # The probes that got no response in time. The app may still have completed them.

    @property
    def longest_stall_s(self) -> float:
        """The duration of the longest stall, or 0 if there was none."""
        return max((stall.seconds for stall in self.stalls), default=0.0)

    @property
    def outage_s(self) -> float | None:
        """The longest stall, or None if the app was not watched for long enough to rule one out."""
        if not self.stalls and (self.reverted_s is None or self.is_cut_short):
            return None
        return round(self.longest_stall_s, 1)

    @property
    def stall(self) -> Duration:
        """The longest stall, which has no upper bound if the app was not seen to recover."""
        is_open = self.is_cut_short or self.application_back_s is None
        return Duration(self.longest_stall_s, None if is_open else self.longest_stall_s)

    def list_effects(self) -> list[str]:
        """Return what the app's users experienced, worst first, such as `stalled 16s` and `3 errors`."""
        if self.outage_s is None:
            return ["not measured"]
        effects = []
        if self.verdict is Survival.NEVER:
            effects.append("stayed down")
        elif self.hung_s > self.longest_stall_s:
            effects.append("a request hung" if self.is_lag_a_hang else f"a request hung {self.hung_s:.0f}s")
        elif self.stalls:
            effects.append(f"stalled {self.stall.format()}")
        counts = ((self.errors, "error"), (self.timeouts, "timeout"))
        return [*effects, *(pluralize(count, noun) for count, noun in counts if count)] or ["no stall"]

    @property
    def is_lag_a_hang(self) -> bool:
        """Whether a hung request decided the verdict."""
        is_late = self.verdict in (Survival.LATE, Survival.AFTER_REVERT)
        return is_late and self.hung_s > self.longest_stall_s and self.hung_until_s == self.application_back_s
