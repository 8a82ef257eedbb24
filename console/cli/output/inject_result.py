"""Prints the preview and the result of `inject` as text or JSON."""

from collections.abc import Sequence
from typing import Any

import click

from console.cli.commands.injections import format_outcome, to_data
from console.cli.output.plain_output import emit_json
from console.model.component import format_names
from console.model.exit_codes import ExitCode
from console.model.fault import Injection, Outcome, Preview, Revert
from console.util.safe_output import clean_line
lazy from console.model.injections.fault_record import FaultRecord
lazy from console.model.view import View
lazy from console.session.live import Session

from .standard_streams import set_exit_code
lazy from .watched_impact import impact_to_data, list_impact_lines

_LABEL_WIDTH = 14


def print_preview(preview: Preview, as_json: bool) -> None:
    """Print the result of `--dry-run`. The text form uses the UI's labels and omits empty rows."""
    if as_json:
        emit_json(_preview_to_data(preview))
        return
    offer = preview.effect.offer_text
    rows = (
        ("kind", preview.kind),
        ("targets", ", ".join(target.container_name for target in preview.targets)),
        ("domain", preview.domain),
        ("not included", preview.describe_omissions()),
        ("mechanism", preview.mechanism),
        ("symptoms", preview.signature),
        ("clients", preview.client_impact),
        ("current load", preview.current_load),
        ("effect", preview.effect.text),
        ("", f"try --param {offer}" if offer else ""),
        ("quorum", preview.quorum),
        ("expires", f"automatically after {preview.expires_s:g}s" if preview.expires_s else ""),
        ("reverted by", preview.undo),
        ("refused", preview.refusal.reason if preview.refusal else ""),
    )
    for label, text in rows:
        if text:
            click.echo(f"{label:<{_LABEL_WIDTH}}  {text}")


def _preview_to_data(preview: Preview) -> dict[str, Any]:
    refusal = None
    if preview.refusal:
        refusal = {"code": preview.refusal.code, "sentence": preview.refusal.reason}
    return {
        "kind": preview.kind,
        "targets": [target.container_name for target in preview.targets],
        "domain": preview.domain or None,
        "unlocated": [*preview.unlocated, *preview.left_out],
        "mechanism": preview.mechanism,
        "signature": preview.signature,
        "clients": preview.client_impact,
        "carries": preview.current_load,
        "effect": preview.effect.text,
        "felt": preview.effect.has_impact if preview.effect.text else None,
        "offer": dict(preview.effect.offer),
        "quorum": preview.quorum,
        "expires_s": preview.expires_s,
        "undo": preview.undo,
        "refused": refusal,
    }


def print_injections(injections: Sequence[Injection], as_json: bool) -> None:
    """Print injections that were just made. The JSON is a list only if there are several."""
    if injections and injections[0].left_out:
        click.echo(clean_line(f"not included: {format_names(injections[0].left_out)}: out of reach", 600), err=True)
    if not as_json:
        for injection in injections:
            click.echo(f"{injection.id}: {injection.kind} on {injection.component}, {_describe_end(injection)}")
    elif len(injections) > 1:
        emit_json([to_data(injection) for injection in injections])
    else:
        emit_json(to_data(injections[0]))


def _describe_end(injection: Injection) -> str:
    """Describe when a fault will end, or its result if it completed immediately, as a restart does."""
    if not injection.state.live:
        return f"done: {clean_line(injection.note, 300)}"
    return f"auto-reverts after {injection.expires_wall - injection.began_wall:.0f}s"


def print_reverts(reverts: Sequence[Revert]) -> None:
    """Print the revert results after ctrl+c, and set the exit code if one is incomplete."""
    for revert in reverts:
        click.echo(format_outcome(revert), err=True)
    if any(revert.outcome is not Outcome.COMPLETE for revert in reverts):
        set_exit_code(ExitCode.ROLLBACK)


def find_record(view: View, injection_id: str) -> FaultRecord | None:
    """Return the record of the request that an injection belongs to."""
    for record in view.fault_records:
        if any(injection.id == injection_id for injection in record.injections):
            return record
    return None


def print_outcome(session: Session, ids: Sequence[str], as_json: bool) -> int:
    """Print the client impact of the watched injections and how they ended, and return the exit code."""
    view = session.view()
    record = find_record(view, ids[0])
    injections = [injection for injection in view.injections if injection.id in ids]
    abort_reasons = {
        injection_id: str(condition)
        for injection_id, condition in session.operations.tripped.items()
        if injection_id in ids
    }
    if any(injection.state.live for injection in injections):
        code = ExitCode.ROLLBACK
    elif abort_reasons:
        code = ExitCode.CHECK_FAILED
    else:
        code = ExitCode.OK
    set_exit_code(code)

    if as_json:
        impact = None if record is None else impact_to_data(record, view.cluster)
        emit_json([{**to_data(each), "aborted": abort_reasons.get(each.id), "impact": impact} for each in injections])
    else:
        if record is not None:
            click.echo("\n".join(list_impact_lines(record, view.cluster)))
        for injection in injections:
            click.echo(f"{injection.id}: {injection.kind} on {injection.component}: {_describe_state(injection)}")
        for reason in abort_reasons.values():
            click.echo(f"aborted: {reason}", err=True)
    return code


def _describe_state(injection: Injection) -> str:
    note = clean_line(injection.note)
    state = injection.state.label
    return note if note.startswith(state) else f"{state}, {note}"
