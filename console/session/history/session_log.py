"""Keeps the session's log of faults and outages on disk, so that `report` has them even if the console is killed."""

import asyncio
import contextlib
import logging
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from console.model.injections.fault_record import FaultRecord
from console.model.results.disruption import Disruption, Origin, SessionLog
from console.model.session.session_events import Injected, Noted, SessionEvent
from console.session.fault_records.disruptions import add_measurements
from console.session.fault_records.tracker import CLOSE_AFTER_S
from console.session.resources import SessionResources
from console.storage.session_logs import save_session_log
from console.util.structs import replace
from console.util.virtual_time import is_virtual_time

from .retention import format_stamp
from .tickets import Tickets

LOG = logging.getLogger(__name__)
WRITE_PERIOD_S = 2.0
VIRTUAL_WRITE_PERIOD_S = 120.0  # A simulated minute takes about a second.
CLOSE_S = 3.0


class Activity(NamedTuple):
    """What the session is doing, which gives the origin of its own faults."""

    origin: Origin
    is_presented: bool = False
    app_legend: Mapping[str, str] = frozendict()


class SessionLogWriter:
    """Writes a `SessionLog` whenever a fault record changes. Implements `Sink`.

    A short-lived command logs only the faults that it injects. A session without any records leaves no file.
    """

    def __init__(
        self,
        resources: SessionResources,
        tickets: Tickets,
        list_records: Callable[[], Sequence[FaultRecord]],
        find_activity: Callable[[], Activity],
        emit: Callable[[SessionEvent], None],
    ) -> None:
        self._resources = resources
        self._tickets = tickets
        self._list_records = list_records
        self._find_activity = find_activity
        self._emit = emit
        recording = resources.recording
        stamp = format_stamp(resources.clock.started_wall)
        self.id = recording.path.stem if recording is not None else f"{stamp}-{uuid.uuid4().hex[:6]}"
        self._activities: dict[str, Activity] = {}  # by injection
        self._summaries: dict[str, tuple[FaultRecord, Disruption]] = {}  # by record key
        self._written: SessionLog | None = None
        self._wake = asyncio.Event()
        self._lock = asyncio.Lock()
        self._has_failed = False

    def take(self, event: SessionEvent) -> None:
        if isinstance(event, Injected) and not event.elsewhere:
            self._activities[event.injection.id] = self._find_activity()
        self._wake.set()

    async def run(self) -> None:
        """Write changes until canceled. While no record can change, only an event causes work."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            await self.write()
            now = self._resources.clock.now()
            if any(each.running or now - _find_end(each, now) < CLOSE_AFTER_S for each, _ in self._summaries.values()):
                self._wake.set()
            await asyncio.sleep(VIRTUAL_WRITE_PERIOD_S if is_virtual_time() else WRITE_PERIOD_S)

    async def close(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_S):
                await self.write(is_forced=True)

    async def write(self, *, is_forced: bool = False) -> None:
        """Save the log if it has changed. A failure is reported once, and never ends the session."""
        db = self._resources.db
        if db is None or db.is_in_memory:
            return
        async with self._lock:
            try:
                log = self.build_log()
                if self._written is None and not log.disruptions:
                    return
                if not is_forced and self._written is not None and log.disruptions == self._written.disruptions:
                    return
                if is_virtual_time():  # The clock would run ahead while a thread works.
                    save_session_log(db.path.parent, log)
                else:
                    await asyncio.to_thread(save_session_log, db.path.parent, log)
                self._written = log
            except Exception as error:
                if not self._has_failed:
                    self._has_failed = True
                    LOG.warning("failed to write the session log", exc_info=not isinstance(error, OSError))
                    text = f"`report` will lack this session's measurements: {error}"
                    self._emit(Noted(self._resources.clock.now(), "console", text, "warn"))

    def build_log(self) -> SessionLog:
        resources = self._resources
        keeps_all = resources.keeps_history and not resources.is_short
        records = [each for each in self._list_records() if keeps_all or (each.injections and not each.is_external)]
        self._summaries = {record.key: (record, self._summarize(record)) for record in records}
        ticket_by_incident = {each: ticket for ticket, ids in self._tickets.incidents.items() for each in ids}
        disruptions = []
        for record, disruption in self._summaries.values():
            tickets = (ticket_by_incident.get(each.incident.id) for each in (*record.incidents, *record.side_effects))
            disruptions.append(replace(disruption, tickets=tuple(dict.fromkeys(filter(None, tickets)))))
        activity = self._find_activity()
        return SessionLog(
            id=self.id,
            lab=self._lab,
            project=resources.project,
            mode=resources.mode.value,
            began_wall=resources.clock.started_wall,
            until_wall=resources.clock.wall(),
            is_presented=activity.is_presented,
            app_legend=dict(activity.app_legend),
            disruptions=tuple(disruptions),
        )

    @property
    def _lab(self) -> str:
        return "" if self._resources.actor is None else self._resources.actor.lab.id

    def _summarize(self, record: FaultRecord) -> Disruption:
        resources = self._resources
        previous_record, previous = self._summaries.get(record.key, (None, None))
        if previous is not None and not record.running and previous_record == record:
            return previous
        activity = self._activities.get(record.injection, Activity(Origin.OTHER if record.injections else Origin.NONE))
        began_wall, until_wall = map(self._to_wall_time, (record.began, _find_end(record, resources.clock.now())))
        disruption = Disruption(
            title="",
            origin=activity.origin,
            began_wall=began_wall,
            until_wall=until_wall,
            project=resources.project,
            mode=resources.mode.value,
            lab=self._lab,
            session=self.id,
            clock_s=round(record.began, 1),
            logged_wall=time.time() if previous is None else previous.logged_wall,
        )
        return add_measurements(disruption, record, resources.pipeline.cluster)

    def _to_wall_time(self, t: float) -> float:
        clock = self._resources.clock
        return round(clock.wall() - (clock.now() - t) / clock.speed, 1)


def _find_end(record: FaultRecord, now: float) -> float:
    if record.running:
        return now
    ends = [record.ended, *(each.incident.ended for each in record.incidents)]
    return max([record.began, *filter(None, ends), *(period.ended for period in record.impact.all_periods)])
