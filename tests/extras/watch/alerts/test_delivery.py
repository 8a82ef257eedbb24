"""Test alert delivery to PagerDuty, chat and email, against working and failing mock servers.

Chat and email go through the Apprise library: json:// is its webhook scheme, and `rto` and `cto` are its read and
connect timeouts. A `final` error is not retried. `LocalHttp` returns the given responses in order, then `baseline`.
"""

import json
import socketserver
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from pathlib import Path

import pytest

from console.extras.watch.alerts import delivery
from console.extras.watch.alerts.alert import Alert, Phase
from console.extras.watch.alerts.delivery import DeliveryError, check_address, deliver_alert, deliver_report
from console.util.http.web_api import parse_retry_after
from console.util.structs import replace
from tests.support.local_http import CLOSE, HANG, LocalHttp, LocalResponse, serve_http


def build_alert(phase: Phase = Phase.BEGAN) -> Alert:
    return Alert("s/i1", phase, "critical", "kill", "tikv1", "kill of tikv1", "text", time.time())


@pytest.fixture(autouse=True)
def _short_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery, "DEADLINE_S", 0.5)


def test_pagerduty_trigger_and_resolve_share_dedup_key() -> None:
    receiver = LocalHttp()
    with serve_http(receiver) as url:
        deliver_alert(f"pagerduty:KEY@{url}/enqueue", build_alert())
        deliver_alert(f"pagerduty:KEY@{url}/enqueue", build_alert(Phase.OVER))

    began, over = receiver.bodies
    assert (began["event_action"], over["event_action"]) == ("trigger", "resolve")
    assert began["dedup_key"] == over["dedup_key"] == "s/i1"
    assert began["payload"]["severity"] == "critical"


@pytest.mark.parametrize(
    ("response", "wait_s", "final"),
    [
        (LocalResponse(429, headers={"Retry-After": "7"}), 7.0, False),
        (LocalResponse(500), 0.0, False),
        (LocalResponse(400), 0.0, True),
        (LocalResponse(CLOSE), 0.0, False),
        (LocalResponse(HANG), 0.0, False),
    ],
    ids=["429", "500", "400", "closes", "hangs"],
)
def test_receiver_error_sets_retry_delay_and_retryability(response: LocalResponse, wait_s: float, final: bool) -> None:
    with serve_http(LocalHttp(response)) as url, pytest.raises(DeliveryError) as raised:
        deliver_alert(f"pagerduty:KEY@{url}", build_alert())
    assert (raised.value.wait_s, raised.value.final) == (wait_s, final)


def test_retry_after_may_be_a_date() -> None:
    date = format_datetime(datetime.now(UTC) + timedelta(seconds=90), usegmt=True)
    assert 60 < parse_retry_after(date) <= 90


@pytest.mark.parametrize("header", ["", "soon", "nan", "-5"])
def test_invalid_retry_after_means_no_delay(header: str) -> None:
    assert parse_retry_after(header) == 0


@pytest.mark.parametrize("header", ["1e99", pytest.param("9" * 400, id="400 digits")])
def test_retry_after_is_capped_at_six_hours(header: str) -> None:
    assert parse_retry_after(header) == 6 * 3600


@pytest.mark.thorough
def test_other_services_are_reached_by_apprise() -> None:
    receiver = LocalHttp()
    with serve_http(receiver) as url:
        deliver_alert(url.replace("http://", "json://"), build_alert())
    assert receiver.bodies[0]["title"] == "kill of tikv1"


@pytest.mark.thorough
def test_unknown_service_is_a_delivery_error() -> None:
    with pytest.raises(DeliveryError):
        deliver_alert("nonsense", build_alert())


@pytest.mark.parametrize("status", [429, 500, CLOSE, HANG])
def test_rejected_chat_message_is_retried(status: int) -> None:
    with serve_http(LocalHttp(baseline=LocalResponse(status))) as url, pytest.raises(DeliveryError) as raised:
        deliver_alert(url.replace("http://", "json://") + "?rto=0.3&cto=0.3", build_alert())
    assert not raised.value.final


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        (LocalResponse(404, "no_service"), 'error=404: "no_service"'),
        (LocalResponse(400, {"message": "Invalid blocks"}), 'error=400: {"message": "Invalid blocks"}'),
        (LocalResponse(302, headers={"Location": "/login"}), "error=302"),
        (LocalResponse(CLOSE), "closed connection without response"),
        (LocalResponse(HANG), "read timed out"),
    ],
    ids=["404", "400", "a login page", "closes", "hangs"],
)
def test_delivery_error_includes_reason(response: LocalResponse, reason: str) -> None:
    with serve_http(LocalHttp(response)) as url, pytest.raises(DeliveryError) as raised:
        deliver_alert(url.replace("http://", "json://") + "/s3cret-path?rto=0.3", build_alert())
    assert reason in str(raised.value)
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize(
    ("address", "message"),
    [
        ("https://host/hook", "a webhook URL must start with jsons://, not https://"),
        ("http://host/hook", "a webhook URL must start with json://, not http://"),
        ("slak://x", "unsupported or incomplete apprise URL"),
        ("host/hook", "unsupported or incomplete apprise URL"),
        ("mailto:", "incomplete apprise URL"),
        ("pagerduty:", "requires a service integration key"),
        ("file:", "must be a file"),
        ("file:/nowhere/alerts.log", "must be a file in an existing directory"),
    ],
)
def test_invalid_address_is_rejected_without_sending(address: str, message: str) -> None:
    with pytest.raises(DeliveryError, match=message):
        check_address(address)


@pytest.mark.parametrize(
    "address",
    [
        "json://host/hook",
        "https://hooks.slack.com/services/T1JJ3T3L2/A1BRTD4JD/TIiajkdnlazkcOXrIdevi7FQ",
        "https://discord.com/api/webhooks/1234567890/abcdefghijklmnopqrstuvwxyz",
        "pagerduty:KEY",
    ],
    ids=["webhook", "native Slack URL", "native Discord URL", "PagerDuty"],
)
def test_valid_address_is_accepted_without_sending(address: str) -> None:
    check_address(address)


def test_delivery_follows_permanent_redirect() -> None:
    receiver = LocalHttp(*(LocalResponse(308, headers={"Location": "/new"}) for _ in range(2)))
    with serve_http(receiver) as url:
        deliver_alert(url.replace("http://", "json://") + "/old", build_alert())
    assert receiver.asked[-1].path.rstrip("/") == "/new"
    assert receiver.bodies[-1]["title"] == "kill of tikv1"


def test_long_text_is_split_into_several_messages() -> None:
    receiver = LocalHttp()
    long = replace(build_alert(), text="\n".join(f"line {n} of a long report" for n in range(1500)))
    with serve_http(receiver) as url:
        deliver_alert(url.replace("http://", "json://"), long)

    assert len(receiver.bodies) > 1
    assert "line 1499 of" in receiver.bodies[-1]["message"]


class MockSmtpServer:
    """The state of `serve_mail`. `fault` is an SMTP error reply, "close" or "hang"."""

    def __init__(self, fault: str = "") -> None:
        self.fault = fault
        self.received = list[bytes]()
        self.ended = threading.Event()


@contextmanager
def serve_mail(smtp: MockSmtpServer) -> Iterator[str]:
    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            if smtp.fault == "hang":
                smtp.ended.wait(60)
            if smtp.fault in ("hang", "close"):
                return
            self.wfile.write(b"220 here\r\n")
            in_body = False
            for line in self.rfile:
                if in_body:
                    smtp.received.append(line)
                    in_body = line != b".\r\n"
                    if not in_body:
                        self.wfile.write(b"250 taken\r\n")
                elif line.upper().startswith(b"DATA"):
                    if smtp.fault:
                        self.wfile.write(smtp.fault.encode() + b"\r\n")
                        continue
                    in_body = True
                    self.wfile.write(b"354 go on\r\n")
                elif line.upper().startswith(b"QUIT"):
                    self.wfile.write(b"221 bye\r\n")
                    return
                else:
                    self.wfile.write(b"250 well\r\n")

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True).start()
        try:
            port = server.server_address[1]
            yield f"mailto://127.0.0.1:{port}?from=a@example.org&to=b@example.org&mode=insecure&cto=0.3"
        finally:
            smtp.ended.set()
            server.shutdown()


def test_alert_is_delivered_by_mail() -> None:
    smtp = MockSmtpServer()
    with serve_mail(smtp) as address:
        deliver_alert(address, build_alert())
    assert b"kill of tikv1" in b"".join(smtp.received)


@pytest.mark.parametrize("fault", ["451 try later", "554 no", "close", "hang"])
def test_mail_server_error_is_retryable(fault: str) -> None:
    with serve_mail(MockSmtpServer(fault)) as address, pytest.raises(DeliveryError) as raised:
        deliver_alert(address, build_alert())
    assert not raised.value.final


def test_report_is_emailed_with_plot(tmp_path: Path) -> None:
    plot = tmp_path / "plot.svg"
    plot.write_text("<svg/>")
    smtp = MockSmtpServer()
    with serve_mail(smtp) as address:
        deliver_report(address, "The week", "# Week\n\n| a | b |\n| --- | --- |\n| 1 | 2 |\n", [plot])
    sent = b"".join(smtp.received)

    assert b"multipart/alternative" in sent
    assert b"plot.svg" in sent


def test_report_is_written_to_a_file(tmp_path: Path) -> None:
    deliver_report(f"file:{tmp_path}/reports.jsonl", "The week", "text")
    assert json.loads((tmp_path / "reports.jsonl").read_text())["title"] == "The week"


def test_report_cannot_be_sent_to_pagerduty() -> None:
    with pytest.raises(DeliveryError, match="not reports"):
        deliver_report("pagerduty:KEY", "The week", "text")


def test_a_chat_gets_a_table_as_aligned_text() -> None:
    receiver = LocalHttp()
    with serve_http(receiver) as url:
        table = "| result | kpi |\n| --- | --- |\n| PASS | a \\| b |\n| NO DATA | c |\n"
        deliver_report(url.replace("http://", "json://"), "KPIs", f"# So\n\n{table}\nend")

    message = receiver.bodies[0]["message"]
    assert "result   kpi\nPASS     a | b\nNO DATA  c" in message
    assert "---" not in message
