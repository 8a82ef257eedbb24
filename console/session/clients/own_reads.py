"""Runs a session's read probes whenever they are permitted."""

import asyncio
import importlib
from urllib.parse import urlsplit

from console.faults.safety.guard import describe_forbidden
from console.faults.scratch.record import read_record
from console.model.clients.reads import PAUSE_KIND, READER
from console.model.component import Role
from console.model.observation import Observation
from console.model.platform import PlatformError
from console.monitor.observe.plan import Sources
from console.monitor.observe.probe import parse_address
from console.monitor.observe.supervised_source import Emit, run_concurrently, supervise
from console.session.resources import SessionResources
from console.tikv.address import STORE_PORT, split_address
from console.util.safe_output import clean_line
lazy from console.faults.lab import build_tls
lazy from console.faults.server_endpoint import open_member_endpoint, open_store_endpoint
lazy from console.monitor.observe.read_probes.reading_client import ReadingClient, TimestampAccess
lazy from console.tikv.grpc_channel import Endpoint
lazy from console.tikv.raw_client import RawClient
lazy from console.tikv.timestamp_client import TimestampClient
lazy from console.tikv.tls import TlsAccess

PERMISSION_PERIOD_S = 2.0
TURNED_OFF = "disabled; enable with `:reads on`"
LAB_RENEWED = "recreating the scratch lab"
NOT_ALLOWED = "faults are not allowed here, and reads wake hibernated regions; enable with `:reads on`"


class ReadingSupervisor:
    """Starts and stops the read probes according to the settings, the user's choice and the cluster's permissions."""

    def __init__(self, resources: SessionResources, sources: Sources, feed: Emit) -> None:
        self._resources = resources
        self._sources = sources
        self._feed = feed
        self._choice = resources.settings.observe.reads

    def set_wanted(self, is_wanted: bool) -> None:
        """Turn the probes on or off for the rest of the session, overriding the settings."""
        self._choice = "on" if is_wanted else "off"

    async def run(self) -> None:
        """Supervise the read probes until canceled."""
        while True:
            await self._wait_a_turn()
            if not self._list_up_stores():
                continue
            if reason := self._find_refusal():
                self.report_failure(reason)
                continue
            async with run_concurrently(READER, supervise(READER, self, self._read)):
                while not self._find_refusal():
                    await self._wait_a_turn()

    def report_failure(self, why: str) -> None:
        """Record why the probes are paused. This is not a source failure, because the cluster is still observed."""
        reason = clean_line(why, 300)
        if reason != self._resources.pipeline.cluster.reads.pause_reason:
            self._feed(Observation(self._resources.clock.now(), READER, PAUSE_KIND, reason))

    async def _wait_a_turn(self) -> None:
        clock = self._resources.clock
        await clock.sleep_until_due(clock.now(), PERMISSION_PERIOD_S)

    def _find_refusal(self) -> str | None:
        # Restart the client when a scratch lab is recreated, or it would wait forever for the old stores and regions.
        if (scratch := read_record(self._resources.project)) is not None and not scratch.is_ready:
            return LAB_RENEWED
        if self._choice != "auto":
            return TURNED_OFF if self._choice == "off" else None
        instances = list(self._sources.directory.instances.values())
        stores = [instance for instance in instances if instance.role is Role.STORE]
        if self._resources.read_only or describe_forbidden(instances, stores, "no consent"):
            return NOT_ALLOWED
        return None

    def _list_up_stores(self) -> list[int]:
        """Return the IDs of the stores that PD reports as Up, excluding those known to be stopped."""
        cluster = self._resources.pipeline.cluster
        ended_components = {name for name, instance in cluster.instances.items() if instance.state != "running"}
        pd_stores = (store.pd for name, store in cluster.stores.items() if name not in ended_components)
        return [pd.id for pd in pd_stores if pd is not None and pd.state == "Up"]

    def create_client(self) -> RawClient:
        """Return a RawKV client for the session's stores, which the caller must close. Raises TlsError."""
        return RawClient(self._sources.pd, self._find_store_endpoint, self._load_tls())

    def _load_tls(self) -> TlsAccess:
        actor = self._resources.actor
        return (build_tls if actor is None else actor.lab.load_tls)(self._resources.settings)

    async def _read(self) -> None:
        # Importing gRPC takes 0.1s, which must not block the probes.
        await asyncio.to_thread(importlib.import_module, "console.monitor.observe.read_probes.reading_client")
        resources = self._resources
        pd = self._sources.pd
        client = self.create_client()
        timestamps = TimestampAccess(
            TimestampClient(self._find_member_endpoint, self._load_tls()),
            list_members=lambda: list(self._sources.directory.pd_urls),
            find_leader=lambda: resources.pipeline.cluster.leader,
        )
        await ReadingClient(pd, client, timestamps, resources.clock, self._feed).run(self._list_up_stores())

    async def _find_member_endpoint(self, member: str) -> Endpoint:
        """Return a PD member's gRPC endpoint from its platform, or else from its HTTP API address."""
        directory = self._sources.directory
        instance = directory.instances.get(member)
        if (actor := self._resources.actor) is not None and instance is not None:
            return await open_member_endpoint(actor.lab, member)
        url = directory.pd_urls.get(member, "")
        if not urlsplit(url).hostname:
            raise PlatformError(f"no known address for {member}")
        if urlsplit(url).path.strip("/"):  # the proxy's root may serve another cluster
            raise PlatformError(f"{member} is behind a path prefix, which gRPC does not support")
        host, port = parse_address(url)
        return Endpoint(member, host, port, () if instance is None else instance.addresses)

    async def _find_store_endpoint(self, store_id: int) -> Endpoint:
        """Return a store's gRPC endpoint from its platform, or else from its advertised address."""
        for store in self._resources.pipeline.cluster.stores.values():
            if store.pd is not None and store.pd.id == store_id:
                break
        else:
            raise PlatformError(f"PD lists no store {store_id}")

        instance = self._sources.directory.instances.get(store.name)
        if (actor := self._resources.actor) is not None:
            instance = instance or await actor.lab.find_added_store(store.pd.address)
            if instance is not None:
                return await open_store_endpoint(actor.lab, instance, store.pd.address)
        host, port = split_address(store.pd.address)
        return Endpoint(store.name, host, port or STORE_PORT, (store.pd.address,))
