"""Running a campaign from the command line: its session, its progress messages and its exit code."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import click

from console.model.campaign import Campaign
from console.model.exit_codes import ExitCode
from console.model.experiment import Run
from console.model.text import clean_line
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
from console.storage import StorageError, campaigns
from console.storage.campaigns import StoredItem

from .common import Failure, emit_json, run_async, start_session, wait_until_observed
from .result_output import send_to_run_routes

if TYPE_CHECKING:
    from console.experiments.runs.campaign import CampaignListener
    from console.session.live import Session


def carry_out_campaign(
    options: Options, planned: Campaign | None, campaign_id: str, quiet: bool, approver: str, results: Results
) -> int:
    """Run a new campaign (`planned`) or the rest of an old one (`campaign_id`), and return its exit code."""
    record = run_async(_run_campaign(options, planned, campaign_id, quiet, approver, results))
    results.add_campaign(record)
    if quiet:
        emit_json(to_data(record))
    else:
        print_summary(record)
    title = f"campaign {record.campaign.state.value}: {record.campaign.title}"
    for message in send_to_run_routes(options, title, build_report(record)):
        click.echo(message, err=True)
    return choose_exit_code(record)


async def _run_campaign(
    options: Options, planned: Campaign | None, campaign_id: str, quiet: bool, approver: str, results: Results
) -> CampaignRecord:
    from console.experiments.runs.campaign import CampaignError, CampaignRunner, store_campaign

    session = await start_session(options)
    try:
        actor = session.components.actor
        if actor is None or session.components.read_only:
            raise Failure(f"READ_ONLY: {session.components.read_only}", ExitCode.REFUSED)
        db = session.components.database
        if planned is not None:
            campaign_id = await store_campaign(db, session, planned, options)
        stored_campaign = await campaigns.find_campaign(db, campaign_id)
        if stored_campaign is not None and stored_campaign.mode == "LIVE" and stored_campaign.lab != actor.lab.id:
            raise Failure(
                f"campaign {stored_campaign.id} runs on another cluster than this one ({stored_campaign.lab})",
                ExitCode.REFUSED,
            )
        if not quiet:
            click.echo(f"campaign {campaign_id}")
        await wait_until_observed(
            session
        )  # otherwise the first run would be refused because the cluster is not yet observed
        await CampaignRunner(session, db, options.home, campaign_id, _build_listener(session, quiet), approver).run()
        record = await load_campaign_record(db, campaign_id)
        assert record is not None, "its row was written before it ran"
        return record
    except asyncio.CancelledError:
        click.echo(f"interrupted: `chaos-console experiment campaign resume {campaign_id}` continues it", err=True)
        if campaign_id and (record := await load_campaign_record(session.components.database, campaign_id)):
            results.add_campaign(record)
        raise
    except CampaignError as error:
        raise Failure(str(error), ExitCode.REFUSED) from error
    except StorageError as error:
        raise Failure(f"the campaign could not be stored: {error}", ExitCode.NOT_RUN) from error
    finally:
        await session.close("the campaign has ended")


def _build_listener(session: Session, quiet: bool) -> CampaignListener:
    from console.experiments.runs.campaign import CampaignListener

    if quiet:
        return CampaignListener()

    def print_item(item: StoredItem, total: int) -> None:
        attempt = f", attempt {item.attempt + 1}" if item.attempt else ""
        click.echo(f"== {item.seq + 1} of {total}: {clean_line(item.label, 200)}{attempt}")

    def print_step(what: str, detail: str) -> None:
        click.echo(f"{session.now():8.1f}  {what:<14} {clean_line(detail, 500)}")

    def print_result(run: Run) -> None:
        click.echo(f"          {run.status.value}, rollback {run.rollback.value}: {clean_line(run.why, 400)}")
        if run.outage:
            click.echo(f"          {run.outage}.")

    return CampaignListener(print_item, print_step, print_result, lambda text: click.echo(clean_line(text, 500)))


def print_summary(record: CampaignRecord) -> None:
    """Print the campaign's state, its costs and the command for its report."""
    state = record.campaign.state.value
    click.echo(f"{state}: {clean_line(record.campaign.reason, 400)}" if record.campaign.reason else state)
    if record.outage:
        click.echo(f"{clean_line(record.outage, 400)}.")
    for s in list_spending(record):
        limit = "no limit" if s.allowed is None else f"{s.allowed:g} {s.unit} allowed, {s.share}"
        click.echo(f"  {s.what:<13} {s.spent:g} {s.unit}, {limit}")
    click.echo(f"report: chaos-console experiment campaign report {record.campaign.id}")
