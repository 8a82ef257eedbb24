"""Show each checker a history that keeps its promise, and one that breaks it. `make simulate` runs the real search."""

import json
import os
import subprocess
import sys
from dataclasses import replace

import pytest

from .history import (
    Cause,
    ClientRequest,
    Command,
    Frame,
    History,
    Listing,
    QuorumLoss,
    Request,
    ShownPeriod,
    Span,
    Statement,
)
from .plan import generate_plan
from .promises import MIN_SEEDS, PROMISES, Tally, find_violations

SETUP = replace(generate_plan(1).setup, members=3)
STORES = frozenset(("tikv0", "tikv1", "tikv2"))


def inject(user: str, server: str, at: float, until: float, **more: object) -> Cause:
    request = Request(user, "kill", asked=at, duration_s=60, console_started=0, **more)
    return Cause("kill", "exit", server, at, request, ended=until, recovered=until)


def lose_quorum(first: Cause, **more: object) -> History:
    return History(
        [first, inject("bob", "tikv1", 100, 130, **more)], quorum_losses=[QuorumLoss(100, "a region", STORES)]
    )


def crash(at: float) -> Cause:
    return Cause("crash", "exit", "tikv0", at)


def revert(user: str, code: int, errors: str = "") -> History:
    return History(
        [inject("alice", "tikv0", 90, 120)], commands=[Command(user, ("revert",), 100, 101, code, "", errors)]
    )


def list_faults(*faults: tuple[str, str, str], is_secret: bool = False) -> History:
    listing = Listing("bob", 110, 111, list(faults), is_complete=True)
    return History([inject("alice", "tikv0", 90, 120, is_secret=is_secret)], listings=[listing])


def diagnose(fault: str, server: str, cause: Cause | None = None) -> History:
    return History([cause or crash(90)], statements=[Statement("bob", 91, fault, (server,), is_confident=True, at=92)])


def name_failed(server: str) -> History:
    return History([crash(90)], frames=[Frame("bob", 50, 120, named=frozenset([server]))])


def pass_test(
    waited_s: float, lost_write_reads: tuple[float, ...] = (), verdict: str = "PASS", recovery: str = "fail"
) -> History:
    not_run = {"name": "zone-kill", "result": "FAIL", "explanation": "", "servers": ["tikv1"]}
    passed = {"name": "zone-kill-other", "result": verdict, "explanation": "", "servers": ["tikv0"]}
    passed["checks"] = [{"name": "failover-within-rto", "status": recovery}]
    result = json.dumps({"rto_s": 30, "scenarios": [not_run, passed]})
    return History(
        [inject("tester", "tikv0", 100, 160)],
        client_requests=[ClientRequest(100, 100 + waited_s)],
        has_lost_writes=bool(lost_write_reads),
        lost_write_reads=list(lost_write_reads),
        commands=[Command("tester", ("cluster", "test"), 50, 200, 0, result, "")],
    )


def show_outage(*periods: ShownPeriod, at: float = 200, **changes: object) -> History:
    """The app sends ten requests per second, which fail from 100s to 130s."""
    times = [tenth / 10 for tenth in range(2000)]
    requests = [ClientRequest(t, t, has_failed=100 <= t < 130, is_server_error=100 <= t < 130) for t in times]
    frame = Frame("bob", 50, at, list(periods), severities=("critical",), is_header_critical=True, is_green=False)
    return History(app_requests=requests, frames=[replace(frame, **changes)], ended=200)


def name_apps(at: float, *names: str, billing: str = "fails") -> History:
    """The shop is served. Billing sends a request every 2s, and from 100s to 130s it fails, hangs or stops."""
    requests = [ClientRequest(t, t) for t in range(200)]
    requests += [ClientRequest(t, t, app="billing") for t in range(0, 200, 2) if not 100 <= t < 130]
    requests += {
        "fails": [
            ClientRequest(t, t, has_failed=True, is_server_error=True, app="billing") for t in range(100, 130, 2)
        ],
        "hangs": [ClientRequest(100, 130, app="billing")],
        "stops": [],
    }[billing]
    frame = Frame("bob", 50, at, down_apps_by_view={"model": frozenset(names)})
    return History(app_requests=requests, frames=[frame], ended=200)


CUT = Cause("cut", "cut", "tikv0", 50)
DELAY = Cause("latency", "slow network", "tikv0", 50)
LOST_TIDB = Cause("crash", "exit", "tidb0", 105, ended=125, recovered=125)
STALL = ShownPeriod("stalled", 100, 130, 300, is_ongoing=False)
ERRORS = STALL._replace(type="failing")
OVERLAPS = ((110, 0), (110, 1))
ONGOING = STALL._replace(ended=119, is_ongoing=True)
REFUSED = Request("bob", "kill", asked=1, duration_s=5, console_started=0, refusal="QUORUM: no", answered=2)
LATE_FAULT = inject("alice", "tikv0", 100, 200)
INCIDENT = Statement("bob", 91, "unknown", ("cluster",), is_confident=False, at=92)


@pytest.mark.parametrize(
    ("checker", "kept", "broken"),
    [
        ("quorum", lose_quorum(crash(99)), lose_quorum(crash(90))),
        ("quorum", lose_quorum(crash(90), allows_quorum_loss=True), lose_quorum(inject("alice", "tikv0", 99.9, 130))),
        ("safe_faults_are_allowed", History([crash(0)], requests=[REFUSED]), History(requests=[REFUSED])),
        ("revert", revert("bob", 4), revert("bob", 0)),
        ("revert", revert("bob", 0, "tikv0 is exited"), revert("alice", 0, "tikv0 is exited")),
        ("expiry", History([LATE_FAULT], power_offs=[Span("alice", 110)], ended=300), History([LATE_FAULT], ended=300)),
        ("listings", list_faults(("kill", "tikv0", "alice@lab")), list_faults()),
        (
            "secrecy",
            list_faults(("hidden", "hidden", "alice@lab"), is_secret=True),
            list_faults(("kill", "tikv0", "alice@lab"), is_secret=True),
        ),
        ("causes", diagnose("crash", "tikv0"), diagnose("crash", "tikv1")),
        ("causes", diagnose("kill", "tikv0"), diagnose("pause", "tikv0")),
        ("healthy_cluster", History([crash(90)], statements=[INCIDENT]), History(statements=[INCIDENT])),
        ("healthy_cluster", *(History(statements=[INCIDENT], slowdowns=[at]) for at in (89, 60))),
        ("causes", *(replace(diagnose("endpoint-down", "proxy"), proxy_refusals=[at]) for at in (90, 60))),
        ("near_misses", pass_test(31), pass_test(32)),
        ("recovery_bounds", pass_test(35, verdict="FAIL"), pass_test(35, verdict="FAIL", recovery="pass")),
        ("long_disruptions", pass_test(10), pass_test(50)),
        ("lost_writes", pass_test(10), pass_test(10, lost_write_reads=(150,))),
        ("passes_are_tested", pass_test(10), replace(pass_test(10), causes=[])),
        ("failures_are_real", pass_test(28, verdict="FAIL"), pass_test(26, verdict="FAIL")),
        ("causes", diagnose("latency", "tikv0", DELAY), diagnose("loss", "tikv0", DELAY)),
        ("causes", diagnose("partition", "tikv0", CUT), diagnose("isolate-pd", "tikv0", CUT)),
        ("causes", *(diagnose("partition", "tikv0", replace(CUT, recovered=at)) for at in (70, 60))),
        ("outage_floor", *(replace(show_outage(at=125), bad_links=[Span("bob", 60, at)]) for at in (120, 70))),
        ("failures_are_named", name_failed("tikv0"), name_failed("pd0")),
        ("outage_floor", show_outage(ONGOING, at=120), show_outage(at=120)),
        ("outage_floor", show_outage(at=108), show_outage(ONGOING, at=120, severities=("warning",))),
        ("stalls", show_outage(STALL, ERRORS), show_outage(STALL._replace(began=103), ERRORS)),
        ("error_counts", show_outage(STALL, ERRORS), show_outage(STALL, ERRORS._replace(errors=320))),
        ("down_apps", name_apps(116, "billing"), name_apps(116)),
        ("down_apps", name_apps(114, billing="hangs"), name_apps(116, billing="hangs")),
        ("down_apps", replace(name_apps(116), causes=[LOST_TIDB]), name_apps(116, "billing", "shop")),
        ("down_apps", name_apps(116, billing="stops"), name_apps(116, "billing", billing="stops")),
        ("down_apps", name_apps(110, "billing"), name_apps(103, "billing")),
        ("down_apps", name_apps(134, "billing"), name_apps(136, "billing")),
        ("periods", *(show_outage(STALL._replace(ended=t), STALL._replace(began=t - s), at=90) for t, s in OVERLAPS)),
        ("views", *(show_outage(at=90, app_down_s_by_view={"periods": 12, "header": s}) for s in (12, 20))),
        ("views", *(show_outage(at=90, stalled_s_by_view={"chart": 9, "header": s}) for s in (9, None))),
    ],
)
def test_checker_reports_only_the_broken_promise(checker: str, kept: History, broken: History) -> None:
    assert find_violations(kept, SETUP) == {}
    assert list(find_violations(broken, SETUP)) == [f"check_{checker}"]


def list_failures(**violations: int) -> list[str]:
    """Return why a search fails in which every run has exercised every promise."""
    tally = Tally()
    for run in range(MIN_SEEDS):
        tally.add({name: "broken" if run < violations.get(name, 0) else "" for name in PROMISES})
    return list(tally.list_failures(MIN_SEEDS))


def test_search_tolerates_only_measurements_within_their_bounds() -> None:
    assert list_failures(check_causes=1) == []
    assert list_failures(check_quorum=1) == ["check_quorum was violated in 1 of 200 runs, but the limit is 0"]
    assert [each.split()[0] for each in list_failures(check_causes=50)] == ["check_causes"]


def test_search_fails_if_it_exercises_nothing() -> None:
    assert len(list(Tally().list_failures(MIN_SEEDS))) == len(PROMISES)
    assert list(Tally().list_failures(1)) == []


@pytest.mark.thorough
def test_same_seed_gives_the_same_history() -> None:
    code = (
        "from tests.sim.promises.__main__ import generate_plan, run_plans\n"
        "plans = [generate_plan(seed) for seed in (1, 7, 1, 7)]\n"
        "histories = [repr(history) for _, history in run_plans(plans)]\n"
        "assert histories[:2] == histories[2:] and histories[0] != histories[1]"
    )
    subprocess.run([sys.executable, "-c", code], check=True, env={**os.environ, "PYTHONHASHSEED": "0"})
