"""Draws the cluster map as a stack of one-line boxes when the stores do not fit side by side.

PD ● pd0 ★ pd1 ● pd2            peers
├─[tikv0  ★··★·  2 leaders ]──●──┐
└─[tikv1  ·?···  isolated  ]──✖──┤
                 clients: active ┘
"""

from console.model.health.component_status import Links
from console.ui.styled_text import clip, measure_width

from .canvas import LINE_STYLE, Canvas
from .nodes import MapContent, Node, join_labels

LABEL_ROWS = 2  # One row for PD and one for the clients.
MAX_WIDTH = 76
MAX_TITLE_WIDTH = 16
STATUS_WIDTH = 19  # Fits a status and its detail.
MIN_CELLS = 4
_LEFT_RAIL = "├─"
_RIGHT_RAILS = "─●──┤"
_PEERS_TITLE = "peers"


def draw_stack(canvas: Canvas, content: MapContent, rows: int) -> None:
    width = min(MAX_WIDTH, canvas.columns)
    left = (canvas.columns - width) // 2
    right = left + width - 1
    pitch = 2 if rows >= LABEL_ROWS + 2 * len(content.nodes) + 1 else 1  # Row distance between boxes.
    height = pitch * (len(content.nodes) + 1)
    top = max(0, (rows - height - 1) // 2)
    x = left + measure_width(content.pd_title)
    canvas.write(left, top, *content.pd_title)
    canvas.write_labels(x, top, join_labels(content.members, right - x - len(_PEERS_TITLE) - 1, (" ", "t")))
    canvas.write(right - len(_PEERS_TITLE), top, (_PEERS_TITLE, "dim"))
    title_width = min(MAX_TITLE_WIDTH, max((len(node.title) + 2 for node in content.nodes), default=0))
    for y in range(top + 1, top + height):
        is_among_boxes = top + pitch <= y <= top + height - pitch
        canvas.draw_line(left, y, "│" if y <= top + height - pitch else "")
        canvas.draw_line(right - 3, y, "│" if is_among_boxes else "")
        canvas.draw_line(right, y, "│" if y >= top + pitch else "")
    for number, node in enumerate(content.nodes, 1):
        y = top + pitch * number
        canvas.draw_line(left, y, "└─" if node is content.nodes[-1] else _LEFT_RAIL)
        canvas.draw_line(right + 1 - len(_RIGHT_RAILS), y, _RIGHT_RAILS)
        if node is content.nodes[0]:
            canvas.draw_line(right, y, "┐")
        _draw_box(
            canvas,
            node,
            left=left + len(_LEFT_RAIL),
            y=y,
            width=width - len(_LEFT_RAIL + _RIGHT_RAILS),
            title_width=title_width,
        )
        for link, x in ((Links.PD, left + 1), (Links.PEERS, right - 3), (Links.CLIENTS, right - 1)):
            canvas.mark_link(x, y, node.get_link_state(link))
    y = top + height
    clients = content.fit_clients(width - 2)
    canvas.write(right - 1 - measure_width(clients), y, *clients, (" ┘", LINE_STYLE))
    canvas.write_labels(left, y, content.fit_servers(width - measure_width(clients) - 3))


def _draw_box(canvas: Canvas, node: Node, left: int, y: int, width: int, title_width: int) -> None:
    inner_width = width - 2
    brackets = (("[", node.tone), (" " * inner_width, "t"), ("]", node.tone))
    canvas.write(left, y, *brackets, name=node.stores[0])
    canvas.write(left + 1, y, *node.build_title(title_width))
    status_width = min(STATUS_WIDTH, inner_width - title_width - MIN_CELLS - 2)
    cells_width = inner_width - title_width - status_width - 2
    canvas.write(left + 2 + title_width, y, *node.fit_cells(cells_width))
    text, style = node.status
    detail, detail_style = node.detail
    words = f"{text} {detail}" if detail and "dim" not in (style, detail_style) else text
    canvas.write(left + 1 + inner_width - status_width, y, (clip(words, status_width), style))
