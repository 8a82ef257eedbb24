"""The consistency check as data: operations of clients, the verdict on them, and the state of a running check."""

from __future__ import annotations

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
DATABASE_PREFIX = "chaos_console_check_"  # of a check through SQL
CHECKED_COMPONENT = "data"  # the component of a violation's incident
MIN_TESTED_OPERATIONS = 20  # that have to meet a fault before the check says anything about it
CELLS_PER_TICK = 4
# A cell of a lane. Done: read, write, swap, add, transfer. Then not done, unknown, waiting for an answer, and idle.
CELL_BY_FUNCTION = {"read": "r", "write": "w", "cas": "c", "add": "a", "transfer": "t"}
FAILED_CELL = "x"
UNKNOWN_CELL = "?"
WAITING_CELL = "-"
IDLE_CELL = " "
EVIDENCE_CELL = "!"
_RANK_BY_CELL = {IDLE_CELL: -1, WAITING_CELL: 1, FAILED_CELL: 2, UNKNOWN_CELL: 3, EVIDENCE_CELL: 4}  # done: 0


class OperationOutcome(LabeledEnum):
    """The three outcomes of an operation, in Jepsen's words."""

    DONE = "ok"
    NOT_DONE = "fail"
    UNKNOWN = "info"  # it may take effect at any time after it began, or never


class Model(StrEnum):
    """The name of a workload in `consistency/workloads`."""

    REGISTER = "register"
    SET = "set"
    BANK = "bank"


class Operation(Struct, frozen=True, omit_defaults=True):
    """One request of a client. Times are seconds on one clock: before sending, and after the answer or the deadline."""

    client: int | str
    function: str  # read, write, cas, add, transfer
    # The value of a write or add, `(expected, new)` of a cas, or the answer of a read, which for a set is a list.
    # A bank has `{from, to, amount}` and `{account: balance}`, as a mapping or as its pairs.
    value: Any
    outcome: OperationOutcome = field(name="ending")
    began: float
    ended: float
    key: int | str | None = None
    node: str = ""  # the store that was asked
    # The value, as a tuple of one, that a cas which was not done has met instead; else empty.
    found: tuple[Any, ...] = ()


class Verdict(LabeledEnum):
    """The answers of the checker."""

    VALID = "valid"
    VIOLATED = "violated"
    UNKNOWN = "unknown", "inconclusive"  # out of budget
    NOT_TESTED = "not tested"


class Analysis(Struct, frozen=True):
    """A verdict with its reason in a message."""

    verdict: Verdict = Verdict.NOT_TESTED
    reason: str = ""
    evidence: tuple[Operation, ...] = ()  # the few operations that contradict each other, by their beginning
    checked: int = 0  # operations that were done
    unknown: int = 0  # writes whose outcome nobody knows


class CheckPhase(LabeledEnum):
    """The phases of a check."""

    STARTING = "starting"
    RECORDING = "recording"
    FINISHING = "finishing"  # it reads every key once more, and removes it
    ENDED = "ended"


class CheckTick(Struct, frozen=True):
    """The time from `began` to `ended`."""

    began: float
    ended: float
    lanes: tuple[str, ...] = ()  # `CELLS_PER_TICK` cells for each client
    sent: dict[str, int] = {}  # the requests that each store was sent
    tested: int = 0  # the operations that ended in it
    served: int | None = None  # of those operations, the ones that got a proper answer; None in older records
    served_s: float = 0.0  # the sum of their durations
    error_codes: dict[str, int] = {}  # of the failed SQL operations


class CheckState(Struct, frozen=True):
    """A check that runs or has ended. Times are on the session clock. An observation holds only the newest tick."""

    run: str
    phase: CheckPhase = CheckPhase.STARTING
    began: float = 0.0
    analysis: Analysis = field(default=Analysis(), name="judgement")
    violated_at: float | None = None
    not_done: int = 0
    longest_gap_s: float = 0.0  # the longest time in which one of its key ranges took no write
    stale_reads: bool = False
    ticks: tuple[CheckTick, ...] = ()
    history: str = ""  # the path of its history
    error: str = field(default="", name="trouble")  # why it could not go on, or why keys remain
    unled: tuple[str, ...] = ()  # the stores that lead none of its keys
    oracles: tuple[OracleResult, ...] = ()  # known at its end
    is_cluster_gone: bool = False  # another cluster has replaced its own, so it has left no keys
    # The fold adds these from the states that it has seen.
    was_stale: bool = False  # stale reads were asked for before any violation was found
    recorded: tuple[float, float] | None = None  # the first and the last time at which its clients were at work

    @property
    def is_running(self) -> bool:
        """Whether its process is still at work."""
        return self.phase is not CheckPhase.ENDED

    def describe_unled(self) -> str:
        """Return the warning about stores that lead none of its keys; empty if there is none."""
        if not self.unled:
            return ""
        return f"no checked key has its leader on {join_words(self.unled)}, so a fault there would test nothing"

    def draw_lanes(self, began: float, cell_s: float, cells: int) -> list[str]:
        """Return a lane for each client from `began` on. A cell shows the worst that happened in it."""
        lanes = [[IDLE_CELL] * cells for _ in range(CLIENTS)]

        def mark(client: int | str, start: float, end: float, cell: str) -> None:
            lane = lanes[client] if isinstance(client, int) and 0 <= client < CLIENTS else []
            for n in range(
                max(0, math.floor((start - began) / cell_s)), min(len(lane), math.ceil((end - began) / cell_s))
            ):
                lane[n] = max(cell, lane[n], key=lambda c: _RANK_BY_CELL.get(c, 0))

        for tick in (tick for tick in self.ticks if tick.ended > began and tick.began < began + cells * cell_s):
            step_s = (tick.ended - tick.began) / CELLS_PER_TICK
            for client, lane in enumerate(tick.lanes):
                for n, cell in enumerate(lane):
                    mark(client, tick.began + n * step_s, tick.began + (n + 1) * step_s, cell)
        for operation in self.analysis.evidence:
            mark(operation.client, operation.began, operation.ended, EVIDENCE_CELL)
        return ["".join(lane) for lane in lanes]

    def evaluate_window(self, began: float, ended_at: float) -> Analysis:
        """Return the verdict on a fault from `began` to `ended_at`: valid only if enough operations met it."""
        tested_count = sum(tick.tested for tick in self.ticks if tick.ended > began and tick.began < ended_at)
        if self.analysis.verdict is not Verdict.VALID or tested_count >= MIN_TESTED_OPERATIONS:
            return self.analysis
        reason = f"{pluralize(tested_count, 'operation')} overlapped the fault; {MIN_TESTED_OPERATIONS} required"
        return Analysis(Verdict.NOT_TESTED, reason, (), self.analysis.checked, self.analysis.unknown)


class CheckRequest(Struct, frozen=True):
    """The choices with which a check is started."""

    is_raw: bool = False  # the operator says that the cluster holds no transactional data
    # Reads go to followers, which may answer from their own data; a healthy TiKV then fails the check, without harm.
    stale_reads: bool = False
    oracles: tuple[Oracle, ...] = ()
    settle_s: float = 0.0  # how long the cluster is given to settle at the end
    rate: float = MAX_CHECK_RATE  # ops/s


class CheckPreview(Struct, frozen=True):
    """The consequences of starting a check, as label and text."""

    rows: tuple[tuple[str, str], ...] = ()
    refusal: str = ""  # why it cannot start; empty if it can
    through_sql: bool = False  # its clients talk to TiDB
    cluster_id: str = ""  # of the cluster in which it may write
    sql_address: str = ""  # of the endpoint that its clients use; empty if they connect to the servers


def format_database(run_id: str) -> str:
    """Return the name of a check's database, which needs no quotes."""
    return DATABASE_PREFIX + re.sub(r"[^0-9A-Za-z]", "_", run_id)[:40]


def format_counts(analysis: Analysis) -> str:
    """Return `4,812 operations checked, 7 writes unconfirmed, no violation`."""
    words = {Verdict.VALID: "no violation", Verdict.VIOLATED: "VIOLATED", Verdict.UNKNOWN: "undecided"}
    return f"{format_operation_counts(analysis)}, {words.get(analysis.verdict, analysis.verdict.label)}"


def format_operation_counts(analysis: Analysis) -> str:
    """Return `4,812 operations checked, 7 writes unconfirmed`. An unconfirmed write may or may not have committed."""
    operations = f"{analysis.checked:,} operation{'' if analysis.checked == 1 else 's'}"
    if not analysis.unknown:
        return f"{operations} checked"
    return f"{operations} checked, {analysis.unknown:,} write{'' if analysis.unknown == 1 else 's'} unconfirmed"


def format_analysis(analysis: Analysis) -> str:
    """Return the counts, and the reason if there is one."""
    return ": ".join(filter(None, (format_counts(analysis), analysis.reason.removesuffix("."))))
