"""Short status labels for unhealthy components on the map, and the links that each status affects."""

from enum import Enum, Flag, auto

from msgspec import Struct

from console.model.cluster import Cluster

from .component_health import ComponentHealth, Condition
from .health_problems import is_joining


class Links(Flag):
    """A component's network links, identified by the remote end."""

    NONE = 0
    PD = auto()
    PEERS = auto()  # other servers of the same role
    CLIENTS = auto()
    ALL = PD | PEERS | CLIENTS


class LinkState(Enum):
    """The state of a link, worst first."""

    CUT = auto()
    UNUSED = auto()  # the process at one end is not running
    LOSSY = auto()
    SLOW = auto()
    WELL = auto()


class ComponentStatus(Struct, frozen=True):
    """The status of a component that is not healthy."""

    word: str
    detail: str = ""
    links: Links = Links.NONE  # the links that `link_state` applies to
    link_state: LinkState = LinkState.WELL
    is_confirmed: bool = True
    is_over: bool = False  # the cause has cleared, but the component is still recovering

    @property
    def is_lost(self) -> bool:
        """Whether the component is not participating in its Raft groups."""
        return self.get_link_state(Links.PEERS) in (LinkState.CUT, LinkState.UNUSED)

    def get_link_state(self, link: Links) -> LinkState:
        return self.link_state if link in self.links else LinkState.WELL


def build_down_status(word: str) -> ComponentStatus:
    """Return a status for a component that is unresponsive on all links."""
    return ComponentStatus(word, links=Links.ALL, link_state=LinkState.UNUSED)


DEAD = build_down_status("down")
FROZEN = build_down_status("paused")
SILENT = build_down_status("silent")
STOPPING = ComponentStatus("stopping")  # shutting down, but may still be serving
CUT_OFF = ComponentStatus("isolated", "from all", Links.ALL, LinkState.CUT)
UNREACHABLE = ComponentStatus("silent", "to probes", is_confirmed=False)  # it may still be serving
IMPAIRED = ComponentStatus("impaired")
UNSEEN = ComponentStatus("no symptom", "now", is_confirmed=False)  # the fault is active, but its symptoms have cleared
RECOVERING = ComponentStatus("recovering", is_over=True)
# Joining and leaving are not problems, so they are treated like a cleared cause.
JOINING = ComponentStatus("joining", is_over=True)
LEAVING = ComponentStatus("leaving", is_over=True)
_STATUS_BY_STATE = {"exited": DEAD, "dead": DEAD, "removed": DEAD, "restarting": DEAD, "paused": FROZEN}


def read_component_status(cluster: Cluster, health: ComponentHealth) -> ComponentStatus | None:
    """Return a component's status from its health alone, without a diagnosis. Returns None if it is healthy."""
    if health.condition is Condition.LEAVING:
        return LEAVING
    if not health.failing:
        store = cluster.stores.get(health.name)
        return JOINING if store is not None and is_joining(store.pd) else None
    if health.doubt is not None:
        return UNREACHABLE
    instance = cluster.instances.get(health.name)
    if instance is not None and instance.state in _STATUS_BY_STATE:
        return _STATUS_BY_STATE[instance.state]
    if instance is not None and instance.networks == ():
        return CUT_OFF
    return SILENT if health.condition is Condition.LOST else IMPAIRED
