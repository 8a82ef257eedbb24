"""Test how often large lists are polled from PD."""

import asyncio
from collections import Counter

import pytest

from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import FIXED_PACE
from console.monitor.observe.pd import LONG_LIST_FACTOR, LONG_LIST_ITEMS, PdMemberProbe
from console.tikv.pd_client import PdClient, use_fixed_members
from tests.tikv.http_server import build_http_response, serve_handler

POLL_S = 0.001
ROUNDS = LONG_LIST_FACTOR + 1  # a long list is polled once every LONG_LIST_FACTOR rounds


@pytest.mark.parametrize(
    ("region_count", "expected_polls"),
    [(LONG_LIST_ITEMS, 2), (12, ROUNDS)],
    ids=["long list: first and last round", "short list: every round"],
)
async def test_long_list_is_polled_seldom(region_count: int, expected_polls: int) -> None:
    """PD builds the whole list to count it, which is expensive with a million regions."""
    requested: Counter[str] = Counter()
    rounds_finished = asyncio.Event()

    async def answer_request(method: str, path: str) -> bytes:
        # `/stats/region` is polled once per round, after the region checks. Hang in the last one to freeze the counts.
        if path.endswith("/stats/region") and requested[path] == ROUNDS - 1:
            rounds_finished.set()
            await asyncio.sleep(60)
        requested[path] += 1
        return build_http_response(200, b'{"count":%d,"regions":[]}' % region_count if "/check/" in path else b"{}")

    async with serve_handler(answer_request) as url:
        client = PdClient(use_fixed_members({"pd0": url}), deadline_s=10)
        member = PdMemberProbe(
            "pd0",
            client,
            get_published_url=lambda: url,
            get_direct_url=lambda: None,
            clock=Clock(),
            emit=lambda _: None,
            poll_s=POLL_S,
            get_leader=lambda: "pd0",
            pace=FIXED_PACE,
        )

        polls = asyncio.create_task(member.run())
        await asyncio.wait_for(rounds_finished.wait(), timeout=30)
        polls.cancel()
        await asyncio.wait((polls,))
        await client.close()

    assert requested["/pd/api/v1/regions/check/pending-peer"] == expected_polls
