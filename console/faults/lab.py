"""The lab that faults act on, on whatever platform: how its instances are found, reached and controlled."""

from __future__ import annotations

import asyncio
import math
import time
import uuid
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, NamedTuple, Protocol, TypeVar

from msgspec import Struct, to_builtins

from console.model.component import Role
from console.model.crash import LoggedEnd
from console.model.observation import PROXY_FORBIDS
from console.model.platform import PlatformError, load_traits
from console.observe.instance_facts import MISSING_PERMISSION, InstanceFacts
from console.observe.instance_source import SourceSink, poll_instances
from console.settings import Settings
from console.tikv.address import PD_PORT
from console.tikv.pd_client import PdClient
from console.tikv.tls import NO_TLS, TlsAccess, load_tls

from .pd_queries import MEMBERS_CACHE_S, PdQueries
from .scratch.record import ScratchRecord

ASK_TIMEOUT_S = 2.0
GRACE_S = 10  # until an instance that is restarted by hand is killed
CLEANUP_TIMEOUT_S = 8.0  # time for a cancelled query to remove its helper container
T = TypeVar("T")


def read_loop_time() -> float:
    """Return the monotonic seconds of the running event loop, which a tape replaces by virtual ones."""
    return asyncio.get_running_loop().time()


def build_tls(settings: Settings) -> TlsAccess:
    """Return the certificates of the settings. Raises TlsError."""
    return load_tls(settings.tls.ca, settings.tls.cert, settings.tls.key, settings.tls.server_name)


class Machine(Struct, frozen=True):
    """A machine that instances of the lab run on."""

    name: str
    clock: float | None  # its time in Unix seconds when it was asked, if it told


class _SharedResponse(NamedTuple):
    """A question that is open or answered, for every caller who has it too."""

    asked_at: float  # on the loop's clock
    task: asyncio.Task[Any]


class ProcessControl(Protocol):
    """Signals for the process of an instance: all that kill, stop, restart and pause need of a platform.

    Each call returns when it has taken effect, or raises PlatformError.
    """

    async def kill(self, instance: str) -> None:
        """End it with SIGKILL."""

    async def stop(self, instance: str, grace_s: int) -> None:
        """Ask it to end, and kill it after `grace_s` seconds."""

    async def start(self, instance: str) -> None:
        """Start it; starting a running one does nothing."""

    async def restart(self, instance: str, grace_s: int) -> None:
        """Stop it, then start it."""

    async def pause(self, instance: str) -> None:
        """Freeze all its threads."""

    async def unpause(self, instance: str) -> None:
        """Let it go on."""


class Lab(ABC):
    """A connection to one cluster, through which faults find and control its instances.

    Each platform has a subclass. `Platform.find_lab` creates it for a session, which disconnects it on close. `id`
    identifies the lab in the database and `address` locates its platform, so another process can reopen it with
    `Platform.open_lab` to revert a fault::

        lab = await platform.find_lab(selector)
        try:
            instances = await lab.list_instances()
            stores = await lab.pd_queries.list_stores()
        finally:
            await lab.disconnect()
    """

    platform: str  # the name of its module in `console/platforms`
    missing_permission: ClassVar[str] = MISSING_PERMISSION
    can_execute: ClassVar[bool] = False  # whether commands can be run in its instances
    forwards_ports: ClassVar[bool] = False  # whether `open_port` reaches ports that are not published
    own_platform: Any = None  # the `Platform` of a lab that has no module in `console/platforms`
    cluster_id = ""  # to which the consent is given; empty where labels give it, or PD has not told it yet
    is_simulated = False
    simulated_at = ""  # the address at which another process opens a simulation of this one
    is_embedded = False  # it ends with this process, and needs no watchdog

    def __init__(self, lab_id: str, address: str, project: str, tls: TlsAccess = NO_TLS) -> None:
        self.id = lab_id
        self.address = address
        self.project = project
        self.pd = PdClient(self._list_members, ASK_TIMEOUT_S, tls)  # asks the members that run
        self.pd_queries = PdQueries(self)
        self.folder: Path | None = None  # the data folder with the journal of this lab
        self._answers: dict[str, _SharedResponse] = {}
        self._cleanups: set[asyncio.Task[Any]] = set()  # tasks that remove helper containers

    @property
    def hosts(self) -> tuple[str, ...]:
        """The hosts on which faults act differently, by name; one without a name where that makes no difference."""
        return ("",)

    @property
    def controller(self) -> str:
        """What carries out faults and reverts here, as error messages name it."""
        return load_traits(self.platform).controller

    def at_host(self, host: str) -> Lab:
        """Return the lab as a fault on this host needs it."""
        return self

    def describe_start(self) -> str:
        """Return what the operator has to be told at the start of a session, if anything."""
        return ""

    def read_wall(self) -> float:
        """Return the time for the journal, in Unix seconds."""
        return time.time()

    def create_id(self) -> str:
        """Return the id of a new injection."""
        return uuid.uuid4().hex[:8]

    async def read_clock_lead(self, host: str) -> float:
        """Return how many seconds the clock of a host is ahead of this machine's."""
        return 0.0

    async def find_added_store(self, address: str) -> InstanceFacts | None:
        """Return the store that `scale-out` runs at an address, where it is not listed. Raises PlatformError."""
        return None

    async def find_scratch(self) -> ScratchRecord | None:
        """Return the record of this very cluster if it is a scratch lab, else None. Raises PlatformError."""
        return None

    async def count_cores(self) -> int | None:
        """Return the number of cores of this host; None if the platform does not say. Raises PlatformError."""
        return None

    async def list_reachable(self) -> list[InstanceFacts]:
        """Return the instances of all hosts that answer. Raises PlatformError if none does."""
        return await self.list_instances()

    # -- what a platform says ---------------------------------------------------------------------------------------

    @abstractmethod
    async def list_instances(self) -> list[InstanceFacts]:
        """Return every instance of the lab, sorted by component. Raises PlatformError, as all these calls do."""

    async def inspect_instance(self, instance: str) -> InstanceFacts | None:
        """Return the present state of one instance, or None if it does not exist."""
        return next((c for c in await self.list_instances() if c.id == instance), None)

    def find_control(self, instance: str) -> ProcessControl:
        """Return the control over the process of an instance."""
        raise PlatformError(f"{instance[:12]} cannot be started or stopped from here")

    async def observe(self, sink: SourceSink) -> None:
        """Emit the states and events of the instances and write down their addresses, until cancelled."""
        await poll_instances(self.list_reachable, sink)

    async def open_port(self, instance: InstanceFacts, port: int) -> tuple[str, int]:
        """Return the host and port at which this machine reaches a TCP port of an instance."""
        if (published_address := instance.published.get(f"{port}/tcp")) is not None:
            return published_address
        if instance.network_mode == "host" and instance.published:
            host, _ = next(iter(instance.published.values()))
            return host, port
        if instance.own_addresses:
            return instance.own_addresses[0], port
        raise PlatformError(f"{instance.service} does not publish port {port} and has no reachable address")

    def load_tls(self, settings: Settings) -> TlsAccess:
        """Return the certificates for `open_port`, in a context that no other client shares. Raises TlsError."""
        return build_tls(settings)

    async def describe_instance(self, instance: str) -> tuple[InstanceFacts, Mapping[str, Any]]:
        """Return the facts of an instance, and the platform's whole description of it."""
        facts = await self.inspect_instance(instance)
        if facts is None:
            raise PlatformError(f"container {instance[:12]} not found", 404)
        return facts, to_builtins(facts)

    async def repair_instance(self, repair: str, instance: InstanceFacts) -> str:
        """Unpause, start or restart an instance by hand; return one line of result.

        It belongs to no injection, and nothing reverts it.
        """
        control = self.find_control(instance.id)
        calls: Mapping[str, Callable[[str], Awaitable[None]]] = {
            "start": control.start,
            "unpause": control.unpause,
            "restart": partial(control.restart, grace_s=GRACE_S),
        }
        if repair not in calls:
            raise PlatformError(f"{repair} {instance.service}: not supported")
        await calls[repair](instance.id)
        return f"{repair} {instance.service}: done"

    async def read_log_tail(self, instance: str, lines: int) -> str:
        """Return the last lines of an instance's output."""
        return ""

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        """Return the crash or the shutdown that the output of a process shows, if any. Another may run in its place."""
        return None

    def follow_log(self, instance: str, tail: int) -> AsyncIterator[str]:
        """Yield the lines of an instance's output as they are written; only the load generator's are followed."""
        raise PlatformError("logs cannot be followed on this platform")

    async def execute(self, instance: str, command: list[str]) -> tuple[int, str]:
        """Run a command in a running instance, if `can_execute`. Returns its exit code and output."""
        raise PlatformError("container exec is not supported on this platform")

    async def list_machines(self) -> list[Machine]:
        """Return the machines that the instances run on."""
        return [Machine(host, time.time()) for host in sorted({c.host for c in await self.list_instances()} - {""})]

    async def take_snapshot(self) -> dict[str, Any]:
        """Return the state of every instance and every helper, reduced to what a revert may change."""
        instances = await self.list_instances()
        return {c.service: {"container": c.id, "state": (c.state, c.started_at), "image": c.image} for c in instances}

    async def disconnect(self) -> None:
        """Close the lab and its connections to the platform."""
        await self.close()

    # -- shared questions -------------------------------------------------------------------------------------------

    async def request_once(
        self, question: str, send_request: Callable[[], Coroutine[Any, Any, T]], keep_s: float = math.inf
    ) -> T:
        """Return the response to a question; callers within `keep_s` of the first share it.

        An error is raised and not kept.
        """
        shared_response = self._answers.get(question)
        if (
            shared_response is None
            or shared_response.task.cancelled()
            or read_loop_time() - shared_response.asked_at > keep_s
        ):
            shared_response = _SharedResponse(read_loop_time(), asyncio.create_task(send_request(), name=question))
            self._answers[question] = shared_response
            shared_response.task.add_done_callback(partial(self._forget_error, question))
        await asyncio.wait({shared_response.task})  # `shield` would log the error of a task whose caller has gone
        response: T = shared_response.task.result()
        return response

    def _forget_error(self, question: str, task: asyncio.Task[Any]) -> None:
        """Drop an error at once, also where every caller has gone meanwhile."""
        has_failed = not task.cancelled() and task.exception() is not None
        shared_response = self._answers.get(question)
        # A newer task may have taken its place.
        if has_failed and shared_response is not None and shared_response.task is task:
            self.forget(question)

    def forget(self, question: str) -> None:
        """Drop the response to a question, so that the next caller asks again."""
        self._answers.pop(question, None)

    def forget_answers(self) -> None:
        """Drop all responses, because the cluster has been replaced."""
        self._answers.clear()

    def start_cleanup(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start to remove a helper container; `close` waits for it even if the caller was cancelled."""
        task = asyncio.create_task(work)
        self._cleanups.add(task)
        task.add_done_callback(self._cleanups.discard)
        return task

    async def close(self) -> None:
        """Cancel pending queries, and wait until they have removed their helper containers."""
        pending_tasks = [
            shared_response.task for shared_response in self._answers.values() if not shared_response.task.done()
        ]
        for task in pending_tasks:
            task.cancel()
        for tasks in (pending_tasks, list(self._cleanups)):
            if tasks:
                await asyncio.wait(tasks, timeout=CLEANUP_TIMEOUT_S)
        await self.pd.close()

    async def check_health(self, instance: InstanceFacts) -> tuple[bool, str]:
        """Return whether the instance's own health port answers, and a message about it.

        A port that is not published counts as healthy, and the sentence says that it was not checked.
        """
        port = instance.role.health_port
        path = instance.role.traits.path
        base = self.build_url(instance, port) if port else None
        if base is None:
            return True, f"{instance.service}: no reachable health port, not checked"
        response = await self.pd.request_member(instance.service, base, "GET", path)
        if response.status == PROXY_FORBIDS:
            return True, f"{instance.service}: no permission to query its health port, not checked"
        if not response.status:
            return False, f"{instance.service} is not responding on {path}"
        return response.status < 500, f"{instance.service} returned {response.status} for {path}"

    async def _list_members(self) -> dict[str, str]:
        """Return the base addresses of the running PD members."""
        return await self.request_once("PD members", self._find_running_members, MEMBERS_CACHE_S)

    async def _find_running_members(self) -> dict[str, str]:
        members = [c for c in await self.list_reachable() if c.role is Role.PD and c.running and not c.paused]
        return {member.service: url for member in members if (url := self.build_url(member, PD_PORT)) is not None}

    def build_url(self, instance: InstanceFacts, port: str) -> str | None:
        """Return the base address of an instance's port; None if it cannot be reached from here."""
        url = instance.build_url(port, self.pd.tls.scheme)
        if url is not None:
            self.pd.tls.add_names(url, instance.addresses)
        return url
