"""The `diagnose` and `incidents` commands, which list and diagnose incidents without the UI."""

import asyncio
from collections.abc import Mapping
from typing import Any

import click

from console.cli.common import CommandError
from console.cli.model_consent import ask_for_consent
from console.cli.observation import check_answered, wait_for_sql_verdict, wait_until_evaluated, wait_until_observed
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.quantities import Seconds
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import run_async, run_session
from console.model.clients.impact_summary import ImpactSummary
from console.model.exit_codes import ExitCode
from console.model.health.cluster_level import Level, list_open, list_reasons
from console.model.health.health_problems import list_notes
from console.model.incidents.diagnosis import RULES_AUTHOR, Diagnosis, DiagnosisRun
from console.model.view import View
from console.settings import get_state_dir
from console.storage import StorageError
from console.storage.fault_times import FaultIndex, list_fault_times
from console.util.structs import replace
lazy from console.monitor.diagnose.pipeline import DiagnosedIncident
lazy from console.session.diagnosis.diagnoser import read_last_prompt
lazy from console.session.live import Session
lazy from console.session.options import Options

EVIDENCE_TIMEOUT_S = 30.0  # Time to read logs and tickets before the model's deadline starts.
_EVIDENCE_WAIT_S = 3.0  # Time to collect more evidence than the first symptom.
_INJECTED_MARKS = {True: "yes", False: "-", None: "?"}


@click.command()
@click.argument("incident", required=False, default="")
@cluster_options
@click.option("--wait", "seconds", type=Seconds(1, 600), default=20.0, help="Maximum time to wait for an incident.")
@click.option("--last-request", is_flag=True, help="Only print the last model request, as JSON.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def diagnose(incident: str, seconds: float, last_request: bool, as_json: bool, cluster_args: ClusterArgs) -> int:
    """Watch for an incident and diagnose it. Exit 0: no incident, 1: incident found.

    INCIDENT is an ID from `incidents` or a component name (default: the newest open incident).
    The rule-based diagnosis comes first, then the model's if it is enabled. If the model fails, the first applies.
    """
    if last_request:
        return _print_last_request()
    options = build_options(cluster_args, read_only=True, brief=True)
    ask_for_consent(options.settings)
    result = run_async(_diagnose_incident(options, incident, seconds, as_json=as_json))
    if result is None:
        if as_json:
            emit_json({"incident": None})
        else:
            click.echo(f"no incident in {seconds:g}s")
        return ExitCode.OK
    rules, run, impact = result
    failure = ""
    if not run.diagnosis:
        failure = f"{run.author} failed: {run.error or 'no response'}; using the rule-based diagnosis"
        click.echo(failure, err=True)
    if as_json:
        emit_json(
            {
                "incident": run.incident,
                "author": RULES_AUTHOR if failure else run.author,
                "note": failure or run.note or None,
                **_to_data(run.diagnosis or rules),
                "rules": _to_data(rules),
                "model_error": run.error or None,
                "apps": {name: app.to_data() for name, app in impact.apps.items()},
            }
        )
    elif run.diagnosis is not None:
        _print_diagnosis(run.author, run.diagnosis, run.note)
    return ExitCode.CHECK_FAILED


def _print_last_request() -> int:
    try:
        emit_json(read_last_prompt(get_state_dir()))
    except ValueError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error
    return ExitCode.OK


async def _diagnose_incident(
    options: Options, name: str, seconds: float, *, as_json: bool
) -> tuple[Diagnosis, DiagnosisRun, ImpactSummary] | None:
    """Wait for an incident, and return its rule-based diagnosis, the finished `DiagnosisRun` and its impact, or None.

    If a model is used, the rule-based diagnosis is printed while waiting for it.
    """
    options = replace(options, follows_incidents=False)  # Keep other incidents from interrupting this diagnosis.
    async with run_session(options, "diagnosis finished") as session:
        await wait_until_observed(session)
        await wait_for_sql_verdict(session)
        if not await session.wait_until(lambda: bool(session.diagnosed), seconds):
            return None
        await asyncio.sleep(min(_EVIDENCE_WAIT_S, seconds))
        session.diagnose(_find_incident_id(session, name))
        if (run := session.diagnoser.run) is None:
            return None
        rules = session.view().verdicts[run.incident]
        impact = next(each.impact for each in session.diagnosed if each.incident.id == run.incident)
        if run.author != RULES_AUTHOR and not as_json:
            _print_diagnosis(RULES_AUTHOR, rules)
            click.echo(f"\n{run.author} is analyzing the evidence (ctrl+c cancels)", err=True)
        await session.wait_until(
            lambda: not session.diagnoser.streaming, session.policy.max_answer_s + EVIDENCE_TIMEOUT_S
        )
        return rules, session.diagnoser.run or run, impact


def _find_incident_id(session: Session, name: str) -> str:
    """Return the ID of the newest incident whose ID or component is `name`.

    Returns an empty string if `name` is empty. Raises CommandError if a name is given and no incident matches.
    """
    incidents = [diagnosed.incident for diagnosed in session.diagnosed]
    for incident in reversed(incidents):
        if name in (incident.id, incident.component):
            return incident.id
    if not name:
        return ""
    available = ", ".join(f"{incident.id} ({incident.component})" for incident in incidents)
    raise CommandError(f"incident {name!r} not found (available: {available})", ExitCode.USAGE)


def _to_data(diagnosis: Diagnosis) -> dict[str, Any]:
    return {
        "fault": diagnosis.fault,
        "component": diagnosis.component,
        **diagnosis.describe_layer(),
        "confidence": diagnosis.confidence,
        "narrative": diagnosis.narrative,
        "severity": diagnosis.severity,
        "cause_over": diagnosis.is_over,
        "action": diagnosis.action,
        "commands": list(diagnosis.commands),
        "suggested": list(diagnosis.suggested),
        "hypotheses": [each.to_data() | {"test": each.test} for each in diagnosis.hypotheses],
    }


def _print_diagnosis(author: str, diagnosis: Diagnosis, note: str = "") -> None:
    heading = f"{author} ({note})" if note else author
    click.echo(f"{heading}: {diagnosis.fault} on {diagnosis.component}, {diagnosis.confidence:.0%}")
    click.echo(diagnosis.narrative)
    for hypothesis in diagnosis.hypotheses:
        click.echo(f"  {hypothesis.confidence:4.0%} {hypothesis.fault} on {hypothesis.component}")
        for line in hypothesis.supporting[:3]:
            click.echo(f"       + {line}")
        for line in hypothesis.against[:3]:
            click.echo(f"       - {line}")
    if diagnosis.is_over:
        return
    click.echo(f"action: {diagnosis.action}")
    for command in diagnosis.commands:
        click.echo(f"    {command}")
    for command in diagnosis.suggested:
        click.echo(f"    {author} suggests (unverified): {command}")


@click.command()
@cluster_options
@click.option("--wait", "seconds", type=Seconds(1, 600), default=5.0, help="How long to observe before listing.")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def incidents(seconds: float, as_json: bool, cluster_args: ClusterArgs) -> int:
    """List the open incidents. Exit 0: healthy, 1: unhealthy, 5: unreachable.

    An incident that predates this command is marked `found`. Its age comes from the journal or a running console's
    ticket; without either it is not `dated`. `injected` shows whether a fault in the local journal explains it.
    """
    open_incidents, view = run_async(_list_incidents(build_options(cluster_args, read_only=True, brief=True), seconds))
    check_answered(view)
    if as_json:
        emit_json(open_incidents)
    elif open_incidents:
        print_table(map(_build_row, open_incidents), ("fault", "component", "began", "confidence", "injected"))
    else:
        click.echo("no incident")
    if not as_json:
        for problem in list_reasons(view.cluster, view.incidents):
            click.echo(f"problem: {problem}")
        for note in list_notes(view.cluster):
            click.echo(note)
    return ExitCode.OK if view.level is Level.GREEN else ExitCode.CHECK_FAILED


def _build_row(incident: Mapping[str, Any]) -> tuple[object, ...]:
    place = f"{incident['component']} on {incident['host']}" if incident["host"] else incident["component"]
    onset = f"{incident['ago_s']:.0f}s ago" if incident["dated"] else "before"
    return incident["fault"], place, onset, incident["confidence"], _INJECTED_MARKS[incident["injected"]]


def _find_host(session: Session, component: str) -> str | None:
    """Return a component's host, or None if the cluster does not span multiple hosts."""
    instance = session.view().cluster.instances.get(component)
    if instance is None:
        return None
    return instance.host or None


async def _is_injected(session: Session, diagnosed: DiagnosedIncident) -> bool | None:
    """Return whether an injection by any process explains an incident.

    Returns None if the journal is unavailable, for example for a cluster that is observed only through PD.
    """
    actor = session.actor
    clock = session.clock
    incident = diagnosed.incident
    if actor is None:
        return None
    began_wall = clock.wall() - (session.now() - incident.began) / clock.speed
    try:
        faults = await list_fault_times(actor.db, began_wall)
    except StorageError:
        return None
    components = f"{incident.component},{diagnosed.diagnosis.component}"
    return FaultIndex(faults).find(actor.lab.id, components, began_wall) is not None


async def _list_incidents(options: Options, seconds: float) -> tuple[list[dict[str, Any]], View]:
    async with run_session(options, "incidents listed") as session:
        complete = await wait_until_observed(session)
        await asyncio.sleep(seconds)
        if complete:
            await wait_until_evaluated(session)
        open_ids = {incident.id for incident in list_open(session.view().incidents)}
        rows = []
        for diagnosed in tuple(session.diagnosed):  # A copy, because the session keeps running during the loop.
            if diagnosed.incident.id in open_ids:
                rows.append(await _incident_to_data(session, diagnosed))
        return rows, session.view()


async def _incident_to_data(session: Session, diagnosed: DiagnosedIncident) -> dict[str, Any]:
    incident = diagnosed.incident
    diagnosis = diagnosed.diagnosis
    return {
        "fault": diagnosis.fault,
        "component": diagnosis.component,
        "host": _find_host(session, diagnosis.component),
        # `found`: the incident predates this command. `dated`: its start time is known. For a found incident, that
        # requires a diagnosis whose onset came from the journal or a ticket instead of from `began`.
        "found": incident.began_before_session,
        "began_s": round(incident.began, 1),
        "ago_s": round(session.now() - (diagnosis.onset or incident.began), 1),
        "dated": not incident.began_before_session or diagnosis.onset != incident.began,
        "detected_s": {} if incident.began_before_session else incident.find_detection_times(),
        "confidence": diagnosis.confidence,
        "injected": await _is_injected(session, diagnosed),
    }
