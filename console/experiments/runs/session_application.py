"""Integrates the user's app with an experiment: readiness check, data verification and rerun options."""

import shlex
from collections.abc import Callable

from console.experiments.run_state import RunState
from console.model.application import NOT_VERIFIED
from console.model.experiment import RunMark
from console.model.fault import Outcome, Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.results.run_values import RunEvent
from console.session.clients.application_controller import NotReadyError
from console.session.live import Session
from console.settings import ApplicationSettings
from console.util.safe_output import clean_structure


async def prepare_application(session: Session) -> Refusal | None:
    """Wait for the app, and refuse the run if its data is already damaged, for example by an earlier run."""
    application = session.application
    try:
        await application.wait_until_ready()
        verifier = application.verifier
        if verifier is None:
            return None
        if verifier.is_due or verifier.is_failing:
            await application.require_valid_data()
    except NotReadyError as error:
        last_lines = [line for line in error.output[-1:] if line not in error.reason]
        return Refusal(RefusalCode.APP_NOT_READY, "; last output: ".join((str(error), *last_lines)))
    return None


async def verify_application(session: Session, state: RunState, report: Callable[[str, str], None]) -> None:
    """Run the app's verify command after the recovery, and add the result to the run."""
    if session.application.settings is None or state.began is None:
        return
    verifier = session.application.verifier
    if verifier is None or state.has_destroyed_lab or state.rollback is not Outcome.COMPLETE:
        state.verification = NOT_VERIFIED
        reason = "no --verify command" if verifier is None else "the revert did not restore the cluster"
        mark = RunMark(session.now(), RunEvent.NOT_CHECKED, f"app data: {reason}")
    else:
        state.verification = await verifier.verify()
        mark = RunMark(session.now(), RunEvent.CHECKED, state.verification.summarize())
    state.marks.append(mark)
    report(mark.what, mark.message)


def list_application_options(application: ApplicationSettings | None) -> list[str]:
    """Return the CLI options for this app, with secrets redacted. They must come last on the command line."""
    if application is None:
        return []
    defaults = ApplicationSettings()
    words = ["--url", application.url] if application.url else ["--check", application.check]
    for option, value in (
        ("--request", application.request),
        *(("--header", header) for header in application.headers),
        ("--data", application.data),
        ("--verify", application.verify),
    ):
        words += [option, value] if value else []
    for option, seconds, default in (
        ("--verify-timeout", application.verify_timeout, defaults.verify_timeout),
        ("--startup-timeout", application.startup_timeout, defaults.startup_timeout),
        ("--within", application.within, None),
    ):
        words += [] if seconds == default else [option, f"{seconds:g}s"]
    if application.command:
        words += ["--", *application.command]
    return [shlex.quote(word) for word in clean_structure(words)]
