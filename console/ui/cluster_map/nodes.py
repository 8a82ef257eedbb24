"""The cluster map content: a node per store or store group, labels for other servers, and the client status."""

from collections.abc import Sequence

from msgspec import Struct

from console.model.health.component_status import ComponentStatus, Links, LinkState
from console.model.servers.domains import PATH_SEPARATOR
from console.ui.source_labels import choose_status_tone
from console.ui.styled_text import EMPTY_LINE, Line, Span, cut_words, line, measure_width

from .canvas import INJECTED_MARK

APPLICATION_TITLE = " application "
MAX_SORTED_BY_NAME = 8  # Larger groups may be truncated, so they are sorted by importance.
SELECTION_MARK: Span = ("▸", "accent")
LEADER_CELL: Span = ("★", "accent")
NEW_LEADER_CELL: Span = ("★", "chip-info")
LOST_LEADER_CELL: Span = ("?", "bad")
HOT_CELL: Span = ("!", "warn")  # The leader of a hot region.
FOLLOWER_CELL: Span = ("·", "dim")
EMPTY_CELL: Span = (" ", "t")
UNKNOWN_GLYPH: Span = ("○", "dim")
WELL_GLYPH: Span = ("●", "dim")
CELLS_PER_LEADER = 3  # With three replicas, a balanced store leads a third of its regions.


class ListedStore(Struct, frozen=True):
    """A store row in a group's box."""

    name: str
    glyph: Span
    title: Line
    statuses: tuple[Line, ...]  # Variants of the status or leader count, longest first.


class Node(Struct, frozen=True):
    """A box on the map, representing a store or a group of stores."""

    title: str
    stores: tuple[str, ...]
    cells: tuple[Span, ...]  # One per region. For a group, one per store, most severe first.
    status: Span  # The status or leader count.
    detail: Span
    component_status: ComponentStatus | None = None  # Set for a group only if all its stores are unhealthy.
    is_injected: bool = False
    is_selected: bool = False
    is_outlined: bool = False  # The whole box is within the selected zone or host.
    listed_stores: tuple[ListedStore, ...] = ()  # Groups only. Large groups list unhealthy stores first.
    load: str = ""  # Request rate and latency, shown in wide boxes.
    short_title: str = ""  # The part of an address that tells the stores apart.

    @property
    def is_group(self) -> bool:
        """Whether the box stands for a group. A single store's box has the store's name as its title."""
        return self.title not in self.stores

    @property
    def tone(self) -> str:
        """The border style."""
        if self.component_status is not None:
            return choose_status_tone(self.component_status)
        return "accent" if self.is_outlined else "dim"

    def get_link_state(self, link: Links) -> LinkState:
        return LinkState.WELL if self.component_status is None else self.component_status.get_link_state(link)

    def build_title(self, room: int) -> Line:
        """Return the title with its markers, at most `room` cells wide. Long names are truncated on the left."""
        if self.is_injected:
            room -= 1
        if self.is_selected:
            room -= 1
        name = self.short_title if self.short_title and len(self.title) > room else self.title
        if PATH_SEPARATOR in name and len(name) > room:  # The start of a path tells the zones apart.
            name = name.removeprefix("zone ")
        if len(name) > room:
            dropped = len(name) - room + 1  # One more, to make room for the ellipsis.
            name = f"…{name[dropped:]}"
        return format_server_name(
            name, self.component_status, is_selected=self.is_selected, is_injected=self.is_injected
        )

    def fit_cells(self, room: int) -> list[Span]:
        """Return at most `room` of the cells that represent this node's regions.

        If the leader cells of a balanced store would fit, followers are dropped first. Otherwise the cells are sampled
        evenly. The choice ignores this store's own leader count, so that stores of the same size share one scale.
        """
        if len(self.cells) <= room:
            return list(self.cells)
        prominent_cells = [cell for cell in self.cells if cell != EMPTY_CELL and not _is_dim(cell)]
        ranked_cells = prominent_cells + [cell for cell in self.cells if _is_dim(cell)]
        if len(ranked_cells) <= CELLS_PER_LEADER * room:
            if len(prominent_cells) <= room:
                return ranked_cells[:room]
            ranked_cells = prominent_cells
        return [ranked_cells[n * len(ranked_cells) // room] for n in range(room)]


class Label(Struct, frozen=True):
    """A server that is drawn without a box."""

    name: str
    text: Line
    component_status: ComponentStatus | None
    is_notable: bool  # Unhealthy, leader, selected or injected. Notable labels are dropped last.


class MapContent(Struct, frozen=True):
    """The layout-independent content of the cluster map."""

    pd_title: Line  # Shown before the PD members.
    members: tuple[Label, ...]
    nodes: tuple[Node, ...]
    servers: tuple[Label, ...]  # Servers other than PD and stores, such as TiDB.
    sql_nodes: tuple[Node, ...]  # The TiDB servers as boxes, used if there is enough space.
    clients: tuple[Line, ...]  # Variants of the client status line, longest first.
    injected_cuts: frozenset[frozenset[str]]  # Store pairs with an injected partition.
    leaderless: int | None  # Number of leaderless regions, or None without a complete, current region list.
    transactions: Line = EMPTY_LINE  # A warning shown while transactions cannot start.
    application: Span | None = None  # The app's status. If set, the application box replaces the client status.
    sql_summaries: tuple[Line, ...] = ()  # Variants of one label for all TiDB servers, longest first.

    def fit_servers(self, room: int) -> list[tuple[str, Line]]:
        """Return (name, text) pairs for the servers that have no box.

        If they do not all fit, the TiDB servers share one label, unless one of them is unhealthy or otherwise notable.
        """
        gap = (" ", "t")
        sql_names = {node.stores[0] for node in self.sql_nodes}
        sql_labels = [label for label in self.servers if label.name in sql_names]
        needs_name = any(label.is_notable or label.component_status is not None for label in sql_labels)
        variants = [list(self.servers)]
        if sql_labels and not needs_name:
            other_labels = [label for label in self.servers if label.name not in sql_names]
            for summary in self.sql_summaries:
                variants.append([Label(sql_labels[0].name, summary, None, is_notable=False), *other_labels])
        for labels in variants:
            if _measure_labels(labels) <= room:
                return join_labels(labels, room, gap)
        # The SQL endpoint has no name. Unless it is failing, it is dropped without being counted.
        return join_labels([label for label in variants[-1] if label.name or label.is_notable], room, gap)

    def fit_clients(self, width: int) -> Line:
        """Return the longest client status line that fits, or truncate the shortest if none fits."""
        for variant in self.clients:
            if measure_width(variant) <= width:
                return variant
        return cut_words(self.clients[-1], width)  # Never within a number.

    def is_cut_injected(self, left: Node, right: Node) -> bool:
        """Return whether a partition was injected between two nodes."""
        return any(
            not pair.isdisjoint(left.stores) and not pair.isdisjoint(right.stores) for pair in self.injected_cuts
        )


def _measure_labels(labels: Sequence[Label]) -> int:
    """Return the width of the labels with one space between them."""
    return sum(measure_width(label.text) for label in labels) + len(labels) - 1


def _is_dim(cell: Span) -> bool:
    _, style = cell
    return style == "dim"


def format_server_name(name: str, status: ComponentStatus | None, *, is_selected: bool, is_injected: bool) -> Line:
    """Style a server name. Only failures are highlighted. The selection is shown by a pointer and an underline."""
    if status is not None and status.is_confirmed and not status.is_over:
        style = "chip-bad" if choose_status_tone(status) == "bad" else "chip-warn"
    else:
        style = "selected" if is_selected else "t"
    prefix = SELECTION_MARK if is_selected else ""
    suffix = INJECTED_MARK if is_injected else ""
    return line(prefix, (name, style), suffix)


def find_worse_link(left: Node, right: Node) -> LinkState:
    """Return the worse of the two nodes' peer link states."""
    return min(left.get_link_state(Links.PEERS), right.get_link_state(Links.PEERS), key=lambda state: state.value)


def join_labels(labels: Sequence[Label], room: int, gap: Span) -> list[tuple[str, Line]]:
    """Return (name, text) pairs for the labels that fit, separated by `gap`.

    Labels are dropped last if their server is unhealthy, is the leader, is selected or has an injected fault.
    """
    kept_labels = list(labels)
    while True:
        pieces: list[tuple[str, Line]] = []
        for label in kept_labels:
            if pieces:
                pieces.append(("", (gap,)))
            pieces.append((label.name, label.text))
        if dropped := [label for label in labels if label not in kept_labels]:
            # After an unhealthy server, a bare count would read as more servers in the same state.
            follows_unhealthy = kept_labels[-1].component_status is not None
            state = " up" if follows_unhealthy and all(label.component_status is None for label in dropped) else ""
            pieces.append(("", line((f" +{len(dropped)}{state}", "dim"))))
        if len(kept_labels) <= 1 or sum(measure_width(text) for _, text in pieces) <= room:
            return pieces

        # Among equally important labels, drop the last one.
        least_important = min(
            reversed(kept_labels), key=lambda label: (label.component_status is not None, label.is_notable)
        )
        kept_labels.remove(least_important)
