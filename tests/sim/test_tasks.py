"""Run the simulator commands in the manual, and compare `cluster test` with an oracle and with a real cluster.

The oracle times every SQL request independently of the console. A verdict contradicts it unless the verdict is PASS
for a disruption shorter than the recovery time objective (RTO), or FAIL for a longer one.
"""

import csv
import json
import math
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from tests.support.marks import parametrize_first_quick

from .promises.history import ClientRequest
from .promises.verdicts import TimedTest, run_timed_test

DOCS = Path(__file__).parents[2] / "docs"
REAL_FAILOVERS = list(csv.DictReader((Path(__file__).parent / "real_failovers.csv").read_text().splitlines()))
HUNG_TIDB_SCENARIOS = ["tidb-pause", "tidb-partition", "zone-partition"]
ELECTION_SPREAD_S = 5.0  # Half the range of TiKV's random election timeout. Each real scenario ran only 1 to 3 times.


def list_simulator_commands(page: str) -> list[list[str]]:
    """Return the arguments of each `chaos-console` command on a manual page that uses the simulator."""
    lines = re.findall(r"^ *chaos-console (.*(?:--sim|sim:).*)$", (DOCS / page).read_text(), re.MULTILINE)
    return [shlex.split(line) for line in lines]


def assert_matches_real_cluster(scenario: dict, health_check: str) -> None:
    """Compare the verdict, recovery time and client impact with the runs in real_failovers.csv."""
    # The file has no host failures, so those are compared with zone failures.
    runs = [row for row in REAL_FAILOVERS if row["scenario"] == scenario["name"].replace("host-", "zone-")]
    if scenario["name"] in HUNG_TIDB_SCENARIOS:  # Only these depend on the health check.
        runs = [row for row in runs if row["health_check"] == health_check]
    impact = scenario["impact"]
    recoveries_s = [float(row["recovery_s"]) for row in runs]
    recovery_s = math.inf if impact["recovery_s"] is None else impact["recovery_s"]

    assert {scenario["result"]} == {row["result"] for row in runs}, scenario
    assert min(recoveries_s) - ELECTION_SPREAD_S <= recovery_s <= max(recoveries_s) + ELECTION_SPREAD_S, scenario
    # Outages and errors are comparable only with the same client and health check.
    for row in runs:
        if (row["client"], row["health_check"]) == ("built-in", health_check):
            assert bool(impact["outage_s"]) == bool(float(row["outage_s"])), scenario
            assert bool(impact["errors"]) == bool(int(row["errors"])), scenario


@pytest.mark.longest
@pytest.mark.timeout(600)
@pytest.mark.parametrize("health_check", ["tcp", "http"])
def test_cluster_test_fails_until_the_printed_fix_is_applied(health_check: str) -> None:
    """A TCP health check, the default, leaves clients connected to a hung TiDB server. An HTTP check does not."""
    default_command, fixed_command = list_simulator_commands("cluster-test.md")
    fix = shlex.join(fixed_command[len(default_command) :])  # --set proxy.health-check=http
    is_fixed = health_check == "http"

    observed = run_timed_test(*(fixed_command if is_fixed else default_command))

    scenarios = observed.result["scenarios"]
    assert len(scenarios) == 15  # the full default plan for `--sim --tidb 2`
    assert observed.result["mode"] == "SIMULATED"
    assert observed.list_contradictions() == []
    assert not observed.result["warnings"]

    failed = [scenario for scenario in scenarios if scenario["result"] != "PASS"]
    assert [scenario["name"] for scenario in failed] == ([] if is_fixed else HUNG_TIDB_SCENARIOS)
    assert all(fix in scenario["next_step"] for scenario in failed)
    for scenario in scenarios:
        assert_matches_real_cluster(scenario, health_check)


@pytest.mark.thorough
@parametrize_first_quick("seed", range(6), longest=range(2, 6))
def test_verdicts_match_the_oracle_on_random_clusters(seed: int) -> None:
    rng = Random(seed)
    options = [
        f"--tidb={rng.randint(2, 4)}",
        f"--stores={rng.randint(3, 6)}",
        f"--set=proxy.health-check={rng.choice(['tcp', 'http'])}",
        f"--rto={rng.choice([6, 30])}",
        f"--only={rng.choice(HUNG_TIDB_SCENARIOS)},{rng.choice(['store-pause', 'pd-leader-kill', 'host-kill'])}",
        *rng.choice([[], ["--client-timeout=5s"], ["--client-timeout=45s"]]),
    ]

    observed = run_timed_test("cluster", "test", "--sim", f"--seed={seed}", *options)

    assert observed.list_contradictions() == [], options


@pytest.mark.parametrize(
    ("verdict", "waited_s", "is_contradicted"),
    [("PASS", 10, False), ("PASS", 50, True), ("FAIL", 10, True), ("FAIL", 50, False), ("INCONCLUSIVE", 10, True)],
)
def test_oracle_contradicts_only_wrong_verdicts(verdict: str, waited_s: float, is_contradicted: bool) -> None:
    result = {"rto_s": 30, "scenarios": [{"name": "tidb-pause", "result": verdict, "explanation": ""}]}
    observed = TimedTest(result, [ClientRequest(began=100, ended=100 + waited_s)], faults={"tidb-pause": (100, 160)})
    assert bool(observed.list_contradictions()) == is_contradicted


@pytest.mark.longest
def test_same_seed_gives_the_same_result_in_another_process() -> None:
    command = [
        sys.executable,
        "-m",
        "console",
        *shlex.split("cluster test --sim --tidb 2 --only zone-kill --yes --json"),
    ]
    outputs = [subprocess.check_output(command, env={**os.environ, "PYTHONHASHSEED": seed}) for seed in "12"]
    first, second = (json.loads(output)["scenarios"] for output in outputs)
    assert first == second


@pytest.mark.longest
@pytest.mark.parametrize(
    ("app", "results", "exit_code"),
    [
        pytest.param("sql-healthy", ["PASS", "PASS"], 0, id="times out and reconnects"),
        pytest.param("sql-no-timeout", ["PASS", "FAIL"], 1, id="hangs on a paused server"),
        pytest.param("sql-no-reconnect", ["FAIL", "FAIL"], 1, id="keeps broken connections"),
    ],
)
def test_app_test_tells_the_sql_apps_apart(app: str, results: list[str], exit_code: int, capsys) -> None:
    """The documented command is `app test --url sim:sql-no-timeout --only tidb-kill,tidb-pause`."""
    (command,) = list_simulator_commands("app-test.md")

    code = run([word.replace("sql-no-timeout", app) for word in command])

    output = capsys.readouterr().out
    rows = re.findall(r"^([✓✖]) (tidb-\w+) ", output, re.MULTILINE)
    verdicts = {name: "PASS" if glyph == "✓" else "FAIL" for glyph, name in rows}
    assert [verdicts["tidb-kill"], verdicts["tidb-pause"]] == results
    assert code == exit_code
    assert "SIMULATED" in output


@pytest.mark.longest
@pytest.mark.timeout(600)
def test_tune_finds_shorter_elections(tmp_path: Path, capsys) -> None:
    """`experiment tune domain-n-1 --sim` compares a store failure under default and faster election settings."""
    (command,) = list_simulator_commands("tuning.md")
    assert f"`chaos-console {shlex.join(command)}`" in (DOCS.parent / "README.md").read_text()

    code = run([*command, "--json", "--html", str(tmp_path / "tune.html")])

    output = capsys.readouterr()
    result = json.loads(output.out)
    assert code == ExitCode.OK, output.err
    assert result["verdict"] == "improved", output.err
    assert result["reason"].startswith("median ")
    assert result["simulated"] is True
    assert re.findall(r"run \d of 6 +(\w+)", output.err) == ["candidate", "baseline"] * 3

    assert result["candidate"]["settings"] == [
        "raftstore.raft-base-tick-interval=200ms",
        "raftstore.raft-store-max-leader-lease=1800ms",  # 9 ticks, to expire before the 10-tick election timeout
    ]
    assert [trial["consistency"] for trial in result["candidate"]["runs"]] == ["valid"] * 3
    # With the default settings, brief pauses cause no leader loss.
    assert all(pause["lost"] == 0 for trial in result["baseline"]["runs"] for pause in trial["cost"]["pauses"])

    page = (tmp_path / "tune.html").read_text()
    assert "SIMULATED" in page
    assert "PASS: median" in page
    assert "raft-store-max-leader-lease" in page

    run_ids = [result[side]["runs"][0]["id"] for side in ("baseline", "candidate")]
    assert run(["experiment", "compare", *run_ids]) == ExitCode.OK
    comparison = capsys.readouterr().out
    assert "The candidate is better in longest outage" in comparison
    assert "worse" not in comparison


@pytest.mark.thorough
def test_demo_runs_over_sql(capsys) -> None:
    assert run([*list_simulator_commands("demo.md")[0], "--auto", "--plain"]) == ExitCode.OK
    output = capsys.readouterr().out
    assert "over SQL via haproxy" in output
    assert "rules: kill on tikv" in output  # the rule-based diagnosis of the demo's store kill
    assert "not injected" not in output


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("cluster test --yes --tidb 2", "--tidb requires --sim"),
        ("cluster test --yes --set proxy.health-check=http", "--set requires --sim"),
        ("cluster test --yes --sim --set proxy.health-check=http", "use --tidb 2 or more"),
        ("cluster test --yes --sim --set raftstore.apply-pool-size=3", "does not model"),
        # The default lease would outlast the shorter election timeout, so the error suggests a lease of 9 ticks.
        ("cluster test --yes --sim --set raftstore.raft-base-tick-interval=200ms", "leader-lease=1800ms"),
        ("cluster test --yes --sim --set raftstore.raft-base-tick-interval=0s", "must be a duration"),
        ("cluster test --yes --sim --set pd:lease=true", "must be a whole number"),
        ("cluster test --yes --sim --tidb 2 --load ./load.sh", "cannot connect to a simulated TiDB"),
        ("app test --sim --tidb 2 --url http://127.0.0.1:1/", "cannot connect to a simulated TiDB"),
        ("experiment tune domain-n-1 --sim --docker", "cannot be combined"),
    ],
)
def test_unsupported_options_are_refused(command: str, message: str, capsys) -> None:
    assert run(command.split()) == ExitCode.USAGE
    assert message in capsys.readouterr().err
