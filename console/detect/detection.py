"""Detection: fold, detectors and fusion turn observations into incidents.

In data-plane mode the observations of instances are reduced to whether they run, exited or restart.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping
from functools import partial
from typing import Any

from console.boundary.shapes import read_list
from console.cluster import fold
from console.model.cluster import Cluster
from console.model.crash import CRASH_LOG_KIND
from console.model.incident import Finding, Incident
from console.model.locations import list_domains
from console.model.observation import (
    CONSOLE,
    FORGOTTEN_KIND,
    LAB,
    LOAD_TOOL,
    PLATFORM_SOURCES,
    YCSB,
    Observation,
    UrgencyFilter,
    is_urgent,
)
from console.tikv.address import get_host, is_ip_address
from console.tikv.names import find_role

from .detectors import DETECTORS, PROMPT_DETECTORS
from .fusion import Fusion
from .ledger import Detector, Ledger

_KEPT_ACTIONS = ("die", "start")
_KEPT_ATTRIBUTES = ("name", "exitCode", "com.docker.compose.service", "com.docker.compose.project")
_KEPT_FIELDS = ("name", "id", "labels", "service", "role", "exit_code", "image", "host", "zone")
_RUNNING_STATES = ("running", "paused")
LOG = logging.getLogger(__name__)
TICK_S = 0.25
PROBE_KINDS = ("status", "ping", "direct")
CALM_TICK_S = 0.5  # between two runs while there are no findings and no urgent observations
# Without observations for this long no finding changes any more: the longest wait of a detector is three minutes.
MAX_DETECTOR_WAIT_S = 200.0
# Delay between two runs for each process beyond MAX_UNTHROTTLED: in a large cluster urgent observations arrive in
# bursts, and each run checks all processes.
MAX_UNTHROTTLED = 32
DELAY_PER_PROCESS_S = 0.001
EVALUATED_STORES_PER_S = 250  # in a larger cluster while it is calm; otherwise so many at each tick
NO_NEWS_FACTOR = 7  # times as long while every probe is answered and no other news of a store arrives
MAX_PAUSE_S = (
    1.0  # a session always has observations in this time, because the console's own tick comes four times a second
)
# A record has no ticks. If it holds nothing at all for twice its longest pause so far, recording was interrupted: no
# fault silences the engine, every member, every store and the clients at the same moment.
MIN_RECORD_GAP_S = 2.0
MIN_RECORD_OBSERVATIONS = 50  # observations that are needed to know a record's usual pauses


def reduce_to_data_plane(obs: Observation) -> Observation | None:
    """Return the observation as data-plane mode may see it, or None if nothing remains.

    Docker observations keep running, exited with its code, and restarting. They lose command events, the paused flag,
    limits, networks and statistics. The injector's observations (`lab`) are dropped in every mode.
    """
    if obs.src == LAB:
        return None
    if obs.src not in PLATFORM_SOURCES or obs.kind in (CRASH_LOG_KIND, FORGOTTEN_KIND):  # neither tells of a command
        return obs
    if obs.kind == "event":
        return _reduce_event(obs)
    if obs.kind == "containers" and isinstance(obs.data, list):
        rows = [_reduce_row(r) for r in obs.data if isinstance(r, Mapping)]
        return Observation(obs.t, obs.src, obs.kind, rows)
    return None


def _reduce_event(obs: Observation) -> Observation | None:
    data = obs.data if isinstance(obs.data, Mapping) else {}
    if data.get("Type") != "container" or data.get("Action") not in _KEPT_ACTIONS:
        return None
    actor = data.get("Actor")
    attributes = actor.get("Attributes") if isinstance(actor, Mapping) else None
    kept_attributes = (
        {k: v for k, v in attributes.items() if k in _KEPT_ATTRIBUTES} if isinstance(attributes, Mapping) else {}
    )
    reduced_event = {"Type": "container", "Action": data["Action"], "Actor": {"Attributes": kept_attributes}}
    return Observation(obs.t, obs.src, obs.kind, reduced_event)


def _reduce_row(row: Mapping[str, Any]) -> dict[str, Any]:
    state = str(row.get("state", "unknown"))
    kept_fields = {k: row[k] for k in _KEPT_FIELDS if k in row}
    addresses = row.get("addresses")
    if isinstance(addresses, list):
        # Addresses tell which store of PD it is. An IP address of its own ends with its network, and would show a cut.
        # An advertised one comes from the command line, and stays.
        lasting_ips = addresses if row.get("networks") == ["host"] else read_list(row.get("advertised_ips"))
        kept_fields["addresses"] = [a for a in addresses if a in lasting_ips or not is_ip_address(get_host(str(a)))]
    return {**kept_fields, "state": "running" if state in _RUNNING_STATES else state}


class Detection:
    """Detection over one stream of observations.

    Detection is pure: time comes from the observations, and `advance` moves it through stretches without any.

    Args:
        blind: Data-plane mode.
        sparse: The stream may omit repeated answers (a flight record).
    """

    def __init__(self, *, blind: bool = False, sparse: bool = False) -> None:
        self.blind = blind
        self.cluster = Cluster(sparse=sparse)
        self._detectors = [make() for make in DETECTORS]
        self._urgency = UrgencyFilter()
        self._ledger = Ledger()
        self._fusion = Fusion()
        self._last_run_t = self._last_full_run_t = 0.0
        self._has_news = False  # whether an urgent observation has arrived since the last run
        self._has_store_news = False  # whether a store may have changed since all detectors ran
        self._answered: set[tuple[str, str]] = set()  # source and kind of the probes answered since the last run
        self._last_observation_t = 0.0
        self._count = 0  # of observations
        self._longest_pause = 0.0  # between two observations, apart from gaps in the recording
        self._incidents: tuple[Incident, ...] = ()
        self.failed_parts: set[str] = set()  # failed parts, by the name of the source that reports them

    @property
    def incidents(self) -> tuple[Incident, ...]:
        """All incidents so far, oldest first."""
        return self._incidents

    @property
    def active_findings(self) -> tuple[Finding, ...]:
        """The findings that are active."""
        return tuple(self._ledger.active.values())

    def feed(self, obs: Observation) -> bool:
        """Process one observation; return whether an incident changed. The injector's observations are dropped."""
        if obs.src == LAB:
            return False
        if not self._is_record_paused(obs.t):
            self._longest_pause = max(self._longest_pause, obs.t - self._last_observation_t)
        self._last_observation_t = obs.t
        self._count = self._count + 1
        visible_obs = reduce_to_data_plane(obs) if self.blind else obs
        if visible_obs is None:
            return self._run_detectors() if obs.t - self._last_run_t >= self._choose_interval() else False
        if not self.cluster.sparse and 0 < self.cluster.t < obs.t - MAX_PAUSE_S:
            # A gap in all sources means that the console was stalled, so the next answers are late.
            gap = {"lag_ms": (obs.t - self.cluster.t) * 1000}
            self._fold_observation(Observation(obs.t, CONSOLE, "tick", gap))
        # Detectors have to see each answer of a probe before the next one replaces it.
        has_changed = (obs.src, obs.kind) in self._answered and self._run_detectors()
        if obs.kind in PROBE_KINDS:
            self._answered.add((obs.src, obs.kind))
        self._fold_observation(visible_obs)
        if obs.kind == FORGOTTEN_KIND and isinstance(obs.data, str):
            self._ledger.clear_component(obs.data)
        if obs.kind in ("event", CRASH_LOG_KIND):  # a death is evaluated at once in a cluster of any size
            self._last_full_run_t = -math.inf
        self._has_news = self._urgency.is_urgent(obs) or self._has_news
        self._has_store_news = self._has_store_news or _is_store_news(obs)
        if obs.t - self._last_run_t < self._choose_interval():
            return has_changed
        return self._run_detectors() or has_changed

    def _choose_interval(self) -> float:
        """Return the minimum time between two runs: short after urgent observations, long while all is well."""
        if not self._has_news:
            return TICK_S if self._ledger.active else CALM_TICK_S
        excess_count = len(self.cluster.stores) + len(self.cluster.members) - MAX_UNTHROTTLED
        return min(TICK_S, max(0.0, excess_count * DELAY_PER_PROCESS_S))

    def advance(self, t: float) -> bool:
        """Let time pass to `t` without observations, in steps of one tick while findings may still change."""
        has_changed = False
        settled_at = self._last_observation_t + MAX_DETECTOR_WAIT_S
        while t - self.cluster.t > TICK_S:
            lag = (
                {"lag_ms": (self.cluster.t - self._last_observation_t) * 1000}
                if self._is_record_paused(self.cluster.t)
                else {}
            )
            step = self.cluster.t + TICK_S
            self._fold_observation(Observation(step if step < settled_at else t, CONSOLE, "tick", lag))
            has_changed |= self._run_detectors()
        return has_changed

    def _fold_observation(self, obs: Observation) -> None:
        try:
            self.cluster = fold(self.cluster, obs)
        except Exception as error:  # an unexpected failure is reported, and the next observation is folded as usual
            if (name := f"fold of {obs.kind.partition('/')[0]}") not in self.failed_parts:
                LOG.exception("%s failed; further failures are not logged", name)
                self._report_failure(name, obs.t, error)

    def _remove_detector(self, detector: Detector, error: Exception) -> None:
        """Remove a failed detector, and clear its findings, because no other detector would."""
        self._detectors.remove(detector)
        other_symptoms = {symptom for d in self._detectors for symptom in d.raises}
        self._ledger.clear_all(set(detector.raises) - other_symptoms)
        self._report_failure(type(detector).__name__, self.cluster.t, error)

    def _report_failure(self, name: str, t: float, error: Exception) -> None:
        """Report the failure as a lost source, so that screen, timeline and diagnosis show it."""
        self.failed_parts.add(name)
        reason = f"it failed and was disabled ({type(error).__name__}: {str(error)[:200]})"
        self.cluster = fold(self.cluster, Observation(t, CONSOLE, f"source/{name}", {"ok": False, "error": reason}))

    def _is_record_paused(self, t: float) -> bool:
        """Return whether the record holds nothing for much longer than its usual pauses."""
        pauses_known = self.cluster.sparse and self._count >= MIN_RECORD_OBSERVATIONS
        return pauses_known and t - self._last_observation_t > max(MIN_RECORD_GAP_S, 2 * self._longest_pause)

    def _choose_detectors(self) -> list[Detector]:
        """Return the detectors of this run. In a large cluster, those that look at every store run less often."""
        calm_s = len(self.cluster.stores) / EVALUATED_STORES_PER_S
        if self._ledger.active:
            factor = TICK_S
        elif self._has_store_news:
            factor = 1
        else:
            factor = NO_NEWS_FACTOR
        if calm_s > 1 and self.cluster.t - self._last_full_run_t < calm_s * factor:
            return [d for d in self._detectors if isinstance(d, PROMPT_DETECTORS)]
        self._last_full_run_t = self.cluster.t
        self._has_store_news = False
        return list(self._detectors)

    def _run_detectors(self) -> bool:
        self._last_run_t = self.cluster.t
        self._has_news = False
        self._answered.clear()
        self._ledger.begin_tick(self.cluster)
        for detector in self._choose_detectors():
            try:
                detector.update_findings(self.cluster, self._ledger)
            except Exception as error:  # the failure of one detector must not stop the others
                LOG.exception("%s failed and was disabled", type(detector).__name__)
                self._remove_detector(detector, error)
        changes = self._ledger.take_changes()
        if changes:
            self._fusion.domains = list_domains(self.cluster)
        if not self._fusion.update_incidents(self.cluster.t, changes, partial(find_role, self.cluster)):
            return False
        self._incidents = self._fusion.incidents
        return True


def _is_store_news(obs: Observation) -> bool:
    """Return whether an observation tells more of a store than that it answers."""
    if obs.kind == "stores" and isinstance(obs.data, dict):
        return obs.data.get("body") != []
    return obs.kind.endswith("metrics") or (obs.src not in (YCSB, LOAD_TOOL) and is_urgent(obs))
