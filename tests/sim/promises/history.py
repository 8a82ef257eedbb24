"""The record of one simulation: the simulator's ground truth, and what the console told its users. It is plain data."""

import math
from dataclasses import dataclass, field
from typing import NamedTuple

KEPT = ""  # A checker yields this for a case that has exercised its promise, and a sentence if the case has broken it.
STARTUP_S = 0.05  # A command that is killed or suspended within this time has not asked for anything yet.


@dataclass(eq=False)
class Request:
    """A user's request for a fault."""

    user: str
    kind: str
    asked: float
    duration_s: float
    console_started: float
    allows_quorum_loss: bool = False
    is_secret: bool = False
    refusal: str = ""
    ids: tuple[str, ...] = ()  # of its injections
    called: float = math.inf  # when its first platform call was sent
    answered: float = math.inf  # when the user got the result
    is_probe: bool = False  # It tests whether the healed lab accepts faults.
    is_scripted: bool = False  # A test or an experiment decides when it ends.
    selector: str = ""  # the target, as the user wrote it


@dataclass(eq=False)
class Cause:
    """Something that really happened to a server."""

    kind: str  # the fault type, or the failure
    effect: str  # exit, freeze, cut, slow network, cpu, disk, transfer or eviction
    server: str
    began: float
    request: Request | None = None  # None if nobody injected it
    has_timer: bool = False  # It has a working timer of its own.
    ended: float = math.inf
    recovered: float = math.inf  # when the server was serving again

    def __str__(self) -> str:
        origin = "not injected" if self.request is None else f"by {self.request.user}"
        return f"{self.kind} on {self.server} at {self.began:.1f}s ({origin})"

    def is_active_during(self, began: float, ended: float) -> bool:
        return self.began < began and ended < self.ended


@dataclass
class Undo:
    """A platform call that removed a cause."""

    cause: Cause
    user: str
    sent: float


@dataclass
class QuorumLoss:
    at: float
    group: str
    voters: frozenset[str]
    ended: float = math.inf


@dataclass
class Span:
    """A period that concerns one user, such as a link problem."""

    user: str
    began: float
    ended: float = math.inf


@dataclass
class WatchdogLoss:
    """A step has taken a user's watchdog away. A watchdog that exits on its own is not a loss."""

    user: str
    signal: str  # KILL, STOP or TERM
    began: float
    resumed: float = math.inf


@dataclass
class RevertRequest:
    """A use of the kill switch or of `revert`."""

    user: str
    at: float
    ids: tuple[str, ...] = ()  # empty for all of the user's faults
    exited: float = math.inf  # when the command exited, unless it was killed
    startup_s: float = 0.0  # from the start of its command until `at`


@dataclass
class CrashPeriod:
    """A period in which a server crashed after each start."""

    server: str
    began: float
    ended: float
    starts: int = 0


@dataclass
class Probe:
    """An `inject` on the healed lab."""

    user: str
    at: float
    errors: str  # its stderr, or empty if it succeeded
    marker: str = ""  # the injection ID that its refusal names, if the simulation has tried again


@dataclass
class Leftover:
    """An injection that its owner's journal still listed as unfinished after the lab had healed."""

    user: str
    at: float
    description: str


@dataclass
class Command:
    """A finished command."""

    user: str
    words: tuple[str, ...]
    began: float
    ended: float
    code: int
    output: str
    errors: str


@dataclass
class Listing:
    """The active faults that a user was shown between two times."""

    user: str
    began: float
    ended: float
    faults: list[tuple[str, str, str]]  # type, target and owner
    is_complete: bool  # The console did not say that other users' faults are unknown.


@dataclass(frozen=True)
class Statement:
    """An incident with its diagnosis, as a dashboard showed it."""

    user: str
    opened: float
    fault: str
    servers: tuple[str, ...]
    is_confident: bool
    at: float = field(compare=False)
    symptoms: str = field(default="", compare=False)


@dataclass
class ClientRequest:
    began: float
    ended: float = math.inf
    has_failed: bool = False
    is_server_error: bool = False  # TiDB counted the failure.
    is_login: bool = False
    is_abandoned: bool = False  # TiDB finished it after its client had given up.
    app: str = "shop"


class ShownPeriod(NamedTuple):
    type: str
    began: float
    ended: float
    errors: int
    is_ongoing: bool
    excluded_s: float = 0.0  # the part that its duration leaves out


@dataclass
class Frame:
    """What a dashboard showed about client impact at one moment."""

    user: str
    opened: float  # when the dashboard was opened
    at: float
    periods: list[ShownPeriod] = field(default_factory=list)
    stalled_s_by_view: dict[str, float | None] = field(default_factory=dict)  # None if it shows no ongoing stall
    app_down_s_by_view: dict[str, float | None] = field(default_factory=dict)  # if the header names apps instead
    severities: tuple[str, ...] = ()  # of the open incidents
    named: frozenset[str] = frozenset()  # the servers in the open incidents
    down_apps_by_view: dict[str, frozenset[str]] = field(default_factory=dict)
    is_header_critical: bool = False
    is_green: bool = True
    is_blind: bool = False  # It said that the state is unknown.

    def has_bad_link(self, history: History) -> bool:
        return any(link.user == self.user and link.began <= self.at <= link.ended for link in history.bad_links)


@dataclass
class History:
    # Ground truth
    causes: list[Cause] = field(default_factory=list)
    undos: list[Undo] = field(default_factory=list)
    quorum_losses: list[QuorumLoss] = field(default_factory=list)
    leader_changes: list[float] = field(default_factory=list)  # of PD
    slow_evictions: dict[str, float] = field(default_factory=dict)  # when PD first evicted each store on its own
    bad_links: list[Span] = field(default_factory=list)
    power_offs: list[Span] = field(default_factory=list)
    watchdogs: list[Span] = field(default_factory=list)  # the lifetime of each
    watchdog_losses: list[WatchdogLoss] = field(default_factory=list)
    sessions: list[Span] = field(default_factory=list)  # of dashboards, `inject --watch` and `cluster test`
    suspensions: list[Span] = field(default_factory=list)  # of a user's consoles and commands
    database_locks: list[Span] = field(default_factory=list)
    crash_periods: list[CrashPeriod] = field(default_factory=list)
    markers: dict[str, Span] = field(default_factory=dict)  # the owner and first write, by injection ID
    client_requests: list[ClientRequest] = field(default_factory=list)  # of the workload of `cluster test`
    check_requests: list[ClientRequest] = field(default_factory=list)  # of the data check in `cluster test`
    app_requests: list[ClientRequest] = field(default_factory=list)  # as TiDB ran them, even after a client timeout
    failed_connections: list[ClientRequest] = field(default_factory=list)  # of the apps, even if TiDB never saw them
    slowdowns: list[float] = field(default_factory=list)  # seconds in which host noise took half of the capacity
    proxy_refusals: list[float] = field(default_factory=list)  # when it had no backend, although a TiDB was serving
    has_lost_writes: bool = False
    lost_write_reads: list[float] = field(default_factory=list)  # when the data check read a key that had lost a write
    ended: float = 0.0
    # The console's output
    requests: list[Request] = field(default_factory=list)
    revert_requests: list[RevertRequest] = field(default_factory=list)
    probes: list[Probe] = field(default_factory=list)
    leftovers: list[Leftover] = field(default_factory=list)
    commands: list[Command] = field(default_factory=list)
    listings: list[Listing] = field(default_factory=list)
    statements: list[Statement] = field(default_factory=list)
    frames: list[Frame] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)  # unhandled exceptions, and failed invariants of the simulator
