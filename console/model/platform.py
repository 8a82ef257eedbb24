"""Platforms, which run a cluster, as every package may know them: their names, traits and errors.

Each is a module or folder in `console/platforms`, found by its name, so that no other package imports one.
"""

from __future__ import annotations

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
MEMBERS_MARK = ":"  # no name of a project has it
# Records of version 0.2.0 do not name their platform; the name of its source tells it.
PLATFORM_BY_SOURCE = {DOCKER: DEFAULT_PLATFORM, KUBE: "kubernetes"}


class Action(StrEnum):
    """An action that advice names. Each platform has a command for it, or none."""

    START = "start"
    UNPAUSE = "unpause"
    CONNECT = "connect"
    SHOW_LOG = "show-log"
    SHOW_LONG_LOG = "show-long-log"
    SHOW_USAGE = "show-usage"
    LIFT_CPU_LIMIT = "lift-cpu-limit"
    RAISE_MEMORY_LIMIT = "raise-memory-limit"


class ClusterOption(Struct, frozen=True):
    """An option of the command line by which a user names a cluster of one platform."""

    flag: str
    name: str  # of its value in `GivenOptions`
    metavar: str
    help: str
    is_value_optional: bool = False  # without a value it is the empty text
    is_repeatable: bool = False


GivenOptions = Mapping[str, Any]  # the values of the options that name a cluster; only those that the user gave


def _build_no_address(_options: GivenOptions) -> str:
    return ""


class Traits(Struct, frozen=True):
    """The facts about a platform that detection, diagnosis and screens need.

    Commands may have the blanks `{c}`, `{container}`, `{network}` and `{place}`. `place` fills the last one; it has
    the blank `{host}` or `{namespace}`, and is left out where that is not known.
    """

    title: str  # of its vantage point on a screen
    noun: str = "container"  # that which runs a component
    controller: str = "the platform"  # what carries out faults and reverts, as error messages name it
    source: str = PLATFORM  # the name of its source in a flight record
    is_proxied: bool = False  # every request to a component passes one server
    shows_networks: bool = False  # a component that is cut off loses its network there
    shows_usage: bool = False  # it reports the CPU, memory and traffic of each component
    commands: Mapping[Action, str] = field(default_factory=dict)
    place: str = ""
    unlisted_reason: str = ""  # why PD may list a server that the platform does not; empty if that is no limit of its
    wording: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # `action`, `confirm` by a signature's topic
    describe_nearby: Callable[[], str] = str  # says how to open a cluster of its own that runs here; it may block
    options: tuple[ClusterOption, ...] = ()
    # It returns the address that the options stand for, or an empty text if they name no cluster of this platform.
    # It raises OpenError if they contradict each other.
    build_address: Callable[[GivenOptions], str] = _build_no_address


def list_platform_names() -> list[str]:
    """Return the names of all platforms, the default one first."""
    names = (module.name for module in pkgutil.iter_modules(importlib.import_module(PLATFORM_PACKAGE).__path__))
    return sorted(names, key=lambda name: (name != DEFAULT_PLATFORM, name))


def import_platform(name: str) -> ModuleType:
    """Return the module of a platform. It has `TRAITS` and `build_platform()`, and imports little before that call."""
    return importlib.import_module(f"{PLATFORM_PACKAGE}.{name}")


@cache
def load_traits(name: str = DEFAULT_PLATFORM) -> Traits:
    """Return the traits of a platform. One that is not installed has no commands: a record never supplies any."""
    return import_platform(name).TRAITS if name in list_platform_names() else Traits(PLATFORM)


def format_kube_address(context: str, namespace: str, cluster: str) -> str:
    """Return the address that `--kube`, `--namespace` and `--cluster` stand for. A context may hold slashes."""
    return f"{KUBE_SCHEME}{quote(context, safe='')}/{namespace}/{cluster}"


class OpenError(Exception):
    """A cluster cannot be opened. The message is one line; `code` is the exit code of the command."""

    def __init__(self, message: str, code: ExitCode = ExitCode.UNREACHABLE) -> None:
        super().__init__(message)
        self.code = code


class NoClusterError(OpenError):
    """No cluster was named, and none runs here."""


class PlatformError(Exception):
    """The platform refused, failed or did not answer.

    Args:
        status: The HTTP code of its answer, or None if the error is not from the platform.
        retryable: There was no answer at all, and a later call may succeed.
    """

    def __init__(self, message: str, status: int | None = None, *, retryable: bool = False) -> None:
        super().__init__(message)
        self.status = status
        self.retryable = retryable

    @property
    def missing(self) -> bool:
        """Return whether the platform reports that the object does not exist."""
        return self.status == 404
