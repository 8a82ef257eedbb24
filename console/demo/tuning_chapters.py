"""The chapters that measure the same outage before and after the simulated stores are tuned."""

lazy from collections.abc import Callable

from console.model.servers.election_advice import LEASE_KEY, TICK_KEY
from console.model.servers.election_settings import RaftSettings, find_slowest, read_raft_settings
from console.monitor.diagnose.election_text import describe_raft_wait, format_setting
from console.util.formatting import format_duration
lazy from console.session.live import Session

from .outage_chapter import SETTLED_S
lazy from .script import ScriptChapter
lazy from .stage import DemoStage

TUNED_RAFT = RaftSettings(tick_s=0.2, lease_s=1.8)
OUTAGE_TIMEOUT_S = 60.0
REBALANCE_TIMEOUT_S = 120.0
NEXT_STEP = "Measure it on real TiKV: chaos-console experiment tune domain-n-1"


class TuningChapters:
    """Measures outages, tunes the simulator between them, and compares them."""

    def __init__(self, session: Session, stage: DemoStage, note_deviation: Callable[[str], None]) -> None:
        self._session = session
        self._stage = stage
        self._note_deviation = note_deviation
        self._is_tuned = False
        self._before_s: float | None = None
        self._after_s: float | None = None
        self._first_target = ""

    @property
    def target(self) -> str:
        """The store to target after tuning, which is the same as before so that the outages are comparable.

        Empty until the stores are tuned.
        """
        return self._first_target if self._is_tuned else ""

    async def show_outage(self, part: ScriptChapter) -> None:
        """Wait until the clients have stalled and recovered, and report the stall duration."""
        if (settings := find_slowest(read_raft_settings(self._session.cluster))) is not None:
            self._stage.show_caption(describe_raft_wait(settings))
            self._stage.print_line(describe_raft_wait(settings))
        await self._stage.wait_until(lambda: self._measure_stall() is not None, OUTAGE_TIMEOUT_S, is_skippable=False)
        stalled_s = self._measure_stall()
        if (record := self._session.tracker.latest_injected) is not None:
            self._stage.fault_labels[record.injection] = "after tuning" if self._is_tuned else "before tuning"
        if self._is_tuned:
            self._after_s = stalled_s
        else:
            self._before_s = stalled_s
            active = self._session.view().active
            self._first_target = active[0].component if active else ""
        if stalled_s is None:
            self._stage.show_caption("No complete stall was measured.")
            self._note_deviation(f"no complete stall was measured within {OUTAGE_TIMEOUT_S:.0f}s")
        else:
            settings_name = "tuned" if self._is_tuned else "default"
            result = f"With the {settings_name} settings, simulated clients stalled for {format_duration(stalled_s)}."
            if record is not None and record.impact.slow_tail_s:
                result += f" They were slow for another {format_duration(record.impact.slow_tail_s)}."
            self._stage.show_caption(result)
            self._stage.print_line(result)
        await self._stage.wait_for_presenter(part)

    def _measure_stall(self) -> float | None:
        """Return the duration of the latest fault's stall, or None until it is over."""
        record = self._session.tracker.latest_injected
        if record is None or record.impact.recovered is None:
            return None
        is_settled = self._session.now() >= record.impact.recovered + SETTLED_S
        if is_settled and record.impact.stalled_s:
            return record.impact.stalled_s
        return None

    async def tune_stores(self, part: ScriptChapter) -> None:
        """Apply the tuned settings, and wait until the stores report them and the first target has leaders again."""
        await self._apply_settings(TUNED_RAFT)
        if not await self._stage.wait_until(self._is_ready, REBALANCE_TIMEOUT_S, is_skippable=False):
            self._note_deviation(f"the tuned cluster was not ready within {REBALANCE_TIMEOUT_S:.0f}s")
        await self._stage.wait_for_presenter(part)

    async def restore_defaults(self) -> None:
        """Restore the default settings when the presenter goes back to the first outage."""
        await self._apply_settings(RaftSettings())

    async def _apply_settings(self, settings: RaftSettings) -> None:
        await self._session.tune_simulator(settings)
        self._is_tuned = settings == TUNED_RAFT
        self._stage.tuned_settings = _describe_changes(RaftSettings(), settings)

    def _is_ready(self) -> bool:
        cluster = self._session.cluster
        if set(read_raft_settings(cluster).values()) != {TUNED_RAFT}:
            return False
        target = cluster.stores.get(self._first_target)
        if target is None:
            return True
        return target.pd is not None and bool(target.pd.leaders)

    def summarize(self) -> str:
        """Return the final caption, or an empty string unless both outages were measured."""
        if self._before_s is None or self._after_s is None:
            return ""
        stalls = f"{format_duration(self._before_s)} before tuning, {format_duration(self._after_s)} after"
        return f"Simulated stall: {stalls}. {NEXT_STEP}"


def _describe_changes(old: RaftSettings, new: RaftSettings) -> str:
    """Return text such as `raft-base-tick-interval 1s → 200ms`, or an empty string if nothing changed."""
    changes = []
    for key, old_s, new_s in ((TICK_KEY, old.tick_s, new.tick_s), (LEASE_KEY, old.lease_s, new.lease_s)):
        if old_s != new_s:
            changes.append(f"{key.removeprefix('raftstore.')} {format_setting(old_s)} → {format_setting(new_s)}")
    return ", ".join(changes)
