"""Show each checker a history that keeps its promise, and one that breaks it. `make simulate` runs the real search."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from dataclasses import replace

import pytest

from .checkers import find_violations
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

SETUP = replace(generate_plan(1).setup, members=3)
STORES = frozenset(("tikv0", "tikv1", "tikv2"))


def inject(user: str, server: str, at: float, until: float, **more: object) -> Cause:
    request = Request(user, "kill", asked=at, duration_s=60, console_started=0, **more)
    return Cause("kill", "exit", server, at, request, ended=until, recovered=until)


def lose_quorum(first: Cause, **more: object) -> History:
    return History([first, inject("bob", "tikv1", 100, 130, **more)], [QuorumLoss(100, "a region", STORES)])


def crash(at: float) -> Cause:
    return Cause("crash", "exit", "tikv0", at)


def revert(user: str, code: int, errors: str = "") -> History:
    return History(
        [inject("alice", "tikv0", 90, 120)], commands=[Command(user, ("revert",), 100, 101, code, "", errors)]
    )


def list_faults(*faults: tuple[str, str, str], is_secret: bool = False) -> History:
    listing = Listing("bob", 110, 111, list(faults), is_complete=True)
    return History([inject("alice", "tikv0", 90, 120, is_secret=is_secret)], listings=[listing])


def diagnose(fault: str, server: str) -> History:
    return History([crash(90)], statements=[Statement("bob", 91, fault, (server,), is_confident=True, at=92)])


def name_failed(server: str) -> History:
    return History([crash(90)], frames=[Frame("bob", 50, 120, named=frozenset([server]))])


def pass_test(waited_s: float, lost_write_reads: tuple[float, ...] = ()) -> History:
    not_run = {"name": "zone-kill", "result": "FAIL", "explanation": "", "servers": ["tikv1"]}
    passed = {"name": "zone-kill-other", "result": "PASS", "explanation": "", "servers": ["tikv0"]}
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


STALL = ShownPeriod("stalled", 100, 130, 300, is_ongoing=False)
ERRORS = STALL._replace(type="failing")
OVERLAPS = ((110, 0), (110, 1))
ONGOING = STALL._replace(ended=119, is_ongoing=True)
REFUSED = Request("bob", "kill", asked=1, duration_s=5, console_started=0, refusal="QUORUM: no")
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
            "listings",
            list_faults(("hidden", "hidden", "alice@lab"), is_secret=True),
            list_faults(("kill", "tikv0", "alice@lab"), is_secret=True),
        ),
        ("causes", diagnose("crash", "tikv0"), diagnose("crash", "tikv1")),
        ("causes", diagnose("kill", "tikv0"), diagnose("pause", "tikv0")),
        ("healthy_cluster", History([crash(90)], statements=[INCIDENT]), History(statements=[INCIDENT])),
        ("healthy_cluster", *(History(statements=[INCIDENT], slowdowns=[at]) for at in (89, 60))),
        ("causes", *(replace(diagnose("endpoint-down", "proxy"), proxy_refusals=[at]) for at in (90, 60))),
        ("verdicts", pass_test(10), pass_test(50)),
        ("verdicts", pass_test(10), pass_test(10, lost_write_reads=(150,))),
        ("failures_are_named", name_failed("tikv0"), name_failed("pd0")),
        ("outage_floor", show_outage(ONGOING, at=120), show_outage(at=120)),
        ("outage_floor", show_outage(at=108), show_outage(ONGOING, at=120, severities=("warning",))),
        ("impact_figures", show_outage(STALL, ERRORS), show_outage(STALL._replace(began=103), ERRORS)),
        ("impact_figures", show_outage(STALL, ERRORS), show_outage(STALL, ERRORS._replace(errors=320))),
        ("periods", *(show_outage(STALL._replace(ended=t), STALL._replace(began=t - s), at=90) for t, s in OVERLAPS)),
        ("views", *(show_outage(at=90, stalled_s_by_view={"chart": 9, "header": s}) for s in (9, None))),
    ],
)
def test_checker_reports_only_the_broken_promise(checker: str, kept: History, broken: History) -> None:
    assert find_violations(kept, SETUP) == {}
    assert list(find_violations(broken, SETUP)) == [f"check_{checker}"]


@pytest.mark.thorough
def test_same_seed_gives_the_same_history() -> None:
    code = (
        "from tests.sim.promises.__main__ import generate_plan, run_plans\n"
        "plans = [generate_plan(seed) for seed in (1, 7, 1, 7)]\n"
        "histories = [repr(history) for _, history in run_plans(plans)]\n"
        "assert histories[:2] == histories[2:] and histories[0] != histories[1]"
    )
    subprocess.run([sys.executable, "-c", code], check=True, env={**os.environ, "PYTHONHASHSEED": "0"})


@pytest.mark.thorough
@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param((600127, 600809), id="a stall outlasts its fault"),
        pytest.param((600168, 600615), id="a hung disk has only indirect symptoms"),
        pytest.param((600432, 600826), id="a store looks for the new PD leader"),
        pytest.param((600473, 600936, 701461), id="the proxy chooses a silent TiDB server"),
        pytest.param((600517, 601266), id="the link slows down as servers fail"),
        pytest.param((600582, 601055, 701671), id="servers have just returned"),
        pytest.param((600786, 600878), id="an inject call outlasts its revert"),
        pytest.param((601141, 601503, 701874), id="a stall distorts the counters"),
        pytest.param((800615, 800694), id="a store is cut off just before the console starts"),
        pytest.param((800419, 801675), id="an outage begins before there is a baseline"),
        pytest.param((801288, 801600), id="batch jobs run during a hang"),
        pytest.param((800245, 801991), id="TiDB is lost during an outage"),
        pytest.param((900098,), id="a hang begins with one session"),
        pytest.param((901095,), id="stores return to PD after its quorum loss"),
        pytest.param((901147,), id="a server is paused as its neighbor is partitioned"),
        pytest.param((901409,), id="a cut link fails one probe long before the others"),
        pytest.param((900728,), id="errors begin before their incident and then thin out"),
        pytest.param((900404,), id="a hang begins between slow scrapes without a baseline"),
        pytest.param((1000883, 1000907), id="a dashboard opens after PD has evicted a slow store"),
        pytest.param((1000950,), id="one server is the last to show that a slow link has recovered"),
        pytest.param((1001523,), id="a hang begins beside batch jobs in a new session"),
        pytest.param((1001640,), id="logins fail while other clients succeed"),
        pytest.param((1101007,), id="only an earlier cause has named a store"),
        pytest.param((1101394,), id="a late stop takes effect during its revert"),
        pytest.param((1101424,), id="a limit cannot be marked"),
        pytest.param((1101509,), id="the console inspects TiDB in the last second of a hang"),
        pytest.param((1101627,), id="packet loss teaches a store link its first probe rate"),
        pytest.param((1309264,), id="probes stall before the first traffic sample"),
        pytest.param((1309696,), id="a secret fault is listed in its last second"),
    ],
)
def test_rare_situation_keeps_the_promises(seeds: tuple[int, ...]) -> None:
    for seed in seeds:
        command = [sys.executable, "-m", "tests.sim.promises", "--seed", str(seed), "--seeds", "1", "--keep-going"]
        subprocess.run([*command, "--no-mishaps"], check=True, env={**os.environ, "PYTHONHASHSEED": "0"})
