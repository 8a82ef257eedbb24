"""Test sequences of commands against a long-running simulated cluster.

The journal is the database table of injected faults. A test simulates an open console UI by taking its lease.
In incident JSON, `found` means that it began before the command started, and `dated` that its start time is known.
`run_command` runs the CLI in a subprocess. With `home="elsewhere"` it uses a second data directory and journal.
"""

import json
import re

import pytest

from console.model.exit_codes import ExitCode
from console.monitor.observe import probe
from console.settings import get_config_path
from console.sim.server import SimServer
from console.storage import Database
from console.storage.leases import CONSOLE_LEASE, acquire_lease

from .console_process import NO_ENGINE, run_console

pytestmark = pytest.mark.thorough


@pytest.fixture
def server():
    with SimServer() as started:
        yield started


@pytest.fixture
def run_command(server, tmp_path):
    """Return a function that runs a command; `with_engine=False` leaves out the cluster's address."""

    def run_in_home(*words, with_engine=True, home="home"):
        engine_option = ("--docker-host", server.addresses.docker_host) if with_engine else ()
        return run_console(*words, *engine_option, DOCKER_HOST=NO_ENGINE, CHAOS_CONSOLE_HOME=str(tmp_path / home))

    yield run_in_home
    run_in_home("revert", with_engine=False)


def inject_into_tikv1(run_command, fault, home="home"):
    result = run_command("inject", fault, "tikv1", "--duration", "300", home=home)
    assert result.returncode == ExitCode.OK, result.stderr


@pytest.mark.longest
def test_incident_is_marked_injected_only_if_in_local_journal(run_command):
    inject_into_tikv1(run_command, "kill")
    for home, is_injected in (("home", True), ("elsewhere", False)):
        listed = json.loads(run_command("incidents", "--wait", "1", "--json", home=home).stdout)
        assert {i["component"]: i["injected"] for i in listed}["tikv1"] is is_injected
    head, *rows = run_command("incidents", "--wait", "1").stdout.splitlines()

    assert head.endswith("INJECTED")
    assert next(row for row in rows if "tikv1" in row).endswith("yes")


@pytest.mark.longest
@pytest.mark.parametrize("is_console_open", [False, True])
@pytest.mark.parametrize("command", ["incidents", "diagnose"])
async def test_short_command_does_not_record_and_defers_tickets_to_console(
    run_command, tmp_path, command, is_console_open
):
    inject_into_tikv1(run_command, "kill")
    if is_console_open:
        db = await Database.open(tmp_path / "home" / "console.db")
        ((lab,),) = await db.fetch_rows("SELECT DISTINCT lab FROM injections", ())
        await acquire_lease(db, lab, CONSOLE_LEASE, holder="a console", seconds=300)
        await db.close()

    result = run_command(command, "--wait", "3")

    assert result.returncode == ExitCode.CHECK_FAILED  # because it found an incident
    assert list(tmp_path.glob("home/records/*.jsonl*")) == []

    tickets = json.loads(run_command("tickets", "list", "--json", with_engine=False).stdout)
    # If a console is open, creating the ticket is left to it.
    assert bool(tickets) == (not is_console_open)


@pytest.mark.longest
async def test_probe_measures_the_simulated_network(server, run_command):
    inject_into_tikv1(run_command, "latency")
    path_ms = {}
    for name, port in server.call(lambda w: [(s.name, s.container.ports[20180]) for s in w.stores.values()]):
        connection = probe.Connection()
        await connection.send_request(f"http://127.0.0.1:{port}", "/status", deadline_s=20)
        path_ms[name] = connection.tcp_info.path_ms
    assert path_ms["tikv0"] < 1 < 50 <= path_ms["tikv1"]


HOUR_S = 3600


def find_store_incident(run_command):
    listed = json.loads(run_command("incidents", "--wait", "2", "--json").stdout)
    return next(i for i in listed if i["component"] == "tikv1")


@pytest.mark.longest
async def test_existing_incident_gets_start_time_from_journal(run_command, tmp_path):
    inject_into_tikv1(run_command, "pause")

    # Backdate the injection by three hours.
    db = await Database.open(tmp_path / "home" / "console.db")
    await db.execute("UPDATE injections SET began_wall = began_wall - ?", (3 * HOUR_S,))
    await db.close()

    incident = find_store_incident(run_command)
    assert incident["found"] is True
    assert incident["dated"] is True
    assert incident["ago_s"] // HOUR_S == 3
    assert re.search(r" \d{5}s ago ", run_command("incidents", "--wait", "2").stdout)  # about 10800s
    assert "tikv1 has been paused for 3h." in run_command("diagnose", "--wait", "2").stdout
    assert "tikv1 has been paused for 3h." in run_command("ask", "what is wrong?").stdout


@pytest.mark.longest
@pytest.mark.parametrize("is_console_open", [False, True])
async def test_existing_incident_gets_start_time_from_open_console_ticket(run_command, tmp_path, is_console_open):
    """The fault is in another journal. Without a console, the ticket may be that of an earlier occurrence."""
    inject_into_tikv1(run_command, "pause", home="elsewhere")

    # Open a ticket for the incident, and backdate it by three hours.
    run_command("incidents", "--wait", "3")
    db = await Database.open(tmp_path / "elsewhere" / "console.db")
    ((lab,),) = await db.fetch_rows("SELECT lab FROM injections", ())
    await db.close()
    db = await Database.open(tmp_path / "home" / "console.db")
    await db.execute("UPDATE tickets SET began_wall = began_wall - ?", (3 * HOUR_S,))
    ((ticket,),) = await db.fetch_rows("SELECT id FROM tickets WHERE component = 'tikv1'", ())
    if is_console_open:
        await acquire_lease(db, lab, CONSOLE_LEASE, holder="a console", seconds=300)
    await db.close()

    incident = find_store_incident(run_command)
    answer = run_command("ask", "--ticket", ticket, "what happened?").stdout

    assert run_command("revert", with_engine=False, home="elsewhere").returncode == 0
    assert incident["found"] is True
    assert incident["dated"] == is_console_open
    assert incident["ago_s"] // HOUR_S == (3 if is_console_open else 0)
    assert f"tikv1 has been paused for {'3h' if is_console_open else 'at least'}" in answer
    assert "As of" not in answer  # That suffix would mark the ticket's stored diagnosis instead of a live one.


@pytest.mark.longest
def test_a_local_model_answers_after_the_rules_and_its_request_is_saved(run_command, server):
    # The simulator also serves a mock LLM. An autouse fixture makes the config file temporary.
    get_config_path().write_text(f"[diagnose]\nbase_url = '{server.addresses.anthropic}'\n")
    inject_into_tikv1(run_command, "kill")
    heads = [line for line in run_command("diagnose").stdout.splitlines() if " on tikv1, " in line]
    assert [head.partition(":")[0] for head in heads] == ["rules", "local-model"]

    saved = json.loads(run_command("diagnose", "--last-request", with_engine=False).stdout)
    assert "response_format" in saved["request"]


@pytest.mark.longest
def test_rule_diagnosis_remains_if_the_model_fails(run_command):
    get_config_path().write_text("[diagnose]\nbase_url = 'http://127.0.0.1:1'\n")
    inject_into_tikv1(run_command, "kill")
    failed = run_command("diagnose", "--json")
    answer = json.loads(failed.stdout)

    assert failed.returncode == ExitCode.CHECK_FAILED
    assert answer["author"] == "rules"
    assert answer["component"] == "tikv1"
    assert "is unreachable" in answer["model_error"]
    assert answer["model_error"] in failed.stderr


@pytest.mark.longest
def test_logs_are_searched_on_request_and_the_output_says_so(run_command, server):
    # "versioninfo" appears only in a server's startup log line.
    searched = run_command("search", "--logs", "--json", "versioninfo")
    assert {f["where"] for f in json.loads(searched.stdout)} == {"log"}
    assert "log lines of" in searched.stderr

    # Logs are not read without a cluster option, and are unavailable with --pd. No match gives CHECK_FAILED.
    for options in ((), ("--pd", server.addresses.pd["pd0"])):
        without = run_command("search", *options, "versioninfo", with_engine=False)
        assert without.returncode == ExitCode.CHECK_FAILED
        assert "logs were not searched" in without.stderr
    assert "logs were not searched" in run_command("search", "sigkill", with_engine=False).stderr


def test_a_disarmed_console_refuses_an_experiment_before_its_baseline(run_command):
    # Reverting all faults disarms the console.
    assert run_command("inject", "cpu", "tikv1").returncode == 0
    assert run_command("revert", with_engine=False).returncode == 0

    refused = run_command("experiment", "run", "domain-n-1")
    assert refused.returncode == ExitCode.REFUSED
    assert refused.stdout == ""
    assert all(part in refused.stderr for part in ("DISARMED", "`chaos-console arm REASON`", "press A"))

    as_json = run_command("experiment", "run", "domain-n-1", "--json")
    assert as_json.returncode == ExitCode.REFUSED
    assert json.loads(as_json.stdout) == []

    # No run is stored, and both refusals are audited.
    assert json.loads(run_command("experiment", "runs", "--json", with_engine=False).stdout) == []

    rows = json.loads(run_command("audit", "list", "--action", "refused", "--json", with_engine=False).stdout)
    assert len(rows) == 2
    assert all("DISARMED" in str(row) for row in rows)


@pytest.mark.longest
def test_regions_are_listed_and_a_dead_store_fails_the_check(run_command):
    healthy = run_command("regions")
    assert healthy.returncode == 0
    assert len(healthy.stdout.splitlines()) == 13  # a header and 12 regions

    inject_into_tikv1(run_command, "kill")
    degraded = run_command("regions", "--json")
    assert degraded.returncode == ExitCode.CHECK_FAILED
    assert {region["peers"]["tikv1"] for region in json.loads(degraded.stdout)["regions"]} == {"down"}
