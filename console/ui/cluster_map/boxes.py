"""Draws the cluster map as a row of boxes, with PD above, the clients below, and the store links as a ring.

     ● pd0 ── ★ pd1 ── ● pd2
   ┌─────────────┼─────────────┐
 ╭─tikv0─╮   ╭─tikv1─╮   ╭─tikv2─╮
╭┤ ★··★· ├───┤ ·★··· ├───┤ ··★·★ ├╮
│╰───┬───╯   ╰───┬───╯   ╰───┬───╯│
│    └───────────┼───────────┘    │
│         clients: active         │
╰───── links between stores ──────╯

Boxes that do not fit in one row continue in a second row below the clients, linked to PD around the left side.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import pairwise

from msgspec import Struct

from console.model.health.component_status import Links, LinkState
from console.ui.styled_text import Line, Span, clip, get_plain_text, measure_width, wrap
from console.util.structs import replace

from .canvas import INJECTED_MARK, LINE_STYLE, Canvas
from .cell_grid import CELL_SIZES, draw_cells, fit_grid
from .nodes import APPLICATION_TITLE, EMPTY_CELL, MAX_SORTED_BY_NAME, MapContent, Node, find_worse_link, join_labels
from .store_list import draw_store_list

MIN_BOX_WIDTH = 12  # The longest status word plus two borders.
MAX_BOX_WIDTH = 48
APPLICATION_WIDTH = 21
MIN_GAP = 1  # Space for a link marker.
GOOD_GAP = 3
MAX_GAP = 9
FRAME_ROWS = 2
MIN_INNER_ROWS = 2  # One row for regions and one for the status.
MIN_BOX_ROWS = FRAME_ROWS + MIN_INNER_ROWS
# Rows needed for PD, the clients and their bus lines, with one and with two rows of boxes.
OTHER_ROWS = (4, 6)
MAX_PLAIN_REGION_ROWS = 4  # Limit for region cells drawn without spacing.
MAX_STEM_ROWS = 3
RING_COLUMNS = 2
RAIL_COLUMNS = 2  # Space for the links from the second row to PD.
RING_TITLE = " store links "
RAIL_TITLE = " to PD "
_PLAIN_WALLS = "╭╮╰╯─│┤├┬"
_HEAVY_WALLS = "┏┓┗┛━┃┨┠┯"  # Makes an unhealthy store stand out even without color.
# Glyphs for the left end, middle and right end of a bus line, keyed by (has upward link, has downward link).
_JUNCTIONS = {(False, False): "───", (True, False): "└┴┘", (False, True): "┌┬┐", (True, True): "├┼┤"}
SQL_BOX_WIDTH = 14
SQL_BOX_ROWS = 3
MIN_PARTIAL_LIST_ROWS = 6  # With fewer rows, one cell per store is more informative than a partial list.


class BoxPlan(Struct, frozen=True):
    """The dimensions of the box layout, in terminal cells."""

    in_row: int  # Boxes per row.
    width: int  # Width of each box.
    gap: int
    left: int
    top: int
    region_rows: int
    detail_rows: int  # Rows for the status detail. If 0, the detail uses a region row.
    stem_rows: int  # Height of each box's link to PD, and of its link to the clients.
    has_ring: bool
    frame_rows: int = 0  # Border rows of the application box. If 0, the box is drawn as one line.
    sql_rows: int = 0  # Rows for the TiDB boxes between the stores and the clients.
    load_rows: int = 0  # Rows in each box for the request rate and latency.

    @property
    def box_rows(self) -> int:
        """The height of a box, including its status and border."""
        return self.region_rows + self.detail_rows + self.load_rows + 1 + FRAME_ROWS

    @property
    def lefts(self) -> list[int]:
        """The left column of each box in a row."""
        return [self.left + n * (self.width + self.gap) for n in range(self.in_row)]

    @property
    def centres(self) -> list[int]:
        """The center column of each box in a row."""
        return [left + self.width // 2 for left in self.lefts]


def plan_boxes(content: MapContent, columns: int, rows: int) -> BoxPlan | None:
    """Return the best layout with one row of boxes, falling back to two rows. Return None if neither fits."""
    return _plan_tiers(content, columns, rows, 1) or _plan_tiers(content, columns, rows, 2)


def _plan_tiers(content: MapContent, columns: int, rows: int, tiers: int) -> BoxPlan | None:
    in_row = math.ceil(len(content.nodes) / tiers)
    rail = RAIL_COLUMNS * (tiers - 1)
    room = columns - RING_COLUMNS - rail
    spare = rows - OTHER_ROWS[tiers - 1] - tiers * MIN_BOX_ROWS
    if not 0 < in_row <= (room + MIN_GAP) // (MIN_BOX_WIDTH + MIN_GAP) or spare < 0:
        return None
    width = max(MIN_BOX_WIDTH, min(MAX_BOX_WIDTH, (room + GOOD_GAP) // in_row - GOOD_GAP))
    gap = min(MAX_GAP, (room - in_row * width) // max(1, in_row - 1))
    cells = max(1, *(len(node.cells) for node in content.nodes))
    sql_rows = SQL_BOX_ROWS if tiers == 1 and spare > SQL_BOX_ROWS and _has_room_for_sql(content, room) else 0
    has_load = any(node.load for node in content.nodes) and spare - sql_rows > 2 * tiers
    load_rows = 1 if has_load else 0
    spare -= sql_rows + tiers * load_rows
    max_list_rows = MIN_INNER_ROWS + spare // tiers
    listed = max(
        (min(len(node.stores), max_list_rows) for node in content.nodes if _can_list(node, max_list_rows)), default=0
    )
    # Allocate spare rows in order of importance, starting with store names.
    unlisted_rows = spare - tiers * max(0, listed - MIN_INNER_ROWS)
    ring_rows = min(1, unlisted_rows) if tiers == 1 and in_row > 2 else 0
    has_frame = content.application is not None and tiers == 1 and unlisted_rows - ring_rows >= FRAME_ROWS
    frame_rows = FRAME_ROWS if has_frame else 0
    rows_per_tier = (spare - ring_rows - frame_rows) // tiers
    inner_width = width - 2
    grid = fit_grid(cells, inner_width, rows_per_tier)  # Leaves one row for the detail.
    if listed:
        region_rows = 2 * listed - 1 if 2 * listed <= rows_per_tier else min(listed, 1 + rows_per_tier)
    elif grid is not None and grid.size is not CELL_SIZES[-1]:
        region_rows = grid.rows
        if width > MIN_BOX_WIDTH:
            width -= (inner_width - grid.columns) % 2  # Center the cells.
    else:
        region_rows = min(MAX_PLAIN_REGION_ROWS, math.ceil(cells / inner_width), 1 + rows_per_tier)
    detail_rows = min(1, rows_per_tier - (region_rows - 1))
    rows_per_tier -= region_rows - 1 + detail_rows
    stem_rows = min(MAX_STEM_ROWS, rows_per_tier // 2)
    used_rows = ring_rows + frame_rows + tiers * (region_rows - 1 + detail_rows + 2 * stem_rows)
    left = rail + (columns - rail - in_row * width - (in_row - 1) * gap) // 2
    has_ring = ring_rows > 0 or tiers > 1
    top = (spare - used_rows) // 2
    return BoxPlan(
        in_row=in_row,
        width=width,
        gap=gap,
        left=left,
        top=top,
        region_rows=region_rows,
        detail_rows=detail_rows,
        stem_rows=stem_rows,
        has_ring=has_ring,
        frame_rows=frame_rows,
        sql_rows=sql_rows,
        load_rows=load_rows,
    )


def _has_room_for_sql(content: MapContent, columns: int) -> bool:
    return 0 < len(content.sql_nodes) * (SQL_BOX_WIDTH + MIN_GAP) <= columns


def draw_boxes(canvas: Canvas, content: MapContent, plan: BoxPlan) -> None:
    """Draw the box layout on the canvas."""
    upper = content.nodes[: plan.in_row]
    lower = content.nodes[plan.in_row :]
    centres = plan.centres
    middle = (centres[0] + centres[-1]) // 2
    tier_rows = plan.box_rows + 2 * plan.stem_rows + 2
    pd_bus = plan.top + 1
    clients_row = pd_bus + tier_rows
    members = join_labels(content.members, canvas.columns - measure_width(content.pd_title), (" ─ ", LINE_STYLE))
    _write_centred(canvas, middle, plan.top, [("", content.pd_title), *members])
    _draw_bus(canvas, pd_bus, centres, middle, is_above=True)
    _draw_bus(canvas, clients_row - 1, centres, middle, is_above=False)
    link_row = pd_bus + plan.stem_rows + 2
    if lower:
        _draw_bus(canvas, clients_row + 1, centres[: len(lower)], middle, is_above=True)
        _draw_rail(canvas, plan, range(pd_bus, clients_row + tier_rows + 1), centres[: len(lower)])
        _draw_double_ring(canvas, content, plan, range(link_row, link_row + tier_rows + 2))
        _draw_tier(canvas, content, nodes=lower, plan=plan, upper_bus=clients_row + 1, links=(Links.CLIENTS, Links.PD))
    elif plan.has_ring:
        ring_columns = range(plan.left - 1, plan.lefts[-1] + plan.width + 1)
        _draw_ring(canvas, content, ring_columns, range(link_row, clients_row + plan.sql_rows + plan.frame_rows + 2))
    if plan.sql_rows:
        _draw_sql_servers(canvas, content.sql_nodes, middle, clients_row, centres)
    _draw_tier(canvas, content, nodes=upper, plan=plan, upper_bus=pd_bus, links=(Links.PD, Links.CLIENTS))
    if plan.sql_rows:
        clients_row += plan.sql_rows
        boxed = {node.stores[0] for node in content.sql_nodes}
        content = replace(content, servers=tuple(label for label in content.servers if label.name not in boxed))
    if plan.frame_rows:
        _draw_application(canvas, content, plan, middle, clients_row)
        return
    room = canvas.columns - RING_COLUMNS - (RAIL_COLUMNS if lower else 0)
    clients = content.fit_clients(room)
    servers = join_labels(content.servers, room - measure_width(clients) - 3, (" ", "t"))
    if servers:
        servers.append(("", ((" ─ ", LINE_STYLE),)))
    _write_centred(canvas, middle, clients_row, [*servers, ("", clients)])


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
        top_left, top_right, bottom_left, bottom_right, edge, wall, *_ = _choose_walls(node)
        left = centre - SQL_BOX_WIDTH // 2
        name = node.stores[0]
        text, style = node.status
        status = (clip(text, inner_width).center(inner_width), style)
        canvas.write(left, top, (top_left + edge * inner_width + top_right, node.tone), name=name)
        canvas.write(left, top + 1, (wall, node.tone), status, (wall, node.tone), name=name)
        canvas.write(left, top + 2, (bottom_left + edge * inner_width + bottom_right, node.tone), name=name)
        _write_centred(canvas, centre, top, [(name, ((" ", "t"), *node.build_title(inner_width - 2), (" ", "t")))])


def _draw_junction(canvas: Canvas, y: int, above: Sequence[int], below: Sequence[int]) -> None:
    """Draw a horizontal bus line with upward and downward links at the given columns."""
    first = min(*above, *below)
    last = max(*above, *below)
    for x in range(first, last + 1):
        glyphs = _JUNCTIONS[x in above, x in below]
        canvas.draw_line(x, y, "│" if first == last else glyphs[(x > first) + (x == last)])


def _draw_application(canvas: Canvas, content: MapContent, plan: BoxPlan, middle: int, top: int) -> None:
    """Draw the application box, with unboxed servers on its left and the transaction state on its right."""
    assert content.application is not None
    text, tone = content.application
    is_well = tone == "ok"
    top_left, top_right, bottom_left, bottom_right, edge, wall = tuple((_PLAIN_WALLS if is_well else _HEAVY_WALLS)[:6])
    style = "dim" if is_well else tone
    left = middle - APPLICATION_WIDTH // 2
    inner_width = APPLICATION_WIDTH - 2
    canvas.write(left, top, (top_left + edge * inner_width + top_right, style))
    _write_centred(canvas, middle, top, [("", ((APPLICATION_TITLE, "strong"),))])
    canvas.write(left, top + 1, (wall, style), (clip(text, inner_width).center(inner_width), tone), (wall, style))
    canvas.write(left, top + 2, (bottom_left + edge * inner_width + bottom_right, style))
    room = left - plan.left - 2
    for y, part in enumerate(wrap(get_plain_text(content.transactions), max(1, room))[:3], top):
        canvas.write(left + APPLICATION_WIDTH + 1, y, (part, "bad"))
    x = plan.left + 1
    for name, label in join_labels(content.servers, room, (" ", "t")):
        canvas.write(x, top + 1, *label, name=name)
        x += measure_width(label)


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
    top = upper_bus + 1 + plan.stem_rows
    below = top + plan.box_rows
    for node, left, centre in zip(nodes, plan.lefts, plan.centres, strict=False):
        _draw_box(canvas, node, left, top, plan, is_last=node is nodes[-1])
        _draw_stem(canvas, centre, range(upper_bus, top), node.get_link_state(links[0]))
        _draw_stem(canvas, centre, range(below + plan.stem_rows, below - 1, -1), node.get_link_state(links[1]))
    for (node, neighbour), left in zip(pairwise(nodes), plan.lefts, strict=False):
        canvas.draw_line(left + plan.width, top + 1, "─" * plan.gap)
        _mark_peer_link(canvas, content, left=node, right=neighbour, x=left + plan.width + plan.gap // 2, y=top + 1)


def _draw_rail(canvas: Canvas, plan: BoxPlan, rows: range, centres: Sequence[int]) -> None:
    """Draw the line from the PD bus around the left side to the second row of boxes."""
    x = plan.left - 1 - RAIL_COLUMNS
    canvas.draw_line(x, rows[0], "┌" + "─" * (centres[0] - x - 1) + "┬")
    for y in rows[1:]:
        canvas.draw_line(x, y, "│")
    canvas.draw_line(x, rows[-1], "└" + RAIL_TITLE.center(centres[0] - x - 1, "─") + "─" * (centres[-1] - centres[0]))
    for centre in centres:
        canvas.draw_line(centre, rows[-1], "┘" if centre == centres[-1] else "┴")


def _draw_double_ring(canvas: Canvas, content: MapContent, plan: BoxPlan, rows: range) -> None:
    """Draw the links that connect the two rows of boxes at both ends."""
    nodes = content.nodes
    right = plan.lefts[-1] + plan.width
    lower_end = plan.lefts[len(nodes) - plan.in_row - 1] + plan.width
    canvas.draw_line(lower_end, rows[-1], "─" * (right - lower_end))
    ends = ((plan.left - 1, "╭╰", nodes[0], nodes[plan.in_row]), (right, "╮╯", nodes[plan.in_row - 1], nodes[-1]))
    for x, corners, upper, lower in ends:
        for y in rows:
            canvas.draw_line(x, y, {rows[0]: corners[0], rows[-1]: corners[1]}.get(y, "│"))
        _mark_peer_link(canvas, content, left=upper, right=lower, x=x, y=rows[len(rows) // 2])


def _write_centred(canvas: Canvas, middle: int, y: int, pieces: Sequence[tuple[str, Line]]) -> None:
    x = max(0, middle - sum(measure_width(text) for _, text in pieces) // 2)
    for name, text in pieces:
        canvas.write(x, y, *text, name=name)
        x += measure_width(text)


def _draw_bus(canvas: Canvas, y: int, centres: Sequence[int], middle: int, *, is_above: bool) -> None:
    """Draw the bus line that connects the boxes to PD above or to the clients below."""
    first, last, to_box, to_label = tuple("┌┐┬┴" if is_above else "└┘┴┬")
    canvas.draw_line(centres[0], y, "─" * (max(middle, centres[-1]) - centres[0]))
    for centre in centres:
        canvas.draw_line(centre, y, to_box)
    canvas.draw_line(centres[0], y, first)
    if middle > centres[-1]:  # The second row has only one box.
        canvas.draw_line(middle, y, "┘")
    elif len(centres) == 1:
        canvas.draw_line(middle, y, "│")
    else:
        canvas.draw_line(centres[-1], y, last)
        crossing = "┤" if middle == centres[-1] else "┼"
        canvas.draw_line(middle, y, crossing if middle in centres else to_label)


def _draw_stem(canvas: Canvas, x: int, rows: range, state: LinkState) -> None:
    """Draw the link from the bus line at `rows[0]` to a box. With only one row, the marker is drawn on the bus line."""
    for y in rows[1:]:
        canvas.draw_line(x, y, "│")
    canvas.mark_link(x, rows[len(rows) // 2], state)


def _draw_ring(canvas: Canvas, content: MapContent, columns: range, rows: range) -> None:
    """Draw the link from the last box around the clients to the first box, with a marker beside each of the two."""
    first = content.nodes[0]
    last = content.nodes[-1]
    for x, corner, node in ((columns[0], "╭", first), (columns[-1], "╮", last)):
        canvas.draw_line(x, rows[0], corner)
        for y in rows[1:]:
            canvas.draw_line(x, y, "│")
        canvas.mark_link(x, rows[-3], node.get_link_state(Links.PEERS))
        if content.is_cut_injected(first, last):
            canvas.write(x, rows[-2], INJECTED_MARK)
    canvas.draw_line(columns[0], rows[-1], f"╰{RING_TITLE.center(len(columns) - 2, '─')}╯")


def _mark_peer_link(canvas: Canvas, content: MapContent, left: Node, right: Node, x: int, y: int) -> None:
    canvas.mark_link(x, y, find_worse_link(left, right))
    if content.is_cut_injected(left, right):
        canvas.write(x - 1, y, INJECTED_MARK)


def _choose_walls(node: Node) -> tuple[str, ...]:
    is_unhealthy = node.component_status is not None and not node.component_status.is_over
    return tuple(_HEAVY_WALLS if is_unhealthy else _PLAIN_WALLS)


def _draw_box(canvas: Canvas, node: Node, left: int, top: int, plan: BoxPlan, *, is_last: bool) -> None:
    top_left, top_right, bottom_left, bottom_right, edge, wall, to_left, to_right, to_below = _choose_walls(node)
    inner_width = plan.width - 2
    name = node.stores[0]
    bottom = top + plan.box_rows - 1
    canvas.write(left, top, (top_left + edge * inner_width + top_right, node.tone), name=name)
    for y in range(top + 1, bottom):
        canvas.write(left, y, (wall + " " * inner_width + wall, node.tone), name=name)
    canvas.write(left, bottom, (bottom_left + edge * inner_width + bottom_right, node.tone), name=name)
    canvas.write(left + plan.width // 2, bottom, (to_below, node.tone))
    if left > plan.left or plan.has_ring:
        canvas.write(left, top + 1, (to_left, node.tone))
    if not is_last or plan.has_ring:
        canvas.write(left + plan.width - 1, top + 1, (to_right, node.tone))
    columns = range(left + 1, left + 1 + inner_width)
    rows = range(top + 1, bottom)
    is_listed = _can_list(node, len(rows) - plan.load_rows)
    if node.load and len(node.load) <= inner_width and plan.load_rows:
        canvas.write(columns.start, rows[-1], (node.load.center(inner_width), "dim"))
    rows = rows[: len(rows) - plan.load_rows]
    # In a store list, the selection and injection markers go on the store's row instead of the title.
    titled_node = replace(node, is_selected=False, is_injected=False) if is_listed else node
    title = ((" ", "t"), *titled_node.build_title(inner_width - 2), (" ", "t"))
    canvas.write(left + (plan.width - measure_width(title)) // 2, top, *title)
    if is_listed:
        _draw_listed_stores(canvas, node, columns, rows)
    else:
        _draw_cells_and_status(canvas, node, _list_words(node, plan), columns, rows)


def _can_list(node: Node, row_count: int) -> bool:
    """Return whether a group's box has enough rows to list its stores by name. A large group may list only some."""
    if not node.listed_stores:
        return False
    return len(node.stores) <= row_count or (
        len(node.stores) > MAX_SORTED_BY_NAME and row_count >= MIN_PARTIAL_LIST_ROWS
    )


def _draw_listed_stores(canvas: Canvas, node: Node, columns: range, rows: range) -> None:
    """Draw a group's stores, with the group status below them.

    If the stores fill every row, the status is drawn on the bottom border, and only if it reports a problem.
    """
    text, style = node.status
    text = clip(text, len(columns))
    has_status_row = len(rows) != len(node.stores)
    list_rows = rows[:-1] if has_status_row else rows
    stores = node.listed_stores[: len(list_rows)]
    if len(stores) < len(node.stores) and style == "dim":
        text = clip(f"+{len(node.stores) - len(stores)} more", len(columns))
    draw_store_list(canvas, stores, columns, list_rows)
    if has_status_row or style != "dim":
        y = rows[-1] if has_status_row else rows.stop
        canvas.write(columns.start + (len(columns) - len(text)) // 2, y, (text, style))


def _draw_cells_and_status(canvas: Canvas, node: Node, words: Sequence[Span], columns: range, rows: range) -> None:
    region_rows = rows[: len(rows) - len(words)]
    if region_rows:
        draw_cells(canvas, node.fit_cells(len(columns) * len(region_rows)), columns, region_rows)
    for y, (text, style) in enumerate(words, rows.start + len(region_rows)):
        canvas.write(columns.start, y, (clip(text, len(columns)).center(len(columns)), style))


def _list_words(node: Node, plan: BoxPlan) -> list[Span]:
    """Return the bottom rows of a box: the status, and the detail if it fits."""
    text, style = node.detail
    detail = [(row, style) for row in wrap(text, plan.width - 2) if row]
    room = plan.region_rows + plan.detail_rows
    if not detail or len(detail) > room or room == 1:
        return [node.status, *[EMPTY_CELL] * plan.detail_rows]
    return [node.status, *detail]
