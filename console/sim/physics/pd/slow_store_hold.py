"""The state of evict-slow-store-scheduler: which store it keeps leaders away from (docs/facts/tikv.md 2.5)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from .stores import StoreMeta

SLOW_STORE_SCHEDULER = "evict-slow-store-scheduler"
HEALTHY_SCORE, HIGH_SCORE, EVICTED_SCORE = 1, 80, 100


@dataclass
class SlowStoreHold:
    """The settings of the scheduler, and the store that it holds. Both are lost when the scheduler is removed."""

    settings: dict[str, int] = field(
        default_factory=lambda: {"recovery-duration": 1800, "batch": 3, "enable-network-slow-store": False}
    )
    store: int | None = None
    is_told: bool = True  # before 8.5.5 the answer of PD has neither the store nor `batch`
    _slow_at: float = 0.0  # when the store's score was last seen raised

    def follow_scores(self, metas: Mapping[int, StoreMeta], now: float) -> None:
        """Hold the only slow store if it is very slow; release it once it has been healthy for long enough."""
        if self.store is None:
            slow = [m for m in metas.values() if m.slow_score >= HIGH_SCORE]
            if len(slow) == 1 and slow[0].slow_score >= EVICTED_SCORE:
                self.store, self._slow_at = slow[0].id, now
        elif self.store in metas and metas[self.store].slow_score > HEALTHY_SCORE:
            self._slow_at = now
        elif self.store not in metas or now - self._slow_at >= self.settings["recovery-duration"]:
            self.store = None
