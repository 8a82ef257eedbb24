"""The usual values of a store's own figures, by which detectors judge a new scrape."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from statistics import median

from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .standing_findings import Ledger

MAX_PAST_SCRAPES = 24  # two minutes
MIN_PAST_SCRAPES = 3
FRESH_SCRAPE_S = 16.0  # a store is scraped every five seconds, less often by an idle console


@dataclass
class StoreBaseline:
    """The figures of one store's past scrapes. `at`: time of the last scrape that was judged."""

    at: float = -1.0
    past: dict[str, deque[float]] = field(default_factory=dict)

    def find_usual(self, name: str) -> float | None:
        """Return the median of a figure, or None before enough scrapes."""
        values = self.past.get(name)
        return median(values) if values is not None and len(values) >= MIN_PAST_SCRAPES else None

    def add_value(self, name: str, value: float) -> None:
        """Add a figure of a scrape without trouble."""
        self.past.setdefault(name, deque(maxlen=MAX_PAST_SCRAPES)).append(value)


def calculate_mean_ms(rates: Mapping[str, float], total: str, count: str) -> float | None:
    """Return the mean in ms between two scrapes; None if nothing was counted."""
    n = rates.get(count, 0.0)
    return rates.get(total, 0.0) / n * 1000 if n > 0 else None


def raise_store_finding(
    ledger: Ledger, symptom: Symptom, name: str, t: float, text: str, value: float, *, alone: bool = True
) -> None:
    """Raise a finding of a scrape at `t`: it covers the time since the one before, so its middle dates the onset."""
    ledger.raise_finding(Finding(Vantage.PROBE, symptom, name, t - 2.5, t, text, alone=alone, value=value))
