"""Removes or delays evidence, as a broken link or an overloaded console does."""

from collections.abc import Collection, Iterable

from console.model.application import Period
from console.model.observation import Observation
from console.util.structs import replace


def add_gap(
    observations: Iterable[Observation], gap: Period, sources: Collection[str] | None = None, *, is_delay: bool = False
) -> list[Observation]:
    """Return the observations without those from the gap, ordered by time.

    Args:
        sources: The affected sources. The default is all of them.
        is_delay: Deliver the observations in one burst at the end of the gap, instead of dropping them.
    """
    delivered = []
    for observation in observations:
        is_affected = gap.began <= observation.t < gap.ended and (sources is None or observation.src in sources)
        if not is_affected:
            delivered.append(observation)
        elif is_delay:
            delivered.append(replace(observation, t=gap.ended))
    return sorted(delivered, key=lambda observation: observation.t)
