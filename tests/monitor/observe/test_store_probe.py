"""Test that a store probe reports its interval when it slows down."""

from console.model.observation import Observation
from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import LEARNING_ANSWERS, PERIODS, Pace, Poll
from console.monitor.observe.supervised_source import HealthReporter
from console.monitor.observe.tikv import ServerProbe

from .servers import answer_ok, run_server


async def test_relaxed_probe_reports_its_period() -> None:
    """Judged by the default 250ms interval, the probe would look stale and every fault would be refused."""
    reported: list[Observation] = []
    clock = Clock()
    pace = Pace(count_processes=lambda: 3)
    async with run_server(answer_ok) as url:
        health = HealthReporter("probes", reported.append, clock, period_s=PERIODS[Poll.PUBLISHED_PORT].full)
        probe = ServerProbe(
            "tikv0",
            get_published_url=lambda: url,
            get_direct_url=lambda: url,
            clock=clock,
            emit=reported.append,
            health=health,
            pace=pace,
        )
        # Polling slows to the calm period once the direct address also responds and a healthy baseline is learned.
        probe._direct_probe.is_responding = True
        for _ in range(3 * LEARNING_ANSWERS):
            pace.note_response("tikv0", {"status": 200, "rtt_ms": 1000.0})

        await probe.request_status()

    health_report = next(observation for observation in reported if observation.kind == "source/probes")
    assert health_report.data == {"ok": True, "period_s": PERIODS[Poll.PUBLISHED_PORT].calm}
