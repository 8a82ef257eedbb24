"""Data types for the consistency check: client operations, verdicts and the state of a running check."""

import math
import re
from enum import StrEnum
from typing import Any

from msgspec import Struct, field

from console.util.formatting import join_words, pluralize

from .labeled_enum import LabeledEnum
from .oracles import Oracle, OracleResult

CLIENTS = 9
MAX_CHECK_RATE = 100.0  # ops/s
KEY_PREFIX = "chaos-console-check."
DATABASE_PREFIX = "chaos_console_check_"  # database name prefix for SQL checks
CHECKED_COMPONENT = "data"  # component name used in violation incidents
MIN_TESTED_OPERATIONS = 20  # minimum that must overlap a fault for a valid verdict
CELLS_PER_TICK = 4
# Timeline symbols for successful operations, followed by those for failed, unknown, pending and idle.
CELL_BY_FUNCTION = {"read": "r", "write": "w", "cas": "c", "add": "a", "transfer": "t"}
FAILED_CELL = "x"
UNKNOWN_CELL = "?"
WAITING_CELL = "-"
IDLE_CELL = " "
EVIDENCE_CELL = "!"
_RANK_BY_CELL = {IDLE_CELL: -1, WAITING_CELL: 1, FAILED_CELL: 2, UNKNOWN_CELL: 3, EVIDENCE_CELL: 4}  # others: 0


class OperationOutcome(LabeledEnum):
    """The outcome of an operation. The values follow Jepsen."""

    DONE = "ok"
    NOT_DONE = "fail"
    UNKNOWN = "info"  # it may take effect at any time after it began, or never


class Model(StrEnum):
    """The name of a workload in `workloads/consistency/workloads`."""

    REGISTER = "register"
    SET = "set"
    BANK = "bank"


class Operation(Struct, frozen=True, omit_defaults=True):
    """One client request. `began` is taken before sending and `ended` after the response or timeout, in seconds."""

    client: int | str
    function: str  # read, write, cas, add, transfer
    # The value written or added, `(expected, new)` for a cas, or the result of a read (a list for a set). The bank
    # workload uses `{from, to, amount}` and `{account: balance}`, as mappings or as pairs.
    value: Any
    outcome: OperationOutcome = field(name="ending")
    began: float
    ended: float
    key: int | str | None = None
    node: str = ""  # the store that received the request
    # For a failed cas, a 1-tuple with the actual value. Otherwise empty.
    found: tuple[Any, ...] = ()
    # For a successful bank operation, the `(account, version)` pairs that it read. A transfer increments them.
    account_versions: tuple[tuple[int, int], ...] = ()


class Verdict(LabeledEnum):
    VALID = "valid"
    VIOLATED = "violated"
    UNKNOWN = "unknown", "inconclusive"  # the checker ran out of budget
    NOT_TESTED = "not tested"


class Analysis(Struct, frozen=True):
    """A verdict with its explanation and evidence."""

    verdict: Verdict = Verdict.NOT_TESTED
    reason: str = ""
    evidence: tuple[Operation, ...] = ()  # the conflicting operations, sorted by start time
    checked: int = 0  # successful operations
    unknown: int = 0  # writes with an unknown outcome


class CheckPhase(LabeledEnum):
    STARTING = "starting"
    RECORDING = "recording"
    FINISHING = "finishing"  # doing the final read of each key, then deleting it
    ENDED = "ended"


class CheckTick(Struct, frozen=True):
    """The client activity between `began` and `ended`."""

    began: float
    ended: float
    lanes: tuple[str, ...] = ()  # `CELLS_PER_TICK` cells for each client
    sent: dict[str, int] = {}  # request count per store
    tested: int = 0  # operations that ended during the tick
    served: int | None = None  # how many of them got a valid response; None in older recordings
    served_s: float = 0.0  # total duration of the served operations
    error_codes: dict[str, int] = {}  # failed SQL operations by error code


class StoreRoles(Struct, frozen=True):
    """The stores on which PD allows no leader of a checked key. Any other store must lead one to be tested."""

    nonleaders: tuple[str, ...] = ()
    followers: tuple[str, ...] = ()  # those of them that hold an up-to-date voter of a checked key
    nonvoters: tuple[str, ...] = ()  # those of them that may hold only a learner, or no replica
    doubt: str = ""  # why the roles are unknown

    def is_follower_only(self, stores: set[str]) -> bool:
        """Return whether none of these stores can lead, and at least one votes on the check's writes."""
        return stores.issubset(self.nonleaders) and not stores.isdisjoint(self.followers)

    def is_voteless(self, stores: set[str]) -> bool:
        """Return whether the rules keep the check's voters off all of these stores."""
        return bool(stores) and stores.issubset(self.nonvoters)


class CheckState(Struct, frozen=True):
    """The state of a running or finished check.

    Times are on the session clock. In an observation, `ticks` holds only the newest tick.
    """

    run: str
    phase: CheckPhase = CheckPhase.STARTING
    began: float = 0.0
    analysis: Analysis = field(default=Analysis(), name="judgement")
    violated_at: float | None = None
    not_done: int = 0
    longest_gap_s: float = 0.0  # the longest write outage of any checked key range
    stale_reads: bool = False
    ticks: tuple[CheckTick, ...] = ()
    history: str = ""  # path of the recorded history
    error: str = field(default="", name="trouble")  # why the check stopped, or why cleanup failed
    # The stores that still need a leader of a checked key, or a voter if they cannot lead.
    uncovered: tuple[str, ...] = field(default=(), name="unled")
    oracles: tuple[OracleResult, ...] = ()  # set when the check ends
    is_cluster_gone: bool = False  # the cluster was replaced, so no keys are left to clean up
    waiting: str = ""  # the latest transient failure that delayed the start
    longest_unwritten_s: float = 0.0  # like `longest_gap_s`, but including time in which no write was attempted
    roles: StoreRoles = StoreRoles()
    # The fold derives the following fields from earlier states.
    launched: float | None = None  # when the check was requested; `began` moves on until it is recording
    was_stale: bool = False  # stale reads were enabled before any violation was found
    recorded: tuple[float, float] | None = None  # start and end of client activity

    @property
    def is_running(self) -> bool:
        """Whether the check process is still running."""
        return self.phase is not CheckPhase.ENDED

    def describe_uncovered(self) -> str:
        """Return a warning that names the stores that are not the leader for any checked key, or an empty string."""
        if not self.uncovered:
            return ""
        replica = "a voter" if set(self.uncovered).issubset(self.roles.nonleaders) else "its leader"
        warning = f"no checked key has {replica} on {join_words(self.uncovered)}, so a fault there would test nothing"
        return f"{warning}; {self.roles.doubt}" if self.roles.doubt else warning

    def draw_lanes(self, began: float, cell_s: float, cells: int) -> list[str]:
        """Return one timeline per client, starting at `began`. Each cell shows the worst outcome in its time range."""
        lanes = [[IDLE_CELL] * cells for _ in range(CLIENTS)]

        def mark(client: int | str, start: float, end: float, cell: str) -> None:
            if not isinstance(client, int) or not 0 <= client < CLIENTS:
                return
            lane = lanes[client]
            first_index = max(0, math.floor((start - began) / cell_s))
            end_index = min(len(lane), math.ceil((end - began) / cell_s))
            for index in range(first_index, end_index):
                if _RANK_BY_CELL.get(cell, 0) >= _RANK_BY_CELL.get(lane[index], 0):
                    lane[index] = cell

        ended = began + cells * cell_s
        visible_ticks = [tick for tick in self.ticks if tick.ended > began and tick.began < ended]
        for tick in visible_ticks:
            step_s = (tick.ended - tick.began) / CELLS_PER_TICK
            for client, lane in enumerate(tick.lanes):
                for n, cell in enumerate(lane):
                    mark(client, tick.began + n * step_s, tick.began + (n + 1) * step_s, cell)
        for operation in self.analysis.evidence:
            mark(operation.client, operation.began, operation.ended, EVIDENCE_CELL)
        return ["".join(lane) for lane in lanes]

    def evaluate_window(self, began: float, ended_at: float) -> Analysis:
        """Return the analysis for a fault's time range.

        A VALID verdict becomes NOT_TESTED if fewer than `MIN_TESTED_OPERATIONS` operations overlapped the range.
        """
        tested_count = sum(tick.tested for tick in self.ticks if tick.ended > began and tick.began < ended_at)
        if self.analysis.verdict is not Verdict.VALID or tested_count >= MIN_TESTED_OPERATIONS:
            return self.analysis
        reason = f"{pluralize(tested_count, 'operation')} overlapped the fault; {MIN_TESTED_OPERATIONS} required"
        return Analysis(Verdict.NOT_TESTED, reason, checked=self.analysis.checked, unknown=self.analysis.unknown)


class CheckRequest(Struct, frozen=True):
    is_raw: bool = False  # the user confirmed that the cluster holds no transactional data
    # Read from followers, which may return stale data. Use this to make the check fail on a healthy cluster.
    stale_reads: bool = False
    oracles: tuple[Oracle, ...] = ()
    settle_s: float = 0.0  # how long the cluster is given to settle at the end
    rate: float = MAX_CHECK_RATE  # ops/s


class CheckPreview(Struct, frozen=True):
    """A description of what a check will do, as (label, text) rows."""

    rows: tuple[tuple[str, str], ...] = ()
    refusal: str = ""  # why it cannot start; empty if it can
    through_sql: bool = False  # the clients connect to TiDB
    cluster_id: str = ""  # the cluster that the check is allowed to write to
    sql_address: str = ""  # SQL endpoint; empty if the clients connect directly to the servers
    is_transient: bool = False  # refused only because a request failed, which may succeed later


def format_database(run_id: str) -> str:
    """Return the database name for a check. The name is safe to use without quoting."""
    return DATABASE_PREFIX + re.sub(r"[^0-9A-Za-z]", "_", run_id)[:40]


def format_counts(analysis: Analysis) -> str:
    """Return text such as `4,812 operations checked, 7 writes got no response, no violation`."""
    return f"{format_operation_counts(analysis)}, {format_verdict(analysis)}"


def format_verdict(analysis: Analysis) -> str:
    words = {Verdict.VALID: "no violation", Verdict.VIOLATED: "VIOLATED", Verdict.UNKNOWN: "undecided"}
    return words.get(analysis.verdict, analysis.verdict.label)


def format_operation_counts(analysis: Analysis) -> str:
    """Return `4,812 operations checked, 7 writes got no response`. Such a write may or may not have committed."""
    text = f"{pluralize(analysis.checked, 'operation')} checked"
    if analysis.unknown:
        text += f", {pluralize(analysis.unknown, 'write')} got no response"
    return text


def format_analysis(analysis: Analysis) -> str:
    """Return the counts, and the reason if there is one."""
    counts = format_counts(analysis)
    reason = analysis.reason.removesuffix(".")
    return f"{counts}: {reason}" if reason else counts
