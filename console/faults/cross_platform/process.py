"""Process faults for any platform with a `ProcessControl`: kill, stop, restart, pause, and their repeating variants."""

import asyncio
import shlex
from abc import abstractmethod
from collections.abc import Mapping
from typing import Any, ClassVar, NotRequired, TypedDict

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    InstanceUndo,
    NoEffectError,
    TargetGoneError,
    build_undo,
    check_running,
    find_lost_effect,
    find_restart,
    finish_despite_cancel,
    require_instance,
)
from console.faults.lab import Lab, read_loop_time, select_active
from console.faults.load_generator import (
    MIN_STUCK_S,
    STOP_GRACE_S,
    calculate_baseline_rate,
    calculate_rate,
    read_summaries,
)
from console.faults.pd.admin import expect_cluster
from console.faults.pd.leader_handover import (
    EVICT,
    HandoverPlan,
    calculate_handover_timeout,
    check_handover_ended,
    end_handover,
    hand_over,
    plan_handover,
)
from console.faults.safety.prior_state import require_durable_data, require_restartable
from console.model.component import Role
from console.model.fault import Availability, Fault
from console.model.fault_types import FAULTS
from console.model.platform import Action, PlatformError, load_traits
from console.model.vocabulary import FaultType
from console.monitor.impact.thresholds import MAX_STUCK_SHARE
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.tikv.cluster_identity import request_cluster_id

STILL_LEADER = "was still a leader"
PROBABLY_KILLED = "was probably killed"
DEAD_S = 0.3  # delay between a kill and the next start in a crash loop
MIN_UPTIME_S = 1.0  # minimum time between a start and the next kill in a crash loop
RECOVERY_TIMEOUT_S = 120.0  # time for a target to recover before the next one is restarted
REGAIN_TIMEOUT_S = 400.0  # time for a store to regain its leaders; then the next one is restarted, as in TiUP
RECOVERED_SHARE = 0.8  # fraction of the baseline leader count and throughput
BALANCED_S = 15.0  # leader balancing counts as finished if the count is unchanged for this long
POLL_S = 0.5
PD_READY_PATH = "/pd/api/v2/ready"  # returns 500 until the member has loaded its regions, and 404 before PD 8.5.2


# The revert plan of a process fault is one flat dict. These types name the parts that each layer may use:
#
#   SignalPlan  = RestartPlan + the revert timer keys    what `SignalHooks.plan` contributes
#   SignalUndo  = those keys + the target's identity     what the other hooks receive
#   ProcessUndo = SignalUndo + the fault's own keys      what the journal stores


class RestartPlan(TypedDict, total=False):
    """The data needed to restart a bare process. Instances managed by an engine have none of these keys."""

    ends_process: bool  # False for a pause
    server: dict[str, Any]  # a description of a local process, with secrets removed
    until_reverted: list[str]  # the full command line


class _SignalKeys(RestartPlan, total=False):
    """The keys that `SignalPlan` and `SignalUndo` share.

    They need a separate base class because `SignalPlan` is a closed TypedDict, which `SignalUndo` cannot extend.
    """

    id: str  # the injection ID, which also names the revert timer on the host
    seconds: int  # delay until the revert timer fires


class SignalPlan(_SignalKeys, closed=True):
    """Platform-specific keys in the revert plan of a process fault."""


class SignalUndo(InstanceUndo, _SignalKeys):
    """The part of the revert plan that is passed to `SignalHooks`."""


class ProcessUndo(SignalUndo):
    params: dict[str, float]
    leaders: NotRequired[int]  # the store's leader count before a rolling restart
    handover: NotRequired[HandoverPlan]  # set for a rolling restart with `evict`
    client_rate: NotRequired[float]  # operations per second before a rolling restart


class SignalHooks:
    """Platform-specific steps that run before and after a signal.

    The defaults do nothing, which suits platforms whose engine manages the processes.
    """

    async def check_availability(self, lab: Lab) -> Availability:
        """Return whether the console may send signals in this lab."""
        return Availability(ok=True)

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec, *, ends_process: bool) -> SignalPlan:
        """Return platform-specific revert data. Raises PlatformError if the fault could not be reverted."""
        return {}

    async def prepare_signal(self, lab: Lab, undo: SignalUndo) -> None:
        """Run before the process is paused or terminated. Raises PlatformError."""

    async def prepare_revert(self, lab: Lab, undo: SignalUndo, *, ends_process: bool) -> None:
        """Run before the process is resumed or restarted. Raises PlatformError."""

    def prepare_checks(self, lab: Lab, undo: SignalUndo) -> None:
        """Run before the revert is verified. The revert itself may have run in another process."""

    async def clear_up(self, lab: Lab, undo: SignalUndo) -> None:
        """Remove what `prepare_signal` has set up. Raises PlatformError."""


class ProcessKind(FaultKind[Lab, ProcessUndo]):
    """Base class for process faults. A revert is complete once the target is running and responding."""

    is_platform_independent: ClassVar[bool] = True
    ends_process: ClassVar[bool] = True

    def __init__(self, spec: Fault, platform: str, hooks: SignalHooks | None = None) -> None:
        super().__init__(spec)
        self._platform = platform
        self._hooks = hooks or SignalHooks()

    @abstractmethod
    async def send_signal(self, lab: Lab, undo: ProcessUndo) -> None:
        """Terminate or freeze the process. Raises PlatformError."""

    @abstractmethod
    async def restore_process(self, lab: Lab, undo: ProcessUndo) -> None:
        """Restart or resume the process if it is not running. Raises TargetGoneError or PlatformError."""

    async def check_recovery(self, lab: Lab, undo: ProcessUndo) -> list[Check]:
        """Verify that the process is running and responding. Raises TargetGoneError."""
        return await check_running(lab, undo)

    async def check_availability(self, lab: Lab) -> Availability:
        return await self._hooks.check_availability(lab)

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> ProcessUndo:
        if self.ends_process and self.spec.momentary:  # The engine keeps an instance during its own restart call.
            require_durable_data(target)
        elif self.ends_process:
            require_restartable(target)
        platform_keys = await self._hooks.plan(lab, target, spec, ends_process=self.ends_process)
        return {**build_undo(target), "params": dict(spec.params), **platform_keys}

    async def apply(self, lab: Lab, undo: ProcessUndo) -> None:
        await self._hooks.prepare_signal(lab, undo)
        await self.send_signal(lab, undo)
        if self.spec.momentary:
            await self._hooks.clear_up(lab, undo)

    async def revert(self, lab: Lab, undo: ProcessUndo) -> None:
        await self._hooks.prepare_revert(lab, undo, ends_process=self.ends_process)
        await self.restore_process(lab, undo)
        await self._hooks.clear_up(lab, undo)

    async def verify(self, lab: Lab, undo: ProcessUndo) -> list[Check]:
        self._hooks.prepare_checks(lab, undo)
        return await self.check_recovery(lab, undo)

    def _format_command(self, action: Action, undo: ProcessUndo) -> str:
        command = load_traits(self._platform).commands.get(action, f"{action} {{container}}")
        return command.format(container=shlex.quote(undo["name"]), c=shlex.quote(undo.get("service", "")), place="")


class _ProcessEnd(ProcessKind):
    """Base class for faults that terminate the process. The revert starts the instance again."""

    async def check_effect(self, lab: Lab, undo: ProcessUndo) -> str:
        facts = await require_instance(lab, undo)
        if facts.running and facts.started_at == undo["started_at"]:
            raise NoEffectError(f"{facts.service} is still {facts.state_text}")
        return f"{facts.service} is {facts.state_text}"

    async def find_end(self, lab: Lab, undo: ProcessUndo) -> str:
        return await find_restart(lab, undo)

    async def restore_process(self, lab: Lab, undo: ProcessUndo) -> None:
        facts = await require_instance(lab, undo)
        if facts.paused and facts.started_at != undo["started_at"]:
            return  # restarted and paused externally, so leave it paused
        if not facts.running:
            await lab.find_control(facts.id).start(facts.id)

    def describe_revert(self, undo: ProcessUndo) -> str:
        return self._format_command(Action.START, undo)


class Kill(_ProcessEnd):
    """Sends SIGKILL to simulate a crash."""

    async def send_signal(self, lab: Lab, undo: ProcessUndo) -> None:
        await lab.find_control(undo["container"]).kill(undo["container"])


class Stop(_ProcessEnd):
    """Sends SIGTERM with a grace period, for a graceful but unplanned shutdown."""

    async def send_signal(self, lab: Lab, undo: ProcessUndo) -> None:
        await lab.find_control(undo["container"]).stop(undo["container"], int(undo["params"]["grace"]))


class Restart(ProcessKind):
    """Stops and starts the instance in one call, like a deployment or a crash under a restart policy."""

    async def send_signal(self, lab: Lab, undo: ProcessUndo) -> None:
        await lab.find_control(undo["container"]).restart(undo["container"], int(undo["params"]["grace"]))

    async def check_effect(self, lab: Lab, undo: ProcessUndo) -> str:
        facts = await require_instance(lab, undo)
        if facts.started_at == undo["started_at"]:
            raise NoEffectError(f"{facts.service} has not restarted: its start time is still {facts.started_at[:19]}Z")
        return f"{facts.service} has a new start time, {facts.started_at[:19]}Z"

    async def restore_process(self, lab: Lab, undo: ProcessUndo) -> None:
        facts = await require_instance(lab, undo)
        if not facts.running:  # the restart was interrupted between stop and start
            await lab.find_control(facts.id).start(facts.id)

    def describe_revert(self, undo: ProcessUndo) -> str:
        return f"nothing to revert; {undo['name']} is started if the restart is interrupted"


class Pause(ProcessKind):
    """Freezes all threads. Sockets stay open but unresponsive, which is worse for waiting clients than a kill."""

    ends_process = False

    async def send_signal(self, lab: Lab, undo: ProcessUndo) -> None:
        await lab.find_control(undo["container"]).pause(undo["container"])

    async def check_effect(self, lab: Lab, undo: ProcessUndo) -> str:
        facts = await require_instance(lab, undo)
        if not facts.paused:
            raise NoEffectError(f"{facts.service} is {facts.state_text}")
        return f"{facts.service} is paused"

    async def find_end(self, lab: Lab, undo: ProcessUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def restore_process(self, lab: Lab, undo: ProcessUndo) -> None:
        facts = await self._require_same_process(lab, undo)
        if facts.paused:
            try:
                await lab.find_control(facts.id).unpause(facts.id)
            except PlatformError:
                if (await require_instance(lab, undo)).paused:  # otherwise it was already resumed
                    raise

    async def check_recovery(self, lab: Lab, undo: ProcessUndo) -> list[Check]:
        await self._require_same_process(lab, undo)
        return await check_running(lab, undo)

    async def _require_same_process(self, lab: Lab, undo: ProcessUndo) -> InstanceFacts:
        """Return the target if its frozen process still exists.

        Raises TargetGoneError if it has exited or was restarted.
        """
        facts = await require_instance(lab, undo)
        if facts.started_at != undo["started_at"] and not facts.paused:
            raise TargetGoneError(f"the paused process in {undo['name']} no longer exists: the container was restarted")
        if not facts.running:
            raise TargetGoneError(f"the paused process in {undo['name']} is gone: {facts.state_text} (external cause)")
        return facts

    def describe_revert(self, undo: ProcessUndo) -> str:
        return self._format_command(Action.UNPAUSE, undo)


class CrashLoop(Kill):
    """Kills and restarts the instance a fixed number of times, and leaves it down after the last kill."""

    interruptible = True

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> ProcessUndo:
        times = int(spec.params["times"])
        every = spec.params["every"]
        if times * every > spec.duration_s:
            raise PlatformError(f"{times} kills at {every:g}s intervals do not fit in {spec.duration_s:g}s")
        return await super().plan(lab, target, spec)

    async def send_signal(self, lab: Lab, undo: ProcessUndo) -> None:
        times = int(undo["params"]["times"])
        every = float(undo["params"]["every"])
        for number in range(times):
            began = read_loop_time()
            await finish_despite_cancel(lab.find_control(undo["container"]).kill(undo["container"]))
            if number == times - 1:
                return
            await asyncio.sleep(DEAD_S)
            await finish_despite_cancel(lab.find_control(undo["container"]).start(undo["container"]))
            await asyncio.sleep(max(MIN_UPTIME_S, every - (read_loop_time() - began)))


class RollingRestart(Restart):
    """Restarts one target at a time, each after the previous one has recovered.

    With the `evict` parameter, leadership is moved off each server before it restarts, and may return only once the
    server is healthy.
    """

    interruptible = True

    def __init__(self, spec: Fault, platform: str, hooks: SignalHooks | None = None) -> None:
        super().__init__(spec, platform, hooks)
        self._warnings: dict[str, str] = {}  # message suffixes from `apply` for `check_effect`, by instance ID

    def calculate_extra_apply_s(self, undo: ProcessUndo) -> float:
        handover_s = calculate_handover_timeout(undo["leaders"]) if undo.get("handover") else 0.0
        return handover_s + undo["params"]["grace"]

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> ProcessUndo:
        row = await lab.pd_queries.find_store(target.service) or {}
        undo = await super().plan(lab, target, spec)
        undo["leaders"] = row.get("leaders") or 0
        undo["client_rate"] = calculate_baseline_rate(await read_summaries(lab))
        if spec.params.get(EVICT):
            undo["handover"] = await plan_handover(lab, target, spec)
            undo["cluster_id"] = await request_cluster_id(lab.pd)
        return undo

    async def apply(self, lab: Lab, undo: ProcessUndo) -> None:
        timeout_s = calculate_handover_timeout(undo["leaders"])
        has_moved = await hand_over(lab, undo["service"], undo.get("handover", {}), timeout_s)
        warning = "" if has_moved else f"; it {STILL_LEADER} after {timeout_s:.0f}s"
        began = read_loop_time()
        await finish_despite_cancel(super().apply(lab, undo))
        grace_s = undo["params"]["grace"]
        if 0 < grace_s <= read_loop_time() - began:  # The exit code is gone after a restart.
            warning += f"; it exceeded the {grace_s:g}s grace period and {PROBABLY_KILLED}"
        self._warnings[undo["container"]] = warning

    async def revert(self, lab: Lab, undo: ProcessUndo) -> None:
        await super().revert(lab, undo)
        await end_handover(lab, undo.get("handover", {}))

    async def verify(self, lab: Lab, undo: ProcessUndo) -> list[Check]:
        return [*await super().verify(lab, undo), *await check_handover_ended(lab, undo.get("handover", {}))]

    async def check_effect(self, lab: Lab, undo: ProcessUndo) -> str:
        """Verify the restart, and wait for the target to recover so that the next one is not restarted too early."""
        effect = await super().check_effect(lab, undo) + self._warnings.pop(undo["container"], "")
        note = await _wait_for_recovery(lab, undo)
        return f"{effect}; it has recovered{note}"


async def _wait_for_recovery(lab: Lab, undo: ProcessUndo) -> str:
    """Wait for a restarted target to recover. Raises NoEffectError on timeout.

    A stuck load generator is restarted once, which also restarts the timeout. Returns a message suffix that reports
    this, or an empty string.
    """
    recovery = _Recovery(lab, undo)
    deadline = read_loop_time() + RECOVERY_TIMEOUT_S
    client_note = ""
    while problem := await recovery.advance():
        if recovery.is_regaining_leaders:  # This phase has its own timeout.
            deadline = read_loop_time() + RECOVERY_TIMEOUT_S
        if read_loop_time() > deadline:
            raise NoEffectError(
                f"{undo['service']} has not recovered within {RECOVERY_TIMEOUT_S:g}s: {problem}{client_note}"
            )
        if not client_note and recovery.throughput.is_client_stuck() and await _restart_client(lab):
            client_note = "; the load generator did not reconnect and was restarted"
            deadline = read_loop_time() + RECOVERY_TIMEOUT_S
        await asyncio.sleep(POLL_S)
    return client_note


async def _restart_client(lab: Lab) -> bool:
    """Restart the load generator, if its label allows it. Return whether it was restarted."""
    clients = select_active(await lab.list_reachable(), Role.LOAD)
    if not clients:
        return False
    client = clients[0]
    if client.labels.get(ALLOW_LABEL, "").lower() != "true":
        return False
    await lab.find_control(client.id).restart(client.id, STOP_GRACE_S)
    return True


class _Recovery:
    """Tracks the recovery of a restarted target: first its health, then its leader count, then client throughput."""

    def __init__(self, lab: Lab, undo: ProcessUndo) -> None:
        self._lab = lab
        self._undo = undo
        self._has_ended_handover = False
        self._leaders: int | None = None  # the last observed leader count
        self._leaders_since = 0.0  # when that count last changed
        self._regain_deadline = read_loop_time() + REGAIN_TIMEOUT_S
        self.is_regaining_leaders = False
        self.throughput = _ThroughputTracker(lab, undo)

    async def advance(self) -> str:
        """Poll once, and return why the target has not recovered yet, or an empty string if it has.

        The first time that the target is healthy, this ends the leader handover in PD so that leaders can return.
        """
        self.is_regaining_leaders = False
        failed = [c.message for c in await check_running(self._lab, self._undo) if not c.ok]
        problem = failed[0] if failed else await self._check_pd_ready()
        if problem:
            self.throughput.reset_stuck_timer()  # low throughput is expected while the target is down
            return problem
        if not self._has_ended_handover:
            with expect_cluster(self._undo.get("cluster_id", "")):
                await end_handover(self._lab, self._undo.get("handover", {}))
            self._has_ended_handover = True
        return await self._check_leaders() or await self.throughput.poll()

    async def _check_pd_ready(self) -> str:
        """Return a message while a restarted PD member is not ready to become the leader, or else an empty string."""
        if self._undo.get("role") != Role.PD:
            return ""
        member = await require_instance(self._lab, self._undo)
        url = self._lab.build_url(member, Role.PD.health_port)
        if url is None:
            return ""
        response = await self._lab.pd.request_member(member.service, url, "GET", PD_READY_PATH)
        return "" if response.decided else f"it is not ready to lead ({PD_READY_PATH}: {response.cause})"

    async def _check_leaders(self) -> str:
        """Return a message while the store is still regaining leaders, or else an empty string.

        The store is done once its leader count is near the baseline or has not changed for `BALANCED_S`.
        """
        baseline = int(self._undo["leaders"])
        if not baseline or read_loop_time() > self._regain_deadline:
            return ""
        row = await self._lab.pd_queries.find_store(self._undo["service"]) or {}
        now = read_loop_time()
        leaders = int(row.get("leaders") or 0)
        if leaders != self._leaders:
            self._leaders = leaders
            self._leaders_since = now
        if leaders >= RECOVERED_SHARE * baseline or now - self._leaders_since > BALANCED_S:
            return ""
        self.is_regaining_leaders = True
        return f"it leads {leaders} regions (baseline {baseline})"


class _ThroughputTracker:
    """Compares client throughput with its baseline, and detects a client that does not recover."""

    def __init__(self, lab: Lab, undo: ProcessUndo) -> None:
        self._lab = lab
        self._undo = undo
        self._window_start_s: float | None = None  # on the client's own clock; None before the first summary
        self._stuck_since: float | None = None  # event loop time; None unless throughput is very low

    def is_client_stuck(self) -> bool:
        """Return whether client throughput has stayed very low for `MIN_STUCK_S` although the target is healthy."""
        return self._stuck_since is not None and read_loop_time() - self._stuck_since >= MIN_STUCK_S

    def reset_stuck_timer(self) -> None:
        self._stuck_since = None

    async def poll(self) -> str:
        """Measure throughput. Returns a message while it is below the baseline, or else an empty string."""
        baseline = float(self._undo["client_rate"])
        summaries = await read_summaries(self._lab) if baseline else []
        if not summaries:
            return ""
        latest_s = summaries[-1].seconds
        if self._window_start_s is None or latest_s < self._window_start_s:  # A decrease means a new run.
            self._window_start_s = latest_s
        rate = calculate_rate(summaries, self._window_start_s)
        if rate is not None:
            if rate >= RECOVERED_SHARE * baseline:
                return ""
            self._window_start_s = latest_s  # Exclude this slow period from the next measurement.
            self._update_stuck_timer(rate, baseline)
        return f"throughput is {rate or 0:.0f} ops/s (baseline {baseline:.0f})"

    def _update_stuck_timer(self, rate: float, baseline: float) -> None:
        if rate >= MAX_STUCK_SHARE * baseline:
            self.reset_stuck_timer()
        elif self._stuck_since is None:
            self._stuck_since = read_loop_time()


_CLASS_BY_WORD: Mapping[FaultType, type[ProcessKind]] = {
    FaultType.KILL: Kill,
    FaultType.LONG_ABSENCE: Kill,
    FaultType.STOP: Stop,
    FaultType.PAUSE: Pause,
    FaultType.RESTART: Restart,
    FaultType.CRASH_LOOP: CrashLoop,
    FaultType.CLIENT_PAUSED: Pause,
    FaultType.QUORUM_LOSS: Pause,
    FaultType.ROLLING_RESTART: RollingRestart,
}


def build_process_kinds(
    platform: str, mechanisms: Mapping[FaultType, str], hooks: SignalHooks | None = None
) -> list[ProcessKind]:
    """Return the process faults for a platform.

    Args:
        mechanisms: How the platform implements each fault, as shown in the preview.
    """
    return [
        _CLASS_BY_WORD[word](FAULTS[word].with_mechanism(mechanism), platform, hooks)
        for word, mechanism in mechanisms.items()
    ]
