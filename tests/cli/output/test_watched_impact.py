"""Test that `inject --watch` measures each SQL app, or says that it did not."""

import json
import os
import re
import subprocess
import sys

import pytest

from console.cli.impact_waits import has_sql_baseline
from console.cli.output.watched_impact import impact_to_data, list_impact_lines
from console.model.clients.impact_summary import ImpactSummary
from console.model.clients.workload import AppLoad, AppLoads
from console.model.cluster import Cluster
from console.model.fault import Injection, Target
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.injections.fault_record import FaultRecord
from console.model.servers.state import SqlServer
from console.session.fault_records.disruptions import HIDDEN_REQUESTS
from console.session.sql_monitor import NO_PASSWORD
from console.ui.host import BLANK_VIEW
from console.util.structs import replace

UNCOUNTED = Cluster(sql_servers={"tidb0": SqlServer("tidb0")})
NO_LOGIN = replace(UNCOUNTED, sql=replace(UNCOUNTED.sql, login_problem=NO_PASSWORD))
COUNTED = replace(UNCOUNTED, apps=AppLoads({"orders": AppLoad()}, counted_at=12.0, counted_since=2.0))

# A simulation changes its process for good, so it runs in a new one.
WATCH_BESIDE_A_DASHBOARD = """
import json
from dataclasses import replace
from itertools import pairwise
from tests.sim.promises.written_plans import BUSY_APPS, SETUP, Plan, Step, preload_console, run_plans

setup = replace(SETUP, tidb=2, traffic="steady", other_apps=BUSY_APPS)
steps = Step(20, "oncall", "dashboard", ("idle",), 100), Step(50, "alice", "inject", ("kill", "tikv0", "--watch"), 40)
preload_console()
((_, history),) = run_plans([Plan(setup, steps)])
gaps = {}
for app in {each.app for each in history.app_requests}:
    ends = sorted(each.ended for each in history.app_requests if each.app == app and not each.has_failed)
    gaps[app] = max(later - earlier for earlier, later in pairwise(ends))
print(json.dumps([history.commands[0].output, gaps]))
"""


def build_impact(source: Source, stalled_s: float, **fields) -> ImpactSummary:
    periods = (ImpactPeriod(ImpactType.STALLED, source, 10, 10 + stalled_s),) if stalled_s else ()
    return ImpactSummary(source, periods, **({"is_complete": True} | fields))


def build_record(impact: ImpactSummary, target: str = "tikv0") -> FaultRecord:
    return FaultRecord("kill", 10, (Injection("x1", "lab", "kill", (Target(target, "c", "n", "s"),)),), impact=impact)


def test_every_app_is_listed_worst_first() -> None:
    apps = {
        "billing": build_impact(Source.SQL_APP, 0),
        "catalog": build_impact(Source.SQL_APP, 10, is_complete=False),
        "cron": ImpactSummary(),
        "orders": build_impact(Source.SQL_APP, 19),
    }
    record = build_record(build_impact(Source.TIDB, 2, apps=apps))
    assert list(list_impact_lines(record, COUNTED)) == [
        "impact on orders: stalled 19s",
        "impact on catalog: stalled 10s (partly not measured)",
        "impact on billing: unaffected",
        "impact on cron: not measured",
        "impact in TiDB's totals: clients stalled 2s",
    ]
    stalls = {name: app["stalled_s"] for name, app in impact_to_data(record, COUNTED)["apps"].items()}
    assert stalls == {"billing": 0, "catalog": 10, "cron": None, "orders": 19}


def test_totals_without_a_login_come_with_a_warning() -> None:
    record = build_record(build_impact(Source.TIDB, 2))
    warning = f"apps are not measured, and TiDB's totals can hide a stalled app: {NO_PASSWORD}"
    assert list(list_impact_lines(record, NO_LOGIN)) == [
        "impact in TiDB's totals: clients stalled 2s",
        f"warning: {warning}",
    ]
    assert impact_to_data(record, NO_LOGIN)["warnings"] == [warning]


def test_fault_on_tidb_warns_of_uncounted_requests() -> None:
    record = build_record(build_impact(Source.TIDB, 0), target="tidb0")
    assert impact_to_data(record, COUNTED)["warnings"] == [HIDDEN_REQUESTS]


@pytest.mark.parametrize(
    ("cluster", "now", "is_ready"),
    [(Cluster(), 0, True), (UNCOUNTED, 12, False), (COUNTED, 12, True), (NO_LOGIN, 2, False), (NO_LOGIN, 12, True)],
)
def test_injection_waits_for_a_sql_baseline(cluster: Cluster, now: float, is_ready: bool) -> None:
    assert has_sql_baseline(replace(BLANK_VIEW, cluster=cluster, now=now)) is is_ready


@pytest.mark.longest
def test_stalls_match_what_the_apps_saw() -> None:
    command = [sys.executable, "-c", WATCH_BESIDE_A_DASHBOARD]
    environment = {**os.environ, "PYTHONHASHSEED": "0"}
    output, gaps = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, env=environment).stdout)
    stalls = {name: int(seconds) for name, seconds in re.findall(r"impact on (\w+): stalled (\d+)s", output)}
    assert stalls
    assert stalls == pytest.approx({name: gap_s for name, gap_s in gaps.items() if gap_s > 6}, abs=3)
