"""Campaigns as data: a list of experiments, their common budget, and how far they got."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from .experiment import Experiment, SteadyStateLimits
from .labeled_enum import LabeledEnum

STOP_ON = ("rejected", "failed")  # results that may stop a campaign; a rollback that is not COMPLETE always does
Axes = Mapping[str, Any]


class ItemState(LabeledEnum):
    """How far one experiment of a campaign got."""

    PLANNED = "planned"
    RUNNING = "running"
    DONE = "done"  # the experiment has a result, whichever it is
    STOPPED = "stopped"  # the experiment began and has no result; a resumed campaign runs it again
    SKIPPED = "skipped"  # the campaign ended before this experiment


class CampaignState(LabeledEnum):
    """How far a campaign got."""

    RUNNING = "running"
    INTERRUPTED = "interrupted"  # can be resumed
    STOPPED = "stopped"  # by its budget or by `stop_on`; final
    DONE = "done"

    @property
    def resumable(self) -> bool:
        """Whether a resumed campaign may find experiments left to run."""
        return self in (CampaignState.RUNNING, CampaignState.INTERRUPTED)


class Slo(Struct, frozen=True):
    """A service level objective: the service stays within `limits` for `availability_percent` of a window (seconds)."""

    availability_percent: float
    window_s: float
    limits: SteadyStateLimits
    throughput_percent: float  # the lowest allowed throughput, as a share of the run's own baseline

    @property
    def allowed_s(self) -> float:
        """The whole error budget: seconds of the window in which the service may be outside its limits."""
        return self.window_s * (100 - self.availability_percent) / 100


class Budget(Struct, frozen=True):
    """Limits on the cost of a campaign; None: no limit. Seconds are the cluster's; a simulation runs them faster."""

    time_s: float | None = None
    max_targets: int | None = None  # of each experiment
    target_s: float | None = None  # sum over all targets of the seconds under a fault
    slo: Slo | None = None
    error_budget_percent: float = 100.0  # of what the SLO allows

    @property
    def bad_s(self) -> float | None:
        """Seconds outside the SLO that the campaign may cause."""
        return None if self.slo is None else self.slo.allowed_s * self.error_budget_percent / 100


class CampaignSpending(Struct, frozen=True):
    """The cost of a campaign so far: `time_s` of the cluster, `target_s` as in `Budget`, `bad_s` outside the SLO, and
    `blind_s` in which the SLO could not be measured."""

    time_s: float = 0.0
    target_s: float = 0.0
    bad_s: float = 0.0
    blind_s: float = 0.0

    def __add__(self, other: CampaignSpending) -> CampaignSpending:
        return CampaignSpending(
            self.time_s + other.time_s,
            self.target_s + other.target_s,
            self.bad_s + other.bad_s,
            self.blind_s + other.blind_s,
        )


class CampaignItem(Struct, frozen=True):
    """One run of a campaign."""

    name: str
    axes: Axes  # the values that differ from the experiment's own file
    experiment: Experiment


class Campaign(Struct, frozen=True):
    """A campaign file that can be run; `items` in the order in which they run."""

    title: str
    description: str
    items: tuple[CampaignItem, ...]
    budget: Budget
    stop_on: tuple[str, ...]
    source: str
    digest: str = ""  # SHA-256 of the file


def format_item_name(name: str, axes: Axes) -> str:
    """Return an item's name with its axes: `domain-n-1 target=tikv0 duration=10`."""
    return " ".join([name, *(f"{k}={_format_axis_value(v)}" for k, v in axes.items())])


def _format_axis_value(value: Any) -> str:
    return f"{value:g}" if isinstance(value, float) else str(value)
