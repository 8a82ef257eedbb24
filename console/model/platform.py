"""The names, traits and errors of the platforms that can run a cluster.

Each platform is a module or package in `console/platforms`. Platforms are loaded by name, so that other packages never
import one directly.
"""

import importlib
import pkgutil
from collections.abc import Callable, Mapping
from enum import StrEnum
from functools import cache
from types import ModuleType
from typing import Any
from urllib.parse import quote

from msgspec import Struct, field

from .exit_codes import ExitCode
from .observation import DOCKER, KUBE, PLATFORM

PLATFORM_PACKAGE = "console.platforms"
DEFAULT_PLATFORM = "docker"
KUBE_SCHEME = "kube://"
LOCAL_SCHEME = "local://"
TIUP_SCHEME = "tiup://"
MEMBERS_MARK = ":"  # cannot occur in a project name
# Recordings from version 0.2.0 do not store the platform, so it is inferred from the source name.
PLATFORM_BY_SOURCE = {DOCKER: DEFAULT_PLATFORM, KUBE: "kubernetes"}


class Action(StrEnum):
    """A recommended action. Each platform can provide a command for it."""

    START = "start"
    UNPAUSE = "unpause"
    CONNECT = "connect"
    SHOW_LOG = "show-log"
    SHOW_LONG_LOG = "show-long-log"
    SHOW_USAGE = "show-usage"
    LIFT_CPU_LIMIT = "lift-cpu-limit"
    RAISE_MEMORY_LIMIT = "raise-memory-limit"


class ClusterOption(Struct, frozen=True):
    """A platform-specific command-line option that selects a cluster."""

    flag: str
    name: str  # key in `GivenOptions`
    metavar: str
    help: str
    is_value_optional: bool = False  # an omitted value becomes an empty string
    is_repeatable: bool = False


GivenOptions = Mapping[str, Any]  # the cluster selection options that the user specified


def _build_no_address(_options: GivenOptions) -> str:
    return ""


class Traits(Struct, frozen=True):
    """The platform properties that detection, diagnosis and the UI depend on.

    Command templates can use the placeholders `{c}`, `{container}`, `{network}`, `{ip_option}`, `{memory}` and
    `{place}`. `{place}` is filled from the `place` template, which uses `{host}` or `{namespace}` and is omitted if
    that value is unknown.
    """

    title: str  # display name of the platform source
    noun: str = "container"  # what the platform calls an instance
    controller: str = "the platform"  # what executes faults and reverts, for error messages
    source: str = PLATFORM  # source name in recordings
    is_proxied: bool = False  # all requests to components go through one proxy
    has_own_ports: bool = False  # probes connect to the server itself, never to a port forwarder
    shows_networks: bool = False  # a partition is visible as a detached network
    shows_usage: bool = False  # reports CPU, memory and network usage per component
    commands: Mapping[Action, str] = field(default_factory=dict)
    place: str = ""
    unlisted_reason: str = ""  # why PD may list a server that the platform cannot see, if applicable
    balancer_advice: str = ""  # how to speed up SQL failover, if the platform has its own load balancer
    wording: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # texts by signature topic
    find_nearby: Callable[[], str] = str  # returns the address of the servers on this host, if any; may block
    describe_nearby: Callable[[], str] = str  # explains how to open a locally running cluster; may block
    # Whether an address is the platform's own and never prompts for credentials. The dashboard then opens before the
    # platform is imported.
    skips_login: Callable[[str], bool] = lambda _: False
    options: tuple[ClusterOption, ...] = ()
    # Returns the cluster address for the options, or an empty string if they do not apply to this platform. Raises
    # OpenError if they conflict.
    build_address: Callable[[GivenOptions], str] = _build_no_address


@cache
def list_platform_names() -> list[str]:
    """Return the names of all platforms, the default one first."""
    names = (module.name for module in pkgutil.iter_modules(importlib.import_module(PLATFORM_PACKAGE).__path__))
    return sorted(names, key=lambda name: (name != DEFAULT_PLATFORM, name))


def import_platform(name: str) -> ModuleType:
    """Import a platform module. It defines `TRAITS` and `build_platform()`, and defers heavy imports to that call."""
    return importlib.import_module(f"{PLATFORM_PACKAGE}.{name}")


@cache
def load_traits(name: str = DEFAULT_PLATFORM) -> Traits:
    """Return a platform's traits. An unknown platform gets no commands, because recordings must never supply them."""
    return import_platform(name).TRAITS if name in list_platform_names() else Traits(PLATFORM)


def is_process_address(address: str) -> bool:
    return address.startswith((LOCAL_SCHEME, TIUP_SCHEME))


def format_kube_address(context: str, namespace: str, cluster: str) -> str:
    """Build the address for `--kube`, `--namespace` and `--cluster`. The context may contain slashes."""
    return f"{KUBE_SCHEME}{quote(context, safe='')}/{namespace}/{cluster}"


class OpenError(Exception):
    """A cluster cannot be opened. The message is one line; `code` is the exit code of the command."""

    def __init__(self, message: str, code: ExitCode = ExitCode.UNREACHABLE) -> None:
        super().__init__(message)
        self.code = code


class NoClusterError(OpenError):
    """No cluster was specified, and none is running locally."""


class EmptyPlatformError(OpenError):
    """The platform that the user specified responds, but runs no cluster."""


class PlatformError(Exception):
    """A platform call was rejected, failed or timed out.

    Args:
        status: The HTTP status of the response, or None if the error did not come from the platform.
        retryable: Whether there was no response or a transient error, so that a retry may succeed.
        is_rejection: Whether the server refused a retryable request, so that it cannot take effect later.
    """

    def __init__(
        self, message: str, status: int | None = None, *, retryable: bool = False, is_rejection: bool = False
    ) -> None:
        super().__init__(message)
        self.status = status
        self.retryable = retryable
        self.may_take_effect = retryable and not is_rejection

    @property
    def missing(self) -> bool:
        """Whether the platform reported that the object does not exist."""
        return self.status == 404
