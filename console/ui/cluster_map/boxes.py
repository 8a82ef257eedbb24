"""The map as a row of boxes, with PD above it, the clients below it, and the links of the stores as a ring.

     ● pd0 ── ★ pd1 ── ● pd2
   ┌─────────────┼─────────────┐
 ╭─tikv0─╮   ╭─tikv1─╮   ╭─tikv2─╮
╭┤ ★··★· ├───┤ ·★··· ├───┤ ··★·★ ├╮
│╰───┬───╯   ╰───┬───╯   ╰───┬───╯│
│    └───────────┼───────────┘    │
│         clients: served         │
╰───── links between stores ──────╯
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from console.model.ailments import Links, LinkState
from console.ui.styled_text import Line, Span, clip, cut, measure_width

from .canvas import INJECTED_MARK, LINE_STYLE, Canvas
from .nodes import MapContent, Node, find_worse_link, join_labels

MIN_BOX_WIDTH = 12  # the longest word of an ailment between two walls
MAX_BOX_WIDTH = 20
MIN_GAP = 1  # for the mark of a link
GOOD_GAP = 3
MAX_GAP = 9
MIN_ROWS = 8  # PD, its links, the top of a box, regions, status, its bottom, the clients' links, the clients
MAX_REGION_ROWS = 4
MAX_STEM_ROWS = 3
RING_COLUMNS = 2
RING_TITLE = " links between stores "
_PLAIN_WALLS = "╭╮╰╯─│┤├┬"
_HEAVY_WALLS = "┏┓┗┛━┃┨┠┯"  # of a store that ails, so that it stands out without colour too


@dataclass(frozen=True, slots=True)
class BoxPlan:
    """The sizes of a map of boxes."""

    width: int  # of a box
    gap: int
    left: int
    top: int
    region_rows: int
    detail_rows: int  # for the detail of a status; without such a row, it takes one of the regions' rows
    stem_rows: int  # for the link of each box to PD, and as many for that to the clients
    has_ring: bool

    @property
    def box_rows(self) -> int:
        """The rows of a box, with its status and its frame."""
        return self.region_rows + self.detail_rows + 3


def count_boxes(columns: int) -> int:
    """Return how many boxes fit side by side."""
    return (columns - RING_COLUMNS + MIN_GAP) // (MIN_BOX_WIDTH + MIN_GAP)


def plan_boxes(content: MapContent, columns: int, rows: int) -> BoxPlan | None:
    """Return the sizes that use the room best; None if the boxes do not fit."""
    count = len(content.nodes)
    spare = rows - MIN_ROWS
    if not 0 < count <= count_boxes(columns) or spare < 0:
        return None
    room = columns - RING_COLUMNS
    width = max(MIN_BOX_WIDTH, min(MAX_BOX_WIDTH, (room + GOOD_GAP) // count - GOOD_GAP))
    gap = min(MAX_GAP, (room - count * width) // max(1, count - 1))
    cells = max(len(node.cells) for node in content.nodes)
    wanted_rows = min(MAX_REGION_ROWS, math.ceil(cells / _count_cells_in_row(width)))
    # The spare rows go to the parts in the order of their worth.
    ring_rows = min(1, spare) if count > 2 else 0
    spare -= ring_rows
    region_rows = max(1, min(wanted_rows, 1 + spare))
    spare -= region_rows - 1
    detail_rows = min(1, spare)
    spare -= detail_rows
    stem_rows = min(MAX_STEM_ROWS, spare // 2)
    spare -= 2 * stem_rows
    left = (columns - count * width - (count - 1) * gap) // 2
    return BoxPlan(width, gap, left, spare // 2, region_rows, detail_rows, stem_rows, has_ring=ring_rows > 0)


def _count_cells_in_row(width: int) -> int:
    """Return how many regions a row of a box shows; a wide box keeps them off its walls."""
    return width - (4 if width > MIN_BOX_WIDTH + 1 else 2)


def draw_boxes(canvas: Canvas, content: MapContent, plan: BoxPlan) -> None:
    """Draw the map."""
    nodes = content.nodes
    lefts = [plan.left + n * (plan.width + plan.gap) for n in range(len(nodes))]
    centres = [left + plan.width // 2 for left in lefts]
    middle = (centres[0] + centres[-1]) // 2
    pd_bus = plan.top + 1
    box_top = pd_bus + 1 + plan.stem_rows
    client_bus = box_top + plan.box_rows + plan.stem_rows
    members = join_labels(content.members, canvas.columns - measure_width(content.pd_title), (" ─ ", LINE_STYLE))
    _write_centred(canvas, middle, plan.top, [("", content.pd_title), *members])
    _draw_bus(canvas, pd_bus, centres, middle, is_above=True)
    _draw_bus(canvas, client_bus, centres, middle, is_above=False)
    for node, left, centre in zip(nodes, lefts, centres, strict=True):
        _draw_box(canvas, node, left, box_top, plan, is_last=node is nodes[-1])
        _draw_stem(canvas, centre, range(pd_bus, box_top), node.get_link_state(Links.PD))
        _draw_stem(
            canvas, centre, range(client_bus, box_top + plan.box_rows - 1, -1), node.get_link_state(Links.CLIENTS)
        )
    link_row = box_top + 1
    for n in range(len(nodes) - 1):
        start = lefts[n] + plan.width
        canvas.draw_line(start, link_row, "─" * plan.gap)
        _mark_peer_link(canvas, content, nodes[n], nodes[n + 1], start + plan.gap // 2, link_row)
    if plan.has_ring:
        _draw_ring(canvas, content, range(lefts[0] - 1, lefts[-1] + plan.width + 1), range(link_row, client_bus + 3))
    room = canvas.columns - RING_COLUMNS
    servers = join_labels(content.servers, room - measure_width(content.clients) - 3, (" ", "t"))
    if servers:
        servers.append(("", ((" ─ ", LINE_STYLE),)))
    _write_centred(canvas, middle, client_bus + 1, [*servers, ("", cut(content.clients, room))])


def _write_centred(canvas: Canvas, middle: int, y: int, pieces: Sequence[tuple[str, Line]]) -> None:
    x = max(0, middle - sum(measure_width(text) for _, text in pieces) // 2)
    for name, text in pieces:
        canvas.write(x, y, *text, name=name)
        x += measure_width(text)


def _draw_bus(canvas: Canvas, y: int, centres: Sequence[int], middle: int, *, is_above: bool) -> None:
    """Draw the line that joins the boxes with PD above them, or with the clients below them."""
    first, last, to_box, to_label = tuple("┌┐┬┴" if is_above else "└┘┴┬")
    canvas.draw_line(centres[0], y, "─" * (centres[-1] - centres[0]))
    for centre in centres:
        canvas.draw_line(centre, y, to_box)
    canvas.draw_line(centres[0], y, first)
    canvas.draw_line(centres[-1], y, last)
    crossing = "┼" if len(centres) > 1 else "│"
    canvas.draw_line(middle, y, crossing if middle in centres else to_label)


def _draw_stem(canvas: Canvas, x: int, rows: range, state: LinkState) -> None:
    """Draw the link from a bus, which is the first of the rows, to a box. Without other rows, the bus has its mark."""
    for y in rows[1:]:
        canvas.draw_line(x, y, "│")
    canvas.mark_link(x, rows[len(rows) // 2], state)


def _draw_ring(canvas: Canvas, content: MapContent, columns: range, rows: range) -> None:
    """Draw the link from the last box back to the first, around the clients. Its marks stand beside those boxes."""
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


def _draw_box(canvas: Canvas, node: Node, left: int, top: int, plan: BoxPlan, *, is_last: bool) -> None:
    is_ailing = node.ailment is not None and not node.ailment.is_over
    walls = _HEAVY_WALLS if is_ailing else _PLAIN_WALLS
    top_left, top_right, bottom_left, bottom_right, edge, wall, to_left, to_right, to_below = tuple(walls)
    inside = plan.width - 2
    name = node.stores[0]
    bottom = top + plan.box_rows - 1
    canvas.write(left, top, (top_left + edge * inside + top_right, node.tone), name=name)
    for y in range(top + 1, bottom):
        canvas.write(left, y, (wall + " " * inside + wall, node.tone), name=name)
    canvas.write(left, bottom, (bottom_left + edge * inside + bottom_right, node.tone), name=name)
    canvas.write(left + plan.width // 2, bottom, (to_below, node.tone))
    if left > plan.left or plan.has_ring:
        canvas.write(left, top + 1, (to_left, node.tone))
    if not is_last or plan.has_ring:
        canvas.write(left + plan.width - 1, top + 1, (to_right, node.tone))
    title = ((" ", "t"), *node.build_title(inside - 2), (" ", "t"))
    canvas.write(left + (plan.width - measure_width(title)) // 2, top, *title)
    has_detail = plan.detail_rows > 0 or (bool(node.detail[0]) and plan.region_rows > 1)
    words: list[Span] = [node.status, node.detail] if has_detail else [node.status]
    region_rows = plan.box_rows - 2 - len(words)
    cells = node.fit_cells(_count_cells_in_row(plan.width) * region_rows)
    in_row = math.ceil(len(cells) / region_rows)
    for row in range(region_rows):
        canvas.write(left + (plan.width - in_row) // 2, top + 1 + row, *cells[row * in_row : (row + 1) * in_row])
    for y, (text, style) in enumerate(words, top + 1 + region_rows):
        canvas.write(left + 1, y, (clip(text, inside).center(inside), style))
