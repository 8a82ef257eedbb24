"""Builds results, and renders them as plain text for assertions."""

from console.model.experiment import Status
from console.model.fault import Outcome
from console.model.results.checklist import Checklist
from console.model.view import View
from console.storage.runs import StoredRun
from console.ui.closing_card import ClosingCard
from console.ui.results.result_text import draw_for_terminal
from console.ui.styled_text import get_plain_text


def format_result(result: Checklist, columns: int = 120) -> str:
    return "\n".join(get_plain_text(each).rstrip() for each in draw_for_terminal(result, columns))


def format_session(view: View, columns: int = 120) -> str:
    return format_result(ClosingCard(view).build_result(), columns)


def build_stored_run(status=Status.CONFIRMED, rollback=Outcome.COMPLETE, **facts) -> StoredRun:
    fields = dict.fromkeys(StoredRun.__struct_fields__, "") | {"detection_s": None, "recovery_s": None}
    return StoredRun(
        **fields | {"id": "r1", "status": status, "rollback": rollback, "journal": {"chaos-console": facts}}
    )
