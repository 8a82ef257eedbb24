"""Tracks the last known addresses of the servers and the load generator.

A container that is disconnected from its network no longer publishes ports. Its old address is kept, because probing
that address is the only way to show that the container is unreachable.
"""

import asyncio
from collections.abc import Iterable, Mapping

from console.model.component import PLAIN_ROLES, Role
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.tls import NO_TLS, TlsAccess


class ComponentAddresses:
    """A session's address book. The platform source or the user's URLs populate it, and the other sources read it.

    The `changed` event is set after each change.
    """

    def __init__(self, pd: dict[str, str] | None = None, tls: TlsAccess = NO_TLS) -> None:
        self.tls = tls  # for PD and store ports
        self.pd_urls: dict[str, str] = dict(pd or {})
        self.status_urls: dict[str, str] = {}
        self._by_role = {Role.STORE: self.status_urls, Role.PD: self.pd_urls}
        self._by_role.update((role, {}) for role in PLAIN_ROLES)
        self.own_urls: dict[str, str] = {}  # direct container addresses; unreachable with a remote engine
        self.load: InstanceFacts | None = None
        self.instances: dict[str, InstanceFacts] = {}
        self.changed = asyncio.Event()

    async def list_members(self) -> dict[str, str]:
        """Return the PD member URLs by name. This is the lookup callback for `PdClient`."""
        return self.pd_urls

    def update(self, instances: Iterable[InstanceFacts]) -> None:
        for facts in instances:
            self.instances[facts.service] = facts
            if facts.role is Role.LOAD:
                self.load = facts
            elif (port := facts.role.health_port) and (url := facts.build_url(port, self.tls.scheme)):
                self._by_role[facts.role][facts.service] = url
                self.tls.add_names(url, facts.addresses)
                self._update_own_url(facts, port, url)
        self.changed.set()

    def forget(self, name: str) -> None:
        """Remove a server so that it is no longer polled."""
        for urls in (*self._by_role.values(), self.own_urls):
            urls.pop(name, None)
        self.instances.pop(name, None)
        self.changed.set()

    def add_url(self, role: Role, name: str, url: str) -> None:
        """Register the health URL of a server that was not discovered through the platform."""
        self._by_role[role][name] = url
        self.changed.set()

    def find_role(self, component: str) -> Role:
        """Return the role that a component had when its address was added."""
        for role, urls in self._by_role.items():
            if component in urls:
                return role
        return Role.OTHER

    def list_urls(self, role: Role) -> Mapping[str, str]:
        """Return the URLs of all components of a role, by name."""
        return self._by_role.get(role, {})

    def _update_own_url(self, facts: InstanceFacts, port: str, published: str) -> None:
        own_url = facts.build_own_url(port, self.tls.scheme) if facts.own_addresses else None
        if own_url is not None and own_url != published:
            self.own_urls[facts.service] = own_url
            self.tls.add_names(own_url, facts.addresses)
