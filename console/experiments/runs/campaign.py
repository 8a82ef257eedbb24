"""Runs a campaign's experiments in sequence, saving its state before and after each so that it can be resumed."""

import asyncio
import contextlib
import os
import time
import uuid
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from msgspec import to_builtins

from console.experiments.budget import calculate_spending, find_budget_excess
from console.experiments.chaoslib.chaoslib_secrets import REDACTED_TEXT, remove_inline_secrets, restore_inline_secrets
from console.experiments.parser import ExperimentDocument, ReadingError, read_document
from console.experiments.run_state import RunState
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment, Run, Status
from console.model.fault import Outcome
from console.model.health.cluster_level import Level
from console.model.injections.refusal_code import RefusalCode
from console.model.results.campaign import Campaign, CampaignSpending, CampaignState, ItemState
from console.session.options import Options
from console.storage import StorageError, campaigns
from console.storage.audit_log import audit
from console.storage.campaigns import StoredCampaign, StoredItem
from console.util.safe_output import clean_line
from console.util.structs import replace

from .experiment import create_run_id, run_experiment
from .harness import RunHarness

BEAT_S = 1.0
MAX_TRIES = 3  # Attempts per run if the cluster is not steady.
RECOVERY_TIMEOUT_S = 60.0  # Cluster time to wait for recovery before each run.
# Refusals that block all runs for now. The campaign stops and can be resumed later.
NOT_READY_CODES = (
    RefusalCode.NOT_STEADY,
    RefusalCode.DISARMED,
    RefusalCode.READ_ONLY,
    RefusalCode.STALE_MONITORING,
    RefusalCode.CANNOT_CHECK,
    RefusalCode.NO_JOURNAL,
    RefusalCode.ENV_PRODUCTION,
    RefusalCode.NOT_ALLOWED,
    RefusalCode.STUCK,
    RefusalCode.NO_LOAD,
)


class CampaignError(Exception):
    """A campaign cannot be started or resumed."""


@dataclass
class CampaignListener:
    """Progress callbacks for a campaign: run start, run step, run end, and campaign messages."""

    on_run_start: Callable[[StoredItem, int], None] = lambda item, total: None  # noqa: ARG005
    on_step: Callable[[str, str], None] = lambda event, detail: None  # noqa: ARG005
    on_run_end: Callable[[Run], None] = lambda run: None  # noqa: ARG005
    on_message: Callable[[str], None] = lambda text: None  # noqa: ARG005


async def store_campaign(harness: RunHarness, planned_campaign: Campaign, options: Options) -> str:
    """Save a campaign and all its planned runs, and return its ID.

    Inline secrets are not saved. Raises StorageError.
    """
    began = time.time()
    campaign = StoredCampaign(
        id=create_run_id(began),
        title=planned_campaign.title,
        source=planned_campaign.source,
        digest=planned_campaign.digest,
        budget=planned_campaign.budget,
        stop_on=planned_campaign.stop_on,
        options=build_reopen_options(options, harness),
        project=harness.project,
        mode=harness.mode.value,
        lab=harness.actor.lab.id,
        began_wall=began,
        ended_wall=None,
        state=CampaignState.INTERRUPTED,  # Until `CampaignRunner.run` starts it.
        reason="not started",
    )
    items = []
    for item in planned_campaign.items:
        redacted = replace(item.experiment, raw=remove_inline_secrets(item.experiment.raw))
        items.append(replace(item, experiment=redacted))
    await campaigns.add_campaign(harness.db, campaign, replace(planned_campaign, items=tuple(items)))
    entry = {
        "id": campaign.id,
        "title": campaign.title,
        "digest": campaign.digest,
        "budget": to_builtins(campaign.budget),
    }
    await audit.append(harness.db, harness.actor.policy.who, "campaign", entry)
    return campaign.id


def build_reopen_options(options: Options, harness: RunHarness) -> dict[str, Any]:
    """Return the session options for resuming a campaign. They pin it to the same cluster."""
    project = docker_host = sql_address = None
    if not harness.is_embedded:
        project = harness.project
        docker_host = harness.actor.lab.address
        sql_address = options.settings.sql.address or None
    size = {"stores": options.stores, "zones": options.zones or None, "tidb": options.tidb or None}
    return {
        **(size if harness.session.simulator_options else {}),
        "sim": harness.is_embedded,
        "project": project,
        "docker_host": docker_host,
        "sql": sql_address,
        "seed": options.seed,
        "speed": options.speed,
        "blind": options.blind,
        "limit": options.settings.safety.limit,
    }


@dataclass
class CampaignRunner:
    """Executes the remaining runs of a stored campaign. Call `run` only once."""

    harness: RunHarness
    id: str
    listener: CampaignListener = field(default_factory=CampaignListener)
    approver: str = ""  # The person who approved the runs that require approval.

    def __post_init__(self) -> None:
        self._holder_name = f"process {os.getpid()} {uuid.uuid4().hex[:6]}"
        self._taken_over_by = ""  # The process that took over the campaign.
        self._unsteady: Counter[int] = Counter()  # Per item, the number of refusals for an unsteady cluster.
        self._current_item: StoredItem | None = None
        self._run_state: RunState | None = None
        self._began = 0.0

    async def run(self) -> CampaignState:
        """Run the campaign until it finishes or must stop. Raises CampaignError or StorageError."""
        if other_holder := await campaigns.claim_campaign(self.harness.db, self.id, self._holder_name):
            raise CampaignError(f"campaign {self.id} is already being run by {other_holder}")
        main_task = asyncio.current_task()
        assert main_task is not None
        lease_task = asyncio.create_task(self._keep_lease(main_task), name="campaign")
        try:
            stored_campaign = await campaigns.find_campaign(self.harness.db, self.id)
            assert stored_campaign is not None, "a campaign that is claimed exists"
            return await self._run_items(stored_campaign)
        except asyncio.CancelledError:
            if not self._taken_over_by:
                await self._record_interruption()
                raise
            main_task.uncancel()
            raise CampaignError(f"campaign {self.id} was taken over by {self._taken_over_by}") from None
        finally:
            lease_task.cancel()
            with contextlib.suppress(asyncio.CancelledError, StorageError):
                await lease_task
            with contextlib.suppress(StorageError):
                await campaigns.release_campaign(self.harness.db, self.id, self._holder_name)

    async def _keep_lease(self, main_task: asyncio.Task[Any]) -> None:
        """Periodically renew the lease and save the current run's cost, in case this process is killed."""
        while True:
            await asyncio.sleep(BEAT_S)
            try:
                self._taken_over_by = await campaigns.claim_campaign(self.harness.db, self.id, self._holder_name)
                if self._taken_over_by:
                    main_task.cancel()
                    return
                if self._current_item is not None and self._run_state is not None:
                    await campaigns.note_spent(self.harness.db, self.id, self._current_item, self._calculate_spending())
            except StorageError as error:
                self.harness.session.report_action(f"campaign: {error}")

    def _calculate_spending(self) -> CampaignSpending:
        assert self._run_state is not None
        slo = self._budget.slo
        return calculate_spending(
            self._run_state, self._began, self.harness.session.now(), slo, self.harness.clock.speed
        )

    # Running

    async def _run_items(self, campaign: StoredCampaign) -> CampaignState:
        self._budget = campaign.budget
        self._stop_on = campaign.stop_on
        await self._replan_interrupted()
        await campaigns.set_campaign_state(self.harness.db, self.id, CampaignState.RUNNING)
        while True:
            items = await campaigns.list_items(self.harness.db, self.id)
            planned_items = [item for item in items if item.state is ItemState.PLANNED]
            if not planned_items:
                return await self._end_campaign(CampaignState.DONE, "")
            item = planned_items[0]
            experiment = restore_experiment(item).add_approver(self.approver)
            spent = sum((other.spent for other in items), CampaignSpending())
            if reason := find_budget_excess(self._budget, spent, experiment):
                return await self._end_campaign(CampaignState.STOPPED, reason)

            total_runs = 1 + max(other.seq for other in items)  # A retry has the same number as its first attempt.
            self.listener.on_run_start(item, total_runs)
            run = await self._run_item(item, experiment)
            if ending := await self._record_result(item, run):
                return await self._end_campaign(*ending)

    async def _replan_interrupted(self) -> None:
        """Requeue every unfinished run.

        Their injections have already been reverted by the watchdog, or by this session at startup.
        """
        latest = {i.seq: i for i in await campaigns.list_items(self.harness.db, self.id)}
        for item in latest.values():
            if item.state is ItemState.RUNNING:
                reason = "interrupted: the process exited before the campaign finished"
                await campaigns.end_item(self.harness.db, self.id, item, ItemState.STOPPED, reason)
                self.listener.on_message(f"{item.label}: {reason}; run {item.run or 'not started'}; rerunning")
            if item.state in (ItemState.RUNNING, ItemState.STOPPED):
                await campaigns.plan_retry(self.harness.db, self.id, item)

    async def _run_item(self, item: StoredItem, experiment: Experiment) -> Run:
        run_id = create_run_id(time.time())
        await campaigns.start_item(self.harness.db, self.id, item, run_id)
        self._current_item = item
        self._began = self.harness.session.now()
        await self._wait_until_healthy()

        def keep_state(state: RunState) -> None:
            self._run_state = state

        try:
            run = await run_experiment(
                self.harness,
                experiment,
                emit=self.listener.on_step,
                run_id=run_id,
                on_sample=keep_state,
            )
            await campaigns.note_spent(self.harness.db, self.id, item, self._calculate_spending())
        finally:
            self._run_state = None
        self.listener.on_run_end(run)
        return run

    async def _wait_until_healthy(self) -> None:
        """Wait up to `RECOVERY_TIMEOUT_S` for the GREEN level. The run's baseline then checks for a steady state."""
        await self.harness.wait_until(lambda: self.harness.session.view().level is Level.GREEN, RECOVERY_TIMEOUT_S)

    async def _record_result(self, item: StoredItem, run: Run) -> tuple[CampaignState, str] | None:
        """Save a run's result. Return the campaign's final (state, reason) if it must stop, or None to continue."""
        halt_reason = self.harness.actor.disarmed
        if run.refused in NOT_READY_CODES:
            not_ready = run.refused
        elif halt_reason:
            not_ready = RefusalCode.DISARMED
        else:
            not_ready = ""
        if run.rollback is not Outcome.COMPLETE:
            await self._end_item(item, ItemState.DONE, run)
            return CampaignState.STOPPED, f"rollback {run.rollback.value} of {item.label}"
        if not_ready and run.status is Status.FAILED:
            await self._end_item(item, ItemState.STOPPED, run)
            if not_ready == RefusalCode.NOT_STEADY:
                self._unsteady[item.seq] += 1
                if self._unsteady[item.seq] < MAX_TRIES:
                    await campaigns.plan_retry(self.harness.db, self.id, item)
                    return None
            return CampaignState.INTERRUPTED, f"{not_ready}: {clean_line(run.why, 300)}"
        await self._end_item(item, ItemState.DONE, run)
        outcome = {Status.REJECTED: "rejected", Status.FAILED: "failed"}.get(run.status)
        if outcome in self._stop_on:
            return CampaignState.STOPPED, f"stop_on {outcome}: {item.label}"
        return None

    async def _end_item(self, item: StoredItem, state: ItemState, run: Run) -> None:
        self._current_item = None
        await campaigns.end_item(
            self.harness.db, self.id, item, state, clean_line(f"{run.status.value}: {run.why}", 400)
        )

    async def _end_campaign(self, state: CampaignState, reason: str) -> CampaignState:
        """End the campaign. Remaining runs stay planned if it can be resumed, and are skipped otherwise."""
        if not state.resumable:
            for item in await campaigns.list_items(self.harness.db, self.id):
                if item.state is ItemState.PLANNED:
                    await campaigns.end_item(self.harness.db, self.id, item, ItemState.SKIPPED, reason)
        await campaigns.set_campaign_state(self.harness.db, self.id, state, reason)
        await audit.append(self.harness.db, "campaign", state.value, {"id": self.id, "why": reason})
        return state

    async def _record_interruption(self) -> None:
        """Record an interruption by a signal before the process exits."""
        reason = "interrupted by a signal"
        with contextlib.suppress(StorageError):
            if self._current_item is not None:
                await campaigns.end_item(self.harness.db, self.id, self._current_item, ItemState.STOPPED, reason)
            await campaigns.set_campaign_state(self.harness.db, self.id, CampaignState.INTERRUPTED, reason)


def restore_experiment(item: StoredItem) -> Experiment:
    """Rebuild the experiment as it was when the campaign began, even if its file changed. Raises CampaignError."""
    try:
        original = item.raw
        if REDACTED_TEXT in str(item.raw):  # Inline secrets were not saved, so read them from the file.
            original = read_document(Path(item.source)).data
        raw = restore_inline_secrets(item.raw, original)
    except (ReadingError, KeyError, TypeError) as error:
        raise CampaignError(
            f"{item.label} cannot be rerun: required secrets are missing from the experiment file: {error}"
        ) from error
    result = check_experiment(ExperimentDocument(item.source, raw))
    if isinstance(result, Experiment):
        return result
    raise CampaignError(f"{item.label} cannot be rerun: {result[0]}")
