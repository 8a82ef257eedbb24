"""The dialog that previews a consistency check and starts it."""

from collections.abc import Callable

from console.model.consistency import CheckPreview, CheckRequest
from console.ui.messages import Notice
from console.ui.styled_text import EMPTY_LINE, Line, line, pad, wrap_after
from console.ui.widgets.listing import Row

from .base import Overlay

LABEL_WIDTH = 10
_PENDING_PREVIEW = CheckPreview((("", "querying the cluster…"),))


class CheckDialog(Overlay):
    """Previews a consistency check. `enter` starts it."""

    columns = 84

    def __init__(self, request: CheckRequest, start_check: Callable[[CheckRequest], None]) -> None:
        super().__init__()
        self._request = request
        self._start_check = start_check
        self._preview = _PENDING_PREVIEW
        self._is_accepted = False  # `enter` was pressed before the preview arrived.

    def show_preview(self, preview: CheckPreview) -> None:
        """Show the preview, and start the check if `enter` was already pressed."""
        self._preview = preview
        self.refresh_content()
        if self._is_accepted:
            self.call_next(self.accept_if_open)

    def get_title(self) -> str:
        return "Consistency check"

    def build_rows(self, columns: int) -> list[Row]:
        fields = [(label, text, "t") for label, text in self._preview.rows]
        if self._preview.refusal:
            fields.append(("✖ refused", self._preview.refusal, "bad"))
        lines: list[Line] = []
        for label, text, style in fields:
            lines += wrap_after(pad(line((label, "dim")), LABEL_WIDTH), text, columns - LABEL_WIDTH, style)
        return [Row(each) for each in lines]

    def build_footer(self) -> Line:
        start = EMPTY_LINE if self._preview.refusal else line(("enter", "key"), (" start · ", "dim"))
        return line(*start, ("esc", "key"), (" back", "dim"))

    async def accept(self) -> None:
        if self._preview is _PENDING_PREVIEW:
            self._is_accepted = True
            self.post_message(Notice("the check starts once the cluster responds; esc cancels", "info"))
        elif not self._preview.refusal:
            self._start_check(self._request)
            self.close()
