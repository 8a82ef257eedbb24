"""Test which observations are buffered, and when they are flushed.

Urgent observations, such as a new failure or an engine event, flush the buffer immediately. Others wait for a timer.
"""

import asyncio

from console.model.observation import URGENT_FAILURES, Observation
from console.monitor.observe.buffer import MAX_GROUP, ObservationBuffer

REFUSED = Observation(1.0, "tikv0", "status", {"error": "ConnectError"})
SILENT = Observation(1.0, "tikv0", "status", {"error": "ReadTimeout"})
ANSWERED = Observation(1.0, "tikv0", "status", {"status": 200})


async def test_repeated_failure_is_buffered_until_it_changes():
    """The same failure is urgent only `URGENT_FAILURES` times in a row, because detection has concluded by then."""
    emitted = []
    buffer = ObservationBuffer(emitted.append)
    sent = [REFUSED] * (URGENT_FAILURES + 2)
    for obs in sent:
        buffer.add(obs)
    assert emitted == sent[:URGENT_FAILURES]

    buffer.add(SILENT)
    assert emitted == [*sent, SILENT]


async def test_long_queue_is_flushed_in_ordered_batches():
    """The failure starts a flush, which emits `MAX_GROUP` observations per event loop iteration."""
    emitted = []
    buffer = ObservationBuffer(emitted.append)
    sent = [*[ANSWERED] * MAX_GROUP, REFUSED]
    for obs in sent:
        buffer.add(obs)
    assert len(emitted) == MAX_GROUP

    await asyncio.sleep(0)
    assert emitted == sent


async def test_keypress_defers_urgent_observation_for_limited_time(monkeypatch):
    """Holding a key down must not delay observations indefinitely."""
    loop = asyncio.get_running_loop()
    now = loop.time()
    monkeypatch.setattr(loop, "time", lambda: now)
    emitted = []
    buffer = ObservationBuffer(emitted.append)
    counts = []
    for _ in range(10):
        buffer.defer_for_key()
        buffer.add(Observation(now, "docker", "event", {}))
        counts.append(len(emitted))
        now += 0.03  # advances the mocked loop clock; each key press defers delivery by 0.04s

    # The eighth key press, at 0.21s, is the first after the maximum delay of 0.2s.
    assert counts[:7] == [0] * 7
    assert counts[7] == 8
