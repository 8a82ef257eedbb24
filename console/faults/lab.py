"""The `Lab` base class, a platform-independent interface for finding, reaching and controlling cluster instances."""

import asyncio
import time
import uuid
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, Protocol

from msgspec import Struct, to_builtins

from console.model.component import Role
from console.model.crash import LoggedEnd
from console.model.observation import PLATFORM, PROXY_FORBIDS
from console.model.platform import PlatformError, load_traits
from console.model.retry import RETRY_TIMEOUT_S, Backoff
from console.model.servers.pd_endpoint import PdEndpoint
from console.monitor.observe.instance_facts import MISSING_PERMISSION, InstanceFacts
from console.monitor.observe.instance_source import SourceSink, poll_instances
from console.settings import Settings
from console.tikv.address import PD_PORT
from console.tikv.pd_client import NO_MEMBER, PdClient
from console.tikv.pd_curl import build_direct_endpoint
from console.tikv.tls import NO_TLS, TlsAccess, load_tls

from .pd_queries import MEMBERS_CACHE_S, PdQueries
from .scratch.record import ScratchRecord
from .shared_requests import SharedRequests

ASK_TIMEOUT_S = 2.0
GRACE_S = 10  # shutdown grace period for a manual restart


def read_loop_time() -> float:
    """Return the event loop's monotonic time in seconds. This is virtual time when recording an asciicast."""
    return asyncio.get_running_loop().time()


def build_tls(settings: Settings) -> TlsAccess:
    """Load the TLS certificates named in the settings. Raises TlsError."""
    return load_tls(settings.tls.ca, settings.tls.cert, settings.tls.key, settings.tls.server_name)


def select_active(instances: Iterable[InstanceFacts], role: Role) -> list[InstanceFacts]:
    """Return the instances with this role that are running and not paused."""
    with_role = [instance for instance in instances if instance.role is role]
    return [instance for instance in with_role if instance.running and not instance.paused]


class Machine(Struct, frozen=True):
    """A host that runs lab instances."""

    name: str
    clock: float | None  # the host's Unix time when it was queried, or None if unknown


class ProcessControl(Protocol):
    """The process operations that a platform must provide for the kill, stop, restart and pause faults.

    Each method returns once the operation has taken effect, or raises PlatformError.
    """

    async def kill(self, instance: str) -> None:
        """Kill the process with SIGKILL."""

    async def stop(self, instance: str, grace_s: int) -> None:
        """Stop the process gracefully, and kill it after `grace_s` seconds."""

    async def start(self, instance: str) -> None:
        """Start the process. Does nothing if it is already running."""

    async def restart(self, instance: str, grace_s: int) -> None:
        """Stop the process, then start it again."""

    async def pause(self, instance: str) -> None:
        """Freeze all threads of the process."""

    async def unpause(self, instance: str) -> None:
        """Resume a paused process."""


class Lab(SharedRequests, ABC):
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

    A subclass must implement only `list_instances`, plus `find_control` for process faults. Every other method has a
    default, which either builds on those two or reports that the platform lacks the feature. Methods that query the
    platform raise PlatformError. `SharedRequests` provides the request cache.
    """

    platform: str  # the platform's module name in `console/platforms`
    missing_permission: ClassVar[str] = MISSING_PERMISSION
    can_execute: ClassVar[bool] = False  # whether commands can be run in its instances
    forwards_ports: ClassVar[bool] = False  # whether `open_port` reaches ports that are not published
    lists_stopped_instances: ClassVar[bool] = False  # whether an unlisted instance is certain to have been removed
    timeout_hint = ""  # appended to timeout errors; says how to raise `timeout_factor`
    own_platform: Any = None  # the `Platform`, for a lab without a module in `console/platforms`
    cluster_id = ""  # the cluster ID that the user allowed faults in; empty if unknown or if labels allow them
    is_simulated = False
    simulated_at = ""  # the address at which other processes can open this lab's simulation
    connect_simulated_sql: Callable[[str], Awaitable[Any]] | None = None  # replaces the MySQL driver; takes the host
    set_simulated_outage: Callable[[str, bool], Awaitable[None]] | None = None  # replaces a user's command
    is_embedded = False  # an embedded lab ends with this process, so it needs no watchdog

    def __init__(self, lab_id: str, address: str, project: str, tls: TlsAccess = NO_TLS) -> None:
        super().__init__()
        self.id = lab_id
        self.address = address
        self.project = project
        self.pd = PdClient(self._list_members, ASK_TIMEOUT_S, tls)  # queries the running PD members
        self.pd_queries = PdQueries(self)
        self.folder: Path | None = None  # the data directory that holds this lab's journal
        self.wait_listeners: list[Callable[[str], None]] = []  # each shows the user what is being waited for

    # -- retrying -----------------------------------------------------------------------------------------------------

    def wait_for(self, subject: str) -> Backoff:
        """Return the retry policy for a request that a test or session depends on. Reverts must not use it."""
        return Backoff(timeout_s=RETRY_TIMEOUT_S * self.timeout_factor, subject=subject, report=self.report_wait)

    def report_wait(self, text: str) -> None:
        for listener in self.wait_listeners:
            listener(text)

    # -- listing instances --------------------------------------------------------------------------------------------

    @abstractmethod
    async def list_instances(self) -> list[InstanceFacts]:
        """Return all instances, sorted by component. Raises PlatformError."""

    async def list_reachable(self) -> list[InstanceFacts]:
        """Return the instances on all reachable hosts. Raises PlatformError if no host is reachable."""
        return await self.list_instances()

    async def inspect_instance(self, instance: str) -> InstanceFacts | None:
        """Return the current state of an instance, or None if it does not exist."""
        for facts in await self.list_instances():
            if facts.id == instance:
                return facts
        return None

    async def describe_instance(self, instance: str) -> tuple[InstanceFacts, Mapping[str, Any]]:
        """Return an instance's facts and the platform's full description of the instance."""
        facts = await self.inspect_instance(instance)
        if facts is None:
            raise PlatformError(f"container {instance[:12]} not found", 404)
        return facts, to_builtins(facts)

    async def find_added_store(self, address: str) -> InstanceFacts | None:
        """Return the store that `scale-out` started at this address, or None. Raises PlatformError.

        `list_instances` does not include such stores.
        """
        return None

    async def observe(self, sink: SourceSink) -> None:
        """Emit instance states and events, and record instance addresses, until canceled."""
        await poll_instances(self.list_reachable, sink)

    async def take_snapshot(self) -> dict[str, Any]:
        """Return the state of all instances and helpers, limited to the fields that a revert may change."""
        return {
            instance.service: {
                "container": instance.id,
                "state": (instance.state, instance.started_at),
                "image": instance.image,
            }
            for instance in await self.list_instances()
        }

    # -- controlling instances ----------------------------------------------------------------------------------------

    def find_control(self, instance: str) -> ProcessControl:
        """Return the `ProcessControl` for an instance."""
        raise PlatformError(f"{instance[:12]} cannot be started or stopped from here")

    async def repair_instance(self, repair: str, instance: InstanceFacts) -> str:
        """Unpause, start or restart an instance at the user's request, and return a one-line result.

        A repair is not an injection and is never reverted.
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

    async def execute(self, instance: str, command: list[str]) -> tuple[int, str]:
        """Run a command in a running instance, and return its exit code and output. Requires `can_execute`."""
        raise PlatformError("container exec is not supported on this platform")

    # -- reading logs -------------------------------------------------------------------------------------------------

    async def read_log_tail(self, instance: str, lines: int) -> str:
        """Return the last lines of an instance's output."""
        return ""

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        """Return the crash or shutdown recorded in the log of an exited process, or None.

        This also works if a new process has since replaced it.
        """
        return None

    def follow_log(self, instance: str, tail: int) -> AsyncIterator[str]:
        """Stream the lines of an instance's output. This is used only for the load generator."""
        raise PlatformError("logs cannot be followed on this platform")

    # -- connecting to instances --------------------------------------------------------------------------------------

    async def open_port(self, instance: InstanceFacts, port: int) -> tuple[str, int]:
        """Return the host and port that the console can use to connect to an instance's TCP port."""
        if (published_address := instance.published.get(f"{port}/tcp")) is not None:
            return published_address
        if instance.network_mode == "host" and instance.published:
            host, _ = next(iter(instance.published.values()))
            return host, port
        if instance.own_addresses:
            return instance.own_addresses[0], port
        raise PlatformError(f"{instance.service} does not publish port {port} and has no reachable address")

    def build_url(self, instance: InstanceFacts, port: str) -> str | None:
        """Return the base URL of an instance's port, or None if the console cannot reach it."""
        url = instance.build_url(port, self.pd.tls.scheme)
        if url is not None:
            self.pd.tls.add_names(url, instance.addresses)
        return url

    def build_pd_endpoint(self, member: str, url: str) -> PdEndpoint:
        """Return how the user's shell can reach the PD member that the console reaches at `url`."""
        return build_direct_endpoint(url, self.pd.tls)

    async def find_pd_endpoint(self) -> PdEndpoint:
        """Return how the user's shell can reach the PD member that last responded. Raises PlatformError."""
        urls = await self.pd.members()
        if not urls:
            raise PlatformError(NO_MEMBER.message)
        member = self.pd.sort_members(urls)[0]
        return self.build_pd_endpoint(member, urls[member])

    def load_tls(self, settings: Settings) -> TlsAccess:
        """Load the certificates for `open_port` connections into a new, unshared TLS context. Raises TlsError."""
        return build_tls(settings)

    async def check_health(self, instance: InstanceFacts) -> tuple[bool, str]:
        """Probe the instance's health port, and return whether it is healthy and a message.

        If the port is not reachable from the console, the instance counts as healthy and the message says that it was
        not checked.
        """
        port = instance.role.health_port
        path = instance.role.traits.path
        base_url = self.build_url(instance, port) if port else None
        if base_url is None:
            return True, f"{instance.service}: no reachable health port, not checked"
        response = await self.pd.request_member(instance.service, base_url, "GET", path)
        if response.status == PROXY_FORBIDS:
            return True, f"{instance.service}: no permission to query its health port, not checked"
        if not response.status:
            return False, f"{instance.service} is not responding on {path}"
        return response.status < 500, f"{instance.service} returned {response.status} for {path}"

    async def _list_members(self) -> dict[str, str]:
        """Return the base URLs of the running PD members."""
        return await self.request_once("PD members", self._find_running_members, MEMBERS_CACHE_S)

    async def _find_running_members(self) -> dict[str, str]:
        urls = {}
        for member in select_active(await self.list_reachable(), Role.PD):
            url = self.build_url(member, PD_PORT)
            if url is not None:
                urls[member.service] = url
        return urls

    # -- hosts --------------------------------------------------------------------------------------------------------

    @property
    def shares_console_host(self) -> bool:
        """Whether its servers compete with the console for this host's CPUs."""
        return False

    async def arm_pd_timer(self, injection_id: str, instance: str, *, after_s: int, cluster_id: str, path: str) -> None:
        """Have an instance's host send `DELETE path` to PD later, if it has timers. Raises PlatformError."""

    async def cancel_pd_timer(self, injection_id: str, instance: str) -> None:
        """Raises PlatformError."""

    async def is_same_on_other_hosts(self) -> bool:
        """Return whether its address, which another host may have stored, leads to that lab. Raises PlatformError."""
        return not self.shares_console_host

    @property
    def hosts(self) -> tuple[str, ...]:
        """The lab's host names, or a single empty name if the platform does not distinguish between hosts."""
        return ("",)

    def name_host_source(self, host: str) -> str:
        """Return the name of the observation source that polls one of the named `hosts`."""
        return f"{PLATFORM}@{host}"

    def describe_host(self, host: str) -> str:
        """Return what that source polls, for error messages."""
        return host

    def at_host(self, host: str) -> Lab:
        """Return a `Lab` whose fault operations run on the given host. By default, this is the lab itself."""
        return self

    async def list_machines(self) -> list[Machine]:
        """Return the machines that the instances run on."""
        hosts = {instance.host for instance in await self.list_instances() if instance.host}
        return [Machine(host, time.time()) for host in sorted(hosts)]

    async def count_cores(self) -> int | None:
        """Return the host's core count, or None if the platform does not report it. Raises PlatformError."""
        return None

    async def read_clock_lead(self, host: str) -> float:
        """Return how many seconds a host's clock is ahead of the local clock."""
        return 0.0

    # -- describing the lab -------------------------------------------------------------------------------------------

    @property
    def controller(self) -> str:
        """The name that error messages use for the system that applies and reverts faults."""
        return load_traits(self.platform).controller

    def describe_start(self) -> str:
        """Return a notice to show at the start of a session, or an empty string."""
        return ""

    async def find_scratch(self) -> ScratchRecord | None:
        """Return the cluster's record if it is a scratch lab, or None. Raises PlatformError."""
        return None

    # -- journal timestamps and IDs -----------------------------------------------------------------------------------

    def read_wall(self) -> float:
        """Return the current Unix time for journal entries."""
        return time.time()

    def create_id(self) -> str:
        return uuid.uuid4().hex[:8]

    # -- closing ------------------------------------------------------------------------------------------------------

    async def disconnect(self) -> None:
        """Close the lab and its connections to the platform."""
        await self.close()

    async def close(self) -> None:
        """Cancel pending requests, wait for their cleanup, and close the connections to PD."""
        await super().close()
        await self.pd.close()
