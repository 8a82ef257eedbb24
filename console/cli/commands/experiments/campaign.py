"""The `experiment campaign` commands, which validate, run, list, show, resume and report on campaigns."""

import asyncio
import sys
from collections.abc import Sequence
from typing import Any

import click

from console.cli.common import CommandError
from console.cli.observation import wait_until_observed
from console.cli.options.application_options import (
    ApplicationArgs,
    ApplicationCommand,
    add_application,
    application_options,
    require_ready,
)
from console.cli.options.cluster_options import build_options, cluster_options, require_platform
from console.cli.options.load_option import add_load_command, load_option
from console.cli.options.option_groups import ClusterArgs
from console.cli.output.help_text import CommandGroup, WholeNumber
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.result_output import pass_results, send_to_run_routes
from console.cli.run_harness import require_harness
from console.cli.running import close_session, query_database, run_async, start_session
from console.experiments import library
from console.experiments.budget import calculate_max_seconds, calculate_max_target_seconds, calculate_min_seconds
from console.experiments.campaign_file import load_campaign
from console.model.exit_codes import ExitCode
from console.model.experiment import Run, Status, label_status
from console.model.results.campaign import Campaign, CampaignState, ItemState, format_item_name
from console.model.results.run_values import RunEvent
from console.reports.campaign_report import (
    CampaignRecord,
    build_report,
    choose_exit_code,
    list_spending,
    load_campaign_record,
    to_data,
)
from console.reports.results import Results
from console.session.options import Options
from console.storage import Database, StorageError, campaigns
from console.storage.campaigns import StoredItem
from console.util.formatting import format_quantity, format_utc
from console.util.pending_input import discard_pending_input
from console.util.safe_output import clean_line
lazy from console.experiments.runs.campaign import (
    CampaignError,
    CampaignListener,
    CampaignRunner,
    restore_experiment,
    store_campaign,
)
lazy from console.session.live import Session

from .experiment_files import ask_for_approval, find_file, raise_problems, read_or_fail


def carry_out_campaign(
    options: Options, planned: Campaign | None, campaign_id: str, quiet: bool, approver: str, results: Results
) -> int:
    """Run a new campaign (`planned`) or resume an existing one (`campaign_id`), and return the exit code."""
    record = run_async(_run_campaign(options, planned, campaign_id, quiet, approver=approver, results=results))
    results.add_campaign(record)
    if quiet:
        emit_json(to_data(record))
    else:
        print_summary(record)
    title = f"campaign {record.campaign.state.label}: {record.campaign.title}"
    for message in send_to_run_routes(options, title, build_report(record)):
        click.echo(message, err=True)
    return choose_exit_code(record)


async def _run_campaign(
    options: Options, planned: Campaign | None, campaign_id: str, quiet: bool, approver: str, results: Results
) -> CampaignRecord:
    session = await start_session(options)
    try:
        harness = require_harness(session, options.home)
        db = harness.db
        await require_ready(session, options.home)
        if planned is not None:
            campaign_id = await store_campaign(harness, planned, options)
        stored = await campaigns.find_campaign(db, campaign_id)
        if stored is not None and stored.mode == "LIVE" and stored.lab != harness.actor.lab.id:
            raise CommandError(
                f"campaign {stored.id} belongs to a different cluster ({stored.lab})",
                ExitCode.REFUSED,
            )
        if not quiet:
            click.echo(f"campaign {campaign_id}")
        # Otherwise the first run would be refused because the cluster has not been observed yet.
        await wait_until_observed(session)
        await CampaignRunner(
            harness,
            id=campaign_id,
            listener=_build_listener(session, quiet),
            approver=approver,
        ).run()
        record = await load_campaign_record(db, campaign_id)
        assert record is not None, "its row was written before it ran"
        return record
    except asyncio.CancelledError:
        click.echo(f"interrupted: continue with `chaos-console experiment campaign resume {campaign_id}`", err=True)
        if campaign_id and session.db and (record := await load_campaign_record(session.db, campaign_id)):
            results.add_campaign(record)
        raise
    except CampaignError as error:
        raise CommandError(str(error), ExitCode.REFUSED) from error
    except StorageError as error:
        raise CommandError(f"failed to save the campaign: {error}", ExitCode.NOT_RUN) from error
    finally:
        await close_session(session, "campaign finished")


def _build_listener(session: Session, quiet: bool) -> CampaignListener:
    if quiet:
        return CampaignListener()

    def print_item(item: StoredItem, total: int) -> None:
        attempt = f", attempt {item.attempt + 1}" if item.attempt else ""
        click.echo(f"== {item.seq + 1} of {total}: {clean_line(item.label, 200)}{attempt}")

    def print_step(what: str, detail: str) -> None:
        label = RunEvent.find_label(what)
        click.echo(f"{session.now():8.1f}  {label:<14} {clean_line(detail, 500)}")

    def print_result(run: Run) -> None:
        click.echo(f"          {run.status.value}, rollback {run.rollback.value}: {clean_line(run.why, 400)}")
        if run.outage:
            click.echo(f"          {run.outage}.")

    return CampaignListener(print_item, print_step, print_result, lambda text: click.echo(clean_line(text, 500)))


def print_summary(record: CampaignRecord) -> None:
    """Print the campaign's state, its budget usage and the command that shows its report."""
    state = record.campaign.state.label
    click.echo(f"{state}: {clean_line(record.campaign.reason, 400)}" if record.campaign.reason else state)
    if record.outage:
        click.echo(f"{clean_line(record.outage, 400)}.")
    for spending in list_spending(record):
        if spending.allowed is None:
            limit = "no limit"
        else:
            limit = f"{format_quantity(spending.allowed, spending.unit)} allowed, {spending.share}"
        click.echo(f"  {spending.what.label:<13} {format_quantity(spending.spent, spending.unit)}, {limit}")
    click.echo(f"report: chaos-console experiment campaign report {record.campaign.id}")


@click.group(cls=CommandGroup)
def campaign() -> None:
    """Run campaigns: resumable sets of experiments that stop when their shared budget is spent."""


def load_named_campaign(name: str) -> Campaign:
    """Load a campaign by path or library name. Raises CommandError listing all problems in the file."""
    path = find_file(name, library.find_campaign, "campaign", "experiment campaign list")
    result = read_or_fail(load_campaign, path)
    if not isinstance(result, Campaign):
        raise_problems(result)
    return result


@campaign.command("validate")
@click.argument("file")
@click.option("--json", "as_json", is_flag=True, help="Print the plan as one JSON object.")
def validate_campaign(file: str, as_json: bool) -> int:
    """Validate FILE and print its runs in order. Exit 0 valid, 2 invalid, 3 refused by a safety rule."""
    campaign_plan = load_named_campaign(file)
    items: list[dict[str, Any]] = [
        {
            "n": number,
            "name": item.name,
            "axes": format_item_name("", item.axes).strip(),
            "targets": item.experiment.max_targets,
            "least_s": calculate_min_seconds(item.experiment),
            "most_s": calculate_max_seconds(item.experiment),
        }
        for number, item in enumerate(campaign_plan.items, 1)
    ]
    if as_json:
        emit_json({"title": campaign_plan.title, "items": items})
        return ExitCode.OK
    rows = []
    for item in items:
        times = (f"{item['least_s']:.0f}s", f"{item['most_s']:.0f}s")
        rows.append((item["n"], item["name"], item["axes"] or "-", item["targets"], *times))
    print_table(rows, ("n", "experiment", "axes", "targets", "min time", "max time"))
    _print_plan(campaign_plan)
    return ExitCode.OK


def _print_plan(planned: Campaign) -> None:
    budget = planned.budget
    experiments = [item.experiment for item in planned.items]
    min_s = sum(map(calculate_min_seconds, experiments))
    max_s = sum(map(calculate_max_seconds, experiments))
    limit_text = "no limit" if budget.time_s is None else f"budget {budget.time_s:g}s"
    click.echo(f"{planned.title}: {len(planned.items)} run(s), {min_s:.0f} to {max_s:.0f}s ({limit_text})")

    if budget.time_s is not None and min_s > budget.time_s:
        click.echo("  runs that exceed the time budget will be skipped")
    target_s = sum(map(calculate_max_target_seconds, experiments))
    if budget.target_s is not None and target_s > budget.target_s:
        click.echo(f"  up to {target_s:g} target-seconds, budget {budget.target_s:g}; the rest will be skipped")
    if budget.slo is not None and budget.bad_s is not None:
        click.echo(f"  error budget: {budget.bad_s:g}s outside {budget.slo.availability_percent:g}%")

    titles = [experiment.title for experiment in experiments]
    multi_target_experiments = {item.name: item.experiment for item in planned.items if item.experiment.max_targets > 1}
    for name, experiment in multi_target_experiments.items():
        required_title = experiment.widens or experiment.title
        earlier_titles = titles[: titles.index(experiment.title)]
        if required_title not in earlier_titles:
            click.echo(f"  {name} requires a confirmed run of {required_title!r}")


@campaign.command("run", cls=ApplicationCommand)
@click.argument("file")
@cluster_options
@load_option
@application_options
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@click.option("--limit", type=WholeNumber(1, 50), help="Maximum number of concurrent fault targets.")
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@pass_results("file")
def run_campaign(
    file: str,
    results: Results,
    yes: bool,
    limit: int | None,
    as_json: bool,
    load_command: str | None,
    cluster_args: ClusterArgs,
    application_args: ApplicationArgs,
) -> int:
    """Run a campaign from a FILE or the library.

    Exit 0 all confirmed, 1 some rejected or over budget, 3 refused, 4 rollback not COMPLETE, 6 some failed,
    130 interrupted (continue with `resume`).
    """
    campaign_plan = load_named_campaign(file)
    options = add_application(build_options(cluster_args, reverts_own_only=True), application_args)
    options = add_load_command(options, load_command)
    require_platform(options, "a campaign")
    if limit is not None:
        options.settings.safety.limit = limit
    _check_blast_radius(campaign_plan, options.settings.safety.limit)
    _confirm_run(campaign_plan, yes)
    experiments = [item.experiment for item in campaign_plan.items]
    approver = ask_for_approval(experiments, required=True) if options.settings.safety.ask_person else ""
    return carry_out_campaign(options, campaign_plan, campaign_id="", quiet=as_json, approver=approver, results=results)


def _check_blast_radius(planned: Campaign, limit: int) -> None:
    for item in planned.items:
        if item.experiment.max_targets > limit:
            excess = f"{item.name} requires {item.experiment.max_targets} targets; the limit is {limit} (--limit)"
            raise CommandError(f"BLAST_RADIUS: {excess}", ExitCode.REFUSED)


def _confirm_run(planned: Campaign, yes: bool) -> None:
    if yes:
        return
    if not sys.stdin.isatty():
        raise CommandError("confirmation requires a terminal; pass --yes to skip it", ExitCode.USAGE)
    _print_plan(planned)
    discard_pending_input()
    if not click.confirm("Run it?"):
        raise CommandError("nothing was run", ExitCode.USAGE)


@campaign.command("resume", cls=ApplicationCommand)
@click.argument("campaign_id", metavar="ID")
@load_option
@application_options
@click.option("--docker-host", metavar="URL", help="Docker engine address, if it changed since the run.")
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@pass_results("campaign_id")
def resume_campaign(
    campaign_id: str,
    results: Results,
    docker_host: str | None,
    as_json: bool,
    load_command: str | None,
    application_args: ApplicationArgs,
) -> int:
    """Resume an interrupted campaign: runs without a result are repeated, finished runs are not."""
    record = _find_campaign(campaign_id)
    stored_campaign = record.campaign
    if stored_campaign.state is CampaignState.RUNNING:
        raise CommandError(f"campaign {stored_campaign.id} is running in another process", ExitCode.REFUSED)
    if not stored_campaign.state.resumable:
        raise CommandError(
            f"campaign {stored_campaign.id} is {stored_campaign.state.label}: there is nothing left to run",
            ExitCode.REFUSED,
        )
    option_values = dict(stored_campaign.options)
    limit = option_values.pop("limit")
    if docker_host:
        option_values["docker_host"] = docker_host
    options = add_application(build_options(ClusterArgs(**option_values), reverts_own_only=True), application_args)
    options = add_load_command(options, load_command)
    options.settings.safety.limit = limit
    approver = _ask_about_remaining_runs(record) if options.settings.safety.ask_person else ""
    return carry_out_campaign(
        options, None, campaign_id=stored_campaign.id, quiet=as_json, approver=approver, results=results
    )


def _ask_about_remaining_runs(record: CampaignRecord) -> str:
    try:
        remaining = [restore_experiment(item) for item in record.latest if item.state is not ItemState.DONE]
    except CampaignError as error:
        raise CommandError(str(error), ExitCode.REFUSED) from error
    return ask_for_approval(remaining, required=True)


# Viewing campaigns


@campaign.command("list")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def list_campaigns(as_json: bool) -> int:
    """List the campaigns on this host, newest first, and the built-in campaign files."""
    recorded_campaigns = run_async(query_database(_read_campaigns))
    if as_json:
        emit_json([to_data(record) for record in recorded_campaigns])
        return ExitCode.OK
    print_table(map(_build_campaign_row, recorded_campaigns), ("campaign", "state", "runs", "mode", "title"))
    library_names = ", ".join(path.stem for path in library.list_campaign_files())
    click.echo(f"in the library: {library_names}")
    return ExitCode.OK


def _build_campaign_row(record: CampaignRecord) -> Sequence[object]:
    stored = record.campaign
    finished_count = sum(record.find_run(item) is not None for item in record.latest)
    progress = f"{finished_count} of {len(record.latest)}"
    return stored.id, stored.state.label, progress, stored.mode, clean_line(stored.title, 60)


async def _read_campaigns(db: Database) -> list[CampaignRecord]:
    newest_first = reversed(await campaigns.list_campaigns(db))
    records = [await load_campaign_record(db, stored.id) for stored in newest_first]
    return [record for record in records if record is not None]


@campaign.command("show")
@click.argument("campaign_id", metavar="ID")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def show_campaign(campaign_id: str, as_json: bool) -> int:
    """Show a campaign and its runs, by ID or ID prefix. Exits with the campaign's exit code."""
    record = _find_campaign(campaign_id)
    if as_json:
        emit_json(to_data(record))
        return choose_exit_code(record)
    stored = record.campaign
    cluster = f"{stored.mode} {clean_line(stored.project, 60)}"
    click.echo(f"{stored.id}  {clean_line(stored.title, 100)}, {cluster}, {format_utc(stored.began_wall)}")
    print_table(
        [_build_item_row(record, item) for item in record.items],
        ("n", "experiment", "state", "result", "rollback", "took", "run", "why"),
    )
    print_summary(record)
    return choose_exit_code(record)


def _build_item_row(record: CampaignRecord, item: StoredItem) -> Sequence[object]:
    run = record.find_run(item)
    if run is None:
        status = rollback = "-"
        reason = item.reason
    else:
        status = label_status(run.status)
        rollback = run.rollback
        reason = "" if run.status == Status.CONFIRMED else run.why
    number = f"{item.seq + 1}.{item.attempt + 1}" if item.attempt else f"{item.seq + 1}"
    took = f"{item.spent.time_s:.0f}s" if item.began_wall else "-"
    return number, item.label, item.state.label, status, rollback, took, item.run or "-", clean_line(reason, 80) or "-"


@campaign.command("report")
@click.argument("campaign_id", metavar="ID")
@pass_results("campaign_id")
def print_report(campaign_id: str, results: Results) -> int:
    """Print a campaign report (Markdown): budget, matrix, trend and skipped runs."""
    record = _find_campaign(campaign_id)
    results.add_campaign(record)
    click.echo(build_report(record), nl=False)
    return ExitCode.OK


def _find_campaign(campaign_id: str) -> CampaignRecord:
    record = run_async(query_database(lambda db: load_campaign_record(db, campaign_id)))
    if record is None:
        raise CommandError(
            f"campaign {campaign_id!r} not found; see `chaos-console experiment campaign list`", ExitCode.USAGE
        )
    return record
