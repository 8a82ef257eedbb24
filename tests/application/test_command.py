"""Test the options that name an application, and `app test` with a real program on the simulated cluster."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from console.cli.application_options import ApplicationArgs, add_application
from console.cli.common import build_options
from console.cli.main import run
from console.cli.run import remove_web_options
from console.settings import ApplicationSettings
from tests.ports import reserve_port

URL = "http://127.0.0.1:9/order"
# A shop that panics and ends when PD has another leader.
SHOP = """
import json, os, sys, urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

def find_leader():
    url = "http://%s/pd/api/v1/leader" % os.environ["PD_ENDPOINTS"].split(",")[0]
    return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url))["name"]

class Shop(BaseHTTPRequestHandler):
    def do_GET(self):
        if find_leader() != leader:
            print("panic: the leader has changed, token=abcdef0123456789", flush=True)
            os._exit(7)
        self.send_response_only(200)
        self.end_headers()

leader = find_leader()
HTTPServer(("127.0.0.1", int(sys.argv[1])), Shop).serve_forever()
"""


def write_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    (tmp_path / "config.toml").write_text(text)
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", str(tmp_path / "config.toml"))


def run_console(*words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "tests.unhurried", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("app test", "pass --url URL or --check COMMAND"),
        ("app test -- shop", "--url is missing"),
        (f"app test --url {URL} --check true", "one probe"),
        ("app test --url 127.0.0.1:8080", "must begin with http://"),
        ("app test --check 'a", "--check: No closing quotation"),
        (f"app test --url {URL}", "specify its cluster"),
        (f"app test --url {URL} --only store-kil -- shop", "did you mean 'store-kill'"),
        (f"app test --url {URL} --sim --docker -- shop", "cannot specify a cluster"),
        (f"app test --url {URL} --sim --speed 5", "cannot keep up"),
        ("app test --url sim:stuck --live", "only on the simulated cluster"),
        ("demo app --project lab", "specify your app with --url"),
        (f"demo --record a.cast --url {URL}", "does not support a real app"),
    ],
)
def test_a_wrong_command_line_gets_one_line(capsys: pytest.CaptureFixture[str], words: str, message: str) -> None:
    assert run(words.split()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line


def test_options_go_before_the_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_settings(tmp_path, monkeypatch, f'[app]\nurl = "{URL}"\ncommand = ["shop"]\nwithin = "1m"\n')
    options = add_application(build_options(), ApplicationArgs())
    assert (options.application, options.is_application_default) == (ApplicationSettings(URL, "", ["shop"], 60), True)
    assert add_application(build_options(), ApplicationArgs(check="true")).application == ApplicationSettings(
        "", "true", [], 60
    )
    assert add_application(
        build_options(), ApplicationArgs(program=["a"], within=5)
    ).application == ApplicationSettings(URL, "", ["a"], 5)


def test_wrong_settings_are_refused_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    write_settings(tmp_path, monkeypatch, '[app]\nurl = "ftp://shop"\n')
    assert run(["app", "test"]) == 2
    assert "app.url: it must begin with http://" in capsys.readouterr().err


def test_the_words_of_the_program_are_no_options_of_the_console() -> None:
    words = ["run", "--web", "--url", URL, "--", "shop", "--port", "1"]
    assert remove_web_options(words) == ["--url", URL, "--", "shop", "--port", "1"]


@pytest.mark.thorough
def test_a_program_that_never_becomes_ready_is_quoted_and_nothing_is_injected() -> None:
    result = run_console("app", "test", "--sim", "--url", URL, "--", "sh", "-c", "echo no database; exit 4")
    assert result.returncode == 6
    assert "  | no database" in result.stderr
    assert "not ready: it exited with exit code 4; nothing was injected" in result.stderr


@pytest.mark.thorough
def test_a_crash_is_found_with_its_output_and_a_control(tmp_path: Path) -> None:
    options = ["--sim", "--only", "pd-leader-transfer", "--json", "--junit", str(tmp_path / "junit.xml")]
    with reserve_port() as port:
        shop = ["--url", f"http://127.0.0.1:{port}/", "--", sys.executable, "-c", SHOP, str(port)]
        result = run_console("app", "test", *options, *shop)
    assert result.returncode == 1, result.stderr
    (row,) = json.loads(result.stdout)["faults"]
    assert (row["verdict"], row["reason"]) == ("crashed", "the app exited with exit code 7")
    assert row["panics"] == row["output"][-1:] == ["panic: the leader has changed, token=[redacted]"]
    assert row["control"].startswith("a restarted process works within")
    assert ET.parse(tmp_path / "junit.xml").find("testsuite[@name='pd-leader-transfer']//failure") is not None
