"""The facts about an instance, whatever platform runs it, with the addresses at which its ports can be reached."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from msgspec import Struct, field

from console.model.component import Role
from console.model.crash import EndReason
from console.tikv.address import join_address

ALLOW_LABEL = "chaos-console.allow"  # "true": faults may be injected here
MISSING_PERMISSION = f"the container has no label {ALLOW_LABEL}=true"  # why nothing may be injected there
ENVIRONMENT_LABEL = "chaos-console.environment"  # "production": faults are never injected here
HELPER_LABEL = "chaos-console.injection"  # on every helper container: the injection that it belongs to
ZONE_LABEL = "chaos-console.zone"  # on the containers of a scratch lab
CONFIG_FILES_LABEL = "com.docker.compose.project.config_files"  # paths on the machine that started the project


class InstanceFacts(Struct, frozen=True):
    """The state of one server or client at one moment, as its platform tells it."""

    id: str
    name: str
    service: str
    role: Role
    project: str
    image: str = ""
    state: str = "running"  # or paused, exited, restarting, created
    running: bool = True
    paused: bool = False
    stopping: bool = False  # it shuts down; for a platform that does not tell of signals
    exit_code: int = 0
    oom: bool = False
    started_at: str = ""  # the platform's own text; together with `id` it identifies the process
    restart_count: int = 0
    restart_policy: str = ""
    pid: int = 0
    network_mode: str = ""  # "host" and "container:ID" mean that the network is shared
    labels: Mapping[str, str] = field(default_factory=dict)
    networks: Mapping[str, Mapping[str, Any]] = field(default_factory=lambda: {"host": {}})  # none: it is cut off
    limits: Mapping[str, int] = field(default_factory=dict)
    published: Mapping[str, tuple[str, int]] = field(default_factory=dict)  # "20180/tcp" -> reachable host and port
    own_addresses: tuple[str, ...] = ()  # the instance's own addresses, if this machine can reach them
    command: tuple[str, ...] = ()
    host: str = ""  # the machine it runs on, where the lab has several
    zone: str = ""  # the zone of that machine, if it says one
    namespace: str = ""  # of a pod
    reason: str = ""  # why it does not run, where no exit code of its program says so: `is Pending: ...`
    unhealthy: bool = False  # its own health check fails
    log_driver: str = ""  # where its output goes; empty if the platform does not say
    addresses: tuple[str, ...] = ()  # every `host` or `host:port` that may refer to it, for `tikv.address`
    extra_hosts: Mapping[str, str] = field(default_factory=dict)  # name -> IP address, added to its hosts file

    def build_url(self, port: str, scheme: str = "http") -> str | None:
        """Return the base URL of an instance port: the published one, else its own address; None if neither is
        known."""
        if port in self.published:
            host, number = self.published[port]
            return f"{scheme}://{join_address(host, number)}"
        if self.own_addresses:
            return self.build_own_url(port, scheme)
        return None

    def build_own_url(self, port: str, scheme: str = "http") -> str:
        """Return the base URL of a port at the first own address. Raises IndexError if there is none."""
        return f"{scheme}://{join_address(self.own_addresses[0], int(port.split('/')[0]))}"

    @property
    def started_s(self) -> float | None:
        """Return `started_at` in Unix seconds; None if the engine gives no time."""
        try:
            return datetime.fromisoformat(self.started_at).timestamp()
        except ValueError:
            return None

    @property
    def state_text(self) -> str:
        """Return the state in words."""
        if self.paused:
            return "paused"
        if self.running:
            return "running"
        if self.reason:
            return f"not running: it {EndReason.find_label(self.reason)}"
        return f"{self.state} with code {self.exit_code}" if self.state == "exited" else self.state
