"""Test which observations may wait in the buffer, and for what."""

import asyncio

from console.model.observation import URGENT_FAILURES, Observation
from console.observe.buffer import MAX_GROUP, ObservationBuffer

REFUSED = Observation(1.0, "tikv0", "status", {"error": "ConnectError"})
SILENT = Observation(1.0, "tikv0", "status", {"error": "ReadTimeout"})
ANSWERED = Observation(1.0, "tikv0", "status", {"status": 200})


async def test_repeated_failure_waits_until_it_changes():
    passed = []
    buffer = ObservationBuffer(passed.append)
    sent = [REFUSED] * (URGENT_FAILURES + 2)
    for obs in sent:
        buffer.add(obs)
    assert passed == sent[:URGENT_FAILURES]
    buffer.add(SILENT)
    assert passed == [*sent, SILENT]


async def test_long_queue_is_passed_on_in_groups_and_in_order():
    passed = []
    buffer = ObservationBuffer(passed.append)
    sent = [*[ANSWERED] * MAX_GROUP, REFUSED]
    for obs in sent:
        buffer.add(obs)
    assert len(passed) == MAX_GROUP
    await asyncio.sleep(0)
    assert passed == sent


async def test_key_defers_an_urgent_observation_for_a_limited_time(monkeypatch):
    """A key that is held down does not stop the observation."""
    loop = asyncio.get_running_loop()
    now = loop.time()
    monkeypatch.setattr(loop, "time", lambda: now)
    passed = []
    buffer = ObservationBuffer(passed.append)
    counts = []
    for _ in range(10):
        buffer.defer_for_key()
        buffer.add(Observation(now, "docker", "event", {}))
        counts.append(len(passed))
        now += 0.03
    assert counts[:7] == [0] * 7
    assert counts[7] == 8
