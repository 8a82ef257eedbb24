"""The chapter that follows the client impact of any fault."""

from console.model.injections.fault_record import FaultRecord
from console.monitor.impact.apps.app_outcome import summarize_clients
lazy from console.session.live import Session

lazy from .script import ScriptChapter
lazy from .stage import DemoStage

WATCH_S = 30.0  # from the injection; it outlasts a default election, and many outages end only with the revert
SETTLED_S = 4.0  # Wait this long after recovery for further stalls, as regions elect leaders at different times.


async def show_outage(session: Session, stage: DemoStage, chapter: ScriptChapter) -> None:
    """Report the impact until clients have recovered, or the fault has been watched for `WATCH_S`."""

    def describe() -> str:
        record = session.tracker.latest_injected
        if record is None or not (record.impact.all_periods or _is_measured(record, session.now())):
            return chapter.shown_caption
        label = "Impact so far" if record.impact.is_ongoing else "Impact"
        return f"{chapter.caption} {label}: {summarize_clients(record)}.".strip()

    stage.show_live_caption(describe)
    await stage.wait_until(lambda: _is_measured(session.tracker.latest_injected, session.now()), WATCH_S)
    stage.print_line(describe())
    await stage.wait_for_presenter(chapter)


def _is_measured(record: FaultRecord | None, now: float) -> bool:
    if record is None or now - record.began >= WATCH_S:
        return True
    periods = record.impact.all_periods
    return bool(periods) and not record.impact.is_ongoing and now >= max(each.ended for each in periods) + SETTLED_S
