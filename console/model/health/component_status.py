"""What is wrong with a component, in the few words that fit into its box on the map, and which of its links suffer."""

from __future__ import annotations

from enum import Enum, Flag, auto

from msgspec import Struct

from console.model.cluster import Cluster

from .component_health import ComponentHealth, Condition
from .health_problems import is_joining


class Links(Flag):
    """The links of a component, by what is at their other end."""

    NONE = 0
    PD = auto()
    PEERS = auto()  # the others of its role
    CLIENTS = auto()
    ALL = PD | PEERS | CLIENTS


class LinkState(Enum):
    """The state of a link, the worst first."""

    CUT = auto()
    UNUSED = auto()  # the process at one end does not run
    LOSSY = auto()
    SLOW = auto()
    WELL = auto()


class ComponentStatus(Struct, frozen=True):
    """The status of a component that is not healthy."""

    word: str
    detail: str = ""
    links: Links = Links.NONE  # those that are in `link_state`
    link_state: LinkState = LinkState.WELL
    is_sure: bool = True
    is_over: bool = False  # its cause has ended, and the component has not recovered yet

    @property
    def is_lost(self) -> bool:
        """Whether the component takes no part in its Raft groups."""
        return self.get_link_state(Links.PEERS) in (LinkState.CUT, LinkState.UNUSED)

    def get_link_state(self, link: Links) -> LinkState:
        """Return the state of one of the component's links."""
        return self.link_state if link in self.links else LinkState.WELL


def build_down_status(word: str) -> ComponentStatus:
    """Return the status of a component whose process does not answer on any link."""
    return ComponentStatus(word, links=Links.ALL, link_state=LinkState.UNUSED)


DEAD = build_down_status("down")
FROZEN = build_down_status("paused")
SILENT = build_down_status("silent")
STOPPING = ComponentStatus("stopping")  # it was asked to end, and may still serve
CUT_OFF = ComponentStatus("isolated", "from all", Links.ALL, LinkState.CUT)
IMPAIRED = ComponentStatus("impaired")
UNSEEN = ComponentStatus("no symptom", "now", is_sure=False)  # its signs have ended, and its fault has not
RECOVERING = ComponentStatus("recovering", is_over=True)
# These two are no problem, so they count like a cause that is over.
JOINING = ComponentStatus("joining", is_over=True)
LEAVING = ComponentStatus("leaving", is_over=True)
_STATUS_BY_STATE = {"exited": DEAD, "dead": DEAD, "removed": DEAD, "restarting": DEAD, "paused": FROZEN}


def read_component_status(cluster: Cluster, health: ComponentHealth) -> ComponentStatus | None:
    """Return the status that a component shows without any diagnosis; None if it is well."""
    if health.condition is Condition.LEAVING:
        return LEAVING
    if not health.failing:
        store = cluster.stores.get(health.name)
        return JOINING if store is not None and is_joining(store.pd) else None
    instance = cluster.instances.get(health.name)
    if instance is not None and instance.state in _STATUS_BY_STATE:
        return _STATUS_BY_STATE[instance.state]
    if instance is not None and instance.networks == ():
        return CUT_OFF
    return SILENT if health.condition is Condition.LOST else IMPAIRED
