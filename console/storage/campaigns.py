"""Stores campaigns and their run attempts. A campaign is a series of experiments that share one budget.

An attempt's row is updated both before and after it runs.
"""

import json
import time
from collections.abc import Mapping
from sqlite3 import Connection, Row
from typing import Any

from msgspec import Struct, to_builtins

from console.model.experiment import SteadyStateLimits
from console.model.results.campaign import (
    Budget,
    Campaign,
    CampaignSpending,
    CampaignState,
    ItemState,
    Slo,
    format_item_name,
)
from console.util.secrets import redact_known_secrets_in
from console.util.structs import replace

from .database import Database
from .leases import acquire_lease, find_holder, release_lease

LEASE_NAME = "campaign"
LEASE_S = 30.0


class StoredCampaign(Struct, frozen=True):
    """A row of the `campaigns` table. Times are Unix seconds."""

    id: str
    title: str
    source: str
    digest: str  # SHA-256 of the campaign file
    budget: Budget
    stop_on: tuple[str, ...]
    options: Mapping[str, Any]  # the session options, reused when the campaign is resumed
    project: str
    mode: str
    lab: str
    began_wall: float
    ended_wall: float | None
    state: CampaignState
    reason: str


class StoredItem(Struct, frozen=True):
    """One attempt at one of a campaign's runs."""

    seq: int  # the run's position in the campaign, from 0
    attempt: int  # 0 for the first attempt
    name: str
    axes: Mapping[str, Any]
    source: str
    raw: Mapping[str, Any]  # the experiment definition, as of the start of the campaign
    state: ItemState
    reason: str
    run: str  # the run ID; empty until the attempt starts
    began_wall: float | None
    ended_wall: float | None
    spent: CampaignSpending

    @property
    def label(self) -> str:
        """The display name, including the axis values."""
        return format_item_name(self.name, self.axes)


async def add_campaign(db: Database, campaign: StoredCampaign, planned_campaign: Campaign) -> None:
    """Add a campaign and all its planned runs. Raises StorageError."""
    c = campaign

    def add_rows(connection: Connection) -> None:
        connection.execute(
            "INSERT INTO campaigns VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, NULL, ?, '')",
            (
                c.id,
                c.title,
                c.source,
                c.digest,
                json.dumps(to_builtins(c.budget)),
                json.dumps(c.stop_on),
                json.dumps(dict(c.options)),
                c.project,
                c.mode,
                c.lab,
                c.began_wall,
                c.state.value,
            ),
        )
        for seq, item in enumerate(planned_campaign.items):
            values = (c.id, seq, 0, item.name, json.dumps(dict(item.axes)), item.experiment.source)
            raw = json.dumps(redact_known_secrets_in(item.experiment.raw), default=str)
            _add_item(connection, (*values, raw, ItemState.PLANNED.value))

    await db.transact(add_rows)


def _add_item(connection: Connection, values: tuple[Any, ...]) -> None:
    connection.execute(
        "INSERT INTO campaign_items (campaign, seq, attempt, name, axes, source, raw, state)"
        " VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        values,
    )


async def start_item(db: Database, campaign: str, item: StoredItem, run_id: str) -> None:
    """Mark an item as running and record its run ID. Call this before the run starts. Raises StorageError."""
    await db.execute(
        "UPDATE campaign_items SET state = ?, run = ?, began_wall = ? WHERE campaign = ? AND seq = ? AND attempt = ?",
        (ItemState.RUNNING.value, run_id, time.time(), campaign, item.seq, item.attempt),
    )


async def note_spent(db: Database, campaign: str, item: StoredItem, spending: CampaignSpending) -> None:
    """Record the budget that a run has used so far, so that it is known even after a SIGKILL."""
    await db.execute(
        "UPDATE campaign_items SET spent_s = ?, target_s = ?, bad_s = ?, blind_s = ?"
        " WHERE campaign = ? AND seq = ? AND attempt = ?",
        (spending.time_s, spending.target_s, spending.bad_s, spending.blind_s, campaign, item.seq, item.attempt),
    )


async def end_item(db: Database, campaign: str, item: StoredItem, state: ItemState, reason: str) -> None:
    """Record that an item has finished or was skipped."""
    await db.execute(
        "UPDATE campaign_items SET state = ?, reason = ?, ended_wall = ?"
        " WHERE campaign = ? AND seq = ? AND attempt = ?",
        (state.value, reason, time.time(), campaign, item.seq, item.attempt),
    )


async def plan_retry(db: Database, campaign: str, item: StoredItem) -> None:
    """Add another attempt for an item that has no result. The previous attempt's row is kept."""
    values = (campaign, item.seq, item.attempt + 1, item.name, json.dumps(dict(item.axes)), item.source)
    await db.transact(lambda c: _add_item(c, (*values, json.dumps(item.raw), ItemState.PLANNED.value)))


async def set_campaign_state(db: Database, campaign: str, state: CampaignState, reason: str = "") -> None:
    """Set a campaign's state, and its end time unless the new state is running."""
    ended_at = None if state is CampaignState.RUNNING else time.time()
    await db.execute(
        "UPDATE campaigns SET state = ?, reason = ?, ended_wall = ? WHERE id = ?",
        (state.value, reason, ended_at, campaign),
    )


async def list_campaigns(db: Database) -> list[StoredCampaign]:
    """Return all campaigns, oldest first. Those whose process has died are reported as interrupted."""
    rows = await db.fetch_rows("SELECT * FROM campaigns ORDER BY began_wall, id")
    return [await _correct_state(db, _parse_campaign(r)) for r in rows]


async def find_campaign(db: Database, campaign: str) -> StoredCampaign | None:
    """Return the campaign with this ID or unique ID prefix, or None."""
    values = (campaign, f"{campaign}%")
    rows = await db.fetch_rows("SELECT * FROM campaigns WHERE id = ? OR id LIKE ? ORDER BY id LIMIT 2", values)
    exact = [r for r in rows if r["id"] == campaign]
    matching_rows = exact or (rows if len(rows) == 1 else [])
    return await _correct_state(db, _parse_campaign(matching_rows[0])) if matching_rows else None


async def _correct_state(db: Database, c: StoredCampaign) -> StoredCampaign:
    """Return the campaign as interrupted if it is marked as running but its process is gone."""
    if c.state is not CampaignState.RUNNING:
        return c
    holder = await find_holder(db, _build_lease_room(c.id), LEASE_NAME)
    if holder is not None and holder.alive:
        return c
    return replace(c, state=CampaignState.INTERRUPTED, reason="its process exited before the campaign finished")


async def list_items(db: Database, campaign: str) -> list[StoredItem]:
    """Return all attempts, in run order."""
    rows = await db.fetch_rows("SELECT * FROM campaign_items WHERE campaign = ? ORDER BY seq, attempt", (campaign,))
    return [_parse_item(r) for r in rows]


# -- one process at a time --------------------------------------------------------------------------------------------


async def claim_campaign(db: Database, campaign: str, holder: str) -> str:
    """Acquire or renew the campaign's lease.

    Returns an empty string on success, or `process PID` if another process holds the lease.
    """
    other_holder = await acquire_lease(db, _build_lease_room(campaign), LEASE_NAME, holder, LEASE_S)
    return "" if other_holder is None else f"process {other_holder.pid}"


async def release_campaign(db: Database, campaign: str, holder: str) -> None:
    await release_lease(db, _build_lease_room(campaign), LEASE_NAME, holder)


def _build_lease_room(campaign: str) -> str:
    """Return the scope of a campaign's lease. Leases are keyed by lab, so this takes the place of a lab ID."""
    return f"campaign {campaign}"


# -- rows -------------------------------------------------------------------------------------------------------------


def _parse_campaign(row: Row) -> StoredCampaign:
    values = dict(row)
    values["budget"] = _parse_budget(json.loads(row["budget"]))
    values["stop_on"] = tuple(json.loads(row["stop_on"]))
    values["options"] = json.loads(row["options"])
    values["state"] = CampaignState(row["state"])
    return StoredCampaign(**values)


def _parse_budget(fields: dict[str, Any]) -> Budget:
    slo = fields["slo"]
    return Budget(**{**fields, "slo": Slo(**{**slo, "limits": SteadyStateLimits(**slo["limits"])}) if slo else None})


def _parse_item(row: Row) -> StoredItem:
    return StoredItem(
        seq=row["seq"],
        attempt=row["attempt"],
        name=row["name"],
        axes=json.loads(row["axes"]),
        source=row["source"],
        raw=json.loads(row["raw"]),
        state=ItemState(row["state"]),
        reason=row["reason"],
        run=row["run"],
        began_wall=row["began_wall"],
        ended_wall=row["ended_wall"],
        spent=CampaignSpending(row["spent_s"], row["target_s"], row["bad_s"], row["blind_s"]),
    )
