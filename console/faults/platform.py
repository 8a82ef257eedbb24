"""The `Platform` base class, and functions that look up a platform by name or address.

A platform finds clusters, provides fault implementations, and cleans up after crashed consoles. Other packages use
these lookup functions instead of importing a platform directly.
"""

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from functools import cache
from typing import Any

from msgspec import Struct, field

from console.model.exit_codes import ExitCode
from console.model.fault_types import FAULTS
from console.model.platform import (
    DEFAULT_PLATFORM,
    OpenError,
    PlatformError,
    import_platform,
    list_platform_names,
    load_traits,
)
from console.monitor.observe.instance_facts import InstanceFacts
from console.settings import Settings
from console.util.installation import preload_modules
from console.util.safe_output import clean_line

from .kind import FaultKind
from .lab import Lab
from .network_watch import NetworkWatch
from .scratch.host import ScratchHost

NOT_OFFERED = "this platform does not support it"
# The modules that a revert on any platform may import on first use, directly or through the standard library.
_LAZY_MODULES = (
    *(
        "console.util.quantity",
        "console.util.redaction",
        "console.util.secret_names",
        "console.model.injections.abort_conditions",
    ),
    *("console.util.input.toml_text", "console.util.input.yaml_text", "ctypes", "difflib", "psutil", "yaml"),
    *("encodings.ascii", "encodings.idna", "encodings.latin_1", "encodings.utf_8_sig", "encodings.unicode_escape"),
)


class LabSelector(Struct, frozen=True):
    """Identifies the cluster that the user wants to open. Any field may be empty."""

    address: str = ""
    project: str = ""
    cluster: str = ""  # selects a cluster if the project has several
    must_be_live: bool = False  # do not fall back to a simulation
    settings: Settings = field(default_factory=Settings)


class DoctorCheck(Struct, frozen=True):
    """One line of `doctor` output: a requirement and whether it is met."""

    name: str
    ok: bool | None  # None for informational lines
    message: str
    remedy: str = ""  # the suggested fix


class Orphan(Struct, frozen=True):
    """A leftover resource that belongs to no live injection, or an instance that could not be scanned."""

    what: str  # helper, rules, qdisc, file, object, unseen
    container_id: str
    name: str  # the instance name, for messages
    injection: str = ""  # the injection ID it is tagged with, if any
    unchecked_reason: str = ""  # why the instance could not be scanned

    def __str__(self) -> str:
        description = {
            "helper": f"helper container {self.name}",
            "rules": f"fault rules in the network namespace of {self.name}",
            "qdisc": f"a fault qdisc on {self.name}",
            "file": f"a fill file on {self.name}'s volume",
            "object": f"the Chaos Mesh object {self.name}",
            "unseen": self.name,
        }[self.what]
        return f"{description} (injection {self.injection})" if self.injection else description


Sweep = list[tuple[Orphan, str]]  # pairs each leftover with its removal error, or an empty string


def list_swept_injections(swept: Sweep) -> set[str]:
    """Return the IDs of the injections whose leftovers were all removed."""
    failed = {orphan.injection for orphan, error in swept if error}
    return {orphan.injection for orphan, _ in swept if orphan.injection} - failed


def describe_sweep(swept: Iterable[tuple[Orphan, str]]) -> list[tuple[str, bool]]:
    """Return one message per leftover, and whether it reports a problem.

    Instances that could not be scanned for the same reason share one message.
    """
    messages = []
    unseen = defaultdict[str, list[str]](list)
    for orphan, error in swept:
        if orphan.unchecked_reason:
            unseen[orphan.unchecked_reason].append(orphan.name)
        else:
            end = f"not removed: {error}" if error else "removed"
            messages.append((f"found {orphan}, not used by any active injection; {end}", bool(error)))
    places = ((f"{', '.join(names)}, which could not be checked: {reason}") for reason, names in unseen.items())
    return [*messages, *((f"fault rules or files may remain in {place}", True) for place in places)]


class Platform[LabT: Lab](ABC):
    """An environment that runs clusters: Docker, Kubernetes or plain processes.

    A platform opens labs, lists the fault kinds it supports, and removes leftovers of crashed consoles. It is loaded on
    first use and shared by all its labs. The core finds it by name or address and never imports it::

        platform = find_platform(address)
        lab = await platform.find_lab(selector)
    """

    scratch_host: ScratchHost | None = None  # None if the platform cannot create clusters

    def __init__(self, kinds: Iterable[FaultKind[Any, Any]], reasons: Mapping[str, str] | None = None) -> None:
        """Register the fault types in catalog order. If two have the same name, the later one wins.

        Args:
            reasons: The reason why each of the remaining fault types is unsupported.
        """
        by_word = {kind.spec.kind: kind for kind in kinds}
        self.kinds: Mapping[str, FaultKind[LabT, Any]] = {word: by_word[word] for word in FAULTS if word in by_word}
        # Maps each unsupported fault type in the catalog to the reason.
        self.missing = {word: (reasons or {}).get(word, NOT_OFFERED) for word in FAULTS if word not in by_word}

    @abstractmethod
    def owns(self, address: str) -> bool:
        """Return whether an address belongs to this platform."""

    @abstractmethod
    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> LabT:
        """Open a lab without contacting the platform, for a revert in another process.

        Raises PlatformError or TlsError.
        """

    def preload_reverts(self, address: str) -> None:
        """Load everything that a revert needs, so that it still works if the installation is changed or deleted.

        This blocks. A platform that imports modules on first use must extend it.
        """
        preload_modules(*_LAZY_MODULES)
        for name in list_platform_names():
            load_traits(name)

    async def find_lab(self, selector: LabSelector) -> LabT:
        """Return the lab for a session. Raises OpenError, NoClusterError, PlatformError, TlsError."""
        return self.open_lab(selector.address, selector.address, selector.project or "lab", selector.settings)

    def open_simulated(self, lab_id: str, address: str, project: str) -> LabT:
        """Return the lab that the simulator serves at an address. Raises OpenError."""
        raise OpenError("the simulator does not support this platform", ExitCode.USAGE)

    async def log_in(self, address: str) -> None:
        """Prompt for credentials before the UI takes over the terminal. Raises PlatformError."""

    async def check_setup(self, address: str, settings: Settings) -> list[DoctorCheck]:
        """Check the platform's prerequisites for `doctor`. Raises OpenError, PlatformError or TlsError."""
        lab = await self.find_lab(LabSelector(address, settings=settings))
        try:
            return [
                DoctorCheck(lab.platform, ok=True, message=f"{len(await lab.list_instances())} components at {address}")
            ]
        finally:
            await lab.disconnect()

    async def measure_network(self, lab: LabT, watch: NetworkWatch) -> None:
        """Report packet loss and latency from inside the cluster until canceled, if probes cannot measure them."""

    async def find_orphans(self, lab: LabT, live_ids: Collection[str], instances: Collection[str]) -> Sweep:
        """Return all resources tagged by the console that belong to no injection in `live_ids`.

        Raises PlatformError.

        Args:
            instances: IDs of the instances that have live injections.
        """
        return []

    async def sweep(self, lab: LabT, live_ids: Collection[str], instances: Collection[str]) -> Sweep:
        """Remove orphaned resources, and return each one with its removal error, if any."""
        return await self.sweep_helpers(lab, live_ids)

    async def sweep_helpers(self, lab: LabT, live_ids: Collection[str]) -> Sweep:
        """Remove leftover helper resources, such as containers, that belong to no injection in `live_ids`.

        This is a faster alternative to `sweep` that covers only what a single query can find. Raises PlatformError.
        """
        return []

    async def has_traces(self, lab: LabT, injection_id: str, kind: str, target: InstanceFacts) -> bool:
        """Return whether anything may remain of a fault with its own timer. Raises PlatformError.

        This is for another user's fault, so there is no revert plan. False requires evidence that the timer has worked.
        """
        return True

    async def find_drift(self, lab: LabT) -> list[str]:
        """Return a message for each way in which the cluster differs from its normal state, such as a paused instance.

        Unlike the resources that `find_orphans` returns, these changes carry no tag that links them to the console.
        Raises PlatformError.
        """
        return [f"{c.service} is {c.state_text}" for c in await lab.list_instances() if c.paused or not c.running]


@cache
def load_platform(name: str = DEFAULT_PLATFORM) -> Platform[Any]:
    platform: Platform[Any] = import_platform(name).build_platform()
    return platform


def get_platform(lab: Lab) -> Platform[Any]:
    return lab.own_platform or load_platform(lab.platform)


def find_platform(address: str) -> Platform[Any]:
    """Return the platform for an address. An empty address selects the default platform. Raises PlatformError."""
    names = list_platform_names()
    for platform in map(load_platform, names):
        if platform.owns(address):
            return platform
    scheme = clean_line(address.partition("://")[0], 40)
    raise PlatformError(f"unknown platform scheme {scheme}://; available: {', '.join(names)}")
