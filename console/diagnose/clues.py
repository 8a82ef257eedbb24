"""Clues: which symptom shows which, and the evidence of one component that is made of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from console.model.component import Role
from console.model.vocabulary import SYMPTOM_BY_COMPLAINT, Clue, Family, Symptom

# The absence of a clue counts only where its family can be observed. So what data-plane mode hides of the engine, and
# what a store reports of itself, are families of their own; the ports of stores and PD members share one (`reach`).
CLUE_BY_SYMPTOM: Mapping[Symptom, Clue] = {
    Symptom.EXITED: Clue.DOCKER_EXITED,
    Symptom.RESTARTING: Clue.DOCKER_RESTARTING,
    Symptom.PAUSED: Clue.ENGINE_PAUSED,
    Symptom.NO_NETWORK: Clue.ENGINE_NO_NETWORK,
    Symptom.CAPPED: Clue.ENGINE_CAPPED,
    Symptom.THROTTLED: Clue.ENGINE_THROTTLED,
    Symptom.OOM: Clue.ENGINE_OOM,
    Symptom.REFUSED: Clue.REACH_REFUSED,
    Symptom.SILENT: Clue.REACH_SILENT,
    Symptom.UNREACHABLE: Clue.REACH_UNREACHABLE,
    Symptom.CLOSED: Clue.REACH_CLOSED,
    Symptom.HANGS: Clue.DIRECT_HANGS,
    Symptom.OUT_OF_REACH: Clue.DIRECT_OUT_OF_REACH,
    Symptom.ALL_LATE: Clue.RTT_ALL_LATE,
    Symptom.PATCHY: Clue.REACH_PATCHY,
    Symptom.RESENDS: Clue.PATH_RESENDS,
    Symptom.FAR: Clue.PATH_FAR,
    Symptom.SLOW: Clue.RTT_SLOW,  # until the shape of the delay is known
    Symptom.DISK_WAITS: Clue.METRICS_DISK_WAITS,
    Symptom.COMMIT_WAITS: Clue.METRICS_COMMIT_WAITS,
    Symptom.CPU_WAITS: Clue.METRICS_CPU_WAITS,
    Symptom.HOST_WAITS: Clue.METRICS_HOST_WAITS,
    Symptom.FEWER_CORES: Clue.METRICS_FEWER_CORES,
    Symptom.DISK_FULL: Clue.METRICS_DISK_FULL,
    Symptom.PEERS_LOST: Clue.METRICS_PEERS_LOST,
    Symptom.PEERS_SLOW: Clue.METRICS_PEERS_SLOW,
    Symptom.PD_LOST: Clue.METRICS_PD_LOST,
    Symptom.ALL_BUSY: Clue.BUSY_ALL_BUSY,
    Symptom.ONE_BUSY: Clue.BUSY_ONE_BUSY,
    Symptom.FOREIGN_LOAD: Clue.BUSY_FOREIGN_LOAD,
    Symptom.HEARTBEAT_LATE: Clue.PD_HEARTBEAT_LATE,
    Symptom.DISCONNECTED: Clue.PD_DISCONNECTED,
    Symptom.SLOW_SCORE: Clue.PD_SLOW_SCORE,
    Symptom.NETWORK_SCORE: Clue.PD_NETWORK_SCORE,
    Symptom.NO_SPACE: Clue.PD_NO_SPACE,
    Symptom.LEADERS_LEFT: Clue.PD_LEADERS_LEFT,
    Symptom.EVICTED: Clue.PD_EVICTED,
    Symptom.PEERS_PENDING: Clue.PD_PEERS_PENDING,
    Symptom.UNHEALTHY: Clue.PD_UNHEALTHY,
    Symptom.LEADER_LOST: Clue.PD_LEADER_LOST,  # counts for the member that led
    Symptom.LEADER_MOVED: Clue.PD_LEADER_MOVED,
    Symptom.SCHEDULING_STOPPED: Clue.PD_SCHEDULING_STOPPED,
    Symptom.STORE_LIMITED: Clue.PD_STORE_LIMITED,
    Symptom.UNPLACED: Clue.PD_UNPLACED,
    Symptom.STALLED: Clue.WORKLOAD_STALLED,
    Symptom.FALLEN: Clue.WORKLOAD_FALLEN,
    Symptom.CLIENT_SLOW: Clue.WORKLOAD_SLOW,
    Symptom.NO_LINES: Clue.WORKLOAD_NO_LINES,
    **{symptom: Clue(f"workload.{symptom}") for symptom in SYMPTOM_BY_COMPLAINT.values()},
}
SYMPTOMS_WITHOUT_CLUE: Mapping[Symptom, str] = {
    Symptom.LEADER_UNSTABLE: "concerns PD as a whole (`unstable_leader.py`)",
    Symptom.CARRIES_ALL: "names the component to look at (`candidates`), not what is wrong with it",
}
# Clues that are shown and that no signature weighs, with the reason.
UNWEIGHED_CLUES: Mapping[Clue, str] = {
    Clue.RTT_SLOW: "a few answers later the shape of the delay is known, which is weighed",
    Clue.RTT_ALL_LATE: "concerns the host of all components; it decides the severity",
    Clue.METRICS_HOST_WAITS: "names the host of all components (`busy_host.py`)",
    Clue.PD_EVICTED: "weighed as pd.evicting, which leaders that left can show too",
    Clue.PD_WAS_LEADER: "says which member was affected, not by what",
    Clue.PD_LEADER_LOST: "weighed as reach.silent or reach.gone",
    Clue.PD_LEADER_MOVED: "follows every loss of a leader; weighed as pd.leader-moved-quietly",
    Clue.ENGINE_EVENT_SIGNAL: "the signal ends no process",
    Clue.WORKLOAD_SLOW: "follows from anything that is slow",
    Clue.WORKLOAD_CLIENT_PD_ERROR: "follows from any fault of PD, and of the client itself",
}


@dataclass
class Evidence:
    """The clues present for one component, each with the sentence that says so, and the families that can be observed.

    `elapsed`: seconds since the incident began. A clue that takes longer than that to show is not missing yet.
    """

    component: str
    role: Role
    elapsed: float
    clues: dict[Clue, str] = field(default_factory=dict)
    observable: set[Family] = field(default_factory=set)
    impossible: set[Clue] = field(default_factory=set)  # on this platform, although their family is observable

    def add_clue(self, clue: Clue, sentence: str) -> None:
        """Add a clue. The first sentence for it stays."""
        self.clues.setdefault(clue, sentence)

    def is_missing(self, clue: Clue) -> bool:
        """Return whether a witness that could show this clue is there and does not show it."""
        return clue not in self.clues and clue.family in self.observable and clue not in self.impossible


def format_evidence(t: float, began: float, who: str, text: str) -> str:
    """Return one line of evidence: the witness, seconds after the incident began, and what it saw."""
    after = round(t - began, 1) or 0.0  # never minus zero
    return f"{who} {after:+.1f} s: {text}"
