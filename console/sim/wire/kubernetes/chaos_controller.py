"""Simulates the Chaos Mesh controller: validates chaos objects, applies them to pods and tracks their phases."""

import json
import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import format_rfc3339
from console.sim.physics.programs.chx import run_chx

from .pod_objects import NAMESPACE
from .state import KubeState

KIND_BY_RESOURCE = {
    "podchaos": "PodChaos", "networkchaos": "NetworkChaos", "stresschaos": "StressChaos", "iochaos": "IOChaos",
    "dnschaos": "DNSChaos", "timechaos": "TimeChaos",
}  # fmt: skip
PAUSE_ANNOTATION = "experiment.chaos-mesh.org/pause"
FORCE_ANNOTATION = "chaos-mesh.chaos-mesh.org/cleanFinalizer"
# Chaos resource -> the per-pod resource that holds its desired state, and the name of the list in that spec.
POD_STATE_RESOURCES = {"networkchaos": ("podnetworkchaos", "tcs"), "iochaos": ("podiochaos", "actions")}
RECORDS_FINALIZER = "chaos-mesh/records"
REACTION_S = 0.3  # controller reconcile delay
FIRST_WRITE_S = 0.9
RECOVERY_RETRY_S = 5.0
MAX_KEPT_EVENTS = 100
KBIT_PER_BYTE = 0.008
WRITE_BLOCK_BYTES = 4096  # an I/O delay is simulated as a throttle of one block per delay
HOLD_S = "86400"  # a `chx hold` time long enough to last until the controller recovers the fault
Recover = Callable[[], object]


class ChaosRefusalError(Exception):
    """Chaos Mesh rejected an object or failed to apply it."""


class ChaosController:
    """Injects faults for new chaos objects, and recovers them when they are paused, deleted or expired."""

    def __init__(self, state: KubeState) -> None:
        self._state = state
        self._world = state.world
        self.recoveries: dict[tuple[str, str], list[Recover]] = {}  # by (resource, name), one per pod
        self._queued_work: list[Callable[[], object]] = []
        self._half_injected: set[tuple[str, str]] = set()  # objects whose desired state failed to apply

        # Failures of Chaos Mesh itself, which tests can turn on.
        self.apply_error = ""  # network and disk faults fail to apply with this message, as without netem
        self.recovery_error = ""  # recovery fails with this message
        self.is_daemon_down = False  # a half-injected object cannot recover even after its desired state is cleared
        self.is_webhook_down = False  # new objects are rejected

    def check(self, chaos_object: dict[str, Any]) -> None:
        """Validate a new object like the admission webhooks. Raises `ChaosRefusalError` if it is invalid."""
        spec = chaos_object.get("spec") or {}
        action = spec.get("action")
        if spec.get("mode") not in ("one", "all", "fixed", "fixed-percent", "random-max-percent"):
            raise ChaosRefusalError('spec.mode: Unsupported value: supported values: "one", "all", "fixed"')
        if action == "container-kill" and not spec.get("containerNames"):
            raise ChaosRefusalError("the name of container is required on container-kill action")
        if action == "netem" and spec.get("direction", "to") != "to" and not spec.get("target"):
            raise ChaosRefusalError("`from` and `both` direction cannot be used when targets is empty in netem action")
        if chaos_object.get("kind") == "StressChaos" and not spec.get("stressors"):
            raise ChaosRefusalError("missing stressors")
        if chaos_object.get("kind") == "TimeChaos" and not re.search(r"\d", str(spec.get("timeOffset", ""))):
            raise ChaosRefusalError(
                'spec.timeOffset: Invalid value: parse timeOffset field error: time: invalid duration ""'
            )

    def handle_created(self, resource: str, name: str) -> None:
        """Schedule the injection of a new object, and its recovery if it has a duration."""
        self._set_status(resource, name, desired_phase="Run", pod_phase="Not Injected")
        self._schedule_reaction(partial(self._inject, resource, name))
        duration = self._state.objects[resource][name]["spec"].get("duration")
        if duration:
            self._recover_later(parse_duration(duration), resource, name)

    def handle_changed(self, resource: str, name: str) -> None:
        """Handle the pause and force-cleanup annotations on an updated object."""
        annotations = self._state.objects[resource][name]["metadata"].get("annotations") or {}
        if annotations.get(FORCE_ANNOTATION) == "forced":
            self._half_injected.discard((resource, name))
        if annotations.get(PAUSE_ANNOTATION) == "true":
            self._schedule_reaction(partial(self.recover, resource, name))

    def _schedule_reaction(self, work: Callable[[], object]) -> None:
        """Queue work for the next reconcile. Work is batched because each change to a large world is slow."""
        if not self._queued_work:
            self._world.kernel.call_later(REACTION_S, self._run_queued_work)
        self._queued_work.append(work)

    def _run_queued_work(self) -> None:
        with self._world.kernel.change():
            while self._queued_work:
                self._queued_work.pop(0)()

    def _recover_later(self, delay_s: float, resource: str, name: str) -> None:
        def recover() -> None:
            self.recover(resource, name)

        self._world.kernel.call_later(delay_s, recover)

    def handle_deleted(self, resource: str, name: str) -> None:
        """Recover an object that is marked for deletion, and remove it once recovery succeeds."""

        def finish() -> None:
            if name not in self._state.objects.get(resource, {}):
                return
            if self.recover(resource, name):
                self._state.drop(resource, name)
            else:
                self._world.kernel.call_later(RECOVERY_RETRY_S, finish)

        self._world.kernel.call_later(REACTION_S, finish)

    def _inject(self, resource: str, name: str) -> None:
        chaos_object = self._state.objects.get(resource, {}).get(name)
        if chaos_object is None or "deletionTimestamp" in chaos_object["metadata"]:
            return
        targets = self._select_pods(chaos_object["spec"])
        if self.apply_error and resource in POD_STATE_RESOURCES:
            for target in targets:
                self._add_desired_state(resource, name, target.service)
            self._half_injected.add((resource, name))
            self._set_status(
                resource,
                name,
                desired_phase="Run",
                pod_phase="Not Injected/Wait",
                operation="Apply",
                message=self.apply_error,
            )
            return
        try:
            recoveries = [self._apply(resource, name, chaos_object["spec"], target) for target in targets]
        except ChaosRefusalError as error:
            self._set_status(
                resource, name, desired_phase="Run", pod_phase="Not Injected", operation="Apply", message=str(error)
            )
            return
        self.recoveries[resource, name] = recoveries
        pod_phase = "Injected" if targets else "Not Injected"
        self._set_status(resource, name, desired_phase="Run", pod_phase=pod_phase, operation="Apply")

    def _add_desired_state(self, resource: str, name: str, pod: str) -> None:
        """Record that the fault should be active, in the additional object that Chaos Mesh keeps for each pod."""
        pod_resource, list_name = POD_STATE_RESOURCES[resource]
        pod_object = self._state.objects.get(pod_resource, {}).get(pod)
        if not pod_object:
            pod_object = {"metadata": {"name": pod}, "spec": {}}
        desired_states = [*pod_object["spec"].get(list_name, ()), {"source": f"{NAMESPACE}/{name}"}]
        spec = {**pod_object["spec"], list_name: desired_states}
        self._state.put(pod_resource, {**pod_object, "spec": spec})

    def recover(self, resource: str, name: str) -> bool:
        """Revert the fault, and return whether that succeeded."""
        if name not in self._state.objects.get(resource, {}):
            return True
        if self._is_injection_stuck(resource, name):
            self._set_status(
                resource,
                name,
                desired_phase="Stop",
                pod_phase="Not Injected/Wait",
                operation="Apply",
                message=self.apply_error,
            )
            return False  # Chaos Mesh must finish an injection before it can recover it
        if self.recovery_error:
            self._set_status(
                resource,
                name,
                desired_phase="Stop",
                pod_phase="Injected/Wait",
                operation="Recover",
                message=self.recovery_error,
            )
            return False
        for undo in self.recoveries.pop((resource, name), []):
            undo()
        self._set_status(resource, name, desired_phase="Stop", pod_phase="Not Injected", operation="Recover")
        return True

    def _is_injection_stuck(self, resource: str, name: str) -> bool:
        if (resource, name) not in self._half_injected:
            return False
        return self.is_daemon_down or self._has_desired_state(resource, name)

    def _has_desired_state(self, resource: str, name: str) -> bool:
        pod_resource, list_name = POD_STATE_RESOURCES[resource]
        for pod_object in self._state.objects[pod_resource].values():
            for desired_state in pod_object["spec"].get(list_name, ()):
                if desired_state["source"] == f"{NAMESPACE}/{name}":
                    return True
        return False

    def _select_pods(self, spec: dict[str, Any]) -> list[SimContainer]:
        """Return the pods selected by name or label. If the mode limits the count, the first pods are used."""
        selector = spec.get("selector") or {}
        pods = self._state.objects["pods"]
        labels = (selector.get("labelSelectors") or {}).items()  # set-like, so `<=` below is a subset test
        if selector.get("pods"):
            names = selector["pods"].get(NAMESPACE, ())
        else:
            names = [name for name, pod in pods.items() if labels <= pod["metadata"]["labels"].items()]
        containers = [container for container in map(self._state.find_container, names) if container is not None]
        return containers[: _count_selected(spec, len(containers))]

    def _set_status(
        self, resource: str, name: str, desired_phase: str, pod_phase: str, operation: str = "", message: str = ""
    ) -> None:
        """Rewrite the object's status.

        Args:
            desired_phase: `Run` or `Stop`.
            pod_phase: The actual phase of each selected pod.
            operation: If set, an event is added for this operation. It counts as failed if there is a `message`.
        """
        chaos_object = self._state.objects[resource][name]
        experiment = (chaos_object.get("status") or {}).get("experiment") or {}
        events = []
        for old_record in experiment.get("containerRecords", ()):
            events += old_record["events"]
        events = events[:MAX_KEPT_EVENTS]
        if operation:
            stamp = format_rfc3339(self._world.kernel.get_wall_time())
            kind = "Failed" if message else "Succeeded"
            events.append({"type": kind, "operation": operation, "message": message, "timestamp": stamp})

        pods = [container.service for container in self._select_pods(chaos_object["spec"])]
        records = [
            {
                "id": f"{NAMESPACE}/{pod}",
                "selectorKey": ".",
                "phase": pod_phase,
                "events": events,
                "injectedCount": int(pod_phase.startswith("Injected")),
                "recoveredCount": int(desired_phase == "Stop"),
            }
            for pod in pods
        ]
        flags = {
            "Selected": bool(pods),
            "AllInjected": pod_phase == "Injected",
            "AllRecovered": pod_phase == "Not Injected",
            "Paused": desired_phase == "Stop",
        }
        conditions = [{"type": condition, "status": str(is_true)} for condition, is_true in flags.items()]
        status = {"conditions": conditions, "experiment": {"desiredPhase": desired_phase, "containerRecords": records}}
        self._state.put(resource, {**chaos_object, "status": status})

    # -- fault types --------------------------------------------------------------------------------------------------

    def _apply(self, resource: str, name: str, spec: dict[str, Any], target: SimContainer) -> Recover:
        if resource == "podchaos":
            return self._apply_pod_action(spec, target)
        if resource == "timechaos":
            target.set_clock(self._world.kernel, parse_duration(spec["timeOffset"]))
            return partial(target.set_clock, self._world.kernel, 0.0)
        if resource == "iochaos" and spec["action"] == "fault":
            return self._fail_writes(target)
        fault_id = name.removeprefix("cc-")[:12]
        fault_args = self._build_chx_args(resource, spec, target)
        result = run_chx(self._world, target, ["chx", "hold", fault_id, HOLD_S, *fault_args])
        if result.code or result.on_finish is None:
            raise ChaosRefusalError(result.err.strip() or "the daemon refused")
        return result.on_finish  # what `chx hold` runs when its time is up, which reverts the fault

    def _fail_writes(self, target: SimContainer) -> Recover:
        """Simulate failing disk writes by crashing the process after `FIRST_WRITE_S`.

        The fault does not affect the restarted container. Returns a function that cancels the crash.
        """
        crash = self._world.kernel.call_later(FIRST_WRITE_S, lambda: self._world.crash(target, 1))
        return crash.cancel

    def _apply_pod_action(self, spec: dict[str, Any], target: SimContainer) -> Recover:
        """Apply a container kill, pod kill or pod failure, and return the function that reverts it.

        A kill leaves nothing to revert. A pod failure keeps the pod down until the function is called.
        """
        if spec["action"] == "container-kill":
            if not target.alive:
                raise ChaosRefusalError("no running task found")
            self._world.calls.kill(target)
            return lambda: None
        if spec["action"] == "pod-kill":
            self._state.replace_pod(target, float(spec.get("gracePeriod") or 0))
            return lambda: None
        return self._apply_pod_failure(target)

    def _apply_pod_failure(self, target: SimContainer) -> Recover:
        self._state.failed.add(target.id)
        self._world.calls.kill(target)

        def restart() -> None:
            self._state.failed.discard(target.id)
            self._world.calls.start(target)

        return restart

    def _build_chx_args(self, resource: str, spec: dict[str, Any], target: SimContainer) -> Sequence[str]:
        """Translate a chaos spec into the `FAULT ARGS` of `chx hold`.

        The faults used are `drop DIRECTION ADDRESSES`, `rate KBIT`, `netem OPTIONS`, `loss DIRECTION PERCENT`,
        `burn WORKERS`, `dns`, `hang SECONDS` and `write FILE ON OFF`.
        """
        action = spec.get("action")
        if action == "partition":
            return self._build_partition_args(spec, target)
        if action == "bandwidth":
            return ["rate", str(_parse_rate_kbit(spec["bandwidth"]["rate"]))]
        if action in ("netem", "delay", "loss", "duplicate", "corrupt"):
            return _build_netem_args(spec)
        if resource == "stresschaos":
            cpu_stressor = spec["stressors"].get("cpu") or {"workers": 1}
            return ["burn", str(cpu_stressor["workers"])]
        if resource == "dnschaos":
            return ["dns"]
        if resource == "iochaos" and spec.get("methods") == ["fsync"]:
            return ["hang", HOLD_S]
        if resource == "iochaos" and action == "latency":
            return self._build_throttle_args(spec, target)
        raise ChaosRefusalError(f"not simulated: {json.dumps(spec)[:80]}")

    def _build_partition_args(self, spec: dict[str, Any], target: SimContainer) -> Sequence[str]:
        direction = _read_direction(spec)
        if not spec.get("target"):  # this also blocks the API server's proxy
            return ["drop", direction, "all"]
        peers = self._select_pods(spec["target"])
        addresses = sorted({peer.address for peer in peers if peer.address and peer is not target})
        return ["drop", direction, ",".join(addresses)]

    def _build_throttle_args(self, spec: dict[str, Any], target: SimContainer) -> Sequence[str]:
        """Return the arguments that write a disk throttle to the cgroup file, and the value that reverts it."""
        result = run_chx(self._world, target, ["chx", "device", "/fill", f"/docker/{target.id}"])
        fields = result.out.strip().split("\t")
        rate = int(WRITE_BLOCK_BYTES / parse_duration(spec["delay"]))
        control_file, device_prefix, original_limit = fields[:3]
        return ["write", control_file, f"{device_prefix}{rate}", f"{device_prefix}{original_limit}"]


def _count_selected(spec: dict[str, Any], matching_count: int) -> int:
    """Return how many of the matching pods the spec's `mode` and `value` select."""
    mode = spec.get("mode", "all")
    text = str(spec.get("value"))
    value = int(text) if text.isdecimal() else 0
    if mode == "all":
        return matching_count
    if mode == "one":
        return 1
    if mode == "fixed":
        return value
    return matching_count * value // 100


def _parse_rate_kbit(rate: str) -> int:
    """Parse a bandwidth limit. `bps` means bytes per second, and any other unit is taken as kbit/s."""
    number = int(re.sub(r"\D", "", rate))
    if re.fullmatch(r"\d+bps", rate):
        return round(number * KBIT_PER_BYTE)
    return number


def _read_direction(spec: dict[str, Any]) -> str:
    return {"to": "out", "from": "in", "both": "both"}[spec.get("direction", "to")]


def _build_netem_args(spec: dict[str, Any]) -> Sequence[str]:
    if delay := spec.get("delay"):
        if "reorder" in delay:
            return ["netem", "delay", delay["latency"], "reorder", f"{delay['reorder']['reorder']}%"]
        return ["netem", "delay", delay["latency"], delay.get("jitter", "0ms")]
    if loss := spec.get("loss"):
        return ["loss", _read_direction(spec), loss["loss"]]
    option = "duplicate" if "duplicate" in spec else "corrupt"
    if option not in spec:
        raise ChaosRefusalError(
            "invalid spec for netem action, at least one is required from delay, loss, duplicate, corrupt"
        )
    return ["netem", option, f"{spec[option][option]}%"]


def parse_duration(text: str) -> float:
    """Parse a Go duration such as `90s`, `-5m` or `10ms` into seconds. A zero or invalid duration yields 1s."""
    factors = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}
    sign = -1 if text.startswith("-") else 1
    seconds = sum(float(number) * factors[unit] for number, unit in re.findall(r"([\d.]+)(ms|s|m|h)", text))
    return sign * seconds if seconds else 1.0
