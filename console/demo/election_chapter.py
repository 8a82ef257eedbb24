"""The chapter that follows the leader elections after a fault."""

from console.model.servers.election_settings import RaftSettings, find_slowest, read_raft_settings
from console.monitor.impact.cluster_status import evaluate_shown_regions
from console.util.formatting import pluralize
lazy from console.session.live import Session

lazy from .script import ScriptChapter
lazy from .stage import DemoStage

LIST_TIMEOUT_S = 10.0
LOSS_TIMEOUT_S = 3.0  # The engine may report an exit after PD has responded.
ELECTION_MARGIN_S = 10.0  # Extra time after the longest election for PD to list the new leaders.


async def show_elections(session: Session, stage: DemoStage, part: ScriptChapter) -> None:
    """Watch the regions and report their elections until the presenter continues."""
    session.watch_regions(is_watching=True)
    try:
        await _follow_elections(session, stage, part)
        await stage.wait_for_presenter(part)
    finally:
        session.watch_regions(is_watching=False)


async def _follow_elections(session: Session, stage: DemoStage, part: ScriptChapter) -> None:
    """Report how many regions lost their leader, and wait until each has a new one."""
    began = session.now()

    def has_fresh_list() -> bool:
        return (session.view().cluster.region_list.at or 0.0) >= began

    def count_leaderless() -> int:
        return sum(health.leader is None for health in evaluate_shown_regions(session.view()))

    if not await stage.wait_until(has_fresh_list, LIST_TIMEOUT_S):
        stage.print_line("PD returned no region list")
        return
    if not await stage.wait_until(lambda: count_leaderless() > 0, LOSS_TIMEOUT_S):
        if not part.caption:
            stage.show_caption("PD lists a leader for every region.")
        return
    stage.print_line(f"{pluralize(count_leaderless(), 'region')} without a leader")

    settings = find_slowest(read_raft_settings(session.cluster)) or RaftSettings()
    if await stage.wait_until(lambda: not count_leaderless(), settings.max_election_s + ELECTION_MARGIN_S):
        record = session.view().latest_record
        after = f", {session.now() - record.began:.0f}s after the fault" if record is not None else ""
        stage.show_caption(f"PD lists a new leader for the slowest region{after}; clients can recover sooner.")
        stage.print_line(f"new leaders elected and reported to PD{after}")
