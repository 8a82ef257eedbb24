"""Exposes the simulator as a platform without sockets, so that the real `Actor` can inject faults in virtual time.

Process and PD faults use their real implementations. Faults that need helper containers are applied directly to the
simulated world instead.
"""

import asyncio
import json
import uuid
from collections.abc import Callable, Coroutine, Mapping
from typing import Any
from urllib.parse import parse_qs, urlsplit

from console.faults.kind import Check, FaultKind, InjectionSpec, MarkedUndo, build_undo, check_running
from console.faults.lab import ASK_TIMEOUT_S, Lab
from console.faults.platform import Platform, load_platform
from console.model.component import natural_sort_key
from console.model.fault import Availability, Fault
from console.model.platform import DEFAULT_PLATFORM, PlatformError
from console.model.servers.pd_endpoint import PdEndpoint
from console.model.vocabulary import FaultType
from console.monitor.observe.clock import Clock
from console.monitor.observe.instance_facts import InstanceFacts
from console.settings import Settings
from console.sim.evaluate.engine_view import read_container_facts
from console.sim.evaluate.staged_changes import UnstageableError, throttle_disk
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.kernel.event_queue import SimOperation, run_on_event_loop
from console.sim.physics.world import World
from console.sim.virtual_client import Outcome, VirtualClient
from console.sim.wire.http import WireRequest
from console.storage.labs import EMBEDDED_PREFIX
from console.tikv.pd_client import PdClient
from console.util.http.http_client import HttpError


class WorldLab(Lab):
    """A lab backed by a simulated world and its Docker engine. The world advances with the session clock.

    Args:
        is_stored: The session uses the real data directory, so IDs must be unique instead of reproducible.
    """

    platform = DEFAULT_PLATFORM
    is_simulated = is_embedded = True

    def __init__(self, world: World, clock: Clock, *, is_stored: bool = False) -> None:
        name = f"{uuid.uuid4().hex[:12]}/{world.spec.project}" if is_stored else "virtual"
        super().__init__(f"{EMBEDDED_PREFIX}{name}", "", world.spec.project)
        self.is_stored = is_stored
        self.world = world
        self.clock = clock
        self._began = world.now
        self.pd = _WorldClient(self)
        self.own_platform = _WorldPlatform(map(_choose_kind, load_platform().kinds.values()))
        self.reverts: dict[str, Callable[[], None]] = {}  # Revert functions of simulated faults, by injection ID.
        self._ids = world.kernel.chance("injections")
        self._read_facts = world.kernel.cache_between_changes(lambda _fields: read_container_facts(world))

    def advance_world(self) -> World:
        """Advance the world to the current session time and return it."""
        self.world.advance(self._began + self.clock.now())
        return self.world

    async def run_in_world[T](self, start: Callable[[World], Coroutine[Any, Any, T]], /) -> T:
        """Implement `WorldRunner`."""
        return await run_on_event_loop(start(self.world), self.advance_world, asyncio.sleep)

    def build_pd_endpoint(self, member: str, url: str) -> PdEndpoint:
        return PdEndpoint()  # The simulated servers have no ports.

    def read_wall(self) -> float:
        return self.clock.wall()

    def create_id(self) -> str:
        return super().create_id() if self.is_stored else f"{self._ids.getrandbits(32):08x}"

    async def list_instances(self) -> list[InstanceFacts]:
        # These fields can be edited without a kernel change, so they are part of the cache key.
        containers = self.advance_world().engine.containers.values()
        fields = tuple(
            (c.status, c.restart_count, c.limits.restart_policy, c.command, *c.labels.items()) for c in containers
        )
        return sorted(self._read_facts(fields), key=lambda c: natural_sort_key(c.service))

    async def read_log_tail(self, instance: str, lines: int) -> str:
        return "\n".join(line.text for line in list(self.world.engine.containers[instance].log)[-lines:])

    def find_control(self, instance: str) -> _WorldControl:
        return _WorldControl(self.advance_world())

    def build_url(self, instance: InstanceFacts, port: str) -> str | None:
        return f"http://{instance.service}"


class _WorldControl:
    def __init__(self, world: World) -> None:
        self._world = world

    async def kill(self, instance: str) -> None:
        await self._call(self._world.calls.kill, instance)

    async def stop(self, instance: str, grace_s: int) -> None:
        await self._call(self._world.calls.stop, instance, grace_s)

    async def start(self, instance: str) -> None:
        await self._call(self._world.calls.start, instance)

    async def restart(self, instance: str, grace_s: int) -> None:
        await self._call(self._world.calls.restart, instance, grace_s)

    async def pause(self, instance: str) -> None:
        await self._call(self._world.calls.pause, instance)

    async def unpause(self, instance: str) -> None:
        await self._call(self._world.calls.unpause, instance)

    async def _call(self, call: Callable[..., SimOperation | None], instance: str, *arguments: int) -> None:
        try:
            operation = call(self._world.engine.find_container(instance), *arguments)
        except EngineRefusalError as refusal:
            raise PlatformError(str(refusal), refusal.status) from refusal
        if operation is not None:
            done_event = asyncio.Event()
            operation.on_done(done_event.set)
            await done_event.wait()


class _WorldClient(PdClient):
    """A PD client that calls the simulated servers' handlers directly. A URL's host is the component name."""

    def __init__(self, lab: WorldLab) -> None:
        super().__init__(lab.pd.members, ASK_TIMEOUT_S)
        self._lab = lab
        self._client = VirtualClient(lab.world)

    async def _send_request(
        self,
        method: str,
        url: str,
        body: Any,
        headers: Mapping[str, str] | None,
        deadline_s: float,
        name: str,
        count_only: bool,
        on_lines: Callable[[str], None] | None,
    ) -> tuple[int, bytes]:
        world = self._lab.advance_world()
        place = urlsplit(url)
        outcomes = asyncio.Queue[Outcome]()
        content = b"" if body is None else json.dumps(body).encode()
        request = WireRequest(method, place.path, parse_qs(place.query), {}, content)
        if server := world.sql.servers.get(place.netloc) or world.find_store(world.find_container(place.netloc)):
            self._client.request_status_port(server, request, deadline_s, outcomes.put_nowait)
        else:
            self._client.request_member(world.pd.members[place.netloc], request, deadline_s, outcomes.put_nowait)
        outcome = await outcomes.get()
        if "error" in outcome:
            raise HttpError(outcome["error"], outcome["msg"])
        if on_lines and outcome["status"] == 200:
            on_lines(outcome["body"].decode())
            return 200, b""
        return outcome["status"], outcome["body"]


class _StagedUndo(MarkedUndo):
    params: dict[str, float]


class _StagedKind(FaultKind[WorldLab, _StagedUndo]):
    """A fault type that modifies the simulated world directly instead of using a helper container.

    It calls the matching function in `ACT_BY_NAME`, with the maximum intensity of 1.0.
    """

    def __init__(self, spec: Fault) -> None:
        self.spec = spec

    async def check_availability(self, lab: WorldLab) -> Availability:
        is_staged = self.spec.kind in ACT_BY_NAME
        return Availability(ok=True) if is_staged else Availability(ok=False, reason="it requires a Docker engine")

    async def plan(self, lab: WorldLab, target: InstanceFacts, spec: InjectionSpec) -> _StagedUndo:
        return {**build_undo(target), "id": spec.id, "params": dict(spec.params)}

    async def apply(self, lab: WorldLab, undo: _StagedUndo) -> None:
        world = lab.advance_world()
        word = self.spec.kind
        act = throttle_disk(undo["params"]["kilobytes"]) if word == FaultType.DISK_SLOW else ACT_BY_NAME[word]
        try:
            lab.reverts[undo["id"]] = act(world, [world.engine.containers[undo["container"]]], 1.0)
        except UnstageableError as error:
            raise PlatformError(str(error)) from error

    async def check_effect(self, lab: WorldLab, undo: _StagedUndo) -> str:
        return f"{self.spec.kind} is simulated on {undo['service']}"

    async def revert(self, lab: WorldLab, undo: _StagedUndo) -> None:
        lab.advance_world()
        if revert := lab.reverts.pop(undo["id"], None):
            revert()

    async def verify(self, lab: WorldLab, undo: _StagedUndo) -> list[Check]:
        return await check_running(lab, undo)


class _SlowingKind(_StagedKind):
    """A simulated fault whose revert also cancels PD's slow-store eviction."""

    slows_store = True


def _choose_kind(kind: FaultKind[Any, Any]) -> FaultKind[Any, Any]:
    """Return the real fault implementation if it is platform-independent, or else a simulated one."""
    if kind.is_platform_independent:
        return kind
    return _SlowingKind(kind.spec) if kind.slows_store else _StagedKind(kind.spec)


class _WorldPlatform(Platform[WorldLab]):
    """The platform of a virtual-time lab. It has no address, so other processes cannot open it."""

    def owns(self, address: str) -> bool:
        return False

    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> WorldLab:
        raise PlatformError("a virtual-time simulation ends when its process exits")
