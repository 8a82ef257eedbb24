"""The main loop of `watch`, which runs alerting and the HTTP endpoints on top of a read-only session."""

import asyncio
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path

from console.model.health.cluster_level import Level
from console.model.platform import PlatformError
from console.session.live import Session
from console.settings import ScheduleSettings, Settings
from console.storage import StorageError
from console.storage.watch_news import UnsentAlert, write_unsent_alerts
from console.util.input import caps

from .alerts.alert import Alert, IncidentAlerts, parse_quiet_hours
from .alerts.other_causes import AuditAlerts, Escalation, ProblemAlerts
from .alerts.outbox import Outbox
from .alerts.register import AlertRegister
from .alerts.router import AlertRouter
from .chat.context import ChatAdvisorApi
from .chats import ChatAdvisor, Chats
from .endpoints import Endpoints, ForgedRequests, serve_status
from .figures import EventCounter, LoopLag, MetricsCollector
from .repository_hook import build_webhook
from .scheduled_jobs import run_schedule

CHECK_PERIOD_S = 0.5
FINAL_DELIVERY_S = 5.0  # time allowed for delivering pending alerts at shutdown
NO_SCHEDULE = "no scheduled jobs: scheduling requires a database"
NO_ESCALATION = "no escalation: tickets require a database"


class Watch:
    """Monitors a session and sends alerts.

    Create a `Watch` from a started session, and then await `run`. It sends alerts, escalates tickets, runs scheduled
    jobs, and optionally serves HTTP endpoints until it is canceled.

    Args:
        print_line: Prints one line of output.
        advisor: Answers free-form chat questions. Defaults to the session's advisor.

    Raises:
        RouteError: If an alert route is misconfigured.
        OSError: If the data directory is not writable.
    """

    def __init__(
        self,
        session: Session,
        settings: Settings,
        home: Path,
        print_line: Callable[[str], None],
        advisor: ChatAdvisorApi | None = None,
    ) -> None:
        for route in settings.alerts:
            if route.quiet:
                parse_quiet_hours(route)
        self._session = session
        self._settings = settings
        self._home = home
        self._print_line = print_line
        self._advisor = advisor or ChatAdvisor(session)
        outbox = Outbox(home)
        tickets = session.lookups.tickets
        lab = tickets.lab or session.project
        self._register = AlertRegister(home, lab)
        self._lab = lab
        self._newest_incident = ""
        self._shown_unsent: tuple[UnsentAlert, ...] = ()
        self.router = AlertRouter(settings.alerts, outbox, register=self._register)
        self._alerts = IncidentAlerts(f"{session.project}/{int(time.time())}", self._register)
        self._problem_alerts = ProblemAlerts(session.project, self._register)
        db = session.db
        self._audit_alerts = None if db is None else AuditAlerts(db, lab, session.project)

    async def run(self, host: str, port: int | None) -> None:
        """Run until canceled.

        Raises:
            OSError: If the port is unavailable.
            MissingSecretError: If a signing secret cannot be read.
        """
        async with AsyncExitStack() as stack:
            chats = await Chats.create(self._session, self._settings, self._home, self._advisor)
            stack.push_async_callback(chats.close)
            handlers = dict(chats.handlers)
            if self._settings.github.secret:
                handlers["/github"] = (
                    await build_webhook(self._settings.github, self._home, self.router.queue_alert)
                ).handle_request
            forged_requests = ForgedRequests(self._home)
            self._session.start_task("forged requests", forged_requests.run())
            stack.push_async_callback(forged_requests.write_row)
            routes = Endpoints(handlers, {"/github": caps.GITHUB_DELIVERY}, forged_requests.add_request).routes
            if port is not None:
                await stack.enter_async_context(serve_status(host, port, self._build_collector(chats), routes))
            if handlers:
                chat_text = f"served at {', '.join(handlers)}" if port is not None else "served only with --port"
                self._print_line(f"signed requests are {chat_text}")
            await asyncio.to_thread(write_unsent_alerts, self._home, self._lab, ())  # clear stale entries
            self._session.start_task("alerts", self.router.run())
            self._start_escalation()
            self._start_schedule()
            try:
                while True:
                    for alert in await self._collect_due_alerts():
                        self._print_line(f"{time.strftime('%H:%M:%S')}  {alert.severity:<8}  {alert.title}")
                        await asyncio.to_thread(self.router.queue_alert, alert)
                    await self._report_unsent()
                    await asyncio.sleep(CHECK_PERIOD_S)
            finally:
                with suppress(TimeoutError):
                    async with asyncio.timeout(FINAL_DELIVERY_S):
                        await self.router.deliver_due()
                await self._report_unsent()

    async def _report_unsent(self) -> None:
        """Print undelivered critical alerts, and save them for other consoles on this lab to display."""
        unsent = self.router.tracker.list_unsent(ongoing=True)
        if unsent == self._shown_unsent:
            return
        known_times = {u.at for u in self._shown_unsent}
        self._shown_unsent = unsent
        for alert in unsent:
            if alert.at not in known_times:
                self._print_line(f"{time.strftime('%H:%M:%S')}  {alert}")
        await asyncio.to_thread(write_unsent_alerts, self._home, self._lab, unsent)

    def _build_collector(self, chats: Chats) -> MetricsCollector:
        tally = EventCounter()
        lag = LoopLag()
        self._session.sinks.add_sink(tally)
        self._session.start_task("loop lag", lag.run())
        return MetricsCollector(self._session.view, lambda: self.router.errors_by_route, tally, lag, chats.usage_counts)

    async def _collect_due_alerts(self) -> list[Alert]:
        """Return the alerts that should be sent now.

        Incident alerts are computed in a thread because they are recorded on disk, and a slow disk must not delay
        detection.
        """
        session = self._session
        diagnosed_incidents = self._session.diagnosed
        await self._read_journal_once(diagnosed_incidents[-1].incident.id if diagnosed_incidents else "")
        view = session.view()
        is_monitoring = view.level is not Level.BLIND and not view.starting

        shared_args = session.now(), time.time(), self._list_injected()  # `now`, `wall` and `injected_faults`
        problems = self._problem_alerts.collect_due_alerts(
            view.cluster, view.incidents, *shared_args, is_observable=is_monitoring
        )
        collect_due = partial(
            self._alerts.collect_due_alerts, diagnosed_incidents, *shared_args, is_observable=is_monitoring
        )
        return [*await asyncio.to_thread(collect_due), *problems, *await self._list_audit_alerts()]

    async def _read_journal_once(self, incident: str) -> None:
        """Reload the injection journal when a new incident appears, in case another process just injected the fault.

        Read errors are ignored so that they do not delay alerts. The session reports them separately.
        """
        before = self._newest_incident
        self._newest_incident = incident
        if incident != before and (actor := self._session.actor) is not None:
            with suppress(StorageError, PlatformError, TimeoutError):
                async with asyncio.timeout(CHECK_PERIOD_S):
                    await actor.refresh()

    async def _list_audit_alerts(self) -> list[Alert]:
        """Return alerts for new audit log entries.

        Database errors are ignored so that they do not delay incident alerts. The session reports them separately, and
        the entries are read on the next check.
        """
        with suppress(StorageError, TimeoutError):
            if self._audit_alerts is not None:
                async with asyncio.timeout(CHECK_PERIOD_S):
                    return await self._audit_alerts.collect_due_alerts()
        return []

    def _list_injected(self) -> list[str]:
        return [f"{i.kind} on {i.component}" for i in self._session.view().active]

    def _start_schedule(self) -> None:
        if self._settings.schedule == ScheduleSettings():
            return
        if (db := self._session.db) is None:
            self._print_line(NO_SCHEDULE)
            return
        self._session.start_task("schedule", run_schedule(db, self._settings.schedule, self._print_line))

    def _start_escalation(self) -> None:
        if not any(r.unacknowledged for r in self._settings.alerts):
            return
        db = self._session.db
        tickets = self._session.lookups.tickets
        clock = self._session.clock
        if db is None:
            self._print_line(NO_ESCALATION)
            return
        routes = self._settings.alerts
        router = self.router
        work = Escalation(
            db=db,
            lab=tickets.lab,
            actor=tickets.who,
            routes=routes,
            router=router,
            register=self._register,
            wall=clock.wall,
            list_injected_faults=self._list_injected,
        )
        self._session.start_task("escalation", work.run())
