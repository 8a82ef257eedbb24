"""Detects refused, closed, timed-out and intermittent connections from the port probes."""

from collections import defaultdict, deque
from itertools import pairwise

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.health.component_health import responds_directly
from console.model.health.reachability import Reachability, consult_sql, evaluate_reachability, find_last_response
from console.model.observation import Reach
from console.model.servers.state import MISSES_UNTIL_LOST, Probe
from console.model.vocabulary import Symptom
from console.monitor.detect.ledger import Detector, Ledger, Samples
from console.monitor.detect.noise import list_published_probes
from console.monitor.detect.symptoms import MOMENT_S, Signal

MIN_SILENCE_S = 1.0
MIN_SILENCE_ROUND_TRIPS = 25  # in baseline round trips; the threshold is capped at `MOMENT_S`
EVENT_SOURCE = "docker events"  # this source fails as soon as the engine does
DIRECT_PROBE_GRACE_S = 1.5  # a direct probe follows within this time
MAX_CLOSE_DELAY_S = 5.0  # from the first timeout to the report of an idle connection that a dying process closed
_PUBLISHED_SYMPTOMS = (Symptom.REFUSED, Symptom.SILENT, Symptom.UNREACHABLE, Symptom.CLOSED)
# At its instance address, a paused process accepts connections but a partitioned one does not (docs/facts/diagnosis.md
# 3.2).
_SYMPTOM_BY_DIRECT_REACH = {Reach.SILENT: Symptom.HANGS, Reach.UNREACHABLE: Symptom.OUT_OF_REACH}


class PortDetector(Detector):
    """Detects servers whose health port refuses connections, closes them or times out."""

    raises = (*_PUBLISHED_SYMPTOMS, *_SYMPTOM_BY_DIRECT_REACH.values(), Symptom.SEEN_BY_PD)

    def __init__(self) -> None:
        self._seen_by_pd_since: dict[str, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate each server's consecutive probe failures."""
        for name, probe in list_published_probes(cluster):
            direct = cluster.get_probe(name, "direct")
            symptom = _find_symptom(name, probe, cluster)
            reachability = None if symptom is None else evaluate_reachability(cluster, name, probe)
            self._evaluate_pd_contact(name, reachability, probe, ledger)
            if symptom is not None and consult_sql(cluster, name, probe) is not None:
                for other_symptom in self.raises:  # While SQL works, a blocked status port is no incident.
                    ledger.clear(other_symptom, name, cluster.t)
            elif symptom is not None and reachability is Reachability.RESPONDING:
                ledger.clear(symptom, name, find_last_response(cluster, name))
            elif symptom is not None and _is_current(probe, cluster) and not _is_engine_down(direct, probe, cluster):
                onset = _find_onset(symptom, name, probe, cluster)
                if not probe.reach.timed_out or ledger.noise.has_contact_since(onset):
                    ledger.report(symptom, name, onset)

            if not ledger.active:  # fast path: there is no finding to clear or refine
                continue
            if probe.reach.answered:
                for other_symptom in self.raises:
                    if other_symptom is not symptom:
                        ledger.clear(other_symptom, name, probe.at)
            elif direct.lost and direct.reach in _SYMPTOM_BY_DIRECT_REACH and ledger.find(Symptom.SILENT, name):
                ledger.report(_SYMPTOM_BY_DIRECT_REACH[direct.reach], name, cluster.t)

    def _evaluate_pd_contact(self, name: str, reachability: Reachability | None, probe: Probe, ledger: Ledger) -> None:
        """Report a server that only the console cannot reach. A recovering one may reach PD a moment sooner."""
        if reachability is not Reachability.SEEN_BY_PD:
            self._seen_by_pd_since.pop(name, None)
            if reachability is Reachability.DOWN:
                ledger.withdraw(Symptom.SEEN_BY_PD, name)
        elif probe.at - self._seen_by_pd_since.setdefault(name, probe.at) >= MOMENT_S:
            ledger.report(Symptom.SEEN_BY_PD, name, probe.at)


def _is_current(probe: Probe, cluster: Cluster) -> bool:
    """Return False for an old timeout, which must not become a finding when the evidence against it expires."""
    return cluster.sparse or not probe.reach.timed_out or cluster.t - probe.at <= MIN_SILENCE_S


def _find_onset(symptom: Symptom, name: str, probe: Probe, cluster: Cluster) -> float:
    onset = cluster.t if probe.down_since is None else probe.down_since
    if symptom in (Symptom.REFUSED, Symptom.CLOSED):  # an earlier timeout may have another cause
        closed_at = probe.at if probe.reach.timed_out else probe.since
        return max(onset, min(closed_at, probe.at - DIRECT_PROBE_GRACE_S))
    responded_at = find_last_response(cluster, name)
    return responded_at if responded_at > onset + MIN_SILENCE_S else onset


def _find_symptom(name: str, probe: Probe, cluster: Cluster) -> Symptom | None:
    if probe.reach is Reach.REFUSED:
        return Symptom.REFUSED
    if _is_closed_by_failure(cluster.get_probe(name, "tcp"), probe):
        return Symptom.CLOSED
    if probe.reach is Reach.RESET and probe.misses >= MISSES_UNTIL_LOST:
        return Symptom.CLOSED
    if probe.reach not in (Reach.SILENT, Reach.UNREACHABLE) or probe.down_since is None:
        return None
    if not probe.lost and probe.baseline_rtt_ms is not None:  # only the second request is on a new connection
        return None

    needed_s = max(MIN_SILENCE_S, MIN_SILENCE_ROUND_TRIPS * (probe.baseline_rtt_ms or 0.0) / 1000)
    if probe.at - probe.down_since < min(needed_s, MOMENT_S):
        return None
    # The console's local proxy to a pod accepts connections regardless of the pod's state.
    return Symptom.SILENT if probe.reach is Reach.SILENT and not cluster.traits.is_proxied else Symptom.UNREACHABLE


def _is_closed_by_failure(idle: Probe, probe: Probe) -> bool:
    """Return whether the console's idle connection was closed at about the time that the port stopped responding.

    If it closed long after the probes began to time out, it has merely expired, which does not show that the process
    exited.
    """
    if idle.reach is not Reach.RESET:
        return False
    if probe.last_ok is not None and idle.at < probe.last_ok:
        return False
    if probe.reach in (Reach.SILENT, Reach.UNREACHABLE) and probe.down_since is not None:
        return idle.at - probe.down_since <= MAX_CLOSE_DELAY_S
    return True


def _is_engine_down(direct: Probe, probe: Probe, cluster: Cluster) -> bool:
    """Return whether a published port is closed because the engine is down, while the process still responds.

    While the engine is unresponsive, a closed port is inconclusive until the process has been probed directly.
    """
    if direct.last_ok is None or probe.down_since is None:
        return False
    if responds_directly(probe, direct):
        return True
    events = cluster.sources.get(EVENT_SOURCE)
    if events is None or events.ok:
        return False
    is_direct_probe_pending = direct.at <= probe.down_since
    return is_direct_probe_pending and cluster.t - probe.down_since < DIRECT_PROBE_GRACE_S


PATCHY_WINDOW_S = 10.0
PATCHY_CALM_S = 6.0
MIN_OUTCOMES = 4  # minimum number of both failures and successes
MIN_CHANGES = 5  # minimum transitions between failure and success


class _Outcome(Struct, frozen=True):
    t: float
    is_answered: bool


class IntermittentDetector(Detector):
    """Detects a process that responds to some requests but not others.

    By contrast, an unresponsive process fails every request, and a flapping link fails for seconds at a time.
    """

    raises = (Symptom.PATCHY,)

    def __init__(self) -> None:
        self._samples = Samples()
        # By (component, is_direct). Mixing the results of two addresses would make an outage look intermittent.
        self._outcomes: dict[tuple[str, bool], deque[_Outcome]] = defaultdict(deque)
        self._missed_at: dict[str, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the new probe results of each server."""
        for name, published_probe in list_published_probes(cluster):
            for is_direct, probe in ((False, published_probe), (True, cluster.get_probe(name, "direct"))):
                if probe.at and self._samples.take((name, is_direct), probe.at):
                    self._evaluate_outcome(name, self._outcomes[name, is_direct], probe, ledger)

    def _evaluate_outcome(self, name: str, outcomes: deque[_Outcome], probe: Probe, ledger: Ledger) -> None:
        if not probe.reach.answered:
            if probe.reach is Reach.REFUSED or ledger.noise.is_unusable(Signal.TIMEOUT, name):
                return
            self._missed_at[name] = probe.at

        outcomes.append(_Outcome(probe.at, probe.reach.answered))
        while outcomes[0].t < probe.at - PATCHY_WINDOW_S:
            outcomes.popleft()

        missed_at = self._missed_at.get(name)
        if missed_at is None or probe.at - missed_at >= PATCHY_CALM_S:
            ledger.clear(Symptom.PATCHY, name, missed_at or probe.at)
            return

        missed_times = [outcome.t for outcome in outcomes if not outcome.is_answered]
        answered_count = len(outcomes) - len(missed_times)
        if len(missed_times) < MIN_OUTCOMES or answered_count < MIN_OUTCOMES:
            return
        changes = sum(earlier.is_answered != later.is_answered for earlier, later in pairwise(outcomes))
        if changes >= MIN_CHANGES:
            ledger.report(Symptom.PATCHY, name, missed_times[0], value=100 * len(missed_times) / len(outcomes))
