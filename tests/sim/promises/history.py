"""The record of one simulation: the simulator's ground truth, and what the console told its users. It is plain data."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import NamedTuple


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
class QuorumLoss:
    at: float
    group: str
    voters: frozenset[str]


@dataclass
class Span:
    """A time in which a user's link had a problem, or in which none of that user's processes was running."""

    user: str
    began: float
    ended: float = math.inf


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
    severities: tuple[str, ...] = ()  # of the open incidents
    named: frozenset[str] = frozenset()  # the servers in the open incidents
    is_header_critical: bool = False
    is_green: bool = True
    is_blind: bool = False  # It said that the state is unknown.


@dataclass
class History:
    # Ground truth
    causes: list[Cause] = field(default_factory=list)
    quorum_losses: list[QuorumLoss] = field(default_factory=list)
    leader_changes: list[float] = field(default_factory=list)  # of PD
    slow_evictions: dict[str, float] = field(default_factory=dict)  # when PD first evicted each store on its own
    bad_links: list[Span] = field(default_factory=list)
    power_offs: list[Span] = field(default_factory=list)
    client_requests: list[ClientRequest] = field(default_factory=list)  # of the workload of `cluster test`
    app_requests: list[ClientRequest] = field(default_factory=list)  # as TiDB ran them, even after a client timeout
    slowdowns: list[float] = field(default_factory=list)  # seconds in which host noise took half of the capacity
    proxy_refusals: list[float] = field(default_factory=list)  # when it had no backend, although a TiDB was serving
    has_lost_writes: bool = False
    lost_write_reads: list[float] = field(default_factory=list)  # when the data check read a key that had lost a write
    ended: float = 0.0
    # The console's output
    requests: list[Request] = field(default_factory=list)
    commands: list[Command] = field(default_factory=list)
    listings: list[Listing] = field(default_factory=list)
    statements: list[Statement] = field(default_factory=list)
    frames: list[Frame] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)  # unhandled exceptions, and failed invariants of the simulator
