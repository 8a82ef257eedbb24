"""The `diagnose` and `incidents` commands, which list and diagnose incidents without the UI."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import click

from console.model.diagnosis import RULES_AUTHOR, Diagnosis, DiagnosisRun
from console.model.exit_codes import ExitCode
from console.model.health.cluster_level import Level, list_open, list_reasons
from console.model.health.health_problems import list_notes
from console.model.view import View
from console.settings import get_state_dir
from console.storage import StorageError
from console.storage.fault_times import find_fault, list_fault_times

from .common import (
    CommandError,
    Seconds,
    build_options,
    check_answered,
    cluster_options,
    emit_json,
    print_table,
    run_async,
    run_session,
    wait_until_evaluated,
    wait_until_observed,
)
from .option_groups import ClusterArgs

if TYPE_CHECKING:
    from console.diagnose.pipeline import DiagnosedIncident
    from console.session.live import Session

EVIDENCE_TIMEOUT_S = 30.0  # Time to read logs and tickets before the model's deadline starts.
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
    The rule-based diagnosis comes first, then the model's if one is configured. If the model fails, the first applies.
    """
    if last_request:
        return _print_last_request()
    options = build_options(cluster_args, read_only=True, brief=True)
    result = run_async(_diagnose_incident(options, incident, seconds, as_json=as_json))
    if result is None:
        if as_json:
            emit_json({"incident": None})
        else:
            click.echo(f"no incident in {seconds:g}s")
        return ExitCode.OK
    rules, run = result
    failure = (
        "" if run.diagnosis else (f"{run.author} failed: {run.error or 'no response'}; using the rule-based diagnosis")
    )
    if failure:
        click.echo(failure, err=True)
    if as_json:
        head = {
            "incident": run.incident,
            "author": RULES_AUTHOR if failure else run.author,
            "note": failure or run.note or None,
        }
        emit_json(
            {**head, **_to_data(run.diagnosis or rules), "rules": _to_data(rules), "model_error": run.error or None}
        )
    elif run.diagnosis is not None:
        _print_diagnosis(run.author, run.diagnosis, run.note)
    return ExitCode.CHECK_FAILED


def _print_last_request() -> int:
    from console.session.diagnoser import read_last_prompt

    try:
        emit_json(read_last_prompt(get_state_dir()))
    except ValueError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error
    return ExitCode.OK


async def _diagnose_incident(
    options: Any, name: str, seconds: float, *, as_json: bool
) -> tuple[Diagnosis, DiagnosisRun] | None:
    """Wait for an incident, and return its rule-based diagnosis and the finished `DiagnosisRun`, or None.

    If a model is used, the rule-based diagnosis is printed while waiting for it.
    """
    options.settings.diagnose.auto = "off"  # Keep other incidents from interrupting this diagnosis.
    async with run_session(options, "diagnosis finished") as session:
        await wait_until_observed(session)
        if not await session.wait_until(lambda: bool(session.diagnosed), seconds):
            return None
        await asyncio.sleep(min(3.0, seconds))  # Collect more evidence than the first symptom.
        incidents = [j.incident for j in session.diagnosed]
        incident_id = next((i.id for i in reversed(incidents) if name in (i.id, i.component)), "")
        if name and not incident_id:
            known_incidents = ", ".join(f"{i.id} ({i.component})" for i in incidents)
            raise CommandError(f"incident {name!r} not found (available: {known_incidents})", ExitCode.USAGE)
        session.diagnose(incident_id)
        if (run := session.diagnoser.run) is None:
            return None
        rules = session.view().verdicts[run.incident]
        if run.author != RULES_AUTHOR and not as_json:
            _print_diagnosis(RULES_AUTHOR, rules)
            click.echo(f"\n{run.author} is analyzing the evidence (ctrl+c cancels)", err=True)
        await session.wait_until(
            lambda: not session.diagnoser.streaming, session.policy.max_answer_s + EVIDENCE_TIMEOUT_S
        )
        return rules, session.diagnoser.run or run


def _to_data(d: Diagnosis) -> dict[str, Any]:
    return {
        "fault": d.fault,
        "component": d.component,
        "confidence": d.confidence,
        "narrative": d.narrative,
        "severity": d.severity,
        "cause_over": d.is_over,
        "action": d.action,
        "commands": list(d.commands),
        "suggested": list(d.suggested),
        "hypotheses": [
            {
                "fault": h.fault,
                "component": h.component,
                "confidence": h.confidence,
                "for": list(h.supporting),
                "against": list(h.against),
                "test": h.test,
            }
            for h in d.hypotheses
        ],
    }


def _print_diagnosis(author: str, d: Diagnosis, note: str = "") -> None:
    click.echo(f"{author}{f' ({note})' if note else ''}: {d.fault} on {d.component}, {d.confidence:.0%}")
    click.echo(d.narrative)
    for h in d.hypotheses:
        click.echo(f"  {h.confidence:4.0%} {h.fault} on {h.component}")
        for line in h.supporting[:3]:
            click.echo(f"       + {line}")
        for line in h.against[:3]:
            click.echo(f"       - {line}")
    if d.is_over:
        return
    click.echo(f"action: {d.action}")
    for command in d.commands:
        click.echo(f"    {command}")
    for command in d.suggested:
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
        print_table(
            [
                (f["fault"], _format_place(f), _format_onset(f), f["confidence"], _INJECTED_MARKS[f["injected"]])
                for f in open_incidents
            ],
            ("fault", "component", "began", "confidence", "injected"),
        )
    else:
        click.echo("no incident")
    if not as_json:
        problems = list_reasons(view.cluster, view.incidents)
        for text in (*(f"problem: {t}" for t in problems), *list_notes(view.cluster)):
            click.echo(text)
    return ExitCode.OK if view.level is Level.GREEN else ExitCode.CHECK_FAILED


def _format_place(incident: Mapping[str, Any]) -> str:
    return f"{incident['component']} on {incident['host']}" if incident["host"] else str(incident["component"])


def _format_onset(incident: Mapping[str, Any]) -> str:
    return f"{incident['ago_s']:.0f}s ago" if incident["dated"] else "before"


def _find_host(session: Session, component: str) -> str | None:
    """Return a component's host, or None if the cluster does not span multiple hosts."""
    instance = session.view().cluster.instances.get(component)
    return instance.host or None if instance is not None else None


async def _is_injected(session: Session, diagnosed: DiagnosedIncident) -> bool | None:
    """Return whether an injection by any process explains an incident.

    Returns None if the journal is unavailable, for example for a cluster that is observed only through PD.
    """
    actor = session.actor
    clock = session.clock
    incident = diagnosed.incident
    if actor is None:
        return None
    try:
        faults = await list_fault_times(actor.db, math.inf)
    except StorageError:
        return None
    began_wall = clock.wall() - (session.now() - incident.began) / clock.speed
    return (
        find_fault(faults, actor.lab.id, f"{incident.component},{diagnosed.diagnosis.component}", began_wall)
        is not None
    )


async def _list_incidents(options: Any, seconds: float) -> tuple[list[dict[str, Any]], View]:
    async with run_session(options, "incidents listed") as session:
        complete = await wait_until_observed(session)
        await asyncio.sleep(seconds)
        if complete:
            await wait_until_evaluated(session)
        listed_ids = {i.id for i in list_open(session.view().incidents)}
        rows = [
            {
                "fault": j.diagnosis.fault,
                "component": j.diagnosis.component,
                "host": _find_host(session, j.diagnosis.component),
                "found": j.incident.began_before_session,
                "began_s": round(j.incident.began, 1),
                "ago_s": round(session.now() - (j.diagnosis.onset or j.incident.began), 1),
                "dated": not j.incident.began_before_session or j.diagnosis.onset != j.incident.began,
                "detected_s": {} if j.incident.began_before_session else j.incident.find_detection_times(),
                "confidence": j.diagnosis.confidence,
                "injected": await _is_injected(session, j),
            }
            for j in tuple(session.diagnosed)
            if j.incident.id in listed_ids
        ]
        return rows, session.view()
