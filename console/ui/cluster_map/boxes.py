"""Draws the cluster map as a row of boxes, with PD above, the clients below, and the store links as a ring.

     ● pd0 ── ★ pd1 ── ● pd2          PD members
     ┌───────────┼───────────┐        bus: joins the boxes to PD
     │           │           │        stems: one per box, marked with the state of its link
 ╭─tikv0─╮   ╭─tikv1─╮   ╭─tikv2─╮
╭┤ ★··★· ├───┤ ·★··· ├───┤ ··★·★ ├╮   tier: a row of boxes, with peer links between them
│╰───┬───╯   ╰───┬───╯   ╰───┬───╯│
│    │           │           │    │   stems
│    └───────────┼───────────┘    │   bus: joins the boxes to the clients
│         clients: active         │
╰────────── store links ──────────╯   ring: the peer link from the last box to the first, during a network fault

Boxes that do not fit in one tier continue in a second tier below the clients. A line around the left side, the rail,
joins them to PD.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from console.model.health.component_status import Links, LinkState
from console.ui.styled_text import Line, Span, clip, get_plain_text, measure_width, wrap
from console.util.structs import replace

from .box_plan import MIN_GAP, RAIL_COLUMNS, RING_COLUMNS, SQL_BOX_WIDTH, BoxPlan, can_list_stores
from .canvas import INJECTED_MARK, LINE_STYLE, Canvas
from .cell_grid import draw_cells
from .nodes import APPLICATION_TITLE, EMPTY_CELL, MapContent, Node, find_worse_link, join_labels
from .store_list import draw_store_list

APPLICATION_WIDTH = 21
APPLICATION_ROWS = 3
RING_TITLE = " store links "
RAIL_TITLE = " to PD "
_UP = -1  # Vertical directions, as the step from one row to the next.
_DOWN = 1
# Glyphs for the left end, middle and right end of a bus line, keyed by (has upward link, has downward link).
_JUNCTIONS = {(False, False): "───", (True, False): "└┴┘", (False, True): "┌┬┐", (True, True): "├┼┤"}


class _Border(NamedTuple):
    top_left: str
    top_right: str
    bottom_left: str
    bottom_right: str
    edge: str  # Horizontal.
    wall: str  # Vertical.
    left_link: str
    right_link: str
    bottom_link: str

    def draw_top(self, inner_width: int) -> str:
        return self.top_left + self.edge * inner_width + self.top_right

    def draw_bottom(self, inner_width: int) -> str:
        return self.bottom_left + self.edge * inner_width + self.bottom_right


_PLAIN_BORDER = _Border(*"╭╮╰╯─│┤├┬")
_SELECTED_BORDER = _Border(*"╔╗╚╝═║╢╟╤")
_HEAVY_BORDER = _Border(*"┏┓┗┛━┃┨┠┯")  # Makes an unhealthy store stand out even without color.


def draw_boxes(canvas: Canvas, content: MapContent, plan: BoxPlan) -> None:
    first_tier = content.nodes[: plan.in_row]
    second_tier = content.nodes[plan.in_row :]

    members = join_labels(content.members, canvas.columns - measure_width(content.pd_title), (" ─ ", LINE_STYLE))
    _write_centred(canvas, plan.middle, plan.top, [("", content.pd_title), *members])
    _draw_bus(canvas, plan.pd_bus_row, plan.centres, plan.middle, is_above=True)
    _draw_bus(canvas, plan.client_bus_row, plan.centres, plan.middle, is_above=False)

    if second_tier:
        _draw_second_tier(canvas, content, plan, second_tier)
    elif plan.has_ring:
        _draw_ring(canvas, content, plan)
    if plan.sql_rows:
        _draw_sql_servers(canvas, content.sql_nodes, plan.middle, plan.client_bus_row + 1, plan.centres)
    _draw_tier(canvas, content, nodes=first_tier, plan=plan, upper_bus=plan.pd_bus_row, links=(Links.PD, Links.CLIENTS))

    unboxed_content = _drop_sql_server_labels(content) if plan.sql_rows else content
    if plan.frame_rows:
        _draw_application(canvas, unboxed_content, plan, plan.middle, plan.clients_row)
    else:
        rail_columns = RAIL_COLUMNS if second_tier else 0
        room = canvas.columns - RING_COLUMNS - rail_columns
        _draw_clients(canvas, unboxed_content, plan.middle, plan.clients_row, room)


def _draw_second_tier(canvas: Canvas, content: MapContent, plan: BoxPlan, nodes: Sequence[Node]) -> None:
    """Draw the boxes below the clients, with their links to the clients, to PD and to the first tier."""
    centres = plan.centres[: len(nodes)]
    upper_bus = plan.pd_bus_row + plan.second_tier_offset
    lower_bus = plan.client_bus_row + plan.second_tier_offset
    _draw_bus(canvas, upper_bus, centres, plan.middle, is_above=True)
    _draw_rail(canvas, plan, lower_bus, centres)
    _draw_double_ring(canvas, content, plan)
    _draw_tier(canvas, content, nodes=nodes, plan=plan, upper_bus=upper_bus, links=(Links.CLIENTS, Links.PD))


def _drop_sql_server_labels(content: MapContent) -> MapContent:
    """Return the content without labels for the TiDB servers, which have their own boxes."""
    boxed = {node.stores[0] for node in content.sql_nodes}
    return replace(content, servers=tuple(label for label in content.servers if label.name not in boxed))


def _draw_clients(canvas: Canvas, content: MapContent, middle: int, y: int, room: int) -> None:
    """Draw the client status on one line, preceded by as many labels as fit for servers that have no box."""
    link = " ─ "
    clients = content.fit_clients(room)
    server_room = room - measure_width(clients) - len(link)
    servers = content.fit_servers(server_room)
    if sum(measure_width(text) for _, text in servers) > server_room:
        servers = servers[:1]  # Drop the count of the other servers.
    if servers:
        servers.append(("", ((link, LINE_STYLE),)))
    client_room = room - sum(measure_width(text) for _, text in servers)
    clients = content.fit_clients(client_room)
    _write_centred(canvas, middle, y, [*servers, ("", clients)])


def _draw_sql_servers(
    canvas: Canvas, nodes: Sequence[Node], middle: int, top: int, store_centres: Sequence[int]
) -> None:
    """Draw a box for each TiDB server, attached to the bus line below the stores."""
    pitch = SQL_BOX_WIDTH + MIN_GAP
    first_left = middle - (len(nodes) * pitch - MIN_GAP) // 2
    centres = [first_left + number * pitch + SQL_BOX_WIDTH // 2 for number in range(len(nodes))]
    _draw_junction(canvas, top - 1, above=store_centres, below=centres)
    inner_width = SQL_BOX_WIDTH - 2
    for node, centre in zip(nodes, centres, strict=True):
        border = _choose_border(node)
        left = centre - SQL_BOX_WIDTH // 2
        name = node.stores[0]
        text, style = node.status
        status = (clip(text, inner_width).center(inner_width), style)
        canvas.write(left, top, (border.draw_top(inner_width), node.tone), name=name)
        canvas.write(left, top + 1, (border.wall, node.tone), status, (border.wall, node.tone), name=name)
        canvas.write(left, top + 2, (border.draw_bottom(inner_width), node.tone), name=name)
        _write_centred(canvas, centre, top, [(name, ((" ", "t"), *node.build_title(inner_width - 2), (" ", "t")))])


def _draw_junction(canvas: Canvas, y: int, above: Sequence[int], below: Sequence[int]) -> None:
    """Draw a horizontal bus line with upward and downward links at the given columns."""
    first = min(*above, *below)
    last = max(*above, *below)
    for x in range(first, last + 1):
        left_end, middle, right_end = tuple(_JUNCTIONS[x in above, x in below])
        if first == last:
            glyph = "│"
        elif x == first:
            glyph = left_end
        elif x == last:
            glyph = right_end
        else:
            glyph = middle
        canvas.draw_line(x, y, glyph)


def _draw_application(canvas: Canvas, content: MapContent, plan: BoxPlan, middle: int, top: int) -> None:
    """Draw the application box, with labels for servers that have no box on its left.

    The transaction state is drawn on its right.
    """
    assert content.application is not None
    text, tone = content.application
    is_healthy = tone == "ok"
    border = _PLAIN_BORDER if is_healthy else _HEAVY_BORDER
    style = "dim" if is_healthy else tone
    left = middle - APPLICATION_WIDTH // 2
    inner_width = APPLICATION_WIDTH - 2
    canvas.write(left, top, (border.draw_top(inner_width), style))
    _write_centred(canvas, middle, top, [("", ((APPLICATION_TITLE, "strong"),))])
    status = (clip(text, inner_width).center(inner_width), tone)
    canvas.write(left, top + 1, (border.wall, style), status, (border.wall, style))
    canvas.write(left, top + 2, (border.draw_bottom(inner_width), style))

    room = left - plan.left - 2
    transaction_lines = wrap(get_plain_text(content.transactions), max(1, room))
    for y, part in enumerate(transaction_lines[:APPLICATION_ROWS], top):
        canvas.write(left + APPLICATION_WIDTH + 1, y, (part, "bad"))
    canvas.write_labels(plan.left + 1, top + 1, content.fit_servers(room))


def _draw_tier(
    canvas: Canvas,
    content: MapContent,
    nodes: Sequence[Node],
    plan: BoxPlan,
    upper_bus: int,
    links: tuple[Links, Links],
) -> None:
    """Draw a row of boxes between two bus lines.

    Args:
        links: The upward and downward link types.
    """
    upward_link, downward_link = links
    top = upper_bus + 1 + plan.stem_rows
    lower_bus = top + plan.box_rows + plan.stem_rows
    for node, left, centre in zip(nodes, plan.lefts, plan.centres, strict=False):
        _draw_box_border(canvas, node, left, top, plan, is_last=node is nodes[-1])
        _draw_box_content(canvas, node, left, top, plan)
        _draw_stem(canvas, centre, upper_bus, plan.stem_rows, _DOWN, node.get_link_state(upward_link))
        _draw_stem(canvas, centre, lower_bus, plan.stem_rows, _UP, node.get_link_state(downward_link))
    for (node, neighbour), left in zip(pairwise(nodes), plan.lefts, strict=False):
        canvas.draw_line(left + plan.width, top + 1, "─" * plan.gap)
        _mark_peer_link(canvas, content, left=node, right=neighbour, x=left + plan.width + plan.gap // 2, y=top + 1)


def _draw_rail(canvas: Canvas, plan: BoxPlan, bottom: int, centres: Sequence[int]) -> None:
    """Draw the line from the PD bus around the left side to the row `bottom`, below the second tier."""
    x = plan.left - 1 - RAIL_COLUMNS
    canvas.draw_line(x, plan.pd_bus_row, "┌" + "─" * (centres[0] - x - 1) + "┬")
    for y in range(plan.pd_bus_row + 1, bottom + 1):
        canvas.draw_line(x, y, "│")
    canvas.draw_line(x, bottom, "└" + RAIL_TITLE.center(centres[0] - x - 1, "─") + "─" * (centres[-1] - centres[0]))
    for centre in centres:
        canvas.draw_line(centre, bottom, "┘" if centre == centres[-1] else "┴")


def _draw_double_ring(canvas: Canvas, content: MapContent, plan: BoxPlan) -> None:
    """Draw the peer links that connect the two tiers at both ends."""
    nodes = content.nodes
    top = plan.peer_link_row
    bottom = top + plan.second_tier_offset
    right = plan.lefts[-1] + plan.width
    second_tier_right = plan.lefts[len(nodes) - plan.in_row - 1] + plan.width
    canvas.draw_line(second_tier_right, bottom, "─" * (right - second_tier_right))

    def draw_side(x: int, top_corner: str, bottom_corner: str, upper: Node, lower: Node) -> None:
        canvas.draw_line(x, top, top_corner)
        for y in range(top + 1, bottom):
            canvas.draw_line(x, y, "│")
        canvas.draw_line(x, bottom, bottom_corner)
        _mark_peer_link(canvas, content, left=upper, right=lower, x=x, y=(top + bottom + 1) // 2)

    draw_side(plan.left - 1, "╭", "╰", upper=nodes[0], lower=nodes[plan.in_row])
    draw_side(right, "╮", "╯", upper=nodes[plan.in_row - 1], lower=nodes[-1])


def _write_centred(canvas: Canvas, middle: int, y: int, pieces: Sequence[tuple[str, Line]]) -> None:
    x = max(0, middle - sum(measure_width(text) for _, text in pieces) // 2)
    canvas.write_labels(x, y, pieces)


def _draw_bus(canvas: Canvas, y: int, centres: Sequence[int], middle: int, *, is_above: bool) -> None:
    """Draw the bus line that connects the boxes to PD above or to the clients below."""
    first, last, to_box, to_label = tuple("┌┐┬┴" if is_above else "└┘┴┬")
    canvas.draw_line(centres[0], y, "─" * (max(middle, centres[-1]) - centres[0]))
    for centre in centres:
        canvas.draw_line(centre, y, to_box)
    canvas.draw_line(centres[0], y, first)
    if middle > centres[-1]:  # The second tier has only one box.
        canvas.draw_line(middle, y, "┘")
    elif len(centres) == 1:
        canvas.draw_line(middle, y, "│")
    else:
        canvas.draw_line(centres[-1], y, last)
        crossing = "┤" if middle == centres[-1] else "┼"
        canvas.draw_line(middle, y, crossing if middle in centres else to_label)


def _draw_stem(canvas: Canvas, x: int, bus_row: int, length: int, direction: int, state: LinkState) -> None:
    """Draw the vertical link from a bus line to a box, with its state marker halfway along.

    If `length` is 0, the marker is drawn on the bus line.
    """
    for distance in range(1, length + 1):
        canvas.draw_line(x, bus_row + direction * distance, "│")
    halfway = (length + 1) // 2
    canvas.mark_link(x, bus_row + direction * halfway, state)


def _draw_ring(canvas: Canvas, content: MapContent, plan: BoxPlan) -> None:
    """Draw the link from the last box around the clients to the first box, with a marker beside each of the two."""
    first = content.nodes[0]
    last = content.nodes[-1]
    left = plan.left - 1
    right = plan.lefts[-1] + plan.width
    top = plan.peer_link_row
    bottom = plan.clients_row + plan.frame_rows + 1
    for x, corner, node in ((left, "╭", first), (right, "╮", last)):
        canvas.draw_line(x, top, corner)
        for y in range(top + 1, bottom + 1):
            canvas.draw_line(x, y, "│")
        canvas.mark_link(x, bottom - 2, node.get_link_state(Links.PEERS))
        if content.is_cut_injected(first, last):
            canvas.write(x, bottom - 1, INJECTED_MARK)
    canvas.draw_line(left, bottom, f"╰{RING_TITLE.center(right - left - 1, '─')}╯")


def _mark_peer_link(canvas: Canvas, content: MapContent, left: Node, right: Node, x: int, y: int) -> None:
    canvas.mark_link(x, y, find_worse_link(left, right))
    if content.is_cut_injected(left, right):
        canvas.write(x - 1, y, INJECTED_MARK)


def _choose_border(node: Node) -> _Border:
    if node.is_outlined:
        return _SELECTED_BORDER
    is_unhealthy = node.component_status is not None and not node.component_status.is_over
    return _HEAVY_BORDER if is_unhealthy else _PLAIN_BORDER


def _draw_box_border(canvas: Canvas, node: Node, left: int, top: int, plan: BoxPlan, *, is_last: bool) -> None:
    border = _choose_border(node)
    inner_width = plan.width - 2
    name = node.stores[0]
    bottom = top + plan.box_rows - 1
    canvas.write(left, top, (border.draw_top(inner_width), node.tone), name=name)
    for y in range(top + 1, bottom):
        canvas.write(left, y, (border.wall + " " * inner_width + border.wall, node.tone), name=name)
    canvas.write(left, bottom, (border.draw_bottom(inner_width), node.tone), name=name)
    canvas.write(left + plan.width // 2, bottom, (border.bottom_link, node.tone))
    if left > plan.left or plan.has_ring:
        canvas.write(left, top + 1, (border.left_link, node.tone))
    if not is_last or plan.has_ring:
        canvas.write(left + plan.width - 1, top + 1, (border.right_link, node.tone))


def _draw_box_content(canvas: Canvas, node: Node, left: int, top: int, plan: BoxPlan) -> None:
    """Draw the title, the regions or stores with their status, and the load on the last inner row."""
    inner_width = plan.width - 2
    bottom = top + plan.box_rows - 1
    columns = range(left + 1, left + 1 + inner_width)
    rows = range(top + 1, bottom - plan.load_rows)
    if node.load and len(node.load) <= inner_width and plan.load_rows:
        canvas.write(columns.start, bottom - 1, (node.load.center(inner_width), "dim"))

    is_listed = can_list_stores(node, len(rows))
    # In a store list, the selection and injection markers go on the store's row instead of the title.
    titled_node = replace(node, is_selected=node.is_outlined, is_injected=False) if is_listed else node
    title = ((" ", "t"), *titled_node.build_title(inner_width - 2), (" ", "t"))
    canvas.write(left + (plan.width - measure_width(title)) // 2, top, *title, name=node.title)
    if is_listed:
        _draw_listed_stores(canvas, node, columns, rows)
    else:
        _draw_cells_and_status(canvas, node, _list_status_rows(node, plan), columns, rows)


def _draw_listed_stores(canvas: Canvas, node: Node, columns: range, rows: range) -> None:
    """Draw a group's stores, with the group status below them.

    If the stores fill every row, the status is drawn on the bottom border, and only if it reports a problem.
    """
    text, style = node.status
    text = clip(text, len(columns))
    reports_problem = style != "dim"
    has_status_row = len(rows) != len(node.stores)
    list_rows = rows[:-1] if has_status_row else rows
    stores = node.listed_stores[: len(list_rows)]
    if len(stores) < len(node.stores):
        more = f"+{len(node.stores) - len(stores)} more"
        if not reports_problem:
            text = clip(more, len(columns))
        elif len(f"{text} · {more}") <= len(columns):
            text = f"{text} · {more}"
    draw_store_list(canvas, stores, columns, list_rows)
    if has_status_row or reports_problem:
        y = rows[-1] if has_status_row else rows.stop
        canvas.write(columns.start + (len(columns) - len(text)) // 2, y, (text, style))


def _draw_cells_and_status(
    canvas: Canvas, node: Node, status_rows: Sequence[Span], columns: range, rows: range
) -> None:
    region_rows = rows[: len(rows) - len(status_rows)]
    if region_rows:
        draw_cells(canvas, node.fit_cells(len(columns) * len(region_rows)), columns, region_rows)
    for y, (text, style) in enumerate(status_rows, rows.start + len(region_rows)):
        canvas.write(columns.start, y, (clip(text, len(columns)).center(len(columns)), style))


def _list_status_rows(node: Node, plan: BoxPlan) -> list[Span]:
    """Return the bottom rows of a box: the status, and the detail if it fits."""
    text, style = node.detail
    detail = [(row, style) for row in wrap(text, plan.width - 2) if row]
    room = plan.region_rows + plan.detail_rows
    if not detail or len(detail) > room or room == 1:
        return [node.status, *[EMPTY_CELL] * plan.detail_rows]
    return [node.status, *detail]
