"""Builds and runs campaigns on a mock session."""

import asyncio
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from console.experiments.campaign_file import check_campaign
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.parser import parse_document
from console.experiments.run_state import RunState
from console.experiments.runs import campaign
from console.experiments.runs.campaign import CampaignListener, CampaignRunner
from console.experiments.runs.harness import RunHarness
from console.model.experiment import Experiment, Run, Sample, Status
from console.model.fault import Outcome
from console.model.health.cluster_level import Level
from console.model.results.campaign import Campaign, CampaignState
from console.reports.campaign_report import CampaignRecord
from console.storage import Database, campaigns, runs
from console.storage.campaigns import StoredCampaign

EXPERIMENT_NAMES = ["tier-client", "domain-n-1", "tier-storage"]


def build_campaign(**fields: Any) -> Campaign:
    found = check_campaign(
        parse_document(yaml.safe_dump({"title": "x", "experiments": EXPERIMENT_NAMES, **fields}).encode(), "c.yaml")
    )
    assert isinstance(found, Campaign), found
    return found


@dataclass
class CampaignSession:
    """A fake session with scripted run results. Each run lasts `run_s` seconds and violates the SLOs for `bad_s`."""

    db: Database
    ends: dict[str, dict[str, Any]] = field(default_factory=dict)
    run_s: float = 60.0
    bad_s: int = 0
    t: float = 0.0
    started: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    disarmed: str = ""
    hanging_experiment: str = ""

    project = mode = is_embedded = settings = pipeline = None  # unused by campaigns

    @property
    def actor(self) -> Any:
        return self

    @property
    def clock(self) -> Any:
        return SimpleNamespace(speed=1.0, now=self.now)

    def view(self) -> Any:
        return SimpleNamespace(level=Level.GREEN)

    def now(self) -> float:
        return self.t

    def report_action(self, text: str) -> None:
        self.notes.append(text)

    async def execute(self, harness: RunHarness, e: Experiment, emit: Any, run_id: str, on_sample: Any) -> Run:
        state = RunState(e)
        on_sample(state)
        self.started.append(e.name)
        if e.name == self.hanging_experiment:
            await asyncio.sleep(60)
        state.samples += [Sample(self.t, "baseline", ops=100.0, latency_ms=1.0)]
        state.samples += [Sample(self.t + n + 1, "fault", ops=0.0, latency_ms=1.0) for n in range(self.bad_s)]
        self.t += self.run_s
        given = {
            "status": Status.CONFIRMED,
            "rollback": Outcome.COMPLETE,
            "why": "so it was",
            **self.ends.get(e.name, {}),
        }
        wall = 1000.0 + len(self.started)
        run = Run(run_id, e, project="lab", mode="LIVE", began_wall=wall, ended_wall=wall, recovery_s=20.0, **given)
        await runs.add_run(harness.db, run, "/nowhere", build_journal(run))
        return run


@pytest.fixture
async def campaign_session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    db = await Database.open(tmp_path / "console.db")
    session = CampaignSession(db)
    monkeypatch.setattr(campaign, "run_experiment", session.execute)
    monkeypatch.setattr(campaign, "BEAT_S", 0.02)
    yield session
    await db.close()


async def begin_campaign(campaign_session: CampaignSession, plan: Campaign, id_: str = "c1") -> str:
    stored = StoredCampaign(
        id_, plan.title, plan.source, plan.digest, plan.budget, plan.stop_on, options={}, project="lab",
        mode="LIVE", lab="lab/1", began_wall=1000.0, ended_wall=None, state=CampaignState.INTERRUPTED, reason="",
    )  # fmt: skip
    await campaigns.add_campaign(campaign_session.db, stored, plan)
    return id_


def create_runner(campaign_session: CampaignSession, id_: str = "c1", **callbacks: Any) -> CampaignRunner:
    return CampaignRunner(RunHarness(campaign_session, Path("/nowhere")), id_, CampaignListener(**callbacks))  # type: ignore[arg-type]


async def read_campaign_record(campaign_session: CampaignSession, id_: str = "c1") -> CampaignRecord:
    found = await campaigns.find_campaign(campaign_session.db, id_)
    assert found is not None
    everything = await runs.list_runs(campaign_session.db)
    items = await campaigns.list_items(campaign_session.db, id_)
    mine = {i.run for i in items}
    earlier = [r for r in everything if r.id not in mine]
    return CampaignRecord(found, items, {r.id: r for r in everything if r.id in mine}, earlier)
