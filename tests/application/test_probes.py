"""Test the probes: what passes, where they go, and their rate beside an application that hangs."""

from __future__ import annotations

import asyncio

import pytest

from console.application.probes import Prober
from console.application.real import RealApplication
from console.cluster.fold import fold_all
from console.demo.tape.virtual_session import LoopClock, run_in_virtual_time
from console.model.application_stats import list_stalls
from console.model.cluster import Cluster
from console.settings import ApplicationSettings
from tests.local_http import CLOSE, LocalHttp, LocalResponse, serve_http


async def probe_once(**settings: str) -> str:
    application = RealApplication(ApplicationSettings(**settings))
    await application.start(["pd:1", "pd:2"])
    try:
        return await application.probe()
    finally:
        await application.stop()


async def test_a_url_passes_with_a_status_of_success_alone() -> None:
    server = LocalHttp(204, LocalResponse(500, "no leader; password=hunter2secret"), CLOSE)
    with serve_http(server) as url:
        passed, failed, closed = [await probe_once(url=f"{url}/order?n=1") for _ in range(3)]
    assert not passed
    assert failed.startswith('HTTP 500 "no leader')
    assert "hunter2secret" not in failed
    assert closed
    assert [request.path for request in server.asked] == ["/order?n=1"] * 3


async def test_a_probe_follows_no_redirect_and_uses_no_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    elsewhere = LocalHttp()
    with serve_http(elsewhere) as other, serve_http(LocalHttp(LocalResponse(302, None, {"Location": other}))) as url:
        monkeypatch.setenv("http_proxy", other)
        assert await probe_once(url=url) == "HTTP 302"
    assert not elsewhere.asked


async def test_a_check_passes_by_its_exit_code() -> None:
    assert not await probe_once(check="sh -c 'test $PD_ENDPOINTS = pd:1,pd:2'")
    assert await probe_once(check="sh -c 'echo no leader; exit 2'") == "exit code 2: no leader"


class Hanging:
    """An application whose probes never return if they are sent from `began` to `ended`."""

    end = ""

    def __init__(self, clock: LoopClock, began: float, ended: float) -> None:
        self._clock, self._began, self._ended = clock, began, ended
        self.sent: list[float] = []
        self.open = self.most_open = 0

    def take_panics(self) -> tuple[str, ...]:
        return ()

    async def probe(self) -> str:
        self.sent.append(self._clock.now())
        self.open += 1
        self.most_open = max(self.most_open, self.open)
        try:
            await asyncio.sleep(1e6 if self._began <= self._clock.now() < self._ended else 0.01)
        finally:
            self.open -= 1
        return ""


async def probe_hanging(began: float, ended: float) -> tuple[Hanging, Cluster]:
    clock = LoopClock(0.0)
    application = Hanging(clock, began, ended)
    observations = []
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(Prober(application, 10.0, clock, observations.append).run(), ended + 15)
    return application, fold_all(observations)


@pytest.mark.parametrize("seconds", [5.0, 7.3, 12.9, 65.1])
@pytest.mark.parametrize("began", [10.0, 10.3, 10.9])
def test_a_hang_is_measured_to_a_second_and_a_half_with_few_probes_open(began: float, seconds: float) -> None:
    application, cluster = run_in_virtual_time(probe_hanging(began, began + seconds))
    (stall,) = list_stalls(cluster.application)
    assert seconds <= stall.seconds <= seconds + 1.5
    assert cluster.application.error == "timed out after 10s"
    assert application.most_open <= 11
    assert all(later - earlier > 0.99 for earlier, later in zip(application.sent, application.sent[4:], strict=False))
