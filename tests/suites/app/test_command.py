"""Test the application options, and `app test` with a real program on the simulated cluster.

`app test` injects faults while probing an app with --url or --check. It starts the program that follows `--`.
`add_application` merges the command line (`ApplicationArgs`) into the config file's [app] table.
"""

import json
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from console.cli.commands.run import remove_web_options
from console.cli.main import run
from console.cli.options.application_options import ApplicationArgs, add_application
from console.cli.options.cluster_options import build_options
from console.experiments.runs.session_application import list_application_options
from console.model.exit_codes import ExitCode
from console.settings import ApplicationSettings
from tests.support.ports import reserve_port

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
    """Run the console in a subprocess, with timeouts relaxed for busy machines."""
    command = [sys.executable, "-m", "tests.support.relaxed_timeouts", *words]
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
        ("app test --sim --check order|grep", "use sh -c 'order|grep'"),
        (f"app test --sim --url {URL} --verify audit>log", "--verify: `>` is shell syntax"),
        (f"app test --sim --url {URL} --verify=", "--verify must not be empty"),
        ("app test --sim --check true -d x", "requires a URL"),
        (f"app test --sim --url {URL} -H token", "'Name: value'"),
        (f"app test --sim --url {URL} -H Content-Length:3", "set automatically"),
        (f"app test --sim --url {URL} -H Key:env:NO_SUCH_KEY", "NO_SUCH_KEY is not set"),
        (f"app test --sim --url {URL} -X G(ET", "not an HTTP method"),
        (f"app test --sim --url {URL} -d @missing.json", "failed to read missing.json"),
        ("experiment run domain-n-1 --sim --verify true", "no app probe specified"),
        ("app test --url sim:stuck --live", "only on the simulated cluster"),
        ("demo app --project lab", "specify your app with --url"),
        (f"demo --record a.cast --url {URL}", "requires --auto"),
    ],
)
def test_invalid_arguments_give_one_line_error(capsys: pytest.CaptureFixture[str], words: str, message: str) -> None:
    assert run(words.split()) == ExitCode.USAGE
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line


def test_options_override_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_settings(tmp_path, monkeypatch, f'[app]\nurl = "{URL}"\ncommand = ["shop"]\nwithin = "1m"\n')

    configured = add_application(build_options(), ApplicationArgs())
    other_probe = add_application(build_options(), ApplicationArgs(check="true"))
    other_program = add_application(build_options(), ApplicationArgs(program=["a"], within=5))

    assert configured.is_application_default is True  # It comes from the config file alone.
    assert configured.application == ApplicationSettings(url=URL, check="", command=["shop"], within=60)
    # A different probe may be for a different app, so the configured program is dropped.
    assert other_probe.application == ApplicationSettings(url="", check="true", command=[], within=60)
    assert other_program.application == ApplicationSettings(url=URL, check="", command=["a"], within=5)


def test_url_option_drops_configured_headers_and_verify_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = 'headers = ["X-Tenant: a"]\ndata = "x"\nverify = "audit"\nstartup_timeout = "5m"\nverify_timeout = "2m"'
    write_settings(tmp_path, monkeypatch, f'[app]\nurl = "{URL}"\n{table}\n')
    configured = add_application(build_options(), ApplicationArgs()).application

    assert configured.headers == ["X-Tenant: a"]
    assert configured.data == "x"
    assert configured.verify == "audit"

    # Only the timeouts carry over. Repeated --data values are joined, as in curl.
    other = add_application(build_options(), ApplicationArgs(url=URL, data=["a=1", "b=2"])).application
    assert other == ApplicationSettings(URL, data="a=1&b=2", startup_timeout=300, verify_timeout=120)


def test_default_app_does_not_require_its_secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An app that only the config file asks for is optional, so an unset variable is not an error."""
    write_settings(tmp_path, monkeypatch, f'[app]\nurl = "{URL}"\nheaders = ["Authorization: env:NO_SUCH_KEY"]\n')
    assert add_application(build_options(), ApplicationArgs()).is_application_default


def test_the_rerun_command_has_every_option_and_no_secret() -> None:
    args = ApplicationArgs(
        url=URL, data=["password=pear-tree"], headers=["X-Api-Key: fig-tree"], verify="audit {probes}"
    )
    words = " ".join(list_application_options(add_application(build_options(), args).application))
    assert words == (
        f"--url {URL} --header 'X-Api-Key: [redacted]' --data 'password=[redacted]' --verify 'audit {{probes}}' "
        "--within 10s"  # the default
    )


def test_invalid_setting_is_reported_by_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    write_settings(tmp_path, monkeypatch, '[app]\nurl = "ftp://shop"\n')
    assert run(["app", "test"]) == ExitCode.USAGE
    assert "app.url: it must begin with http://" in capsys.readouterr().err


def test_app_arguments_are_not_parsed_as_console_options() -> None:
    """`run --web` relaunches the console without --web and --port. This --port belongs to the app."""
    words = ["run", "--web", "--url", URL, "--", "shop", "--port", "1"]
    assert remove_web_options(words) == ["--url", URL, "--", "shop", "--port", "1"]


@pytest.mark.longest
def test_app_startup_failure_shows_output_and_injects_nothing() -> None:
    """The terminal shows only the end of the app's output. The log has all of it."""
    result = run_console(
        "app", "test", "--sim", "--url", URL, "--", "sh", "-c", "echo why; seq 30; echo no database; exit 4"
    )

    log_path = Path(result.stderr.partition("log: ")[2].splitlines()[0])

    assert log_path.read_text().startswith("why\n")
    assert result.returncode == ExitCode.NOT_RUN
    assert "  | no database" in result.stderr
    assert "not ready: it exited with exit code 4; nothing was injected" in result.stderr


@pytest.mark.longest
def test_app_crash_is_reported_with_output_and_restart_result(tmp_path: Path) -> None:
    options = ["--sim", "--only", "pd-leader-transfer", "--json", "--junit", str(tmp_path / "junit.xml")]
    with reserve_port() as port:
        shop = ["--url", f"http://127.0.0.1:{port}/", "--", sys.executable, "-c", SHOP, str(port)]
        result = run_console("app", "test", *options, *shop)
    assert result.returncode == ExitCode.CHECK_FAILED, result.stderr

    (row,) = json.loads(result.stdout)["faults"]
    assert (row["verdict"], row["reason"]) == ("crashed", "the app exited with exit code 7")
    assert row["panics"] == row["output"][-1:] == ["panic: the leader has changed, token=[redacted]"]
    assert row["control"].startswith("after a restart, the app was stable")  # It accepts the new leader.
    assert ET.parse(tmp_path / "junit.xml").find("testsuite[@name='pd-leader-transfer']//failure") is not None


# SHOP with its panic replaced: it acknowledges every POST, but stops saving them once PD has another leader.
FORGETFUL_SHOP = SHOP.replace("do_GET", "do_POST").replace(
    SHOP[SHOP.index("        if find_leader()") : SHOP.index("        self.send_response_only")],
    """        probe = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if find_leader() == leader:
            print(probe, "acknowledged", file=open(sys.argv[2], "a"), flush=True)
""",
)


@pytest.mark.thorough
def test_a_lost_write_fails_the_test_although_every_probe_passed(tmp_path: Path) -> None:
    ledger = tmp_path / "ledger"
    # The command prints acknowledged probes that are missing from the ledger, and fails if there are any.
    # The console replaces {probes} with a file of "ID outcome" lines, and {id} below with each probe's ID.
    verify = f"sh -c '! grep acknowledged {{probes}} | grep -vxFf {ledger}'"
    options = ["--sim", "--only", "pd-leader-transfer", "--json", "--junit", str(tmp_path / "junit.xml")]
    with reserve_port() as port:
        probe = ["--url", f"http://127.0.0.1:{port}/", "-d", "{id}", "--verify", verify]
        result = run_console(
            "app", "test", *options, *probe, "--", sys.executable, "-c", FORGETFUL_SHOP, str(port), str(ledger)
        )

    assert result.returncode == ExitCode.CHECK_FAILED, result.stderr

    report = json.loads(result.stdout)
    (row,) = report["faults"]
    assert report["result"] == "FAIL"
    assert row["result"] == "FAIL"
    assert row["verdict"] == "verify failed"
    assert report["data"]["first_failed_after"] == "pd-leader-transfer"

    # The lost write is quoted in the JSON report, the verify log and JUnit.
    lost = report["data"]["output"][-1]
    assert lost.endswith(" acknowledged")
    assert lost not in ledger.read_text()
    verify_log = next(Path(path) for path in row["logs"] if path.endswith("verify.log"))
    assert lost in verify_log.read_text()
    failure = ET.parse(tmp_path / "junit.xml").find(".//testcase[@name='verify_failures = 0']/failure")
    assert lost in failure.text
