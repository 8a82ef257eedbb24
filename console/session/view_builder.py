"""Builds the immutable `View` of a live session, which the UI and commands read."""

from collections.abc import Callable

from console.model.cluster import Cluster
from console.model.fault import Injection
from console.model.health.cluster_level import evaluate_level
from console.model.health.component_health import is_load_running
from console.model.incidents.diagnosis import RULES_AUTHOR, DiagnosisRun
from console.model.injections.user_command import COMMAND
from console.model.labs.lab_check import ForeignFault
from console.model.view import Chapter, RevertProgress, View
from console.util.private_text import hide_private
from console.util.structs import replace

from .fault_records.rendering import apply_records
from .parts import SessionParts

MAX_START_S = 10.0  # after this time without any data, the session reports that there is no cluster


def build_view(
    parts: SessionParts, *, why_simulated: str, chapter: Chapter | None, mask_output: Callable[[str], str] | None
) -> View:
    """Build the current view. With `mask_output`, private details are hidden from the audience."""
    is_presented = mask_output is not None
    resources = parts.resources
    cluster = resources.pipeline.cluster
    actor = resources.actor
    incidents = tuple(each.incident for each in parts.diagnosed)
    read_only_reason = resources.no_actor_reason if actor is None else actor.read_only
    limit = actor.policy.limit if actor else 0
    journal_error = resources.supervisor.journal_error if resources.supervisor else ""
    starting = "" if _has_begun(cluster) else "cluster data"
    record_path = str(resources.recording.path) if resources.recording else ""
    experiment = resources.experiments.run if resources.experiments else None

    view = View(
        seq=parts.changes.version,
        now=parts.now(),
        wall=resources.clock.wall(),
        mode=resources.mode,
        why_simulated=why_simulated,
        project=resources.project,
        cluster=cluster,
        level=evaluate_level(cluster, incidents),
        blind=resources.pipeline.detection.blind,
        read_only=actor is None or bool(actor.read_only),
        read_only_reason=read_only_reason,
        disarmed=_describe_disarming(parts, is_presented=is_presented),
        is_presented=is_presented,
        journal=journal_error,
        unsent_alert=parts.unsent_alerts.message,
        injections=_mask_notes(parts.list_shown_injections(), mask_output or str),
        foreign_faults=_list_foreign_faults(parts, is_presented=is_presented),
        foreign_faults_doubt=parts.foreign_faults.doubt,
        limit=limit,
        faults=parts.operations.faults,
        incidents=incidents,
        verdicts={each.incident.id: each.diagnosis for each in parts.diagnosed},
        looks=parts.deciding_tests.results,
        diagnosis=_mask_answer(parts.diagnoser.run, mask_output),
        earlier=parts.diagnoser.earlier,
        has_model=parts.policy.has_model,
        impact=resources.pipeline.measure_impact(),
        timeline=parts.timeline.events,
        revert=_mask_results(parts.operations.progress, mask_output or str),
        chapter=chapter,
        load_on=is_load_running(cluster),
        starting=starting,
        record_path=record_path,
        experiment=experiment,
    )
    return apply_records(parts.operations.launcher.add_to_view(view), parts.tracker.records)


def _mask_answer(run: DiagnosisRun | None, mask: Callable[[str], str] | None) -> DiagnosisRun | None:
    """A model can quote the addresses and paths in its evidence."""
    if run is None or mask is None or run.author == RULES_AUTHOR:
        return run
    if (found := run.diagnosis) is not None:
        hypotheses = tuple(
            replace(each, supporting=tuple(map(mask, each.supporting)), against=tuple(map(mask, each.against)))
            for each in found.hypotheses
        )
        found = replace(found, narrative=mask(found.narrative), action=mask(found.action), hypotheses=hypotheses)
    return replace(run, text=mask(run.text), steps=tuple(map(mask, run.steps)), error=mask(run.error), diagnosis=found)


def _mask_notes(injections: tuple[Injection, ...], mask: Callable[[str], str]) -> tuple[Injection, ...]:
    return tuple(replace(each, note=mask(each.note)) if each.kind == COMMAND else each for each in injections)


def _mask_results(progress: RevertProgress | None, mask: Callable[[str], str]) -> RevertProgress | None:
    if progress is None:
        return None
    results = (replace(each, detail=mask(each.detail)) if each.kind == COMMAND else each for each in progress.results)
    return replace(progress, results=tuple(results))


def _list_foreign_faults(parts: SessionParts, *, is_presented: bool) -> tuple[ForeignFault, ...]:
    faults = parts.foreign_faults.faults
    if not is_presented:
        return faults
    return tuple(replace(fault, owner="another user", command="", detail="", origin="") for fault in faults)


def _describe_disarming(parts: SessionParts, *, is_presented: bool) -> str:
    """Return why the console is disarmed, and who did it unless that was this console."""
    actor = parts.resources.actor
    reason = "" if actor is None else actor.describe_disarming()
    return hide_private(reason) if is_presented else reason


def _has_begun(cluster: Cluster) -> bool:
    """Return whether any cluster data has arrived, or the startup timeout has passed."""
    has_components = bool(cluster.stores or cluster.members or cluster.instances)
    return has_components or cluster.t > MAX_START_S
