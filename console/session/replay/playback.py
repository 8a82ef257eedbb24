"""Plays a recording as a session. The recording is evaluated once in the background, after which seeking is instant."""

import asyncio
import bisect
import math
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from itertools import takewhile
from typing import cast

import msgspec
from msgspec import Struct

from console.extras import load_extra
from console.model.clients.client_impact import ClientImpact
from console.model.cluster import Cluster
from console.model.fault import Injection, Revert
from console.model.health.cluster_level import evaluate_level
from console.model.health.component_health import is_load_running
from console.model.incidents.diagnosis import DiagnosisRun, DiagnosisStatus
from console.model.injections.fault_record import FaultRecord
from console.model.observation import LAB, YCSB, Observation
from console.model.session.session_api import AdvisorApi
from console.model.session.session_events import FaultRemoved, RevertBegun
from console.model.view import Chapter, ComponentDetails, Mode, Playback, TimelineEvent, View
from console.monitor.detect.detection import MAX_DETECTOR_WAIT_S
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline, rank_incident
from console.monitor.observe.record import FlightRecord
from console.session.fault_records.rendering import apply_records, list_marks
from console.session.fault_records.tracker import FaultTracker
from console.session.game_master import remove_opinion
from console.session.sql_aliases import SqlAliases
from console.session.timeline import Timeline
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line
from console.util.structs import replace

from ..history.lookups import Lookups
from .injections import read_histories
from .recorded_demo import RecordedDemo, read_demo

FRAME_PERIOD_S = 0.25
SLICE_S = 0.008  # maximum time that frame building holds the event loop
MAX_FRAMES = 6000  # about 8 kB each; at the limit, every second frame is dropped
MAX_STEP_S = 5.0  # maximum step through a gap without observations
OFFERED_SPEEDS = (0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0)
READ_ONLY_REASON = "a recording is read-only"


class ShownSession:
    """The `SessionApi` methods shared by sessions that only display prerecorded data."""

    def relax_polling(self, relaxed: bool) -> None:
        """Do nothing, because there is no polling."""

    def defer_for_key(self) -> None:
        """Do nothing, because there are no sources."""

    async def wait_for_news(self, timeout_s: float) -> None:
        """Sleep for the full timeout, because replay events are driven by the playback clock."""
        await asyncio.sleep(timeout_s)

    def watch_regions(self, is_watching: bool) -> None:
        """Do nothing, because only recorded regions are available."""

    def set_own_reads(self, is_wanted: bool) -> str:
        """Return a message that read probes cannot be changed."""
        del is_wanted
        return "read probes cannot be changed in a replay"

    @cached_property
    def lookups(self) -> Lookups:
        """Lookups without stored data. Only the built-in documentation is searchable."""
        return Lookups()

    def advisor(self) -> AdvisorApi:
        """Return an advisor that uses the displayed data."""
        return cast("AdvisorApi", load_extra("build_record_advisor")(self))

    @property
    def model_consent(self) -> None:
        """Always None. The advisor uses the model only if it is already enabled."""
        return

    def cancel_diagnosis(self) -> bool:
        """Return False, because no diagnosis is ever streaming."""
        return False

    def note(self, text: str) -> None:
        """Do nothing, because the timeline is read-only."""


class _Frame(Struct, frozen=True):
    t: float
    cluster: Cluster
    diagnosed: tuple[DiagnosedIncident, ...]
    events: tuple[TimelineEvent, ...] = ()
    fault_records: tuple[FaultRecord, ...] = ()
    injections: tuple[Injection, ...] = ()
    impact: ClientImpact = ClientImpact()


class ReplaySession(ShownSession):
    """Implements `SessionApi` and `Transport` for a recording.

    `start` builds frames in the background and begins playback. Frames exist up to `ready`, and seeking stops there.
    """

    def __init__(self, record: FlightRecord, *, blind: bool = False, reveal: bool = False) -> None:
        self._record = record
        self._blind = blind
        self._pipeline = DiagnosisPipeline(blind=blind, sparse=record.sparse)
        self._timeline = Timeline()
        self._tracker = FaultTracker(self._pipeline.impact_log)
        self._frames: list[_Frame] = [_Frame(0.0, Cluster(sparse=record.sparse), ())]
        self._times: list[float] = [0.0]  # the time of each frame, for bisection
        self._frame_period_s = FRAME_PERIOD_S  # doubles whenever frames are dropped
        self._slice_end = 0.0  # when to yield to the event loop next
        self._position = 0.0
        self._speed = 1.0
        self._playing = False
        self._last_tick = time.monotonic()
        self._version = 0
        self._tasks: list[asyncio.Task[None]] = []
        lab_observations = tuple(record.iterate_source(LAB))
        self.started_wall = record.started_wall or 0.0
        self._histories = read_histories(lab_observations, self.started_wall, reveal=reveal)
        change_times = set[float]()
        for history in self._histories:
            change_times.update(history.times)
        self.recorded_demo = read_demo(lab_observations)
        self._aliases = None
        if self.recorded_demo is not None:
            self._aliases = SqlAliases(self.recorded_demo.start.apps)
            self._timeline.present()
        self._change_times = deque(sorted(change_times))  # injection state changes that have no frame yet
        self._injections: tuple[Injection, ...] = ()

    async def start(self) -> None:
        """Start evaluating and playing the recording."""
        self._tasks = [
            asyncio.create_task(self._build_frames(), name="frames"),
            asyncio.create_task(self._play(), name="play"),
        ]
        for task in self._tasks:
            task.add_done_callback(self._report_failure)
        if self._record.bad_lines:
            skipped_text = "; ".join(self._record.skipped[:2])
            self._timeline.add_event(
                0.0, "console", f"{self._record.bad_lines} line(s) could not be read: {skipped_text}", "warn"
            )
        self._playing = True
        self._last_tick = time.monotonic()

    async def close(self, reason: str) -> tuple[Revert, ...]:
        """Stop playing. There are no injections to revert."""
        del reason
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=2)
        return ()

    def _report_failure(self, task: asyncio.Task[None]) -> None:
        """Report why the replay stopped early, because a frozen screen would look like an idle cluster."""
        if not task.cancelled() and (error := task.exception()) is not None:
            at = self.ready
            reason = f"failed to replay past {at:.1f}s: {type(error).__name__}: {error}"
            self._timeline.add_event(at, "console", clean_line(reason, 300), "bad")
            self._add_frame(at)

    async def evaluate(self, on_progress: Callable[[float], None] = lambda _: None, until: float = math.inf) -> None:
        """Build all frames without playing them, for `read_view`. `on_progress` receives the recording's time."""
        await self._build_frames(on_progress, until)
        self._playing = True

    def read_view(self, t: float) -> View:
        """Jump to time `t`, and return its view."""
        self._set_position(t)
        return self.view()

    # -- frames -----------------------------------------------------------------------------------------------------

    async def _build_frames(
        self, on_progress: Callable[[float], None] = lambda _: None, until: float = math.inf
    ) -> None:
        """Evaluate the recording up to time `until`, yielding to the event loop regularly."""
        until = min(until, self._record.duration)
        for obs in takewhile(lambda each: each.t <= until, self._record.observations):
            if obs.src != LAB:
                self._follow_injections(obs.t)
                has_changed = False
                if not self._record.has_ticks:
                    has_changed = await self._advance_to(obs.t)
                self._add_observation(obs, has_changed)
            on_progress(obs.t)
            await self._yield_to_loop()
        self._follow_injections(until)
        self._add_frame(until)

    def _follow_injections(self, until: float) -> None:
        """Add a frame for each injection state change up to time `until`."""
        while self._change_times and self._change_times[0] <= until:
            t = self._change_times.popleft()
            histories = [history for history in self._histories if history.planned <= t]
            self._injections = tuple(history.build_injection(t) for history in histories)
            for history, injection in zip(histories, self._injections, strict=True):
                if history.reverting == t:
                    self._tracker.take(RevertBegun(t, [injection], ""))
                if history.removed == t:
                    self._tracker.take(FaultRemoved(t, injection))
            self._add_frame(max(t, self.ready))

    async def _advance_to(self, until: float) -> bool:
        """Advance the pipeline's clock to `until`, for a recording without clock ticks.

        Return whether an incident changed.
        """
        has_changed = False
        for t in _iterate_steps(self._pipeline.cluster.t, until):
            has_changed |= self._pipeline.advance(t)
            await self._yield_to_loop()
        return self._pipeline.advance(until) or has_changed

    async def _yield_to_loop(self) -> None:
        if time.monotonic() > self._slice_end:
            await asyncio.sleep(0)
            self._slice_end = time.monotonic() + SLICE_S

    def _add_observation(self, obs: Observation, changed: bool) -> None:
        if self._aliases is not None:
            try:
                obs = self._aliases.mask_observation(obs)
            except msgspec.ValidationError:  # The names in an invalid line cannot be masked.
                return
        changed |= self._pipeline.feed(obs)
        self._timeline.observe(obs, self._pipeline.cluster, self._pipeline.measure_impact)
        if changed or obs.t - self._times[-1] >= self._frame_period_s:
            self._add_frame(obs.t)

    def _add_frame(self, t: float) -> None:
        if len(self._frames) >= MAX_FRAMES:
            # Drop every second frame.
            del self._frames[1::2]
            del self._times[1::2]
            self._frame_period_s *= 2
        cluster = self._pipeline.cluster
        diagnosed_incidents = self._pipeline.diagnosed
        self._tracker.update(self._injections, diagnosed_incidents, self._find_run(t, diagnosed_incidents), cluster)
        self._timeline.set_records(self._tracker.records)
        self._frames.append(
            _Frame(
                t=t,
                cluster=cluster,
                diagnosed=diagnosed_incidents,
                events=self._timeline.events,
                fault_records=self._tracker.records,
                impact=self._pipeline.measure_impact(),
                injections=self._injections,
            )
        )
        self._times.append(t)
        self._version += 1

    def _find_run(self, t: float, diagnosed: Sequence[DiagnosedIncident]) -> DiagnosisRun | None:
        """Return the model's answer that a demo showed at time `t`, or else the rule-based diagnosis."""
        answer = None if self.recorded_demo is None else self.recorded_demo.find_state(t).answer
        if answer is not None and any(each.incident.id == answer.incident for each in diagnosed):
            return answer
        return _build_diagnosis_run(diagnosed)

    @property
    def ready(self) -> float:
        """The time in seconds up to which frames have been built."""
        return self._times[-1]

    async def _play(self) -> None:
        while True:
            await asyncio.sleep(0.05)
            now = time.monotonic()
            elapsed_s = now - self._last_tick
            self._last_tick = now
            if self._playing:
                target = self._position + elapsed_s * self._speed
                self._set_position(min(target, self.ready))
                if self._position >= self._record.duration:
                    self._playing = False
                    self._version += 1

    def _set_position(self, t: float) -> None:
        t = max(0.0, min(t, self._record.duration))
        if t != self._position:
            self._position = t
            self._version += 1

    # -- SessionApi -------------------------------------------------------------------------------------------------

    @property
    def live(self) -> None:
        """Always None, because a replay has no cluster to change."""
        return

    @property
    def transport(self) -> ReplaySession:
        """The playback controls, which this session implements."""
        return self

    @property
    def demo(self) -> None:
        """Always None, because a replay has no guided demo."""
        return

    @property
    def version(self) -> int:
        """A counter that increases on every change."""
        return self._version

    @property
    def news(self) -> int:
        """The same as `version`, because every frame counts as an event."""
        return self._version

    def now(self) -> float:
        """Return the playback position, in seconds on the recording's clock."""
        return self._position

    def view(self) -> View:
        """Return the view at the playback position."""
        frames_so_far = bisect.bisect_right(self._times, self._position)
        frame = self._frames[max(0, frames_so_far - 1)]
        wall = self.started_wall + self._position if self.started_wall else 0.0
        has_frames = len(self._frames) > 1  # The first frame is an empty placeholder.
        incidents = tuple(each.incident for each in frame.diagnosed)
        view = View(
            seq=self._version,
            now=self._position,
            wall=wall,
            mode=Mode.REPLAY,
            project=self._record.path.name,
            cluster=frame.cluster,
            level=evaluate_level(frame.cluster, incidents),
            blind=self._blind,
            read_only=True,
            read_only_reason=READ_ONLY_REASON,
            injections=frame.injections,
            limit=sum(injection.state.live for injection in frame.injections),
            incidents=incidents,
            verdicts={each.incident.id: each.diagnosis for each in frame.diagnosed},
            diagnosis=self._find_run(self._position, frame.diagnosed),
            timeline=frame.events,
            playback=Playback(
                position=self._position,
                duration=self._record.duration,
                speed=self._speed,
                playing=self._playing,
                marks=list_marks(self._tracker.records),
                evaluated=self.ready,
            ),
            impact=frame.impact,
            load_on=is_load_running(frame.cluster),
            starting="" if has_frames else "the recording",
            record_path=str(self._record.path),
            was_simulated=read_mapping(self._record.header.get("cluster")).get("mode") == Mode.SIMULATED,
        )
        view = apply_records(view, frame.fault_records)
        return view if self.recorded_demo is None else self._add_demo(view, self.recorded_demo)

    def _add_demo(self, view: View, demo: RecordedDemo) -> View:
        ids = {history.recorded_id: history.injection.id for history in self._histories}

        def match_labels(chapter: Chapter | None) -> Chapter | None:
            if chapter is None:
                return None
            return replace(chapter, fault_labels=tuple((ids.get(key, key), text) for key, text in chapter.fault_labels))

        state = demo.find_state(view.now)
        project = read_mapping(self._record.header.get("cluster")).get("project", "")
        view = replace(
            view,
            project=clean_line(project, 100),
            is_presented=True,
            chapter=match_labels(state.chapter),
            result_chapter=match_labels(demo.find_result(view.now)),
        )
        return remove_opinion(view) if state.is_guessing else view

    # -- Transport --------------------------------------------------------------------------------------------------

    def play_pause(self) -> None:
        """Toggle playback. At the end of the recording, restart from the beginning."""
        if not self._playing and self._position >= self._record.duration:
            self._set_position(0.0)
        self._playing = not self._playing
        self._last_tick = time.monotonic()
        self._version += 1

    def step(self, seconds: float) -> None:
        """Move forward by `seconds`, or backward if negative, and pause."""
        self._playing = False
        self._set_position(min(self._position + seconds, self.ready))
        self._version += 1

    def seek(self, t: float) -> None:
        """Jump to time `t`, or to the last frame built so far."""
        self._set_position(min(t, self.ready))
        self._version += 1

    def set_speed(self, factor: float) -> None:
        """Set the playback speed multiplier, clamped to the supported range."""
        self._speed = max(OFFERED_SPEEDS[0], min(OFFERED_SPEEDS[-1], factor))
        self._version += 1

    # -- SessionApi: queries ----------------------------------------------------------------------------------------

    def diagnose(self, incident: str = "") -> str:
        """Return a message that a replay always shows the rule-based diagnosis."""
        del incident
        return "a replay shows the rule-based diagnosis at each point in time"

    async def run_deciding_test(self) -> str:
        """Return a message that tests cannot run in a replay."""
        return "cannot run tests in a replay; the test is listed with the hypotheses"

    async def inspect_component(self, component: str) -> ComponentDetails:
        """Return the client log lines that mention a component. Recordings have no platform description."""
        texts = (str(obs.data) for obs in self._record.iterate_source(YCSB) if obs.t <= self._position)
        lines = tuple(text[:500] for text in texts if component in text)
        return ComponentDetails(component, "", lines[-100:], error="a recording has no inspect output")


def _iterate_steps(start: float, end: float) -> Iterator[float]:
    """Yield the times at which to run the detectors during a long gap between observations.

    The steps end `MAX_DETECTOR_WAIT_S` after `start`, because all detector timeouts have expired by then.
    """
    settled_at = start + MAX_DETECTOR_WAIT_S
    while end - start > MAX_STEP_S and start < settled_at:
        start += MAX_STEP_S
        yield start


def _build_diagnosis_run(incidents: Sequence[DiagnosedIncident]) -> DiagnosisRun | None:
    """Return the rule-based diagnosis of the most severe open incident, or else of the newest."""
    if not incidents:
        return None
    still_open = (each for each in reversed(incidents) if each.incident.ended is None)
    diagnosed_incident = max(still_open, key=rank_incident, default=incidents[-1])
    return DiagnosisRun(
        incident=diagnosed_incident.incident.id,
        author="rules",
        status=DiagnosisStatus.DONE,
        started=diagnosed_incident.incident.opened,
        text=diagnosed_incident.diagnosis.narrative,
        finished=diagnosed_incident.incident.opened,  # rule-based diagnosis is instant
        diagnosis=diagnosed_incident.diagnosis,
    )
