"""Test which observations may wait for their group."""

from console.model.observation import Observation
from console.observe.plan import URGENT_FAILURES, ObservationBuffer

REFUSED = Observation(1.0, "tikv0", "status", {"error": "ConnectError"})
ANSWERED = Observation(1.0, "tikv0", "status", {"status": 200})


async def test_a_failure_waits_only_while_it_is_no_news():
    passed = []
    buffer = ObservationBuffer(passed.append)
    sent = [*[REFUSED] * (URGENT_FAILURES + 2), ANSWERED]
    for obs in sent:
        buffer.add(obs)
    assert passed == sent[:URGENT_FAILURES]
    buffer.add(REFUSED)
    assert passed == [*sent, REFUSED]
