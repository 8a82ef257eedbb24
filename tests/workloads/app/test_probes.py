"""Test application probes: pass criteria, request handling, and the probe rate while the application hangs.

`LocalHttp` returns the given responses in order, and records the requests in `asked`. CLOSE drops the connection.
"""

import asyncio
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import LoopClock, run_in_virtual_time
from console.model.application import ProbeResult
from console.model.cluster import Cluster
from console.monitor.impact.lag import list_stalls
from console.monitor.observe.supervised_source import run_concurrently
from console.monitor.state.fold import fold_all
from console.settings import ApplicationSettings
from console.util.secrets import redact_known_secrets
from console.workloads.app import real
from console.workloads.app.http_probe import HttpProbe
from console.workloads.app.logs import ApplicationLogs, ProbeLog
from console.workloads.app.probes import Prober
from console.workloads.app.program import ProgramError
from console.workloads.app.real import RealApplication
from tests.support.impact import measure_impact
from tests.support.local_http import CLOSE, LocalHttp, LocalResponse, serve_http


async def probe_once(**settings) -> ProbeResult:
    """Start an application with these settings, and send it one probe with the ID 42."""
    application = RealApplication(ApplicationSettings(**settings), ApplicationLogs())
    await application.start(["pd:1", "pd:2"])
    try:
        return await application.probe("42")
    finally:
        await application.stop()


async def test_http_probe_passes_only_on_success_status() -> None:
    server = LocalHttp(204, LocalResponse(500, "no leader; password=hunter2secret"), CLOSE)
    with serve_http(server) as url:
        passed, failed, closed = [await probe_once(url=f"{url}/order?n=1") for _ in range(3)]

    assert not passed.error
    assert failed.error.startswith('HTTP 500 "no leader')
    assert "hunter2secret" not in failed.error
    assert closed.error
    assert [(r.method, r.path, r.headers["Accept"]) for r in server.asked] == [("GET", "/order?n=1", "*/*")] * 3


async def test_only_a_write_that_cannot_have_been_applied_counts_as_failed() -> None:
    """A 400 or 429 rejects the request. A redirect, timeout, 5xx or disconnect can follow a committed write."""
    outcomes = {200: "acknowledged", 400: "failed", 429: "failed", 303: "unknown", 408: "unknown", 500: "unknown"}
    outcomes |= {503: "unknown", CLOSE: "unknown"}
    with serve_http(LocalHttp(*outcomes)) as url:
        results = {status: await probe_once(url=url) for status in outcomes}

    assert {status: result.outcome for status, result in results.items()} == outcomes
    assert results[429].error_kind == "rate limited"

    # The server is now closed.
    refused = await probe_once(url=url)
    assert (refused.outcome, refused.error_kind) == ("failed", "unreachable")


async def test_a_request_follows_the_conventions_of_curl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BANK_KEY", "k-from-the-environment")
    (tmp_path / "body.json").write_text('{"id": {id}, "note": "é"}\r\n', encoding="utf-16")
    headers = ["Content-Type: application/json", "Idempotency-Key: {id}", "X-Key: env:BANK_KEY", "Host: bank"]
    server = LocalHttp()
    with serve_http(server) as url:
        await probe_once(url=url + "/pay/{id}", data="id={id}")
        await probe_once(url=url, request="PUT", data=f"@{tmp_path}/body.json", headers=[*headers, "User-Agent: me"])

    form, document = server.asked
    assert form.method == "POST"
    assert form.path == "/pay/42"
    assert form.body == b"id=42"
    assert form.headers["Content-Type"] == "application/x-www-form-urlencoded"
    assert document.method == "PUT"
    assert document.body == {"id": 42, "note": "é"}
    assert document.headers["Content-Type"] == "application/json"
    assert document.headers["Idempotency-Key"] == "42"
    assert document.headers["X-Key"] == "k-from-the-environment"
    assert document.headers["Host"] == "bank"
    assert document.headers["User-Agent"] == "me"


@pytest.mark.thorough
async def test_secrets_of_the_request_are_redacted_when_the_app_echoes_them() -> None:
    secrets = ["plum-tree-one", "plum-tree-two", "plum-tree-three", "plum-tree-four"]
    with serve_http(LocalHttp(LocalResponse(500, " and ".join(secrets)))) as url:
        result = await probe_once(
            url=f"{url}/?api_key={secrets[0]}",
            data=f'{{"password": "{secrets[1]}"}}',
            headers=[f"Authorization: Bearer {secrets[2]}", f"Cookie: sid={secrets[3]}; theme=dark"],
        )
    assert result.error.count("[redacted]") == 4
    assert "plum" not in result.error


def test_decoded_values_are_redacted_but_not_literals_or_placeholders() -> None:
    data = '{"page_token": null, "auth": true, "client_token": "{id}"}'

    # Creating a probe registers its secrets for redaction.
    HttpProbe(ApplicationSettings("http://bank/?password=p%40ss-word", data=data, headers=["X-Session-Sticky: false"]))
    assert redact_known_secrets("null true false {id} p@ss-word") == "null true false {id} [redacted]"


@pytest.mark.parametrize("ending", [b"", b"4\r\nsa"], ids=["between chunks", "inside a chunk"])
async def test_a_response_passes_only_when_it_is_complete(ending: bytes) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        # One full 64 KiB chunk, but never the empty chunk that ends the body.
        writer.write(
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n10000\r\n" + b"x" * 65536 + b"\r\n" + ending
        )
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        result = await probe_once(url=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/")
    assert result.outcome == "unknown"


async def test_a_probe_follows_no_redirect_and_uses_no_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    elsewhere = LocalHttp()
    with serve_http(elsewhere) as other, serve_http(LocalHttp(LocalResponse(302, None, {"Location": other}))) as url:
        monkeypatch.setenv("http_proxy", other)
        result = await probe_once(url=url)
        assert result.error == f"HTTP 302 redirect to {other}; probes do not follow redirects"
    assert not elsewhere.asked


@pytest.mark.thorough
async def test_a_check_passes_by_its_exit_code() -> None:
    with_environment = await probe_once(
        check="""sh -c 'test "$(printenv PD_ENDPOINTS PROBE_ID | xargs)" = "pd:1,pd:2 42"'"""
    )
    assert not with_environment.error

    with_placeholders = await probe_once(check="test {pd}/{id} = pd:1,pd:2/42")
    assert not with_placeholders.error

    # The outcome is unknown, because a command can fail after its write was committed.
    failed = await probe_once(check="sh -c 'echo no leader; exit 2'")
    assert (failed.outcome, failed.error) == ("unknown", "exit code 2: no leader")


@pytest.mark.parametrize("status", [200, 404, 500])
async def test_a_program_is_not_started_while_another_process_answers(status: int, tmp_path: Path) -> None:
    with serve_http(LocalHttp(status)) as url, pytest.raises(ProgramError, match="another process already answers"):
        await probe_once(url=url, command=["touch", str(tmp_path / "started")])
    assert not (tmp_path / "started").exists()


async def test_a_check_must_fail_before_the_program_starts() -> None:
    """Otherwise the check does not depend on the program under test."""
    with pytest.raises(ProgramError, match="already passes"):
        await probe_once(check="true", command=["sleep", "60"])


async def test_start_ignores_gateway_error_but_rejects_surviving_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each start first probes the URL. A 502 is only a proxy, but a 500 means that the old app is still running."""
    monkeypatch.setattr(real, "RELEASE_TIMEOUT_S", 0.0)
    with serve_http(LocalHttp(502, 500)) as url:  # one response for each start
        application = RealApplication(ApplicationSettings(url, command=["sleep", "60"]), ApplicationLogs())
        await application.start([])
        await application.stop()
        with pytest.raises(ProgramError, match="--init"):  # the suggested fix for `docker run`
            await application.start([])


class HangingApplication:
    """An application whose probes never return if they are sent from `began` to `ended`."""

    end = ""  # how the process exited; empty while it runs

    def __init__(self, clock: LoopClock, began: float, ended: float) -> None:
        self._clock, self._began, self._ended = clock, began, ended
        self.sent: list[float] = []
        self.in_flight = self.max_in_flight = 0

    def take_panics(self) -> tuple[str, ...]:
        return ()

    async def probe(self, probe_id: str) -> ProbeResult:
        self.sent.append(self._clock.now())
        self.in_flight += 1
        self.max_in_flight = max(self.max_in_flight, self.in_flight)
        try:
            await asyncio.sleep(1e6 if self._began <= self._clock.now() < self._ended else 0.01)
        finally:
            self.in_flight -= 1
        return ProbeResult()


async def probe_hanging(began: float, ended: float) -> tuple[HangingApplication, Cluster]:
    clock = LoopClock(0.0)
    application = HangingApplication(clock, began, ended)
    observations = []
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(
            Prober(application, ProbeLog(), within_s=10.0, clock=clock, emit=observations.append).run(), ended + 15
        )
    return application, fold_all(observations)


@pytest.mark.parametrize("seconds", [5.0, 7.3, 12.9, 65.1])
@pytest.mark.parametrize("began", [10.0, 10.3, 10.9])
def test_hang_is_measured_accurately_with_few_probes_in_flight(began: float, seconds: float) -> None:
    application, cluster = run_in_virtual_time(probe_hanging(began, began + seconds))
    (stall,) = list_stalls(measure_impact(cluster))

    # During a hang, one probe is sent per second and times out after 10s. That bounds the error and the backlog.
    assert seconds <= stall.seconds <= seconds + 1.5
    assert cluster.application.error == "timed out after 10s"
    assert application.max_in_flight <= 11
    # At most four probes are sent per second.
    assert all(later - earlier > 0.99 for earlier, later in zip(application.sent, application.sent[4:], strict=False))


async def pause_while_hanging() -> tuple[list[str], list[str], int]:
    """Return the probe log at the start and end of a pause, and the total number of probes sent."""
    clock = LoopClock(0.0)
    application = HangingApplication(clock, began=5.0, ended=6.0)
    log = ProbeLog()
    prober = Prober(application, log, within_s=10.0, clock=clock, emit=lambda _: None)
    async with run_concurrently("probes", prober.run()):
        await asyncio.sleep(7)
        async with prober.pause():
            assert not application.in_flight
            log_at_start = list(log.iter_lines())
            await asyncio.sleep(30)
            log_at_end = list(log.iter_lines())
        await asyncio.sleep(5)
    return log_at_start, log_at_end, len(application.sent)


def test_a_pause_waits_for_pending_probes_and_sends_none() -> None:
    log_at_start, log_at_end, total_sent = run_in_virtual_time(pause_while_hanging())
    assert log_at_start == log_at_end
    # A line is `ID OUTCOME`. Only one probe was sent during the 1s hang, and it timed out.
    assert [line.split()[1] for line in log_at_start].count("unknown") == 1
    assert total_sent > len(log_at_start)
