"""Detects instance problems reported by the platform: exits, pauses, lost networks, lowered limits and throttling."""

import math
from collections import defaultdict, deque
from collections.abc import Mapping

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.crash import CRASH_SIGNALS, Crash, EndReason
from console.model.health.component_health import MAX_EVENT_DELAY_S
from console.model.health.membership import is_in_other_cluster, is_leftover
from console.model.incidents.incident import Finding
from console.model.observation import PLATFORM, Reach
from console.model.servers.state import EngineEvent, Instance, InstanceStats
from console.model.vocabulary import FaultType, Symptom
from console.monitor.detect.baseline import NEW_NORMAL_S
from console.monitor.detect.ledger import Detector, Ledger, Samples
from console.monitor.detect.symptoms import (
    EXIT_CODE_OF_KILL,
    EXIT_CODES_OF_STOP,
    MOMENT_S,
    format_figure,
    is_failure_code,
)

RESTART_S = 6.0  # without command events, a graceful exit followed by a start this soon is a restart
MAX_STOPPING_S = 65.0  # from SIGTERM to exit; a store first transfers its leaders, for up to 25s
PD_FIRST_RESPONSE_S = 5.0  # session time by which a responsive PD has listed its stores
MAX_POLL_DELAY_S = 8.0  # a probe deadline, a polling interval and an SSH deadline
_DOWN_STATES = ("exited", "dead", "removed", "created")
_PLAIN_ENDS = (EndReason.EXITED, EndReason.REMOVED)  # A code or reason may still arrive.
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
        self._seen_running: set[str] = set()
        self._exit_counts: dict[str, int] = {}  # exit counts from engine events
        self._healthy_instances: dict[str, Instance] = {}  # last known state without findings
        self._last_event: EngineEvent | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the monitored instances, skipping healthy ones that have not changed."""
        if cluster.events and cluster.events[-1] is not self._last_event:
            self._last_event = cluster.events[-1]
            self._healthy_instances = {}
        for name, instance in cluster.instances.items():
            if instance.role is Role.PD and is_in_other_cluster(cluster, name):
                for symptom in self.raises:
                    ledger.withdraw(symptom, name)
            elif instance.role in _WATCHED_ROLES and self._healthy_instances.get(name) is not instance:
                self._evaluate_instance(instance, cluster, ledger)
                if instance.state == "running" and not any(ledger.find(symptom, name) for symptom in self.raises):
                    self._healthy_instances[name] = instance

    def _evaluate_instance(self, instance: Instance, cluster: Cluster, ledger: Ledger) -> None:
        name = instance.service
        events = [event for event in cluster.events if event.service == instance.service]
        is_down = _is_down(instance)
        if not is_down:
            self._seen_running.add(name)
        self._evaluate_stop_request(instance, events, is_down, cluster.t, ledger)
        has_failed = is_down and not self._is_exit_harmless(instance, cluster)
        self._evaluate_exit(instance, events, has_failed, cluster, ledger)

        pause = FaultType.CLIENT_PAUSED if instance.role is Role.LOAD else FaultType.PAUSE
        is_restarting = instance.state == "restarting" and not instance.reason
        is_partitioned = instance.networks == () and instance.state in ("running", "paused")
        network_event_at = _find_latest(events, "connect", "disconnect")
        network_changed_at = network_event_at if cluster.t - network_event_at < MOMENT_S else cluster.t
        for symptom, fault, is_present, t in (
            (Symptom.PAUSED, pause, instance.state == "paused", _date_pause_change(instance, cluster)),
            (Symptom.RESTARTING, FaultType.CRASH_LOOP, is_restarting, instance.since),
            (Symptom.OOM, FaultType.MEMORY, instance.oom and is_down, instance.since),
            (Symptom.NO_NETWORK, FaultType.PARTITION, is_partitioned, network_changed_at),
        ):
            if is_present:
                ledger.report(symptom, name, t, fault=fault)
            else:
                ledger.clear(symptom, name, t)

    @staticmethod
    def _evaluate_stop_request(
        instance: Instance, events: list[EngineEvent], is_down: bool, t: float, ledger: Ledger
    ) -> None:
        requested_at = _find_stop_request(events)
        has_exited = instance.died_at is not None and instance.died_at >= requested_at
        is_stopping = not is_down and not has_exited and t - requested_at < MAX_STOPPING_S
        if is_stopping and instance.role is not Role.LOAD:
            ledger.report(Symptom.STOPPING, instance.service, requested_at, fault=FaultType.STOP)
        else:
            ledger.clear(Symptom.STOPPING, instance.service, t)

    def _evaluate_exit(
        self, instance: Instance, events: list[EngineEvent], has_failed: bool, cluster: Cluster, ledger: Ledger
    ) -> None:
        """Report an exit, revise its fault type as events and logs arrive, and clear it after the next start.

        Args:
            has_failed: Whether the instance is down now, other than by a harmless exit.
        """
        name = instance.service
        exit_count = instance.died
        # An instance seen for the first time is compared with its own count, so its past exits are not new.
        has_exited_again = exit_count > self._exit_counts.get(name, exit_count)
        self._exit_counts[name] = exit_count
        if has_exited_again:
            _clear_previous_exit(instance, ledger)
        open_exit = ledger.find(Symptom.EXITED, name)
        if open_exit is None and not has_failed:
            return

        if open_exit:
            died_at = open_exit.onset
        elif has_exited_again and instance.died_at is not None:
            died_at = instance.died_at
        else:
            died_at = instance.since
        code, reason = _read_exit_status(instance, open_exit)
        up_at = None if has_failed else max(instance.since, died_at)

        fault = _classify_exit(instance, events, code, died_at, up_at=up_at, ledger=ledger)
        is_log_awaited = fault is FaultType.CRASH and _may_be_interrupted_pd(instance, events, code, died_at, cluster.t)
        has_crash_log = _has_crash_log(name, cluster, since=died_at)
        fault = _revise_by_log(fault, reason, is_log_awaited=is_log_awaited, has_crash_log=has_crash_log)

        detail = _describe_exit(instance, code, reason)
        ledger.report(Symptom.EXITED, name, died_at, value=code, detail=detail, fault=fault)
        # Events that identify a restart or a replacement arrive only after the start, so wait for them.
        if up_at is not None and cluster.t - up_at >= MAX_EVENT_DELAY_S and not is_log_awaited:
            ledger.clear(Symptom.EXITED, name, up_at)

    def _is_exit_harmless(self, instance: Instance, cluster: Cluster) -> bool:
        """Return whether a stopped instance should not be reported as a failure.

        This applies to a load generator that ended normally or was never seen running, and to a store that was never
        seen running and that PD does not list.
        """
        if instance.role is Role.LOAD:
            return instance.service not in self._seen_running or instance.exit_code in _EXIT_CODES_OF_ENDED_LOAD
        is_old_store = instance.role is Role.STORE and instance.service not in self._seen_running and not instance.died
        if not is_old_store:
            return False
        is_awaiting_pd = cluster.t < PD_FIRST_RESPONSE_S and all(store.pd is None for store in cluster.stores.values())
        return is_awaiting_pd or is_leftover(cluster, instance.service)


def _date_pause_change(instance: Instance, cluster: Cluster) -> float:
    """Return when an instance was paused or resumed.

    A host that is polled over SSH reports a pause seconds after the probe timeout that prompted the poll.
    """
    probe = cluster.get_port_probe(instance.service)
    is_polled = f"{PLATFORM}@{instance.host}" in cluster.sources
    if not is_polled or instance.state != "paused" or probe.reach is not Reach.SILENT:
        return instance.since
    return probe.since if 0 < instance.since - probe.since <= MAX_POLL_DELAY_S else instance.since


def _clear_previous_exit(instance: Instance, ledger: Ledger) -> None:
    """End the finding of an earlier exit if the instance has run since."""
    previous_exit = ledger.find(Symptom.EXITED, instance.service)
    if previous_exit is not None and instance.started_at is not None and instance.started_at > previous_exit.onset:
        ledger.clear(Symptom.EXITED, instance.service, instance.started_at)


def _revise_by_log(fault: FaultType, reason: str, *, is_log_awaited: bool, has_crash_log: bool) -> FaultType:
    """Revise the result of `_classify_exit` with what the server's log shows."""
    if has_crash_log and fault is not FaultType.MEMORY:
        return FaultType.CRASH
    if is_log_awaited:
        return FaultType.STOP  # assume a shutdown until the log arrives
    if fault is FaultType.KILL and reason == EndReason.SHUT_DOWN:
        return FaultType.STOP  # the process exited before the session, so there is no event for it
    return fault


def _has_crash_log(name: str, cluster: Cluster, since: float) -> bool:
    return any(crash.component == name and crash.t >= since for crash in cluster.crashes)


def _is_down(instance: Instance) -> bool:
    if instance.state == "restarting":  # in a crash loop, a restarting instance is still down
        return instance.died > 0 or bool(instance.reason)
    return instance.state in _DOWN_STATES


def _describe_exit(instance: Instance, code: float | None, reason: str) -> str:
    if code is not None:
        detail = f"{EndReason.EXITED} with code {code:.0f}"
        if code in CRASH_SIGNALS:
            detail += f" ({CRASH_SIGNALS[code]})"
        return detail
    if reason:
        return reason
    return EndReason.REMOVED if instance.state == "removed" else EndReason.EXITED


def _read_exit_status(instance: Instance, open_exit: Finding | None) -> tuple[float | None, str]:
    """Return the exit code, or None and a reason if there is no code.

    A restart resets the status that the platform reports, so the status saved in the active exit finding, `open_exit`,
    takes precedence. That finding holds the exit code in `value`. If there was no code, its `other` field holds the
    reason or one of `_PLAIN_ENDS`.
    """
    if open_exit and open_exit.value is not None:
        return open_exit.value, ""
    reason = instance.reason
    if open_exit and open_exit.other not in _PLAIN_ENDS:
        reason = open_exit.other
    if reason:
        return None, reason
    if instance.exit_code == _EXIT_CODE_OF_FAILED_START:
        return None, f"failed to start (code {_EXIT_CODE_OF_FAILED_START})"
    return instance.exit_code, reason


def _may_be_interrupted_pd(
    instance: Instance, events: list[EngineEvent], code: float | None, died_at: float, t: float
) -> bool:
    """Return whether to wait for a PD member's log before classifying its exit.

    The exit code alone does not distinguish a shutdown from a crash. There is no need to wait after repeated exits,
    because they indicate a crash loop.
    """
    if instance.role is not Role.PD or code != _EXIT_CODE_OF_INTERRUPTED_PD:
        return False
    if t - died_at >= MOMENT_S:
        return False
    return not any(event.action == "die" and 0 < died_at - event.t < MAX_STOPPING_S for event in events)


def _find_latest(events: list[EngineEvent], *actions: str) -> float:
    """Return the time of the latest event with one of these actions, or -inf if there is none."""
    return max((event.t for event in events if event.action in actions), default=-math.inf)


def _find_stop_request(events: list[EngineEvent]) -> float:
    """Return the time of the latest request for a graceful stop, or -inf if there is none."""
    graceful_events = [event for event in events if event.signal_name in _STOP_SIGNALS or event.action != "kill"]
    return _find_latest(graceful_events, "kill", "shutdown")


def _classify_exit(
    instance: Instance,
    events: list[EngineEvent],
    code: float | None,
    died_at: float,
    up_at: float | None,
    ledger: Ledger,
) -> FaultType:
    """Classify an exit by its exit code and the surrounding platform events."""
    started_at = _find_latest([event for event in events if event.t < died_at], "start")
    since = max(started_at, died_at - MAX_STOPPING_S)
    recent_events = [event for event in events if event.t > since]

    # On Kubernetes, a kill also lets the server log a shutdown, so the log explains only a failure code, or a
    # status that the platform has lost.
    has_logged_shutdown = instance.shut_down_at is not None and instance.shut_down_at >= died_at
    is_explained_by_log = has_logged_shutdown and (is_failure_code(code) or instance.reason == EndReason.EXITED)
    was_stop_requested = _find_stop_request(recent_events) > -math.inf or is_explained_by_log
    was_signaled = any(event.action == "kill" for event in recent_events)

    if instance.oom or any(event.action == "oom" and abs(event.t - died_at) < MOMENT_S for event in recent_events):
        return FaultType.MEMORY
    if code == EXIT_CODE_OF_KILL and not was_signaled and ledger.find(Symptom.MEMORY_LIMITED, instance.service):
        return FaultType.MEMORY
    if code in CRASH_SIGNALS:
        return FaultType.CRASH

    was_recreated = instance.recreated_at is not None and instance.recreated_at >= died_at
    was_killed = was_signaled and not was_stop_requested
    if was_recreated and not was_killed:
        return FaultType.PLANNED
    if _find_latest(recent_events, "restart") >= died_at:
        return FaultType.RESTART
    if not was_stop_requested and code not in EXIT_CODES_OF_STOP:
        return FaultType.CRASH if is_failure_code(code) else FaultType.KILL

    is_back_soon = up_at is not None and up_at - died_at <= RESTART_S
    return FaultType.RESTART if is_back_soon and not was_signaled else FaultType.STOP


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
                self._clear_restarted(cluster, ledger)
                self._report_crash(crash, cluster, ledger)
        self._clear_restarted(cluster, ledger)

    def _report_crash(self, crash: Crash, cluster: Cluster, ledger: Ledger) -> None:
        if _is_outside_cluster(crash.component, cluster):
            return
        self._open_crashes[crash.component] = crash
        ledger.report(Symptom.CRASHED, crash.component, crash.t, detail=crash.log.summary, fault=FaultType.CRASH)

    def _clear_restarted(self, cluster: Cluster, ledger: Ledger) -> None:
        for name, crash in list(self._open_crashes.items()):
            up_at = _find_restart(crash, cluster)
            if up_at is not None:
                ledger.clear(Symptom.CRASHED, name, up_at)
                del self._open_crashes[name]
            elif _is_outside_cluster(name, cluster):
                ledger.withdraw(Symptom.CRASHED, name)
                del self._open_crashes[name]


def _is_outside_cluster(name: str, cluster: Cluster) -> bool:
    return is_leftover(cluster, name) or is_in_other_cluster(cluster, name)


def _find_restart(crash: Crash, cluster: Cluster) -> float | None:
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
        for name, instance in cluster.instances.items():
            if instance.role not in _WATCHED_ROLES:
                continue
            if instance.limits and instance.limits is not self._evaluated_limits.get(name):
                self._evaluated_limits[name] = instance.limits
                self._evaluate_limits(instance, cluster, ledger)
            if instance.stats is None:
                ledger.clear(Symptom.THROTTLED, name, cluster.t)
            elif instance.stats.throttled_pct is not None and self._samples.take(name, instance.stats.at):
                self._stats[name].append(instance.stats)
                self._evaluate_throttling(name, cluster, ledger)

    def _evaluate_limits(self, instance: Instance, cluster: Cluster, ledger: Ledger) -> None:
        """Report a lowered limit. A limit that causes no throttling eventually becomes the new baseline."""
        limits = instance.limits
        t = _find_update(instance.service, cluster, cluster.t)
        quota = limits.get("CpuQuota", 0) / (limits.get("CpuPeriod") or DEFAULT_CPU_PERIOD_US)
        cores = limits.get("NanoCpus", 0) / 1e9 or quota
        mebibytes = limits.get("Memory", 0) / 2**20
        cpu_limit = cores if cores > 0 else math.inf  # 0 means unlimited
        memory_limit = mebibytes if mebibytes > 0 else math.inf

        for symptom, fault, limit in (
            (Symptom.CPU_LIMITED, FaultType.CPU, cpu_limit),
            (Symptom.MEMORY_LIMITED, FaultType.MEMORY, memory_limit),
        ):
            key = (instance.service, instance.id, symptom)
            known_finding = ledger.find(symptom, instance.service)
            # The first limit seen is compared with itself, so it is never lowered and becomes the baseline below.
            is_lowered = limit < self._baseline.get(key, limit)
            is_old = known_finding is not None and cluster.t - known_finding.onset > NEW_NORMAL_S
            is_new_normal = is_old and not ledger.find(Symptom.THROTTLED, instance.service)
            was_raised = known_finding is not None and limit > (known_finding.value or limit)
            if is_lowered and not is_new_normal and not was_raised:
                unit = "core" if limit == 1 else "cores"
                detail = f"{format_figure(limit)} {unit}"
                ledger.report(symptom, instance.service, t, value=limit, detail=detail, fault=fault)
            else:
                self._baseline[key] = limit
                ledger.clear(symptom, instance.service, t)

    def _evaluate_throttling(self, name: str, cluster: Cluster, ledger: Ledger) -> None:
        samples = self._stats[name]
        throttled_samples = [sample for sample in samples if sample.throttled_pct]
        latest_samples = list(samples)[-MIN_THROTTLED_SAMPLES:]
        if not any(sample.throttled_pct for sample in latest_samples):
            last_at = throttled_samples[-1].at if throttled_samples else cluster.t
            ledger.clear(Symptom.THROTTLED, name, _find_update(name, cluster, last_at))
            return
        if len(throttled_samples) < MIN_THROTTLED_SAMPLES:
            return

        throttled_pct_sum = sum(sample.throttled_pct or 0.0 for sample in throttled_samples)
        running_pct_sum = sum(sample.cpu_pct or 0.0 for sample in throttled_samples)
        runnable_pct_sum = throttled_pct_sum + running_pct_sum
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
