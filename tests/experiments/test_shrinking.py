"""Test shrinking a failing schedule to a minimal set of faults."""

from random import Random

import pytest

from console.experiments.shrinking import shrink


@pytest.mark.parametrize("seed", range(40))
async def test_shrinking_keeps_only_the_necessary_faults(seed: int) -> None:
    """Faults are numbers here. A schedule fails if it contains all of `needed`, a random subset."""
    random = Random(seed)
    faults = list(range(random.randint(1, 7)))
    needed = set(random.sample(faults, random.randint(1, min(3, len(faults)))))
    tried: list[list[int]] = []

    async def still_fails(part: list[int]) -> bool:
        tried.append(part)
        return needed <= set(part)

    assert await shrink(faults, still_fails) == sorted(needed)
    assert [] not in tried
    assert len(tried) == len(set(map(tuple, tried))), "a schedule was tried twice"


async def test_a_failure_that_does_not_repeat_keeps_its_whole_schedule() -> None:
    async def never_fails(_: list[str]) -> bool:
        return False

    assert await shrink(["kill", "pause", "kill"], never_fails) == ["kill", "pause", "kill"]
