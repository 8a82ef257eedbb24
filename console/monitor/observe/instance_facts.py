"""A platform-independent description of an instance, including the addresses of its ports."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from msgspec import Struct, field

from console.model.component import Role
from console.model.crash import EndReason
from console.model.servers.domains import LabelPairs
from console.tikv.address import join_address

ALLOW_LABEL = "chaos-console.allow"  # "true" allows fault injection
MISSING_PERMISSION = f"the container has no label {ALLOW_LABEL}=true"  # refusal message
DATA_LABEL = "chaos-console.data"  # "raw" on every store marks the bundled RawKV lab
ENVIRONMENT_LABEL = "chaos-console.environment"  # "production" blocks fault injection
HELPER_LABEL = "chaos-console.injection"  # the injection that a helper container belongs to
ZONE_LABEL = "chaos-console.zone"  # on the containers of a scratch lab
CONFIG_FILES_LABEL = "com.docker.compose.project.config_files"  # paths on the machine that started the project


class InstanceFacts(Struct, frozen=True):
    """A snapshot of one server or client instance, as reported by its platform."""

    id: str
    name: str
    service: str
    role: Role
    project: str
    image: str = ""
    state: str = "running"  # or paused, exited, restarting, created
    running: bool = True
    paused: bool = False
    stopping: bool = False  # shutting down; used by platforms that do not report signals
    exit_code: int = 0
    oom: bool = False
    started_at: str = ""  # platform-specific format; identifies the process together with `id`
    restart_count: int = 0
    restart_policy: str = ""
    is_removed_on_exit: bool = False
    has_volatile_data: bool = False  # its data directory is discarded when the process exits
    pid: int = 0
    network_mode: str = ""  # "host" and "container:ID" mean that the network is shared
    labels: Mapping[str, str] = field(default_factory=dict)
    networks: Mapping[str, Mapping[str, Any]] = field(default_factory=lambda: {"host": {}})  # empty if disconnected
    limits: Mapping[str, int] = field(default_factory=dict)
    published: Mapping[str, tuple[str, int]] = field(default_factory=dict)  # "20180/tcp" -> reachable host and port
    own_addresses: tuple[str, ...] = ()  # direct addresses, if reachable from the console
    command: tuple[str, ...] = ()
    host: str = ""  # set in multi-host labs
    zone: str = ""  # the host's zone, if known
    site_labels: LabelPairs = ()  # its location labels on the container or in the TiUP topology
    namespace: str = ""  # Kubernetes namespace
    reason: str = ""  # why it is not running when there is no exit code, such as `is Pending: ...`
    unhealthy: bool = False  # the platform's health check is failing
    log_driver: str = ""  # empty if unknown
    addresses: tuple[str, ...] = ()  # every `host` or `host:port` that may refer to it, for `tikv.address`
    extra_hosts: Mapping[str, str] = field(default_factory=dict)  # name -> IP address, added to its hosts file

    def build_url(self, port: str, scheme: str = "http") -> str | None:
        """Return the base URL for a port, preferring the published address to the direct one. None if unknown."""
        if port in self.published:
            host, number = self.published[port]
            return f"{scheme}://{join_address(host, number)}"
        if self.own_addresses:
            return self.build_own_url(port, scheme)
        return None

    def build_own_url(self, port: str, scheme: str = "http") -> str:
        """Return the base URL for a port at the first direct address. Raises IndexError if there is none."""
        return f"{scheme}://{join_address(self.own_addresses[0], int(port.split('/')[0]))}"

    @property
    def started_s(self) -> float | None:
        """`started_at` as Unix seconds, or None if it is not a valid time."""
        try:
            return datetime.fromisoformat(self.started_at).timestamp()
        except ValueError:
            return None

    @property
    def state_text(self) -> str:
        if self.paused:
            return "paused"
        if self.running:
            return "running"
        if self.reason:
            return f"not running: it {EndReason.find_label(self.reason)}"
        return f"{self.state} with code {self.exit_code}" if self.state == "exited" else self.state
