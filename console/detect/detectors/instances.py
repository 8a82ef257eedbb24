"""Detects instance problems reported by the platform: exits, pauses, lost networks, lowered limits and throttling."""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Mapping

from console.detect.baseline import NEW_NORMAL_S
from console.detect.ledger import WITHDRAWN, Detector, Ledger, Samples
from console.detect.symptoms import EXIT_CODE_OF_KILL, EXIT_CODES_OF_STOP, MOMENT_S, format_figure, is_failure_code
from console.model.cluster import Cluster, EngineEvent, Instance, InstanceStats
from console.model.component import SERVER_ROLES, Role
from console.model.crash import CRASH_SIGNALS, Crash, EndReason
from console.model.health.component_health import MAX_EVENT_DELAY_S, is_leftover, is_stranger
from console.model.incident import Finding
from console.model.vocabulary import FaultWord, Symptom

RESTART_S = 6.0  # without command events, a graceful exit followed by a start this soon is a restart
MAX_STOPPING_S = 65.0  # from SIGTERM to exit; a store first transfers its leaders, for up to 25s
PD_FIRST_ANSWER_S = 5.0  # session time by which a responsive PD has listed its stores
_DOWN_STATES = ("exited", "dead", "removed", "created")
_EXITED_TEXT = "exited"
_REMOVED_TEXT = "was removed"
_PLAIN_ENDS = (_EXITED_TEXT, _REMOVED_TEXT)  # descriptions of an exit with no code or reason
_WATCHED_ROLES = (*SERVER_ROLES, Role.LOAD)
_EXIT_CODES_OF_ENDED_LOAD = (None, *EXIT_CODES_OF_STOP, 2)  # it was removed, or go-ycsb got SIGINT
_EXIT_CODE_OF_FAILED_START = 128  # set by the container runtime when the program never ran
_EXIT_CODE_OF_INTERRUPTED_PD = 1  # PD's exit code after any shutdown signal except SIGTERM
_STOP_SIGNALS = ("1", "HUP", "2", "INT", "15", "TERM")  # all servers shut down gracefully on these


class InstanceDetector(Detector):
    """Detects exits, restarts, pauses and partitions from instance states and platform events."""

    raises = (Symptom.EXITED, Symptom.STOPPING, Symptom.RESTARTING, Symptom.OOM, Symptom.PAUSED, Symptom.NO_NETWORK)
    reads = (Symptom.MEMORY_LIMITED,)

    def __init__(self) -> None:
        self._ran: set[str] = set()
        self._deaths: dict[str, int] = {}  # exit counts from engine events
        self._healthy_instances: dict[str, Instance] = {}  # last known state without findings
        self._last_event: EngineEvent | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the monitored instances, skipping healthy ones that have not changed."""
        if cluster.events and cluster.events[-1] is not self._last_event:
            self._last_event = cluster.events[-1]
            self._healthy_instances = {}
        for name, c in cluster.instances.items():
            if c.role is Role.PD and is_stranger(cluster, name):
                for symptom in self.raises:
                    ledger.clear(symptom, name, WITHDRAWN)
            elif c.role in _WATCHED_ROLES and self._healthy_instances.get(name) is not c:
                self._evaluate_instance(c, cluster, ledger)
                if c.state == "running" and not any(ledger.find(symptom, name) for symptom in self.raises):
                    self._healthy_instances[name] = c

    def _evaluate_instance(self, c: Instance, cluster: Cluster, ledger: Ledger) -> None:
        name = c.service
        events = [e for e in cluster.events if e.service == c.service]
        is_down = _is_down(c)
        if not is_down:
            self._ran.add(name)
        self._evaluate_stop_request(c, events, is_down, cluster.t, ledger)
        self._evaluate_exit(c, events, is_down and not self._is_end_harmless(c, cluster), cluster, ledger)
        is_partitioned = c.networks == () and c.state in ("running", "paused")
        network_event_at = _find_latest(events, "connect", "disconnect")
        network_changed_at = network_event_at if cluster.t - network_event_at < MOMENT_S else cluster.t
        pause = FaultWord.CLIENT_PAUSED if c.role is Role.LOAD else FaultWord.PAUSE
        for symptom, fault, is_present, t in (
            (Symptom.PAUSED, pause, c.state == "paused", c.since),
            (Symptom.RESTARTING, FaultWord.CRASH_LOOP, c.state == "restarting" and not c.reason, c.since),
            (Symptom.OOM, FaultWord.MEMORY, c.oom and is_down, c.since),
            (Symptom.NO_NETWORK, FaultWord.PARTITION, is_partitioned, network_changed_at),
        ):
            if is_present:
                ledger.report(symptom, name, t, fault=fault)
            else:
                ledger.clear(symptom, name, t)

    @staticmethod
    def _evaluate_stop_request(c: Instance, events: list[EngineEvent], is_down: bool, t: float, ledger: Ledger) -> None:
        asked_at = _find_stop_request(events)
        is_obeyed = c.died_at is not None and c.died_at >= asked_at
        if c.role is not Role.LOAD and not is_down and not is_obeyed and t - asked_at < MAX_STOPPING_S:
            ledger.report(Symptom.STOPPING, c.service, asked_at, fault=FaultWord.STOP)
        else:
            ledger.clear(Symptom.STOPPING, c.service, t)

    def _evaluate_exit(
        self, c: Instance, events: list[EngineEvent], is_down: bool, cluster: Cluster, ledger: Ledger
    ) -> None:
        name = c.service
        known_finding = ledger.find(Symptom.EXITED, c.service)
        has_died_again = c.died > self._deaths.get(name, c.died)
        self._deaths[name] = c.died
        restarted_at = c.started_at if has_died_again else None
        if known_finding is not None and restarted_at is not None and restarted_at > known_finding.onset:
            # The instance ran between the two exits, so the earlier one is over.
            ledger.clear(Symptom.EXITED, name, restarted_at)
            known_finding = None
        if known_finding is None and not is_down:
            return
        if known_finding:
            died_at = known_finding.onset
        elif has_died_again and c.died_at is not None:
            died_at = c.died_at
        else:
            died_at = c.since
        code, reason = _read_exit_status(c, known_finding)
        back_at = None if is_down else max(c.since, died_at)
        fault = _name_exit(c, events, code, died_at, back_at=back_at, ledger=ledger)
        # The process exited before the session, so there is no event for it.
        if fault is FaultWord.KILL and reason == EndReason.SHUT_DOWN:
            fault = FaultWord.STOP
        is_log_awaited = fault is FaultWord.CRASH and _may_be_interrupted_pd(c, events, code, died_at, cluster.t)
        if is_log_awaited:
            fault = FaultWord.STOP
        if fault is not FaultWord.MEMORY and any(x.component == name and x.t >= died_at for x in cluster.crashes):
            fault = FaultWord.CRASH
        detail = _describe_exit(c, code, reason)
        ledger.report(Symptom.EXITED, name, died_at, value=code, other=detail, fault=fault)
        # Events that identify a restart or a replacement arrive only after the start, so wait for them.
        if back_at is not None and cluster.t - back_at >= MAX_EVENT_DELAY_S and not is_log_awaited:
            ledger.clear(Symptom.EXITED, name, back_at)

    def _is_end_harmless(self, c: Instance, cluster: Cluster) -> bool:
        """Return whether a stopped instance is harmless: a stopped workload, or a leftover that PD does not list."""
        if c.role is Role.LOAD:
            return c.service not in self._ran or c.exit_code in _EXIT_CODES_OF_ENDED_LOAD
        is_unheard = cluster.t < PD_FIRST_ANSWER_S and not any(s.pd is not None for s in cluster.stores.values())
        is_old = c.role is Role.STORE and c.service not in self._ran and not c.died
        return is_old and (is_unheard or is_leftover(cluster, c.service))


def _is_down(c: Instance) -> bool:
    if c.state == "restarting":  # in a crash loop, a restarting instance is still down
        return c.died > 0 or bool(c.reason)
    return c.state in _DOWN_STATES


def _describe_exit(c: Instance, code: float | None, reason: str) -> str:
    if code is not None:
        detail = f"{_EXITED_TEXT} with code {code:.0f}"
        if code in CRASH_SIGNALS:
            detail += f" ({CRASH_SIGNALS[code]})"
        return detail
    if reason:
        return reason
    return _REMOVED_TEXT if c.state == "removed" else _EXITED_TEXT


def _read_exit_status(c: Instance, known_finding: Finding | None) -> tuple[float | None, str]:
    """Return the exit code, or None and a reason if there is no code. The first known status is kept."""
    if known_finding and known_finding.value is not None:
        return known_finding.value, ""
    reason = c.reason
    if known_finding and known_finding.other not in _PLAIN_ENDS:
        reason = known_finding.other
    if reason:
        return None, reason
    if c.exit_code == _EXIT_CODE_OF_FAILED_START:
        return None, f"failed to start (code {_EXIT_CODE_OF_FAILED_START})"
    return c.exit_code, reason


def _may_be_interrupted_pd(
    c: Instance, events: list[EngineEvent], code: float | None, died_at: float, t: float
) -> bool:
    """Return whether to wait for the log that distinguishes a PD shutdown from a crash.

    Repeated exits indicate a crash loop, so the log is not needed.
    """
    if c.role is not Role.PD or code != _EXIT_CODE_OF_INTERRUPTED_PD:
        return False
    if t - died_at >= MOMENT_S:
        return False
    return not any(e.action == "die" and 0 < died_at - e.t < MAX_STOPPING_S for e in events)


def _find_latest(events: list[EngineEvent], *actions: str) -> float:
    return max((e.t for e in events if e.action in actions), default=-math.inf)


def _find_stop_request(events: list[EngineEvent]) -> float:
    graceful_events = [e for e in events if e.signal_name in _STOP_SIGNALS or e.action != "kill"]
    return _find_latest(graceful_events, "kill", "shutdown")


def _name_exit(
    c: Instance, events: list[EngineEvent], code: float | None, died_at: float, back_at: float | None, ledger: Ledger
) -> FaultWord:
    """Classify an exit by its exit code and the surrounding platform events."""
    started_at = _find_latest([e for e in events if e.t < died_at], "start")
    run = [e for e in events if e.t > max(started_at, died_at - MAX_STOPPING_S)]
    # On Kubernetes, a kill also lets the server log a shutdown, so use the log only to explain a failure code.
    has_logged_shutdown = is_failure_code(code) and c.shut_down_at is not None and c.shut_down_at >= died_at
    was_asked = _find_stop_request(run) > -math.inf or has_logged_shutdown
    was_signalled = any(e.action == "kill" for e in run)
    is_at_limit = code == EXIT_CODE_OF_KILL and not was_signalled and ledger.find(Symptom.MEMORY_LIMITED, c.service)
    if c.oom or is_at_limit or any(e.action == "oom" and abs(e.t - died_at) < MOMENT_S for e in run):
        return FaultWord.MEMORY
    if code in CRASH_SIGNALS:
        return FaultWord.CRASH
    was_recreated = c.recreated_at is not None and c.recreated_at >= died_at
    if was_recreated and (was_asked or not was_signalled):
        return FaultWord.PLANNED
    if _find_latest(run, "restart") >= died_at:
        return FaultWord.RESTART
    if not was_asked and code not in EXIT_CODES_OF_STOP:
        return FaultWord.CRASH if is_failure_code(code) else FaultWord.KILL
    is_back_soon = back_at is not None and back_at - died_at <= RESTART_S
    return FaultWord.RESTART if is_back_soon and not was_signalled else FaultWord.STOP


class CrashDetector(Detector):
    """Reports crashes from crash logs. A supervisor may already have restarted the server when its log is read."""

    raises = (Symptom.CRASHED,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._open_crashes: dict[str, Crash] = {}  # crashes with no restart yet, by component

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report each new crash, and clear it with the next start of its server."""
        for crash in cluster.crashes:
            if self._samples.take(crash.component, crash.t):
                self._clear_returned(cluster, ledger)
                self._report_crash(crash, cluster, ledger)
        self._clear_returned(cluster, ledger)

    def _report_crash(self, crash: Crash, cluster: Cluster, ledger: Ledger) -> None:
        if is_leftover(cluster, crash.component) or is_stranger(cluster, crash.component):
            return
        self._open_crashes[crash.component] = crash
        ledger.report(Symptom.CRASHED, crash.component, crash.t, other=crash.log.summary, fault=FaultWord.CRASH)

    def _clear_returned(self, cluster: Cluster, ledger: Ledger) -> None:
        for name, crash in list(self._open_crashes.items()):
            back_at = _find_return(crash, cluster)
            if back_at is None and (is_leftover(cluster, name) or is_stranger(cluster, name)):
                back_at = WITHDRAWN
            if back_at is not None:
                ledger.clear(Symptom.CRASHED, name, back_at)
                del self._open_crashes[name]


def _find_return(crash: Crash, cluster: Cluster) -> float | None:
    """Return when a server restarted after its crash, or None if it has not."""
    for event in cluster.events:
        if event.service == crash.component and event.action == "start" and event.t >= crash.t:
            return event.t
    instance = cluster.instances.get(crash.component)
    if instance is None:  # The server was removed.
        return cluster.t
    return instance.since if instance.state in ("running", "paused") else None


THROTTLING_WINDOW = 4  # in samples, because throttling is bursty
MIN_THROTTLED_SAMPLES = 2
MIN_THROTTLED_SHARE = 0.3  # fraction of the time that the process was runnable
MIN_THROTTLED_PERCENT = 2.0  # of wall time; ignores idle processes, where throttling is harmless
DEFAULT_CPU_PERIOD_US = 100_000
MAX_UPDATE_AGE_S = 10.0  # instances are listed and sampled at least this often


class LimitDetector(Detector):
    """Detects lowered CPU and memory limits, and CPU throttling."""

    raises = (Symptom.CPU_LIMITED, Symptom.MEMORY_LIMITED, Symptom.THROTTLED)

    def __init__(self) -> None:
        self._samples = Samples()
        self._baseline: dict[tuple[str, str, Symptom], float] = {}  # by component, instance ID and symptom
        self._evaluated_limits: dict[str, Mapping[str, int]] = {}
        self._stats: dict[str, deque[InstanceStats]] = defaultdict(lambda: deque(maxlen=THROTTLING_WINDOW))

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate changed limits and new usage samples."""
        for name, c in cluster.instances.items():
            if c.role not in _WATCHED_ROLES:
                continue
            if c.limits and c.limits is not self._evaluated_limits.get(name):
                self._evaluated_limits[name] = c.limits
                self._evaluate_limits(c, cluster, ledger)
            if c.stats is None:
                ledger.clear(Symptom.THROTTLED, name, cluster.t)
            elif c.stats.throttled_pct is not None and self._samples.take(name, c.stats.at):
                self._stats[name].append(c.stats)
                self._evaluate_throttling(name, cluster, ledger)

    def _evaluate_limits(self, c: Instance, cluster: Cluster, ledger: Ledger) -> None:
        """Report a lowered limit. A limit that causes no throttling eventually becomes the new baseline."""
        limits = c.limits
        t = _find_update(c.service, cluster, cluster.t)
        quota = limits.get("CpuQuota", 0) / (limits.get("CpuPeriod") or DEFAULT_CPU_PERIOD_US)
        cores = limits.get("NanoCpus", 0) / 1e9 or quota
        mebibytes = limits.get("Memory", 0) / 2**20
        for symptom, fault, limit in (
            (Symptom.CPU_LIMITED, FaultWord.CPU, cores if cores > 0 else math.inf),
            (Symptom.MEMORY_LIMITED, FaultWord.MEMORY, mebibytes if mebibytes > 0 else math.inf),
        ):
            key = (c.service, c.id, symptom)
            known_finding = ledger.find(symptom, c.service)
            is_borne = (
                known_finding
                and cluster.t - known_finding.onset > NEW_NORMAL_S
                and not ledger.find(Symptom.THROTTLED, c.service)
            )
            is_raised = known_finding is not None and limit > (known_finding.value or limit)
            if limit < self._baseline.get(key, limit) and not is_borne and not is_raised:
                detail = f"{format_figure(limit)} {'core' if limit == 1 else 'cores'}"
                ledger.report(symptom, c.service, t, value=limit, other=detail, fault=fault)
            else:
                self._baseline[key] = limit
                ledger.clear(symptom, c.service, t)

    def _evaluate_throttling(self, name: str, cluster: Cluster, ledger: Ledger) -> None:
        samples = self._stats[name]
        throttled_samples = [s for s in samples if s.throttled_pct]
        throttled_pct_sum = sum(s.throttled_pct or 0.0 for s in throttled_samples)
        ran = sum(s.cpu_pct or 0.0 for s in throttled_samples)
        if not any(s.throttled_pct for s in list(samples)[-MIN_THROTTLED_SAMPLES:]):
            last_at = throttled_samples[-1].at if throttled_samples else cluster.t
            ledger.clear(Symptom.THROTTLED, name, _find_update(name, cluster, last_at))
            return
        if len(throttled_samples) < MIN_THROTTLED_SAMPLES:
            return
        runnable_pct_sum = throttled_pct_sum + ran
        threshold = max(MIN_THROTTLED_SHARE * runnable_pct_sum, MIN_THROTTLED_PERCENT * len(throttled_samples))
        if throttled_pct_sum >= threshold:
            onset = _find_update(name, cluster, throttled_samples[0].at)
            ledger.report(Symptom.THROTTLED, name, onset, value=100 * throttled_pct_sum / runnable_pct_sum)


def _find_update(name: str, cluster: Cluster, t: float) -> float:
    """Return the time of a limit update shortly before `t`, or `t` if there was none."""
    for event in reversed(cluster.events):
        if event.service == name and event.action == "update" and 0 <= t - event.t < MAX_UPDATE_AGE_S:
            return event.t
    return t
