"""Detects PD member failures and PD leader loss, transfer or instability."""

from collections import deque

from console.model.cluster import Cluster
from console.model.observation import Reach
from console.model.servers.state import Member, Probe
from console.model.vocabulary import Symptom
from console.monitor.detect.ledger import Detector, Ledger
from console.monitor.detect.symptoms import MOMENT_S, Signal
from console.tikv.names import WHOLE_PD
from console.util.formatting import join_words

LEADER_LOST_S = 1.5  # time without a response from the leader; a transfer takes less
UNHEALTHY_S = 1.0
_MEMBER_ENDPOINTS = ("stores", "members", "health", "leader", "etcd")  # the rest are polled only on the leader
_LEADER_ENDPOINTS = ("stores", "members")  # served by the leader, whichever member gets the request
# A member returns this message during startup and graceful shutdown. A killed member cannot.
_CLOSING_MESSAGE = "server not started"


class PdMemberDetector(Detector):
    """Detects PD members that refuse connections, time out, shut down or are reported as unhealthy."""

    raises = (Symptom.REFUSED, Symptom.SILENT, Symptom.CLOSING, Symptom.UNHEALTHY)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the probes and health reports of each PD member."""
        for name, member in cluster.members.items():
            member_probes = [p for k, p in cluster.get_probes(name).items() if k in _MEMBER_ENDPOINTS]
            _evaluate_refusal(name, member_probes, ledger)
            if any(p.reach is Reach.ERROR and _CLOSING_MESSAGE in p.detail for p in member_probes):
                ledger.report(Symptom.CLOSING, name, cluster.t)
            else:
                ledger.clear(Symptom.CLOSING, name, cluster.t)
            _evaluate_silence(member, cluster, ledger)
            _evaluate_health(name, cluster, ledger)


def _evaluate_refusal(name: str, probes: list[Probe], ledger: Ledger) -> None:
    refusal_times = [_find_down_since(p) for p in probes if p.reach is Reach.REFUSED]
    if refusal_times:
        ledger.report(Symptom.REFUSED, name, min(refusal_times), signal=Signal.MEMBERS)
        return
    response_times = [p.at for p in probes if p.reach.answered]
    if response_times:
        ledger.clear(Symptom.REFUSED, name, max(response_times), Signal.MEMBERS)


def _evaluate_silence(m: Member, cluster: Cluster, ledger: Ledger) -> None:
    """Report a member that times out while another member serves the same request.

    The other member's success shows that the timeout is not caused by the PD leader.
    """
    probe = cluster.get_probe(m.name, "stores")
    since = _find_down_since(probe)
    ping = cluster.get_port_probe(m.name)
    if probe.reach.answered:
        ledger.clear(Symptom.SILENT, m.name, probe.at, Signal.MEMBERS)
    if probe.reach not in (Reach.SILENT, Reach.UNREACHABLE):
        return
    # A member that responds to pings is alive. The timeout comes from the leader that it forwards requests to.
    if ping.reach.answered and ping.at > since:
        return
    # A sparse recording stores a continuing timeout only once, and an old success may hide a pending request.
    others_ok_since = []
    for name in cluster.members:
        if name == m.name:
            continue
        other = cluster.get_probe(name, "stores")
        is_current = not cluster.sparse or other.at > since
        if other.reach is Reach.OK and is_current:
            others_ok_since.append(other.since)
    if not others_ok_since:
        return
    # Count only the time in which this member was silent while another one was responding.
    silent_until = cluster.t if cluster.sparse else probe.at
    is_long = silent_until - max(since, min(others_ok_since)) >= MOMENT_S
    if is_long and not ledger.noise.is_unusable(Signal.TIMEOUT):
        ledger.report(Symptom.SILENT, m.name, since, signal=Signal.MEMBERS)


def _evaluate_health(name: str, cluster: Cluster, ledger: Ledger) -> None:
    # Before PD 8.5.5, a member without a leader reports every member as unhealthy, including itself.
    reliable_members = [m for m in cluster.members.values() if m.health.get(m.name) is not False]
    doubting_members = [m for m in reliable_members if m.health.get(name) is False]
    if not doubting_members:
        ledger.clear(Symptom.UNHEALTHY, name, cluster.t)
        return
    since = min(m.health_since.get(name, 0.0) for m in doubting_members)
    is_strong = len(doubting_members) > 1 or cluster.t - since >= UNHEALTHY_S
    ledger.report(
        Symptom.UNHEALTHY, name, since, detail=join_words(sorted(m.name for m in doubting_members)), is_strong=is_strong
    )


def _find_down_since(probe: Probe) -> float:
    return probe.down_since if probe.down_since is not None else probe.at


SETTLED_S = 4.0  # a resumed member claims its old leadership for up to 3s
MAX_TRANSFER_S = 180.0  # leadership that returns within this time is part of the same transfer
MIN_CHANGES = 4  # a rolling restart of three members changes the leader up to three times
CHANGES_WINDOW_S = 300.0  # changes of the leader are counted in this window
MAX_FAILOVER_S = 20.0  # PD stays leaderless for longer only if it has lost quorum
CALM_S = 120.0  # the leader counts as stable after this long without a change


class PdLeaderDetector(Detector):
    """Detects a PD leader that is unresponsive, is replaced, or keeps changing (docs/facts/tikv.md 2.6)."""

    raises = (Symptom.LEADER_LOST, Symptom.LEADER_GONE, Symptom.LEADER_MOVED, Symptom.LEADER_UNSTABLE)

    def __init__(self) -> None:
        self._leader: str | None = None  # the last stable leader
        self._failed_at: dict[str | None, float] = {}  # by member: when it last had a strong finding
        self._transfers: deque[tuple[float, str, str]] = deque(maxlen=3 * MIN_CHANGES)  # (time, from, to)
        self._lacked_quorum_at = -SETTLED_S
        self._way_back: tuple[str, str] | None = None  # the (from, to) change that would undo the last transfer

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Check for leader loss and leader changes."""
        _evaluate_leader_loss(cluster, ledger)
        for finding in ledger.active.values():
            if finding.is_strong and finding.component in cluster.members:
                self._failed_at[finding.component] = cluster.t
            if finding.symptom is Symptom.LEADER_LOST and cluster.t - finding.onset > MAX_FAILOVER_S:
                self._lacked_quorum_at = cluster.t
        if cluster.leader:
            if self._leader is None:
                self._leader = cluster.leader
            elif self._leader != cluster.leader and cluster.t - cluster.leader_since >= SETTLED_S:
                self._evaluate_change(self._leader, cluster.leader, cluster.leader_since, ledger)
        if self._transfers and cluster.t - self._transfers[-1][0] >= CALM_S:
            ledger.clear(Symptom.LEADER_UNSTABLE, WHOLE_PD, self._transfers[-1][0])
            self._transfers.clear()

    def _evaluate_change(self, old_leader: str, new_leader: str, t: float, ledger: Ledger) -> None:
        """Report a leader change at `t` as a single move or, if changes are frequent, as an unstable leader.

        A change counts as a transfer only if the old leader had not failed. A change that undoes a recent transfer is
        ignored, unless the leader is already unstable.
        """
        self._leader = new_leader
        way_back = self._way_back
        self._way_back = None
        is_unstable = ledger.find(Symptom.LEADER_UNSTABLE, WHOLE_PD) is not None
        is_moving_back = (old_leader, new_leader) == way_back
        follows_transfer = bool(self._transfers) and t - self._transfers[-1][0] < MAX_TRANSFER_S
        if is_moving_back and follows_transfer and not is_unstable:
            return
        failed = {name for name, failed_at in self._failed_at.items() if failed_at >= t - SETTLED_S}
        if old_leader not in failed:
            self._transfers.append((t, old_leader, new_leader))
            self._way_back = new_leader, old_leader
        recent = [transfer for transfer in self._transfers if t - transfer[0] <= CHANGES_WINDOW_S]
        if len(recent) >= MIN_CHANGES or is_unstable:
            leaders = join_words([leader_name for _, _, leader_name in recent[-MIN_CHANGES:]])
            ledger.report(Symptom.LEADER_UNSTABLE, WHOLE_PD, t, value=len(recent), detail=leaders)
        elif len(failed) > 1 or self._lacked_quorum_at <= t - SETTLED_S:  # Otherwise, it only ends a long outage.
            is_election = old_leader in failed and len(failed) > 1  # after quorum loss, any member may win
            ledger.report(Symptom.LEADER_MOVED, old_leader, t, detail=new_leader, is_strong=not is_election)
            # A move has no duration, so its finding ends immediately.
            ledger.clear(Symptom.LEADER_MOVED, old_leader, t)


def _evaluate_leader_loss(cluster: Cluster, ledger: Ledger) -> None:
    """Report a lost leader while no member gets a response from it, and clear the finding once any member does."""
    member_probes = []
    for member in cluster.members:
        probes = cluster.get_probes(member)
        member_probes += [probes[kind] for kind in _LEADER_ENDPOINTS if kind in probes]
    symptoms = Symptom.LEADER_LOST, Symptom.LEADER_GONE
    lost_components = [f.component for f in ledger.active.values() if f.symptom in symptoms]
    ok_since_times = [p.since for p in member_probes if p.reach is Reach.OK]
    if ok_since_times:
        for name in lost_components:
            for symptom in symptoms:
                ledger.clear(symptom, name, max(ok_since_times))
    elif member_probes and not ledger.noise.is_unusable(Signal.TIMEOUT):
        # Keep an active finding on the member that it was first reported for.
        leader = lost_components[0] if lost_components else cluster.leader
        first_failure = min(_find_down_since(p) for p in member_probes)
        last_successes = [p.last_ok for p in member_probes if p.last_ok is not None]
        onset = max([first_failure, *last_successes])
        unresponsive_s = cluster.t - max(p.since for p in member_probes)
        ledger.report(Symptom.LEADER_LOST, leader, onset, is_strong=unresponsive_s >= LEADER_LOST_S)
        if any(p.reach is Reach.ERROR for p in member_probes):
            ledger.report(Symptom.LEADER_GONE, leader, onset)
