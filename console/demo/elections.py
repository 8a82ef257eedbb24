"""The chapter of a demo about regions: it lasts until those without a leader have elected one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.model.region_health import judge_regions
from console.model.text import pluralize

from .captions import Caption
from .script import ScriptChapter
from .stage import DemoStage

if TYPE_CHECKING:
    from console.session.live import Session

LIST_TIMEOUT_S = 10.0
LOSS_TIMEOUT_S = 3.0  # the engine may report a death later than PD answers
ELECTION_TIMEOUT_S = 30.0  # an election takes up to 20 s (docs/facts/tikv.md 7.4)


async def show_elections(session: Session, stage: DemoStage, part: ScriptChapter) -> None:
    """Watch the regions until each has a leader, and then until the presenter continues."""
    began = session.now()

    def count_leaderless() -> int:
        return sum(health.leader is None for health in judge_regions(session.view().cluster))

    session.watch_regions(True)
    try:
        if not await stage.wait_until(lambda: (session.view().cluster.region_list.at or 0.0) >= began, LIST_TIMEOUT_S):
            stage.print_line("PD has not listed its regions")
        elif await stage.wait_until(lambda: count_leaderless() > 0, LOSS_TIMEOUT_S):
            lost = pluralize(count_leaderless(), "region")
            stage.print_line(f"{lost} without a leader")
            if await stage.wait_until(lambda: not count_leaderless(), ELECTION_TIMEOUT_S):
                timer = session.view().timer
                after = f", {session.now() - timer.zero:.0f} s after the fault" if timer is not None else ""
                stage.show_caption(Caption(f"{lost} had no leader. Each has elected one{after}."))
                stage.print_line(f"each has elected a new one{after}")
        await stage.wait_for_presenter(part)
    finally:
        session.watch_regions(False)
