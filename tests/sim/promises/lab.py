"""The platform through which every user's console reaches the simulated cluster, over that user's link.

Process and PD faults are the production code. The other faults change the simulator directly, and have a timer, as on a
real platform.
"""

import asyncio
import contextlib
import contextvars
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from functools import partial

from console.faults.kind import Check, FaultKind, InjectionSpec, build_undo, check_running
from console.faults.lab import Lab
from console.faults.platform import Platform, load_platform
from console.model.component import natural_sort_key
from console.model.fault_types import FAULTS
from console.model.platform import DEFAULT_PLATFORM, PlatformError, import_platform
from console.monitor.observe.instance_facts import InstanceFacts
from console.sim.evaluate.engine_view import read_container_facts
from console.sim.evaluate.helper_fault import HelperFault, find_addresses
from console.sim.evaluate.staged_changes import Act, UnstageableError
from console.sim.evaluate.staged_faults import ACT_BY_NAME, STAGED_FAULTS
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.kernel.event_queue import SimOperation, run_on_event_loop
from console.sim.physics.world import World
from console.sim.sql_driver import SimulatedConnection
from console.util.structs import replace

from .history import Cause, Request, Undo
from .host import PROCESS
from .truth import Truth

REQUEST: contextvars.ContextVar[Request | None] = contextvars.ContextVar("request", default=None)
CALL_TIMEOUT_S = 10.0
TIMER_MARGIN_S = 10.0
UNUSED_ADDRESS = "192.0.2.1"  # A server without peers is partitioned from this one.


@dataclass
class HeldFault:
    cause: Cause
    undo: Callable[[], object]
    is_present: Callable[[], bool]


class SharedPlatform(Platform):
    def __init__(self, truth: Truth) -> None:
        kinds = [kind for kind in load_platform().kinds.values() if kind.is_platform_independent]
        held = {name for name, fault in STAGED_FAULTS.items() if fault.effect} - {kind.spec.kind for kind in kinds}
        super().__init__([*kinds, *(_SPECIAL_KINDS.get(name, _HeldKind)(FAULTS[name]) for name in held)])
        self.truth = truth
        self.held_faults: dict[str, HeldFault] = {}  # by injection ID
        self._facts: tuple[int, list[InstanceFacts]] = (-1, [])

    def install(self) -> None:
        import_platform(DEFAULT_PLATFORM).build_platform = lambda: self
        load_platform.cache_clear()

    def owns(self, address: str) -> bool:
        return True

    def open_lab(self, *_arguments) -> SharedLab:
        return SharedLab(self)

    def preload_reverts(self, address: str) -> None:
        """Do nothing, because the source does not change."""

    async def has_traces(self, lab: SharedLab, injection_id: str, kind: str, target: InstanceFacts) -> bool:
        return await lab.read(lambda: self.is_held(injection_id))

    def is_held(self, injection_id: str) -> bool:
        return injection_id in self.held_faults and self.held_faults[injection_id].is_present()

    def release(self, injection_id: str) -> None:
        if (fault := self.held_faults.pop(injection_id, None)) is not None:
            with self.truth.world.kernel.change():
                fault.undo()

    def lose_timers(self) -> None:
        for fault in self.held_faults.values():
            fault.cause.has_timer = False

    def list_facts(self) -> list[InstanceFacts]:
        world = self.truth.world
        if self._facts[0] != world.kernel.version:
            facts = sorted(read_container_facts(world), key=lambda each: natural_sort_key(each.service))
            self._facts = world.kernel.version, facts
        return list(self._facts[1])


class SharedLab(Lab):
    """One process's connection to the platform. It is also the `ProcessControl` of every instance."""

    platform = DEFAULT_PLATFORM
    lists_stopped_instances = True
    is_stored = True

    def __init__(self, platform: SharedPlatform) -> None:
        self.world = platform.truth.world
        super().__init__("shared", "shared://lab", self.world.spec.project)
        self.own_platform = platform
        self.truth = platform.truth
        self.link = PROCESS.get().user.link
        self._is_remote = PROCESS.get().user.is_remote
        self.connect_simulated_sql = partial(SimulatedConnection.open, self.run_in_world)

    def advance_world(self) -> World:
        return self.world

    async def run_in_world(self, start):
        await self.link.cross()
        result = await run_on_event_loop(start(self.world), self.advance_world, asyncio.sleep)
        await self.link.cross()
        return result

    async def read(self, query: Callable[[], object]):
        async with _time_out(CALL_TIMEOUT_S):
            note_arrival = self.link.note_request("read")
            await self.link.cross()
            note_arrival()
            result = query()
            await self.link.cross()
            return result

    async def change(self, action: Callable[[], SimOperation | None], timeout_s: float = CALL_TIMEOUT_S) -> None:
        """Send a call that changes the cluster. It can arrive after the caller has given up or died."""

        async def deliver() -> EngineRefusalError | None:
            if not await self.link.send_call(lambda: self.world.now > deadline):
                return None
            note_arrival()
            refusal = None
            try:
                if (operation := action()) is not None:
                    done = asyncio.Event()
                    operation.on_done(done.set)
                    await done.wait()
            except EngineRefusalError as error:
                refusal = error
            await self.link.cross()
            return refusal

        if (request := REQUEST.get()) is not None:
            request.called = min(request.called, self.world.now)
        note_arrival = self.link.note_request("call")
        deadline = self.world.now + timeout_s
        context = contextvars.copy_context()
        context.run(PROCESS.set, None)
        async with _time_out(timeout_s):
            refusal = await asyncio.shield(asyncio.create_task(deliver(), context=context))
        if refusal is not None:
            raise PlatformError(str(refusal), refusal.status)

    async def list_instances(self) -> list[InstanceFacts]:
        instances = await self.read(self.own_platform.list_facts)
        return [replace(each, published={}) for each in instances] if self._is_remote else instances

    async def follow_log(self, instance: str, tail: int) -> AsyncIterator[str]:
        log = self.world.engine.containers[instance].log
        lines = asyncio.Queue()
        for line in list(log)[-tail:] if tail else ():
            lines.put_nowait(line)
        log.listeners.append(lines.put_nowait)
        try:
            while True:
                line = await lines.get()
                if lines.empty():
                    await self.link.cross()
                yield line.text
        finally:
            log.listeners.remove(lines.put_nowait)

    def find_control(self, instance: str) -> SharedLab:
        return self

    async def kill(self, instance: str) -> None:
        await self._signal(instance, self.world.calls.kill, self.truth.add_exit)

    async def stop(self, instance: str, grace_s: int) -> None:
        await self._signal(instance, partial(self.world.calls.stop, grace=grace_s), self.truth.add_exit, grace_s)

    async def restart(self, instance: str, grace_s: int) -> None:
        await self._signal(instance, partial(self.world.calls.restart, grace=grace_s), self.truth.add_exit, grace_s)

    async def pause(self, instance: str) -> None:
        await self._signal(instance, self.world.calls.pause, self.truth.add_freeze)

    async def start(self, instance: str) -> None:
        container = self.world.engine.containers[instance]
        await self.undo(
            partial(self.world.calls.start, container),
            lambda: [] if container.alive else self.truth.list_active(container, "exit"),
        )

    async def unpause(self, instance: str) -> None:
        container = self.world.engine.containers[instance]
        list_causes = partial(self.truth.list_active, container, "freeze")
        await self.undo(partial(self.world.calls.unpause, container), list_causes)

    async def undo(self, action: Callable[[], SimOperation | None], list_causes: Callable[[], list[Cause]]) -> None:
        """Send a call, and record who has removed the causes that are present when it arrives."""
        user, sent = PROCESS.get().user.name, self.world.now

        def undo_and_record() -> SimOperation | None:
            causes = list_causes()
            operation = action()
            self.truth.history.undos += [Undo(cause, user, sent) for cause in causes]
            return operation

        await self.change(undo_and_record)

    async def _signal(self, instance: str, call: Callable, add_cause: Callable, grace_s: float = 0.0) -> None:
        container = self.world.engine.containers[instance]

        def signal() -> SimOperation | None:
            operation = call(container)
            if operation is not None:
                add_cause(REQUEST.get().kind, container, REQUEST.get())
            return operation

        await self.change(signal, CALL_TIMEOUT_S + grace_s)


@contextlib.asynccontextmanager
async def _time_out(seconds: float) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise PlatformError("the platform did not respond", retryable=True) from None


class _HeldKind(FaultKind):
    """A fault that lasts until it is reverted, its timer runs out, or its target exits."""

    ends_by_itself = ends_with_process = True

    def get_act(self) -> Act:
        return ACT_BY_NAME[self.spec.kind]

    def hold(self, world: World, target: SimContainer, undo: dict) -> Callable[[], object]:
        """Apply the fault, and return the function that removes it."""
        act = self.get_act()
        addresses = {group: each or UNUSED_ADDRESS for group, each in find_addresses(world, target).items()}
        try:
            if isinstance(act, HelperFault):
                return act.hold(world, target, undo["id"], {**addresses, **undo["params"]})
            return act(world, [target], 1.0)
        except UnstageableError as error:
            raise EngineRefusalError(409, str(error)) from error

    async def plan(self, lab: SharedLab, target: InstanceFacts, spec: InjectionSpec) -> dict:
        return {**build_undo(target), "id": spec.id, "params": dict(spec.params), "seconds": spec.duration_s}

    async def apply(self, lab: SharedLab, undo: dict) -> None:
        await lab.change(partial(self._apply_now, lab.own_platform, undo))

    def _apply_now(self, platform: SharedPlatform, undo: dict) -> None:
        world = platform.truth.world
        target = world.engine.containers[undo["container"]]
        if not target.alive:
            raise EngineRefusalError(409, f"{target.service} is not running")
        started_at = target.started_at

        def is_present() -> bool:
            is_same_process = target.alive and target.started_at == started_at
            return undo["id"] in platform.held_faults and (is_same_process or not self.ends_with_process)

        with world.kernel.change():
            remove = self.hold(world, target, undo)
            effect = STAGED_FAULTS[self.spec.kind].effect
            cause = platform.truth.add_cause(self.spec.kind, effect, target, REQUEST.get(), is_present)
            cause.has_timer = self.ends_by_itself
            platform.held_faults[undo["id"]] = HeldFault(cause, remove, is_present)

        def run_timer() -> None:
            if cause.has_timer:
                platform.release(undo["id"])

        world.kernel.call_later(undo["seconds"] + TIMER_MARGIN_S, run_timer)

    async def check_effect(self, lab: SharedLab, undo: dict) -> str:
        return await lab.read(lambda: "it is active")

    async def revert(self, lab: SharedLab, undo: dict) -> None:
        platform, injection_id = lab.own_platform, undo["id"]
        await lab.undo(
            partial(platform.release, injection_id),
            lambda: [platform.held_faults[injection_id].cause] if platform.is_held(injection_id) else [],
        )

    async def verify(self, lab: SharedLab, undo: dict) -> list[Check]:
        if await lab.read(lambda: lab.own_platform.is_held(undo["id"])):
            return [Check(ok=False, message="it is still active", final=False)]
        return await check_running(lab, undo)


class _Partition(_HeldKind):
    def get_act(self) -> Act:
        return ACT_BY_NAME["cut"]  # A disconnected Docker network would have no timer.


class _DiskHang(_HeldKind):
    slows_store = True
    ends_with_process = False

    def hold(self, world: World, target: SimContainer, undo: dict) -> Callable[[], object]:
        return world.hang_disk(target)

    async def revert(self, lab: SharedLab, undo: dict) -> None:
        await super().revert(lab, undo)
        await lab.start(undo["container"])  # A store exits when its disk has hung for a minute.


class _CpuLimit(_HeldKind):
    slows_store = True
    ends_by_itself = ends_with_process = False

    def hold(self, world: World, target: SimContainer, undo: dict) -> Callable[[], object]:
        target.limits.cpu_quota = int(1000 * undo["params"]["percent"])
        return partial(setattr, target.limits, "cpu_quota", 0)


_SPECIAL_KINDS = {"partition": _Partition, "disk-hang": _DiskHang, "cpu": _CpuLimit}
