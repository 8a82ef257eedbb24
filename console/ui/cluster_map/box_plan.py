"""Chooses the sizes and positions of the cluster map's boxes for the available space. A tier is a row of boxes."""

import math

from msgspec import Struct

from console.model.health.component_status import Links, LinkState

from .cell_grid import CELL_SIZES, fit_grid
from .nodes import MAX_SORTED_BY_NAME, MapContent, Node

MIN_BOX_WIDTH = 12  # The longest status word plus two borders.
MAX_BOX_WIDTH = 48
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

    @property
    def middle(self) -> int:
        """The column on which the PD members and the clients are centered."""
        centres = self.centres
        return (centres[0] + centres[-1]) // 2

    # Row positions, from top to bottom. The diagram in `boxes.py` shows the parts.

    @property
    def pd_bus_row(self) -> int:
        """The row of the bus line below the PD members."""
        return self.top + 1

    @property
    def peer_link_row(self) -> int:
        """The row of the links between the boxes of the first tier, just below their top borders."""
        box_top = self.pd_bus_row + 1 + self.stem_rows
        return box_top + 1

    @property
    def client_bus_row(self) -> int:
        """The row of the bus line below the first tier."""
        return self.pd_bus_row + 1 + self.stem_rows + self.box_rows + self.stem_rows

    @property
    def clients_row(self) -> int:
        """The row of the clients, or the top row of the application box."""
        return self.client_bus_row + 1 + self.sql_rows

    @property
    def second_tier_offset(self) -> int:
        """The number of rows by which the second tier of boxes is shifted down from the first, to below the clients."""
        return self.clients_row + 1 - self.pd_bus_row


def plan_boxes(content: MapContent, columns: int, rows: int) -> BoxPlan | None:
    """Return the best layout with one row of boxes, falling back to two rows. Return None if neither fits."""
    return _plan_tiers(content, columns, rows, 1) or _plan_tiers(content, columns, rows, 2)


def _plan_tiers(content: MapContent, columns: int, rows: int, tiers: int) -> BoxPlan | None:
    """Plan a layout with `tiers` rows of boxes, or return None if even the smallest boxes do not fit.

    The rows left over by the smallest layout are allocated in order of importance: TiDB boxes, store load, store
    names, the ring, the application frame, region cells, the status detail and finally longer links.
    """
    is_single_tier = tiers == 1
    in_row = math.ceil(len(content.nodes) / tiers)
    rail_columns = RAIL_COLUMNS * (tiers - 1)
    box_columns = columns - RING_COLUMNS - rail_columns
    max_in_row = (box_columns + MIN_GAP) // (MIN_BOX_WIDTH + MIN_GAP)
    spare_rows = rows - OTHER_ROWS[tiers - 1] - tiers * MIN_BOX_ROWS
    if not 0 < in_row <= max_in_row or spare_rows < 0:
        return None

    preferred_width = (box_columns + GOOD_GAP) // in_row - GOOD_GAP
    width = max(MIN_BOX_WIDTH, min(MAX_BOX_WIDTH, preferred_width))
    gap = min(MAX_GAP, (box_columns - in_row * width) // max(1, in_row - 1))

    has_sql_boxes = is_single_tier and spare_rows > SQL_BOX_ROWS and _has_room_for_sql(content, box_columns)
    sql_rows = SQL_BOX_ROWS if has_sql_boxes else 0
    has_load = any(node.load for node in content.nodes) and spare_rows - sql_rows > 2 * tiers
    load_rows = 1 if has_load else 0
    spare_rows -= sql_rows + tiers * load_rows

    list_rows = _measure_longest_list(content, MIN_INNER_ROWS + spare_rows // tiers)
    rows_after_lists = spare_rows - tiers * max(0, list_rows - MIN_INNER_ROWS)
    ring_rows = min(1, rows_after_lists) if is_single_tier and in_row > 2 else 0
    has_frame = content.application is not None and is_single_tier and rows_after_lists - ring_rows >= FRAME_ROWS
    frame_rows = FRAME_ROWS if has_frame else 0

    spare_per_tier = (spare_rows - ring_rows - frame_rows) // tiers
    if list_rows:
        is_double_spaced = 2 * list_rows <= spare_per_tier
        region_rows = 2 * list_rows - 1 if is_double_spaced else min(list_rows, 1 + spare_per_tier)
    else:
        region_rows, width = _fit_region_cells(content, width, spare_per_tier)
    extra_region_rows = region_rows - 1  # The smallest box already has one.
    detail_rows = min(1, spare_per_tier - extra_region_rows)
    stem_rows = min(MAX_STEM_ROWS, (spare_per_tier - extra_region_rows - detail_rows) // 2)

    # The ring's row is always reserved, so that the boxes do not move when it appears.
    peer_links = {node.get_link_state(Links.PEERS) for node in content.nodes}
    has_link_fault = bool(content.injected_cuts or peer_links - {LinkState.WELL, LinkState.UNUSED})

    # Center the layout in the remaining space.
    used_rows = ring_rows + frame_rows + tiers * (extra_region_rows + detail_rows + 2 * stem_rows)
    used_columns = rail_columns + in_row * width + (in_row - 1) * gap
    return BoxPlan(
        in_row=in_row,
        width=width,
        gap=gap,
        left=rail_columns + (columns - used_columns) // 2,
        top=(spare_rows - used_rows) // 2,
        region_rows=region_rows,
        detail_rows=detail_rows,
        stem_rows=stem_rows,
        has_ring=(ring_rows > 0 and has_link_fault) or not is_single_tier,
        frame_rows=frame_rows,
        sql_rows=sql_rows,
        load_rows=load_rows,
    )


def _has_room_for_sql(content: MapContent, columns: int) -> bool:
    return 0 < len(content.sql_nodes) * (SQL_BOX_WIDTH + MIN_GAP) <= columns


def _measure_longest_list(content: MapContent, max_rows: int) -> int:
    """Return the rows needed by the longest store list, up to `max_rows`, or 0 if no box lists its stores."""
    lengths = [len(node.stores) for node in content.nodes if can_list_stores(node, max_rows)]
    return min(max(lengths, default=0), max_rows)


def _fit_region_cells(content: MapContent, width: int, spare_rows: int) -> tuple[int, int]:
    """Return the number of rows for region cells, and the box width adjusted so that the cells are centered."""
    cell_count = max(1, *(len(node.cells) for node in content.nodes))
    inner_width = width - 2
    grid = fit_grid(cell_count, inner_width, spare_rows)  # Leaves one row for the detail.
    if grid is None or grid.size is CELL_SIZES[-1]:  # The cells are drawn without spacing.
        return min(MAX_PLAIN_REGION_ROWS, math.ceil(cell_count / inner_width), 1 + spare_rows), width
    if width > MIN_BOX_WIDTH:
        width -= (inner_width - grid.columns) % 2
    return grid.rows, width


def can_list_stores(node: Node, row_count: int) -> bool:
    """Return whether a group's box has enough rows to list its stores by name. A large group may list only some."""
    if not node.listed_stores:
        return False
    if len(node.stores) <= row_count:
        return True
    return len(node.stores) > MAX_SORTED_BY_NAME and row_count >= MIN_PARTIAL_LIST_ROWS
