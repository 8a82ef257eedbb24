"""The options of a session. They have a module of their own, so that the first frame does not wait for the modules that
open a session."""

from __future__ import annotations

from pathlib import Path

from msgspec import Struct, field

from console.model.election_settings import PdSettings, RaftSettings
from console.model.platform import format_kube_address
from console.settings import ApplicationSettings, Settings, get_state_dir

SIMULATED_STORES = 3


class Options(Struct, frozen=True):
    """The options from the command line."""

    sim: bool | None = None  # None simulates only if no lab is found
    project: str | None = None
    cluster: str = ""  # a component of the wanted cluster, where the project has several
    pd: tuple[str, ...] = ()
    address: str = ""  # of the cluster on its platform; empty for the default one
    seed: int | None = None
    speed: float = 1.0
    stores: int = SIMULATED_STORES
    zones: int = 0  # of the simulated cluster
    simulated_raft: RaftSettings = RaftSettings()
    simulated_pd: PdSettings = PdSettings()
    blind: bool = False
    read_only: bool = False
    detached: bool = False  # injected faults outlive this process, and the watchdog reverts them
    guest: bool = False  # if another console holds the lab, the session is detached instead of read-only
    own: bool = False  # at its end the session reverts only its own injections
    record: bool = True
    brief: bool = False  # it writes no flight record, and tickets only while no console is open on the lab
    simulate: bool = True  # whether a simulated cluster may be used if there is no other
    application: ApplicationSettings | None = None  # to start and to probe
    is_application_default: bool = False  # only the settings name it, so a session that could not use it leaves it out
    load_command: str = ""  # of `--load`; it may contain a password
    settings: Settings = field(default_factory=Settings)
    home: Path = field(default_factory=get_state_dir)

    @property
    def is_short(self) -> bool:
        """Whether the session serves a command that only looks, or that injects and leaves."""
        return self.brief or self.detached or not self.record

    @property
    def wanted_address(self) -> str:
        """The given address; else the namespace of the settings, unless an option names another cluster."""
        kube = self.settings.kube
        if self.address or self.project or self.sim or not kube.namespace:
            return self.address
        return format_kube_address(kube.context, kube.namespace, kube.cluster)
