"""Sends reports to alert routes: one that the command line names, or those that the settings name for runs."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.model.text import redact_known_secrets

from .common import Failure, build_not_found_failure, build_options

if TYPE_CHECKING:
    from console.model.experiment import Run
    from console.session.options import Options
    from console.settings import AlertRoute


def find_route(name: str) -> AlertRoute:
    """Return the route of that name. Raises Failure if there is none."""
    routes = {r.name: r for r in build_options().settings.alerts}
    if name not in routes:
        raise build_not_found_failure("route", name, routes)
    return routes[name]


def send_run_report(run: Run, options: Options) -> list[str]:
    """Send the report of a run that passed its mandatory gates to the routes for runs; return a message for each."""
    from console.experiments.runs.handed_on import has_passed_mandatory_gates
    from console.reports.run_report import build_report

    if not (routes := _list_run_routes(options)):
        return []
    if not has_passed_mandatory_gates(run):
        return [f"the report is not sent to {r.name}: a mandatory gate has not passed" for r in routes]
    title, plot = f"{run.status.value}: {run.experiment.title}", options.home / "experiments" / run.id / "plot.svg"
    title += f". {run.outage}" if run.outage else ""
    return send_to_run_routes(options, title, build_report(run), [plot] if plot.exists() else [])


def send_to_run_routes(options: Options, title: str, text: str, files: Sequence[Path] = ()) -> list[str]:
    """Send a report (Markdown) to the routes for runs; return a message for each, also for a failure."""
    messages = []
    for route in _list_run_routes(options):
        error = load_extra("deliver_to_route")(route, redact_known_secrets(title), redact_known_secrets(text), files)
        messages.append(
            f"the report was not sent to {route.name}: {error}" if error else f"the report was sent to {route.name}"
        )
    return messages


def _list_run_routes(options: Options) -> list[AlertRoute]:
    return [route for route in options.settings.alerts if "runs" in route.sources]


def send_report(name: str, title: str, text: str, files: Sequence[Path] = ()) -> None:
    """Send a report (Markdown) to a route now. Raises Failure."""
    if error := load_extra("deliver_to_route")(find_route(name), title, text, files):
        raise Failure(f"{name}: {error}", ExitCode.UNREACHABLE)
    click.echo(f"{name} has accepted it", err=True)
