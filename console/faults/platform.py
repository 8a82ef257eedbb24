"""A platform: it runs a cluster, finds it, causes faults there, and knows what a dead console may have left behind.

Everything else asks for a platform by its name or by an address, and imports none.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from functools import cache
from typing import Any, Generic

from msgspec import Struct, field

from console.model.exit_codes import ExitCode
from console.model.fault_catalogue import FAULTS
from console.model.platform import DEFAULT_PLATFORM, OpenError, PlatformError, import_platform, list_platform_names
from console.settings import Settings
from console.util.safe_output import clean_line

from .kind import FaultKind, LabT
from .lab import Lab
from .scratch.host import ScratchHost

NOT_OFFERED = "this platform does not support it"


class LabSelector(Struct, frozen=True):
    """The cluster that an operator asks for; each part may be empty."""

    address: str = ""
    project: str = ""
    cluster: str = ""  # one of several in the project
    must_be_live: bool = False  # no simulation will replace it
    settings: Settings = field(default_factory=Settings)


class DoctorCheck(Struct, frozen=True):
    """One line of `doctor`: a need of the console, and whether it is met."""

    name: str
    ok: bool | None  # None where it is only information
    message: str
    remedy: str = ""  # what would help


class Orphan(Struct, frozen=True):
    """A leftover without an owner, or an instance that could not be scanned."""

    what: str  # helper, rules, qdisc, file, object, unseen
    container_id: str
    name: str  # of the instance, in messages
    injection: str = ""  # the id in its mark, if it has one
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


Sweep = list[tuple[Orphan, str]]  # each leftover with the error if it could not be removed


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


class Platform(ABC, Generic[LabT]):
    """An environment that runs clusters: Docker, Kubernetes or plain processes.

    A platform opens labs, lists the fault kinds it supports, and removes leftovers of crashed consoles. It is loaded on
    first use and shared by all its labs. The core finds it by name or address and never imports it::

        platform = find_platform(address)
        lab = await platform.find_lab(selector)
    """

    scratch_host: ScratchHost | None = None  # None where the console cannot make a cluster

    def __init__(self, kinds: Iterable[FaultKind[Any, Any]], reasons: Mapping[str, str] | None = None) -> None:
        """Offer these kinds, in the order of the catalogue. Of two with one word the later counts.

        Args:
            reasons: Why others cannot be had.
        """
        by_word = {kind.spec.kind: kind for kind in kinds}
        self.kinds: Mapping[str, FaultKind[LabT, Any]] = {word: by_word[word] for word in FAULTS if word in by_word}
        # For each fault of the catalogue that is not in `kinds`, why it cannot be had.
        self.missing = {word: (reasons or {}).get(word, NOT_OFFERED) for word in FAULTS if word not in by_word}

    @abstractmethod
    def owns(self, address: str) -> bool:
        """Return whether an address is one of this platform."""

    @abstractmethod
    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> LabT:
        """Return a lab without asking anything, as a revert in another process needs it.

        Raises PlatformError, TlsError.
        """

    async def find_lab(self, selector: LabSelector) -> LabT:
        """Return the lab for a session. Raises OpenError, NoClusterError, PlatformError, TlsError."""
        return self.open_lab(selector.address, selector.address, selector.project or "lab", selector.settings)

    def open_simulated(self, lab_id: str, address: str, project: str) -> LabT:
        """Return the lab that the simulator serves at an address. Raises OpenError."""
        raise OpenError("the simulator does not support this platform", ExitCode.USAGE)

    async def log_in(self, address: str) -> None:
        """Ask the operator for credentials while the terminal is still free. Raises PlatformError."""

    async def check_setup(self, address: str, settings: Settings) -> list[DoctorCheck]:
        """Check what the console needs here, for `doctor`. Raises OpenError, PlatformError, TlsError."""
        lab = await self.find_lab(LabSelector(address, settings=settings))
        try:
            return [
                DoctorCheck(lab.platform, ok=True, message=f"{len(await lab.list_instances())} components at {address}")
            ]
        finally:
            await lab.disconnect()

    async def find_orphans(self, lab: LabT, live_ids: Collection[str], instances: Collection[str]) -> Sweep:
        """Return everything with this console's mark that belongs to no injection of `live_ids`.

        Raises PlatformError.

        Args:
            instances: Ids of the instances that carry live injections.
        """
        return []

    async def sweep(self, lab: LabT, live_ids: Collection[str], instances: Collection[str]) -> Sweep:
        """Remove the orphans. Returns what was found, each with the error if it could not be removed."""
        return await self.sweep_helpers(lab, live_ids)

    async def sweep_helpers(self, lab: LabT, live_ids: Collection[str]) -> Sweep:
        """Remove the orphans that one query finds. Raises PlatformError."""
        return []

    async def find_drift(self, lab: LabT) -> list[str]:
        """Return a message for each deviation from the normal state that carries no mark. Raises PlatformError."""
        return [f"{c.service} is {c.state_text}" for c in await lab.list_instances() if c.paused or not c.running]


@cache
def load_platform(name: str = DEFAULT_PLATFORM) -> Platform[Any]:
    """Return a platform by its name."""
    platform: Platform[Any] = import_platform(name).build_platform()
    return platform


def get_platform(lab: Lab) -> Platform[Any]:
    """Return the platform of a lab."""
    return lab.own_platform or load_platform(lab.platform)


def find_platform(address: str) -> Platform[Any]:
    """Return the platform of an address; the default one has the empty address. Raises PlatformError."""
    names = list_platform_names()
    for platform in map(load_platform, names):
        if platform.owns(address):
            return platform
    scheme = clean_line(address.partition("://")[0], 40)
    raise PlatformError(f"unknown platform scheme {scheme}://; available: {', '.join(names)}")
