"""The enumerated values in the JSON reports of runs and campaigns."""

from console.model.labeled_enum import LabeledEnum


class RunEvent(LabeledEnum):
    """An event in the timeline of a run. A demo also adds its chapter titles, and `app test` its verdict."""

    STEADY_STATE = "steady state"
    SETTLING = "settling"
    CHECKING = "checking"
    REFUSED = "refused"
    INJECTED = "injected"
    ACTIVITY = "activity"
    MEASURED = "measured"
    STEP_REVERTED = "reverted"
    FAILED_OVER = "failed over"
    FAILED = "failed"
    STOPPED = "stopped"
    ABORTED = "aborted"
    CRASHED = "crashed"
    REVERT_STARTED = "putting back", "reverting"
    REVERT_FINISHED = "put back", "revert done"
    ROLLBACKS = "rollbacks"
    ROLLBACK = "rollback"
    WAITING = "waiting"
    RECOVERED = "recovered"
    NOT_RECOVERED = "not recovered"
    CHECKED = "checked"
    NOT_CHECKED = "not checked"


class Gate(LabeledEnum):
    """A condition that is checked at the end of every run."""

    ROLLBACK_COMPLETE = "Rollback Complete"
    NO_DATA_CORRUPTION = "No Data Corruption"
    HYPOTHESIS_TESTED = "Hypothesis Tested"
    BLAST_RADIUS_MEASURED = "Blast Radius Measured"
    SAFETY_OBSERVED = "Safety Observed"
    REPEATABILITY = "Repeatability"
    AUTOMATION_READY = "Automation Ready"
    MONITORING_CAPTURED = "Monitoring Captured"


class MeasureKey(LabeledEnum):
    """The key under which a report stores a sampled measure."""

    THROUGHPUT = "throughput"
    LATENCY = "latency"
    ERRORS = "errors"
    COVERAGE = "coverage"
    STORES = "stores up"
    MEMBERS = "PD members"
    IMBALANCE = "imbalance"
    MOVING = "PD moves data for", "rebalancing time"
    CPU = "CPU of the busiest store", "max store CPU"


class BudgetPart(LabeledEnum):
    TIME = "time"
    BLAST_RADIUS = "blast radius"
    ERROR_BUDGET = "error budget"
