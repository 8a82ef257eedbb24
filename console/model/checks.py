"""Named checks that pass, fail or are unknown, the rule that merges them, and the checks that every run shares."""

import math
from collections.abc import Iterable, Sequence

from msgspec import Struct

from .advice import Advice
from .component import format_names
from .crash import Crash
from .exit_codes import ExitCode
from .fault import Injection, Outcome
from .labeled_enum import LabeledEnum

DATA_CHECK = "data-intact"
CRASH_CHECK = "no-crashes"
LOCATION_CHECK = "servers-located"
REVERT_CHECK = "revert-completed"
RUN_CHECK = "scenario-run"


class CheckStatus(LabeledEnum):
    """The outcome of a check, best first."""

    PASS = "pass", "PASS"
    UNKNOWN = "unknown", "INCONCLUSIVE"
    FAIL = "fail", "FAIL"

    @staticmethod
    def from_condition(is_met: bool) -> CheckStatus:
        return CheckStatus.PASS if is_met else CheckStatus.FAIL


class Duration(Struct, frozen=True):
    """A measured time, which gaps in the evidence may leave between two bounds."""

    at_least_s: float
    at_most_s: float | None = None  # None if its end was not observed.

    @classmethod
    def exactly(cls, seconds: float) -> Duration:
        return cls(seconds, seconds)

    @classmethod
    def between(cls, at_least_s: float, at_most_s: float) -> Duration:
        """Accept an infinite upper bound, which JSON cannot store."""
        return cls(at_least_s, None if math.isinf(at_most_s) else at_most_s)

    @property
    def seconds(self) -> float:
        """The upper bound if there is one, or else the lower bound."""
        return self.at_least_s if self.at_most_s is None else self.at_most_s

    def is_within(self, limit_s: float) -> bool:
        return self.at_most_s is not None and self.at_most_s <= limit_s

    def format(self, limit_s: float | None = None) -> str:
        """Format whole seconds, unless rounding would hide which side of the limit they are on.

        >>> Duration.exactly(12.6).format(30), Duration.exactly(30.3).format(30), Duration(60).format()
        ('13s', '30.3s', '>60s')
        >>> Duration(11, 12.2).format(), Duration(0).format()
        ('≤13s', 'unknown')
        """
        if self.at_most_s is None and not self.at_least_s:
            return "unknown"
        if self.at_most_s is not None and self.at_least_s < self.at_most_s:
            return f"≤{math.ceil(self.at_most_s)}s"
        digits = 1 if limit_s is not None and abs(self.seconds - limit_s) < 1 else 0
        return f"{'>' if self.at_most_s is None else ''}{self.seconds:.{digits}f}s"


class CheckResult(Struct, frozen=True):
    """The result of one named check.

    A check passes only on evidence. Without evidence, it is unknown. A check that does not apply is not run.
    """

    name: str
    status: CheckStatus
    explanation: str = ""  # One sentence. May be empty for a pass.
    next_step: str = ""
    label: str = ""  # A few words for the table, such as `writes lost`, if this check decides a row.
    measured: Duration | None = None  # The time that it compared with the objective.
    advice: Advice | None = None  # The cause and the fix of a failure, if they are known.
    is_final: bool = False  # It is unknown, and an immediate repeat would not settle it, or could hide an outage.

    @property
    def clause(self) -> str:
        """The explanation, for use within a sentence."""
        text = self.explanation.removesuffix(".")
        first_word = text.partition(" ")[0]
        return text[0].lower() + text[1:] if first_word.istitle() else text


def merge_results(results: Iterable[CheckResult]) -> CheckResult:
    """Return the result that decides the verdict: the first failure, or else the first unknown, or else a pass.

    An empty list is unknown, because nothing was checked.
    """
    nothing_checked = CheckResult("checks", CheckStatus.UNKNOWN, "Nothing was checked.")
    return max(results, key=lambda result: list(CheckStatus).index(result.status), default=nothing_checked)


def choose_exit_code(status: CheckStatus, rollbacks: Iterable[Outcome] = ()) -> ExitCode:
    """Return the exit code for a merged status. An incomplete revert takes precedence, because it needs action."""
    if any(rollback is not Outcome.COMPLETE for rollback in rollbacks):
        return ExitCode.ROLLBACK
    if status is CheckStatus.FAIL:
        return ExitCode.CHECK_FAILED
    return ExitCode.NOT_RUN if status is CheckStatus.UNKNOWN else ExitCode.OK


def check_rollback(rollback: Outcome, detail: str = "") -> CheckResult:
    """Check that every fault was reverted, and that each revert was verified."""
    name = REVERT_CHECK
    if rollback is Outcome.COMPLETE:
        return CheckResult(name, CheckStatus.PASS)
    explanation = f"The revert is {rollback.value}: {detail}." if detail else f"The revert is {rollback.value}."
    next_step = "The fault may be active. Run `chaos-console revert`."
    return CheckResult(name, CheckStatus.FAIL, explanation, next_step, label="not reverted")


def check_reach(injections: Iterable[Injection]) -> list[CheckResult]:
    """Return an unknown result if a fault left out servers, because it then tested less than it claims."""
    left_out = dict.fromkeys(name for injection in injections for name in injection.left_out)
    if not left_out:
        return []
    explanation = f"Servers that are out of reach were left out: {format_names(left_out)}."
    next_step = "Test a cluster whose servers are all in one namespace, project or inventory, without PD microservices."
    return [CheckResult(LOCATION_CHECK, CheckStatus.UNKNOWN, explanation, next_step, is_final=True)]


def check_crashes(crashes: Sequence[Crash] | None) -> CheckResult:
    """Check that no server exited unexpectedly. `crashes` is None if they were not collected."""
    name = CRASH_CHECK
    if crashes is None:
        return CheckResult(name, CheckStatus.UNKNOWN, "The servers were not checked for crashes.")
    if crashes:
        next_step = "Save that server's log, and report the crash."
        return CheckResult(name, CheckStatus.FAIL, f"{crashes[0].summary}.", next_step, label="server crashed")
    return CheckResult(name, CheckStatus.PASS)
