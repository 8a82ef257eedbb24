"""Adds what a demo's audience sees to the session's recording, and keeps the speaker notes current."""

import asyncio

from console.model.observation import Observation
from console.session.replay.recorded_demo import DemoStart, DemoState, list_changes, read_state
lazy from console.session.live import Session

from .notes import NotesFile
from .script import Script
from .stage import MAX_DEMO_S

MIN_PERIOD_S = 0.2  # limits the lines for a model's streamed answer


class DemoRecorder:
    def __init__(self, session: Session, script: Script, notes: NotesFile) -> None:
        self._session = session
        self._notes = notes
        self._state = DemoState()
        self._legend: dict[str, str] = {}
        self._write(DemoStart(script.title, script.shown_apps).to_observation(session.now()))

    async def follow(self) -> None:
        """Record changes until canceled."""
        while await self._session.wait_until(self._has_changed, MAX_DEMO_S):
            self.record_changes()
            await asyncio.sleep(MIN_PERIOD_S)

    def _has_changed(self) -> bool:
        return read_state(self._session.view()) != self._state or self._session.app_legend != self._legend

    def record_changes(self) -> None:
        view = self._session.view()
        state = read_state(view)
        for obs in list_changes(self._session.now(), self._state, state):
            self._write(obs)
        self._state = state
        self._legend = self._session.app_legend
        if view.chapter is not None:
            self._notes.write_chapter(view.chapter, self._legend)

    def _write(self, obs: Observation) -> None:
        if self._session.recording is not None:
            self._session.recording.write(obs)
