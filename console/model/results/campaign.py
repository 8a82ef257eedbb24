"""Data types for campaigns: the experiment list, the shared budget and progress."""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from console.model.experiment import Experiment, SteadyStateLimits
from console.model.labeled_enum import LabeledEnum

STOP_ON = ("rejected", "failed")  # results that can stop a campaign; an incomplete rollback always stops it
Axes = Mapping[str, Any]


class ItemState(LabeledEnum):
    PLANNED = "planned"
    RUNNING = "running"
    DONE = "done"  # finished with any result
    STOPPED = "stopped"  # started but has no result; runs again on resume
    SKIPPED = "skipped"  # the campaign ended before this experiment


class CampaignState(LabeledEnum):
    RUNNING = "running"
    INTERRUPTED = "interrupted"  # can be resumed
    STOPPED = "stopped"  # stopped by the budget or `stop_on`; cannot be resumed
    DONE = "done"

    @property
    def resumable(self) -> bool:
        return self in (CampaignState.RUNNING, CampaignState.INTERRUPTED)


class Slo(Struct, frozen=True):
    """A service level objective: the service stays within `limits` for `availability_percent` of a window (seconds)."""

    availability_percent: float
    window_s: float
    limits: SteadyStateLimits
    throughput_percent: float  # minimum throughput, as a percentage of the run's baseline

    @property
    def allowed_s(self) -> float:
        """The total error budget: the seconds per window that the service may be outside its limits."""
        return self.window_s * (100 - self.availability_percent) / 100


class Budget(Struct, frozen=True):
    """Limits on a campaign's cost.

    None means unlimited. Times are cluster seconds, which pass faster in simulations.
    """

    time_s: float | None = None
    max_targets: int | None = None  # per experiment
    target_s: float | None = None  # total fault time, summed over all targets
    slo: Slo | None = None
    error_budget_percent: float = 100.0  # percentage of the SLO's error budget

    @property
    def bad_s(self) -> float | None:
        """Seconds outside the SLO that the campaign may cause."""
        return None if self.slo is None else self.slo.allowed_s * self.error_budget_percent / 100


class CampaignSpending(Struct, frozen=True):
    """The budget that a campaign has used so far.

    `time_s` is elapsed cluster time, `target_s` is fault time summed over all targets, `bad_s` is time outside the SLO,
    and `blind_s` is time in which the SLO could not be measured.
    """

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
    name: str
    axes: Axes  # overrides for values in the experiment file
    experiment: Experiment


class Campaign(Struct, frozen=True):
    """A validated campaign file. `items` is in execution order."""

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
