"""Test that a request can narrow the blast radius of its console and never widen it."""

from __future__ import annotations

import pytest

from console.model.fault import InjectionRequest

from .bed import Bed
from .fixtures import Hands, read_monitored_cluster

ALL_STORES = "all-stores"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("console", "asked", "selector", "most"),
    [
        (3, None, ALL_STORES, None),
        (3, 3, ALL_STORES, None),
        (3, 1, ALL_STORES, 1),
        (3, 1, "tikv1", None),
        (1, 3, ALL_STORES, 1),
        (1, None, ALL_STORES, 1),
    ],
)
async def test_narrower_limit_applies(
    bed: Bed, hands: Hands, console: int, asked: int | None, selector: str, most: int | None
) -> None:
    hand = await hands(limit=console)
    request = InjectionRequest("pause", selector, {}, allow_quorum_loss=True, limit=asked)
    refusal = (await hand.actor.preview(request, read_monitored_cluster)).refusal
    assert (refusal is None) is (most is None), refusal
    if most is not None and refusal is not None:
        assert refusal.code == "BLAST_RADIUS"
        assert refusal.reason.endswith(f"the blast radius is {most}")
