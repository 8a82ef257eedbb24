"""The detection pipeline, which turns observations into incidents through the fold, the detectors and fusion.

In data-plane mode, platform observations are reduced to whether each instance is running, exited or restarting.
"""

import logging
import math
from collections.abc import Mapping
from functools import partial
from typing import Any

from console.model.cluster import Cluster
from console.model.crash import CRASH_LOG_KIND
from console.model.incidents.incident import Finding, Incident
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
from console.model.servers.locations import list_domains
from console.monitor.state import fold
from console.tikv.address import get_host, is_ip_address
from console.tikv.names import find_role
from console.util.input.shapes import read_list
from console.util.structs import replace

from .detectors import DETECTORS, PROMPT_DETECTORS
from .fusion import Fusion
from .ledger import Detector, Ledger

_KEPT_ACTIONS = ("die", "died", "start")
_KEPT_ATTRIBUTES = ("name", "exitCode", "com.docker.compose.service", "com.docker.compose.project")
_KEPT_FIELDS = ("name", "id", "labels", "service", "role", "exit_code", "image", "host", "zone")
_RUNNING_STATES = ("running", "paused")
LOG = logging.getLogger(__name__)
TICK_S = 0.25
PROBE_KINDS = ("status", "ping", "direct", "path")
IDLE_TICK_S = 0.5  # detector interval while there are no findings or urgent observations
# After this long without observations, findings no longer change. The longest detector timeout is three minutes.
MAX_DETECTOR_WAIT_S = 200.0
# Each process beyond MAX_UNTHROTTLED adds a delay between detector runs. In a large cluster, urgent observations arrive
# in bursts and each run checks every process.
MAX_UNTHROTTLED = 32
DELAY_PER_PROCESS_S = 0.001
# A *scan* is a run of all detectors, including those that visit every store. In a large cluster, scans are spaced by
# the store count divided by this rate, times one of the factors. Only `PROMPT_DETECTORS` run in between.
EVALUATED_STORES_PER_S = 250
ACTIVE_SCAN_FACTOR = 0.25  # while there are active findings
IDLE_SCAN_FACTOR = 7  # while only successful probe results arrive
MAX_PAUSE_S = 1.0  # a longer gap means that the console stalled, because it emits four ticks per second
# Recordings have no ticks, so a gap of twice the longest previous pause is treated as an interrupted recording. No
# fault silences the engine, all servers and the clients at the same time.
MIN_RECORD_GAP_S = 2.0
MIN_RECORD_OBSERVATIONS = 50  # needed to learn a recording's normal pauses


def reduce_to_data_plane(obs: Observation) -> Observation | None:
    """Return the part of an observation that is visible in data-plane mode, or None if nothing is.

    Platform observations keep the running, exited and restarting states and the exit code. Command events, the paused
    state, limits, networks and statistics are removed. `lab` observations are dropped in every mode.
    """
    if obs.src == LAB:
        return None
    if obs.src not in PLATFORM_SOURCES or obs.kind in (CRASH_LOG_KIND, FORGOTTEN_KIND):  # neither reveals a command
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
    kept_attributes = {}
    if isinstance(attributes, Mapping):
        kept_attributes = {k: v for k, v in attributes.items() if k in _KEPT_ATTRIBUTES}
    reduced_event = {"Type": "container", "Action": data["Action"], "Actor": {"Attributes": kept_attributes}}
    return Observation(obs.t, obs.src, obs.kind, reduced_event)


def _reduce_row(row: Mapping[str, Any]) -> dict[str, Any]:
    state = str(row.get("state", "unknown"))
    kept_fields = {k: row[k] for k in _KEPT_FIELDS if k in row}
    addresses = row.get("addresses")
    if isinstance(addresses, list):
        # Addresses are needed to match instances to PD's stores. An assigned IP address disappears with its network and
        # would reveal a partition, so keep only host names and IP addresses that do not change.
        lasting_ips = addresses if row.get("networks") == ["host"] else read_list(row.get("advertised_ips"))
        kept_fields["addresses"] = [a for a in addresses if a in lasting_ips or not is_ip_address(get_host(str(a)))]
    return {**kept_fields, "state": "running" if state in _RUNNING_STATES else state}


class Detection:
    """Detects incidents in one stream of observations.

    Pass each observation to `feed`, then read `cluster` and `incidents`. Detection is deterministic, because time comes
    only from observations. Call `advance` to move time forward when there are none.

    Args:
        blind: Use data-plane mode.
        sparse: The stream is a recording that may omit repeated responses.
    """

    def __init__(self, *, blind: bool = False, sparse: bool = False) -> None:
        self.blind = blind
        self.cluster = Cluster(sparse=sparse)
        self._detectors = [make() for make in DETECTORS]
        self._urgency = UrgencyFilter()
        self._ledger = Ledger()
        self._fusion = Fusion()

        # These determine when the detectors run.
        self._last_run_t = 0.0
        self._last_scan_t = 0.0
        self._has_urgent_observation = False  # since the last run
        self._has_store_changes = False  # a store may have changed since the last scan
        self._unevaluated_probes: set[tuple[str, str]] = set()  # (source, kind) of probe results since the last run

        # These detect gaps in a recording.
        self._last_observation_t = 0.0
        self._observation_count = 0
        self._longest_pause = 0.0  # between observations, excluding recording gaps

        self._incidents: tuple[Incident, ...] = ()
        self.failed_parts: set[str] = set()  # source names under which internal failures are reported

    @property
    def incidents(self) -> tuple[Incident, ...]:
        """All incidents so far, oldest first."""
        return self._incidents

    @property
    def active_findings(self) -> tuple[Finding, ...]:
        return tuple(self._ledger.active.values())

    def feed(self, obs: Observation) -> bool:
        """Process one observation; return whether an incident changed. The injector's observations are dropped.

        The observation is folded immediately. The detectors run when their interval has passed, and also before a probe
        result would overwrite one that they have not seen.
        """
        if obs.src == LAB:
            return False

        # Learn the stream's normal pauses.
        if not self._is_recording_gap(obs.t):
            self._longest_pause = max(self._longest_pause, obs.t - self._last_observation_t)
        self._last_observation_t = obs.t
        self._observation_count += 1

        # A hidden observation is not folded, but it still counts as time passing.
        visible_obs = reduce_to_data_plane(obs) if self.blind else obs
        if visible_obs is None:
            is_run_due = obs.t - self._last_run_t >= self._choose_interval()
            return is_run_due and self._run_detectors()

        if not self.cluster.sparse and 0 < self.cluster.t < obs.t - MAX_PAUSE_S:
            self._record_console_stall(until=obs.t)

        # Detectors must see each probe result before the next one replaces it.
        has_changed = False
        if (obs.src, obs.kind) in self._unevaluated_probes:
            has_changed = self._run_detectors()
        if obs.kind in PROBE_KINDS:
            self._unevaluated_probes.add((obs.src, obs.kind))

        self._fold_observation(visible_obs)
        if obs.kind == FORGOTTEN_KIND and isinstance(obs.data, str):
            self._ledger.clear_component(obs.data)

        # Schedule the next run, and start it if it is due.
        if obs.kind in ("event", CRASH_LOG_KIND):
            self._last_scan_t = -math.inf  # makes a scan overdue, so that large clusters evaluate exits immediately
        if self._urgency.is_urgent(obs):
            self._has_urgent_observation = True
        self._has_store_changes = self._has_store_changes or _has_store_data(obs)
        if obs.t - self._last_run_t < self._choose_interval():
            return has_changed
        return self._run_detectors() or has_changed

    def _record_console_stall(self, until: float) -> None:
        """Record a period with no observations from any source as a stall of the console's own event loop.

        Detectors then treat the late responses that follow as noise rather than as cluster symptoms.
        """
        lag = {"lag_ms": (until - self.cluster.t) * 1000}
        self._fold_observation(Observation(until, CONSOLE, "tick", lag))

    def _choose_interval(self) -> float:
        """Return the minimum time between detector runs, which is shorter after urgent observations."""
        if not self._has_urgent_observation:
            return TICK_S if self._ledger.active else IDLE_TICK_S
        excess_count = len(self.cluster.stores) + len(self.cluster.members) - MAX_UNTHROTTLED
        return min(TICK_S, max(0.0, excess_count * DELAY_PER_PROCESS_S))

    def advance(self, t: float) -> bool:
        """Advance time to `t` without observations, one tick at a time while findings can still change."""
        has_changed = False
        settled_at = self._last_observation_t + MAX_DETECTOR_WAIT_S
        while t - self.cluster.t > TICK_S:
            lag = {}
            if self._is_recording_gap(self.cluster.t):
                lag["lag_ms"] = (self.cluster.t - self._last_observation_t) * 1000
            step = self.cluster.t + TICK_S
            self._fold_observation(Observation(step if step < settled_at else t, CONSOLE, "tick", lag))
            has_changed |= self._run_detectors()
        return has_changed

    def _fold_observation(self, obs: Observation) -> None:
        try:
            self.cluster = fold(self.cluster, obs)
        except Exception as error:  # report the failure and continue with the next observation
            name = f"fold of {obs.kind.partition('/')[0]}"
            if name not in self.failed_parts:
                LOG.exception("%s failed; further failures are not logged", name)
                self._report_failure(name, obs.t, error)

    def _remove_detector(self, detector: Detector, error: Exception) -> None:
        """Remove a detector that raised an exception, and report the failure.

        Findings with symptoms that no remaining detector handles are cleared, because they would otherwise stay active
        forever.
        """
        self._detectors.remove(detector)
        orphaned_symptoms = set(detector.raises)
        for other_detector in self._detectors:
            orphaned_symptoms.difference_update(other_detector.raises)
        self._ledger.clear_all(orphaned_symptoms)
        self._report_failure(type(detector).__name__, self.cluster.t, error)

    def _report_failure(self, name: str, t: float, error: Exception) -> None:
        """Report an internal failure as a failed source, so that the UI, timeline and diagnosis show it."""
        self.failed_parts.add(name)
        reason = f"it failed and was disabled ({type(error).__name__}: {str(error)[:200]})"
        self.cluster = fold(self.cluster, Observation(t, CONSOLE, f"source/{name}", {"ok": False, "error": reason}))

    def _is_recording_gap(self, t: float) -> bool:
        """Return whether the recording has a gap much longer than its normal pauses."""
        pauses_known = self.cluster.sparse and self._observation_count >= MIN_RECORD_OBSERVATIONS
        return pauses_known and t - self._last_observation_t > max(MIN_RECORD_GAP_S, 2 * self._longest_pause)

    def _choose_detectors(self) -> list[Detector]:
        """Return the detectors to run now.

        In a large cluster, the full set runs only periodically, and only `PROMPT_DETECTORS` run in between. The time of
        each full run is recorded to schedule the next one.
        """
        scan_period_s = len(self.cluster.stores) / EVALUATED_STORES_PER_S
        if self._ledger.active:
            factor = ACTIVE_SCAN_FACTOR
        elif self._has_store_changes:
            factor = 1
        else:
            factor = IDLE_SCAN_FACTOR
        is_large_cluster = scan_period_s > 1
        if is_large_cluster and self.cluster.t - self._last_scan_t < scan_period_s * factor:
            return [d for d in self._detectors if isinstance(d, PROMPT_DETECTORS)]
        self._last_scan_t = self.cluster.t
        self._has_store_changes = False
        return list(self._detectors)

    def _run_detectors(self) -> bool:
        self._last_run_t = self.cluster.t
        self._has_urgent_observation = False
        self._unevaluated_probes.clear()
        self._ledger.begin_tick(self.cluster)
        for detector in self._choose_detectors():
            try:
                detector.update_findings(self.cluster, self._ledger)
            except Exception as error:  # the failure of one detector must not stop the others
                LOG.exception("%s failed and was disabled", type(detector).__name__)
                self._remove_detector(detector, error)
        if self._ledger.sql_recent is not self.cluster.sql.recent:  # The diagnosis compares with it too.
            sql = replace(self.cluster.sql, baseline=self._ledger.sql_baseline, recent=self._ledger.sql_recent)
            self.cluster = replace(self.cluster, sql=sql)
        changes = self._ledger.take_changes()
        if changes:
            self._fusion.domains = list_domains(self.cluster)
        if not self._fusion.update_incidents(self.cluster.t, changes, partial(find_role, self.cluster)):
            return False
        self._incidents = self._fusion.incidents
        return True


def _has_store_data(obs: Observation) -> bool:
    """Return whether an observation carries more store data than a liveness result."""
    if obs.kind == "stores" and isinstance(obs.data, dict):
        return obs.data.get("body") != []
    if obs.kind.endswith("metrics"):
        return True
    return obs.src not in (YCSB, LOAD_TOOL) and is_urgent(obs)
