"""Runs the operator's intents against the session and reports the results.

Each intent runs in a worker owned by the app, not by the dialog that posted it, so closing a dialog never interrupts an
injection.
"""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from console.model.clients.builtin_load import parse_load_request
from console.model.consistency import CheckRequest
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.injections.refusal_code import RefusalCode
from console.model.labs.lab_check import LabCheck
from console.model.servers.domains import normalize_selector
from console.model.session.session_api import Demo, Live, RefusedError, SessionApi
from console.model.session.tasks import TEST_RUNNING
lazy from console.ui.overlays.check import CheckDialog
lazy from console.ui.overlays.model_consent import ModelConsentDialog
lazy from console.ui.overlays.preview import PreviewForm
lazy from console.ui.overlays.revert import QuitOverlay, RevertOverlay

from .base_app import BaseApp
from .formatting import format_seconds
from .messages import (
    ArmRequested,
    DecidingTestRequested,
    InjectRequested,
    Intent,
    PreviewRequested,
    RevertRequested,
    TicketActRequested,
    TicketsChanged,
)
from .overlays.base import OverlayHost

PAINT_DEADLINE_S = 0.25
NOT_CONNECTED = "not connected yet; this console injected no faults"


class IntentRunner:
    """Performs operator actions on the session, such as inject, revert and quit, and shows the results as notices."""

    def __init__(self, app: BaseApp, get_host: Callable[[], OverlayHost], show_screen: Callable[[str], None]) -> None:
        self._app = app
        self._get_host = get_host
        self._show_screen = show_screen
        self._killing = False
        self._leaving = False
        self.kill_requested = False  # The kill switch was pressed before the session connected.

    @property
    def session(self) -> SessionApi | None:
        """The session, or None before the app connects."""
        return self._app.session

    def _find_live(self, *, is_revert: bool = False) -> Live | None:
        """Return the live cluster interface, or show why it is unavailable. A running test allows only reverts."""
        if self.session is None:
            self._app.show_notice(NOT_CONNECTED, "warn")
        elif self.session.live is None:
            self._app.show_notice(self._app.disabled_key_message, "warn")
        elif self._app.view.is_testing and not is_revert:
            self._app.show_notice(TEST_RUNNING, "warn")
        else:
            return self.session.live
        return None

    def _start_worker(self, work: Coroutine[Any, Any, object], name: str) -> None:
        self._app.run_worker(work, name=name, group="operator", description=name, exit_on_error=True)

    def run_intent(self, intent: Intent) -> None:
        """Dispatch an intent posted by a pane or dialog."""
        match intent:
            case PreviewRequested():
                self.request_preview(intent.request)
            case InjectRequested():
                self.inject(intent.request)
            case RevertRequested():
                self.revert(intent.injection)
            case DecidingTestRequested():
                self.run_deciding_test()
            case ArmRequested():
                self.arm(intent.reason)
            case TicketActRequested():
                self.change_ticket(intent)
            case _:
                raise NotImplementedError(type(intent).__name__)

    # Reverting

    @property
    def killing(self) -> bool:
        """Whether a kill switch revert is in progress."""
        return self._killing

    def pull_kill_switch(self) -> None:
        """Revert all faults immediately. Works from any screen."""
        if self.session is None:
            self.kill_requested = True
            self._app.show_notice(f"{NOT_CONNECTED}; the kill switch runs once connected", "warn")
        elif self._killing or self._leaving:
            self._app.show_notice("already reverting", "warn")
        else:
            self._killing = True
            self._app.show_notice("reverting…", "warn", keep=True)
            self._start_worker(self._revert_everything(self.session), "kill switch")

    async def _revert_everything(self, session: SessionApi) -> None:
        overlay = RevertOverlay()
        overlay.has_stopped_task = self._app.view.background_task is not None
        work = asyncio.create_task(_revert_all(session.live), name="revert all")
        try:
            await self._wait_until_painted()  # Acknowledge the key first. The dialog may take a frame.
            await self._get_host().open_overlay(overlay)
            results = await work
        except Exception:
            overlay.close()  # Without results, no key can close the dialog.
            await asyncio.to_thread(self._app.revert_by_process)
            raise
        finally:
            self._killing = False
        overlay.check = None
        overlay.show_results(results)
        check = await session.live.check_lab() if session.live is not None else LabCheck()
        overlay.show_check(check)
        if overlay.has_stopped_task and not results and not check.list_messages():
            self._app.clear_notice()
        else:
            self._app.show_notice(*_describe_kill_switch(results, check))

    async def _wait_until_painted(self) -> None:
        """Wait until the latest notice has been drawn, for at most `PAINT_DEADLINE_S`.

        The timeout is needed because a screen that is closing never reports that it has been redrawn.
        """
        painted_event = asyncio.Event()
        self._app.call_after_refresh(painted_event.set)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PAINT_DEADLINE_S):
                await painted_event.wait()

    def revert(self, injection: str) -> None:
        if (live := self._find_live(is_revert=True)) is not None:
            self._start_worker(self._revert_one(live, injection), "revert one")

    async def _revert_one(self, live: Live, injection: str) -> None:
        self._app.show_notice("reverting…", "info")
        result = await live.revert(injection)
        self._app.show_notice(*_describe_reverts((result,)))

    def revert_named(self, name: str) -> None:
        """Revert the injection with this ID, or all injections on this target.

        An empty name triggers the kill switch.
        """
        if not name:
            self.pull_kill_switch()
            return
        injections = [i for i in self._app.view.active if normalize_selector(name) in _list_names(i)]
        if not injections:
            self._app.show_notice(f"no active faults on {name}", "warn")
        # Reverting one injection of a host or zone fault reverts all of them.
        one_per_fault = {injection.domain or injection.id: injection for injection in injections}
        for injection in one_per_fault.values():
            self.revert(injection.id)

    def quit(self) -> None:
        """Revert all faults, close the session and exit. This cannot be canceled with `esc`."""
        if not self._leaving:
            self._leaving = True
            self._start_worker(self._close_and_exit(), "quit")
        elif self._app.shutdown.is_done:  # The dialog of a failed quit may have been replaced.
            self._app.exit_console()

    def detach(self) -> None:
        """Exit without reverting, if the session allows it."""
        if (live := self._find_live()) is not None:
            self._start_worker(self._detach_session(live), "detach")

    async def _detach_session(self, live: Live) -> None:
        detached, message = await live.detach()
        if not detached:
            self._app.show_notice(message, "warn")
            return
        self._app.shutdown.last_message = message
        self.quit()

    async def _close_and_exit(self) -> None:
        overlay = QuitOverlay()
        closing = self._app.shutdown.begin("quit")
        await self._get_host().open_overlay(overlay)
        await closing
        overlay.show_results(self._app.shutdown.results)
        if self._app.shutdown.succeeded:
            self._app.exit_console()
        elif self._app.shutdown.error:
            self._app.show_notice(self._app.shutdown.error, "bad")

    # Injecting

    def request_preview(self, request: InjectionRequest) -> None:
        """Request an injection preview, canceling any pending preview request."""
        if (live := self._find_live()) is not None:
            self._app.run_worker(self._show_preview(live, request), name="preview", group="preview", exclusive=True)

    async def _show_preview(self, live: Live, request: InjectionRequest) -> None:
        preview = await live.preview(request)
        form = self._get_host().overlay
        if isinstance(form, PreviewForm) and (form.fault.kind, form.target) == (request.kind, request.selector):
            form.show_preview(preview)

    def inject(self, request: InjectionRequest) -> None:
        """Inject a fault and show the result. The session checks, journals, applies and verifies it."""
        if self._app.read_only:
            self._app.show_notice(self._app.disabled_key_message, "warn")
        elif (live := self._find_live()) is not None:
            self._start_worker(self._inject_fault(live, request), "inject")

    async def _inject_fault(self, live: Live, request: InjectionRequest) -> None:
        result = await live.inject(request)
        form = self._get_host().overlay
        from_form = isinstance(form, PreviewForm) and form.injecting
        if from_form and isinstance(result, Refusal) and result.code is not RefusalCode.MAY_BE_ACTIVE:
            assert isinstance(form, PreviewForm)
            form.show_refusal(result.reason)
        elif from_form:
            self._get_host().close_overlay()
        if isinstance(result, Refusal):
            self._app.show_notice(f"{result.label}: {result.reason}", "warn")
        else:
            self._app.show_notice(*_describe_injection(result[0]))

    def arm(self, reason: str) -> None:
        """Re-arm the console so that faults can be injected again."""
        if self._app.read_only:
            self._app.show_notice(self._app.disabled_key_message, "warn")
        elif (live := self._find_live()) is not None:
            self._start_worker(self._arm_console(live, reason), "arm")

    async def _arm_console(self, live: Live, reason: str) -> None:
        refusal = await live.arm(reason)
        if refusal is None:
            self._app.show_notice("armed", "good")
        else:
            self._app.show_notice(f"refused: {refusal.reason}", "warn")

    # Consistency check

    def control_check(self, word: str) -> None:
        """Handle the `:check` command. Without an argument, show the current check or offer to start one."""
        check = self._app.view.cluster.consistency
        is_running = check is not None and check.is_running
        is_replay = self._app.transport is not None
        can_show_check = check is not None or is_replay
        if not word and can_show_check:
            self._show_screen("consistency")
            return

        live = self._find_live()
        if live is None:
            return
        if word in ("stop", "fresh") and not is_running:
            self._app.show_notice("no consistency check is running", "warn")
        elif word == "stop":
            self._start_worker(live.check.stop(), "stop check")
        elif word in ("stale", "fresh") and is_running:
            live.check.set_stale_reads(word == "stale")
        else:
            request = CheckRequest(is_raw=word == "raw", stale_reads=word == "stale")
            self._start_worker(self._preview_check(live, request), "preview check")

    async def _preview_check(self, live: Live, request: CheckRequest) -> None:
        dialog = CheckDialog(request, self.start_check)
        await self._get_host().open_overlay(dialog)
        dialog.show_preview(await live.check.preview(request))

    def start_check(self, request: CheckRequest) -> None:
        """Start the consistency check. The session validates the request again."""
        if (live := self._find_live()) is not None:
            self._start_worker(self._start_check(live, request), "start check")

    async def _start_check(self, live: Live, request: CheckRequest) -> None:
        try:
            await live.check.start(request)
        except RefusedError as refusal:
            self._app.show_notice(f"refused: {refusal}", "warn")

    # Tickets, workload, diagnosis and demo

    def change_ticket(self, request: TicketActRequested) -> None:
        """Update a ticket. This is allowed in read-only mode because it does not affect the cluster."""
        if self.session is None:
            self._app.show_notice(NOT_CONNECTED, "warn")
        else:
            self._start_worker(self._change_ticket(self.session, request), "ticket")

    async def _change_ticket(self, session: SessionApi, request: TicketActRequested) -> None:
        message, tone = await session.lookups.tickets.act(request.ticket, request.act, request.text)
        self._app.show_notice(message, tone)
        self._get_host().post_message(TicketsChanged())

    def toggle_load(self) -> None:
        if (live := self._find_live()) is not None:
            self._start_worker(self._switch_load(live), "load")

    def control_load(self, words: str) -> None:
        """Handle the `:load` command. The arguments must already be validated."""
        if not words:
            self.toggle_load()
        elif (live := self._find_live()) is not None:
            self._start_worker(self._set_load(live, words), "load")

    async def _set_load(self, live: Live, words: str) -> None:
        if words == "stop":
            self._app.show_notice(await live.set_load(on=False), "info")
            return
        self._app.show_notice("starting workload…", "info")
        self._app.show_notice(await live.set_load(on=True, request=parse_load_request(words)), "info")

    async def _switch_load(self, live: Live) -> None:
        self._app.show_notice("stopping workload…" if self._app.view.load_on else "starting workload…", "info")
        self._app.show_notice(await live.toggle_load(), "info")

    def diagnose(self, incident: str = "") -> None:
        """Request a diagnosis now."""
        if (session := self.session) is None:
            self._app.show_notice(NOT_CONNECTED, "info")
        else:
            self.ask_for_consent(lambda: self._app.show_notice(session.diagnose(incident), "info"))

    def ask_for_consent(self, proceed: Callable[[], None]) -> None:
        """Call `proceed`, after asking whether the model may be used if the user has not decided yet."""
        consent = None if self.session is None else self.session.model_consent
        if consent is None or not consent.question:
            proceed()
            return

        self._start_worker(self._get_host().open_overlay(ModelConsentDialog(consent, proceed)), "model consent")

    def run_deciding_test(self) -> None:
        """Run the read-only test that distinguishes two hypotheses, and show its result as a notice."""
        if self.session is None:
            self._app.show_notice(NOT_CONNECTED, "warn")
        else:
            # This is not yet a coroutine, because the next key can cancel it before it starts.
            work: Callable[[], Any] = partial(self._run_deciding_test, self.session)
            self._app.run_worker(work, name="decide", group="decide", exclusive=True)

    async def _run_deciding_test(self, session: SessionApi) -> None:
        self._app.show_notice("running the test…", "info")
        self._app.show_notice(await session.run_deciding_test(), "info")

    def cancel_diagnosis(self) -> bool:
        """Cancel a streaming diagnosis. Return False if there is none."""
        if self.session is None or not self.session.cancel_diagnosis():
            return False
        self._app.show_notice("diagnosis canceled", "info")
        return True

    def abort_demo(self) -> None:
        """Abort the demo, which reverts its own faults."""
        if (demo := self._app.demo) is not None:
            self._start_worker(self._abort_demo(demo), "abort demo")

    async def _abort_demo(self, demo: Demo) -> None:
        has_faults = self.session is not None and self.session.view().active
        self._app.show_notice("demo ended, reverting its faults" if has_faults else "demo ended", "warn")
        await demo.abort()


async def _revert_all(live: Live | None) -> tuple[Revert, ...]:
    """Revert all faults. A session without a live cluster has none."""
    return await live.revert_all("kill switch") if live is not None else ()


def _list_names(injection: Injection) -> tuple[str, ...]:
    """Return all names that can refer to an injection. A two-sided partition can be named in either order."""
    reverse = f"{','.join(injection.far_side)}~{injection.component}"
    targets = (target.service for target in injection.targets)
    return (injection.id, injection.component, injection.place, reverse, *targets, *injection.far_side)


def _describe_injection(injection: Injection) -> tuple[str, str]:
    duration = ""
    if injection.called is not None and injection.returned is not None:
        duration = f", took {format_seconds(injection.returned - injection.called)}"
    return (f"{injection.kind} injected into {injection.place} ({injection.state.label}{duration})", "good")


def _describe_kill_switch(results: tuple[Revert, ...], check: LabCheck) -> tuple[str, str]:
    messages = check.list_messages()
    if not messages or any(result.outcome is not Outcome.COMPLETE for result in results):
        return _describe_reverts(results)
    return (messages[0], "bad" if check.faults else "warn")


def _describe_reverts(results: tuple[Revert, ...]) -> tuple[str, str]:
    """Summarize revert results as a (message, tone) pair."""
    if not results:
        return ("no active faults to revert", "good")
    incomplete = [r for r in results if r.outcome is not Outcome.COMPLETE]
    if incomplete:
        failures = "; ".join(f"{r.kind} on {r.component} {r.outcome.value}: {r.detail}" for r in incomplete)
        return (f"revert incomplete: {failures}", "bad")
    return ("; ".join(f"{r.kind} on {r.component} reverted, verified" for r in results), "good")
