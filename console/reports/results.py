"""The results of a command that runs experiments, as the JUnit file and the HTML page present them."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from console.model.campaign import CampaignState
from console.model.exit_codes import ExitCode
from console.storage.runs import StoredRun

from .campaign_report import CampaignRecord, choose_exit_code, get_exit_code
from .markup import OwnText


@dataclass(frozen=True, slots=True)
class RunCheck:
    """A criterion or a mandatory gate of a run. `passed` None: it could not be judged."""

    name: str
    measured: str
    passed: bool | None


@dataclass(slots=True)
class Results:
    """`runs` and `left_out` are by name, the latter with the reason; `problem`: why the command did not come to its
    end, with `problem_code` as its exit code."""

    title: str
    runs: list[tuple[str, StoredRun]] = field(default_factory=list)
    left_out: list[tuple[str, str]] = field(default_factory=list)
    campaign: CampaignRecord | None = None
    problem: str = ""
    problem_code: int = ExitCode.NOT_RUN
    _names: Counter[str] = field(default_factory=Counter)

    def add_run(self, run: StoredRun, name: str = "") -> None:
        """Add a run, under its title unless it has a name."""
        self.runs.append((self._number_name(name or run.experiment), run))

    def add_campaign(self, record: CampaignRecord) -> None:
        """Add the last attempt at each item, and earlier attempts whose rollback is not COMPLETE."""
        campaign, latest = record.campaign, record.latest
        self.title, self.campaign = campaign.title, record
        for item in record.items:
            run = record.find_run(item)
            if run is not None and (item in latest or get_exit_code(run) == ExitCode.ROLLBACK):
                self.add_run(run, item.label)
            elif item in latest:
                reason = ": ".join(filter(None, (item.state.value, item.reason)))
                self.left_out.append((self._number_name(item.label), reason))
        if campaign.state is not CampaignState.DONE:
            self.problem = ": ".join(filter(None, (f"campaign {campaign.state.value}", campaign.reason)))
            self.problem_code = choose_exit_code(record)

    def _number_name(self, name: str) -> str:
        """Return a name that no other run has: CI merges tests of the same name."""
        self._names[name] += 1
        return name if self._names[name] == 1 else f"{name} ({self._names[name]})"


def list_criteria(run: StoredRun) -> list[RunCheck]:
    """Return the criteria of a run."""
    return [RunCheck(OwnText(c["criterion"]), c["actual"], c["passed"]) for c in run.facts.get("criteria", ())]


def list_mandatory_gates(run: StoredRun) -> list[RunCheck]:
    """Return the gates that decide whether a run counts."""
    return [RunCheck(g["gate"], g["said"], g["passed"]) for g in run.facts.get("gates", ()) if g["mandatory"]]
