"""Test that a session never writes, prints or displays planted secrets."""

import base64
import json
import logging
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from console import log
from console.cli.main import run as run_cli
from console.session.factory import open_session
from console.session.options import Options
from console.util.secrets import redact_known_secrets, redact_secrets, register_secret

PASSWORD = "Pl4nted/s3cret+word"
ENCODED_PASSWORD = "Pl4nted%2Fs3cret%2Bword"  # the password as it is written in a URL


class PdWithPassword(BaseHTTPRequestHandler):
    """A PD member that wants a password and, as some proxies do, repeats what it was sent in its answers."""

    protocol_version = "HTTP/1.1"

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the name of the base class
        """Log nothing to the terminal."""

    def _answer(self) -> None:
        sent = self.headers.get("Authorization", "")
        expected = "Basic " + base64.b64encode(f"u:{PASSWORD}".encode()).decode()
        status = 200 if sent == expected else 401
        path = self.path.removeprefix("/pd/api/v1")
        answers: dict[str, object] = {
            "/members": {"members": [{"name": "pd0", "member_id": 1}], "leader": {"name": "pd0"}},
            "/stores": {"stores": [{"store": {"id": 1, "address": f"{PASSWORD}:20160", "state_name": "Up"}}]},
            "/health": [{"name": "pd0", "health": True}],
            "/operators": [f"operator of {PASSWORD}"],
            "/config/schedule": {"note": PASSWORD},
        }
        body = json.dumps(answers.get(path, {})).encode() if status == 200 else f"no {PASSWORD}".encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = _answer

    def do_POST(self) -> None:
        """Answer as etcd's gateway does."""
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self._answer()


@pytest.fixture
def url() -> Iterator[str]:
    server = ThreadingHTTPServer(("127.0.0.1", 0), PdWithPassword)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://u:{ENCODED_PASSWORD}@127.0.0.1:{server.server_port}"
    server.shutdown()


def list_leaking_files(folder: Path) -> list[str]:
    """List the files that hold the secret, in any of its forms."""
    forms = [PASSWORD.encode(), ENCODED_PASSWORD.encode(), json.dumps(PASSWORD)[1:-1].encode()]
    return [str(p) for p in folder.rglob("*") if p.is_file() and any(form in p.read_bytes() for form in forms)]


@pytest.fixture
def restore_log_handlers() -> Iterator[None]:
    """Remove the log handlers that the test adds."""
    before = list(logging.getLogger().handlers)
    yield
    for handler in [h for h in logging.getLogger().handlers if h not in before]:
        logging.getLogger().removeHandler(handler)
        handler.close()


@pytest.mark.usefixtures("restore_log_handlers")
async def test_pd_password_is_never_shown_or_written(url: str, tmp_path: Path) -> None:
    home = tmp_path / "home"
    log.start_logging(home, debug=True)
    session = await open_session(Options(pd=(url,), home=home))
    await session.start()

    # Wait for PD's operator list, which contains the password.
    assert await session.wait_until(lambda: bool(session.view().cluster.operators), 20), session.view().cluster.sources
    view = session.view()
    assert view.cluster.get_probe("pd0", "ping").reach.value == "ok", "the probe has the credentials too"

    session.note(f"somebody typed {PASSWORD}")
    shown = [view.project, *(event.text for event in session.view().timeline)]
    await session.close("over")
    assert not [text for text in shown if PASSWORD in text or ENCODED_PASSWORD in text]
    assert list_leaking_files(home) == []
    assert list((home / "records").glob("*.jsonl")), "the leak check must have covered a recording"


@pytest.mark.thorough
@pytest.mark.parametrize("args", [["status"], ["status", "--json"], ["incidents"]])
def test_command_never_prints_the_password(url: str, capfd: pytest.CaptureFixture[str], args: list[str]) -> None:
    run_cli([*args, "--pd", url])
    out, err = capfd.readouterr()
    assert out
    assert PASSWORD not in out + err
    assert ENCODED_PASSWORD not in out + err


def test_json_escaped_and_url_encoded_secrets_are_redacted() -> None:
    register_secret('quote"and/slash')
    assert redact_known_secrets(json.dumps({"x": 'quote"and/slash'})) == '{"x": "[redacted]"}'
    assert redact_known_secrets("http://u:quote%22and%2Fslash@h") == "http://u:[redacted]@h"
    assert redact_secrets('a quote"and/slash b') == "a [redacted] b"


def test_value_too_short_for_a_secret_is_not_redacted() -> None:
    register_secret("y")
    assert redact_known_secrets("why not") == "why not"
