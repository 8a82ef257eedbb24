"""Decides when the UI draws a new view, to keep idle CPU usage low.

Events, such as a new incident, are drawn immediately. How often new metrics are drawn depends on the state:

    active   a fault, incident, experiment, replay or demo is in progress   every second
    calm     nothing is in progress                                         every CALM_FRAME_PERIOD_S
    idle     calm, and no events or input for IDLE_AFTER_S                  every IDLE_FRAME_PERIOD_S

Between those frames, only the clock advances. When idle, the session also polls the cluster less often.
"""

import asyncio
from typing import NamedTuple

from console.model.session.session_api import SessionApi
from console.model.view import View
from console.util.own_process import BEAT_S, REST_BEAT_S, calculate_beat_delay
from console.util.structs import replace

from .last_known import LastKnownState, StaleView

SILENCE_NOTICE_S = 3.0  # Probes run twice a second, so a longer silence is reported.
CALM_FRAME_PERIOD_S = 2.0
IDLE_AFTER_S = 10.0
IDLE_FRAME_PERIOD_S = 4.0
RECENT_INPUT_S = 1.0  # For this long after an operator action, metrics are drawn immediately.


CHECK_PERIOD_S = BEAT_S  # How often to check for a new view.
# Check more often at startup, until PD responds.
FIRST_CHECKS = 50
FIRST_CHECK_PERIOD_S = 0.02
_EVENT_FIELDS = (
    "level",
    "timeline",
    "incidents",
    "injections",
    "diagnosis",
    "revert",
    "experiment",
    "checklist",
    "disarmed",
    "unsent_alert",
    "load_on",
    "latest_record",
)


class Frame(NamedTuple):
    """A view to draw. `quiet` is the seconds since the last observation, or 0 if there is a recent one."""

    view: View
    quiet: int
    clock_only: bool = False  # Only the header clock needs to be redrawn.


class ViewFeed:
    """Polls a session for new views, and advances the displayed time once a second between them."""

    def __init__(self, session: SessionApi) -> None:
        self._session = session
        self._version: int | None = None
        self._view: View | None = None  # The latest view from the session.
        self._last_known = LastKnownState()
        self._last_view_at = 0.0  # Session time of the latest view.
        self._last_full_frame_at = -IDLE_FRAME_PERIOD_S  # Session time of the latest frame with new data.
        self._drawn_second = 0  # The clock second of the latest frame.
        self._event_count: int | None = None  # The session's event counter (`news`) at the latest view.
        self._last_input_at = -RECENT_INPUT_S  # Session time of the operator's last action.
        self._last_active_at = 0.0  # Session time of the last event or activity.
        self._is_idle = False

    def note_input(self) -> None:
        """Record an operator action so that its effects are drawn immediately."""
        self._last_input_at = self._session.now()

    async def wait_for_turn(self, period_s: float) -> None:
        """Sleep until the next frame is due, which is normally about `period_s` from now.

        When the console is idle, sleep until the displayed clock has to advance or the session reports an event.
        """
        if self._is_idle and period_s < REST_BEAT_S:
            await self._session.wait_for_news(calculate_beat_delay(REST_BEAT_S))
        elif period_s >= BEAT_S:  # Wake up together with the other periodic tasks, on a multiple of `BEAT_S`.
            await asyncio.sleep(calculate_beat_delay(period_s))
        else:  # The frame rate is too high for that.
            await asyncio.sleep(period_s)

    def poll_frame(self) -> Frame | None:
        """Return the next frame, or None if the screen is up to date."""
        now = self._session.now()
        frame = self._choose_frame(now)
        if frame is not None:
            self._drawn_second = _get_clock_second(now)
        return frame

    def _choose_frame(self, now: float) -> Frame | None:
        view = self._view
        has_events = view is None or self._session.news != self._event_count
        is_active = has_events or (view is not None and _is_active(view))
        self._update_idle_state(now, is_active)

        version = self._session.version
        if view is not None and version == self._version:
            return self._build_aged_frame(view, now)
        if has_events or self._has_recent_input(now):
            return self._fetch_frame(version, now)

        # Only metrics have changed. They are drawn together with the clock.
        if not self._is_new_second(now):
            return None
        if is_active or not self._has_recent_full_frame(now):
            return self._fetch_frame(version, now)
        return self._build_clock_frame(now)

    def _fetch_frame(self, version: int, now: float) -> Frame | None:
        """Fetch the session's new view. If little has changed since a recent frame, advance only the clock."""
        previous = self._view
        self._view = self._last_known.attach_to(self._session.view())
        self._version = version
        self._event_count = self._session.news
        self._last_view_at = now
        if previous is not None and self._has_recent_full_frame(now) and not _has_changed(previous, self._view):
            return self._build_clock_frame(now)
        self._last_full_frame_at = now
        return Frame(self._view, quiet=0)

    def _build_aged_frame(self, view: View, now: float) -> Frame | None:
        """Return a frame that repeats `view` at the current time. Returns None until the displayed second changes."""
        if not self._is_new_second(now) or not _is_time_running(view):
            return None
        silence_s = now - self._last_view_at
        quiet = int(silence_s) if silence_s >= SILENCE_NOTICE_S else 0
        return Frame(_advance_time(view, now), quiet)

    def _update_idle_state(self, now: float, is_active: bool) -> None:
        """Slow down the session's polling when idle, and restore it on an event or input."""
        if is_active:
            self._last_active_at = now
        is_idle = now - max(self._last_active_at, self._last_input_at) >= IDLE_AFTER_S
        if is_idle != self._is_idle:
            self._is_idle = is_idle
            self._session.relax_polling(is_idle)

    def _build_clock_frame(self, now: float) -> Frame | None:
        """Return a frame that advances the clock, or None if the displayed second has not changed."""
        if self._view is None or not self._is_new_second(now):
            return None
        is_aging = isinstance(self._view, StaleView)  # The panes show the age of a stale view.
        return Frame(_advance_time(self._view, now), 0, clock_only=not is_aging)

    def _is_new_second(self, now: float) -> bool:
        return _get_clock_second(now) != self._drawn_second

    def _has_recent_input(self, now: float) -> bool:
        return 0 <= now - self._last_input_at < RECENT_INPUT_S

    def _has_recent_full_frame(self, now: float) -> bool:
        period_s = IDLE_FRAME_PERIOD_S if self._is_idle else CALM_FRAME_PERIOD_S
        tolerance_s = CHECK_PERIOD_S / 2  # A check that comes slightly early must not defer the frame.
        return 0 <= now - self._last_full_frame_at < period_s - tolerance_s


def _get_clock_second(now: float) -> int:
    """Return the whole second for the displayed clock, offset so that redraws do not coincide with cluster polls."""
    return int(now - BEAT_S / 2)


def _is_active(view: View) -> bool:
    """Return whether anything is in progress that needs frequent frames."""
    if view.active or view.starting:
        return True
    if view.playback or view.chapter or view.is_testing:
        return True
    if view.experiment is not None and view.experiment.running:
        return True
    if view.latest_record is not None and view.latest_record.running:
        return True
    return any(not incident.ended for incident in view.incidents)


def _has_changed(before: View, view: View) -> bool:
    """Return whether the view shows activity or differs significantly from the previous one."""
    if _is_active(view) or _summarize_cluster(before) != _summarize_cluster(view):
        return True
    return any(getattr(before, name) != getattr(view, name) for name in _EVENT_FIELDS)


def _summarize_cluster(view: View) -> tuple[object, ...]:
    """Return a comparable summary of the cluster's components and their states."""
    cluster = view.cluster
    states = tuple((name, c.state) for name, c in cluster.instances.items())
    return cluster.leader, tuple(cluster.stores), (*cluster.members, *cluster.sql_servers), states, cluster.region_list


def _advance_time(view: View, now: float) -> View:
    elapsed_s = max(0.0, now - view.now)
    return replace(view, now=view.now + elapsed_s, wall=view.wall + elapsed_s)


def _is_time_running(view: View) -> bool:
    """Return whether the view's clock is running, which it is not during startup or a paused replay."""
    is_paused = view.playback is not None and not view.playback.playing
    return not view.starting and not is_paused
