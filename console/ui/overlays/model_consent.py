"""The dialog that asks whether the model may be used."""

from collections.abc import Callable

from console.model.session.session_api import ModelConsent
from console.ui.styled_text import EMPTY_LINE, Line, line, wrap
from console.ui.widgets.listing import Row

from .base import Overlay

_RULES_KEY = "rules"
_MODEL_KEY = "model"


class ModelConsentDialog(Overlay):
    """Stores the chosen answer, then calls `proceed`. `esc` proceeds without an answer, so the rules are used."""

    def __init__(self, consent: ModelConsent, proceed: Callable[[], None]) -> None:
        super().__init__()
        self._consent = consent
        self._question = consent.question
        self._proceed = proceed

    def get_title(self) -> str:
        return "Use the model?"

    def build_rows(self, columns: int) -> list[Row]:
        return [
            *(Row(line((part, "t"))) for part in wrap(self._question, columns)),
            Row(EMPTY_LINE),
            Row(line(("No, use only the rules", "strong")), _RULES_KEY),
            Row(line(("Yes, use the model from now on", "strong")), _MODEL_KEY),
        ]

    def build_footer(self) -> Line:
        return line(("enter", "key"), (" save · ", "dim"), ("esc", "key"), (" ask next time", "dim"))

    async def accept(self) -> None:
        self.close()
        self.app.run_worker(self._store_answer(is_allowed=self.sheet.cursor == _MODEL_KEY), name="model consent")

    async def cancel(self) -> None:
        self.close()
        self._proceed()

    async def _store_answer(self, *, is_allowed: bool) -> None:
        error = await self._consent.store_answer(is_allowed=is_allowed)
        self._proceed()
        if error:
            self.console.show_notice(error, "bad")
