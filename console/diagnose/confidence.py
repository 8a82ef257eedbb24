"""The confidence of a diagnosis: limited by the number of vantage points, because a single one may be wrong."""

from __future__ import annotations

import math
from dataclasses import dataclass

from console.detect.symptoms import SYMPTOMS
from console.model.incident import Incident

MIN_DOUBT = 0.001  # minimum distance of a confidence from 0 and 1
MAX_PROBABILITY = 0.99
SURE_CONFIDENCE = 0.9  # a name with this confidence is never replaced
MAX_UNSETTLED = 0.85
MAX_UNSURE_CONFIDENCE = 0.5  # limit for a brief symptom that one vantage point saw
# Limits by the number of vantage points with a sufficient finding (docs/evaluation.md, "Confidence").
_LIMIT_BY_VANTAGES = (0.5, 0.8, 0.95, 0.99)


@dataclass(frozen=True, slots=True)
class Platt:
    """Platt scaling of log odds, `p' = s(slope * logit(p) + intercept)`; 1 and 0 change nothing."""

    slope: float
    intercept: float

    def __call__(self, p: float) -> float:
        """Return the calibrated probability."""
        return 1 / (1 + math.exp(-(self.slope * calculate_log_odds(p) + self.intercept)))


def calculate_log_odds(p: float) -> float:
    """Return the log odds of a probability, limited by `MIN_DOUBT`."""
    p = min(1 - MIN_DOUBT, max(MIN_DOUBT, p))
    return math.log(p / (1 - p))


# Fitted on simulated flights, quiet and busy, and on records of assembled clusters (docs/evaluation.md, "Confidence").
FITTED_LINE = Platt(1.21, -0.40)


def calibrate_confidence(probability: float, incident: Incident, *, is_settled: bool) -> float:
    """Return the confidence of an explanation with this share of the evidence. `is_settled` False: its name may still
    change, so it is not sure yet."""
    strong = [f for f in incident.findings if f.alone and not f.is_aftermath]
    is_conclusive = any(SYMPTOMS[f.symptom].timing.needs_s == 0 for f in strong)
    vantages = len(_LIMIT_BY_VANTAGES) if is_conclusive else len({f.vantage for f in strong})
    limit = _LIMIT_BY_VANTAGES[min(vantages, len(_LIMIT_BY_VANTAGES) - 1)] if incident.sure else MAX_UNSURE_CONFIDENCE
    return round(
        FITTED_LINE(min(probability, MAX_PROBABILITY)) * (limit if is_settled else min(limit, MAX_UNSETTLED)), 3
    )
