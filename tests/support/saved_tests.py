"""Builds finished cluster tests and app tests, by example or at random."""

from random import Random

from console.model.checks import DATA_CHECK, CheckResult, CheckStatus, Duration
from console.model.fault import Outcome
from console.model.results.checklist import Checklist, ChecklistRow, ClientFigures, Skip, Tested
from console.model.session.tasks import Task
from console.suites.checklist import finish_test
from console.suites.checks import check_not_run, check_test_completed
from console.util.structs import replace

TCP = (("proxy.health-check", "tcp"),)
HTTP = (("proxy.health-check", "http"),)
OUTCOMES = ("PASS", "FAIL", "INCONCLUSIVE", "LOST", *Skip)
_SECONDS_BY_STATUS = {CheckStatus.PASS: 3, CheckStatus.UNKNOWN: 5, CheckStatus.FAIL: 60}


def build_row(name: str, outcome: str, seconds: float | None = None, errors: int = 0, **fields) -> ChecklistRow:
    """Return a row with one of `OUTCOMES`. LOST is a timely recovery with lost writes."""
    row = ChecklistRow(name=name, rerun_as=name, is_finished=True, reason="The reason.", **fields)
    if outcome in Skip:
        return replace(row, skip=Skip(outcome), checks=(check_not_run(row.reason),))
    status = next((each for each in CheckStatus if each.label == outcome), CheckStatus.PASS)
    measured = Duration.exactly(seconds or _SECONDS_BY_STATUS[status])
    checks = (
        CheckResult(DATA_CHECK, CheckStatus.from_condition(outcome != "LOST")),
        CheckResult("recovered", status, row.reason, measured=measured),
    )
    figures = ClientFigures(stall=Duration.exactly(17), errors=errors)
    return replace(row, checks=checks, measured=measured, figure=measured.format(), figures=figures)


def build_test(*rows: ChecklistRow, at: float = 0, limit_s: float = 10, stopped: str = "", **fields) -> Checklist:
    """Return a cluster test. `fields` are those of `Tested` or of `Checklist`."""
    tested = {"cluster": "lab", "workload": "sysbench", "settings": TCP}
    tested |= {name: fields.pop(name) for name in Tested.__struct_fields__ if name in fields}
    defaults = {"id": f"t{at:g}", "task": Task.CLUSTER_TEST, "project": "lab", "mode": "LIVE", "began_wall": at}
    checks = check_test_completed(stopped)
    result = Checklist(rows=rows, checks=checks, limit_s=limit_s, tested=Tested(**tested), **defaults | fields)
    return finish_test(result, data="", data_label="")


def generate_tests(rng: Random) -> list[Checklist]:
    """Return one to four tests, oldest first. They are mostly alike, so that many of their scenarios are repeats."""

    def rarely(usual, *others):
        return rng.choice(others) if rng.random() < 0.15 else usual

    def generate_row(name: str) -> ChecklistRow:
        outcome = rarely(rng.choice(("PASS", "PASS", "FAIL")), *OUTCOMES)
        location = rng.choice(("zone=a", "zone=c")) if name == "zone-kill" and outcome not in Skip else ""
        seconds = rng.randint(1, 10) if outcome == "PASS" else None
        row = build_row(name, outcome, seconds, rng.randrange(2000), location=location)
        return replace(row, rollback=rarely(Outcome.COMPLETE, Outcome.PARTIAL)) if outcome == "FAIL" else row

    names = rng.sample(("tidb-pause", "zone-kill"), rng.randint(1, 2))
    return [
        build_test(
            *map(generate_row, rng.sample(names, rng.randint(1, len(names)))),
            at=at,
            limit_s=rarely(10, 12, 45),
            stopped=rarely("", "", "interrupted"),
            cluster=rarely("lab", "staging"),
            workload=rarely("sysbench", "go-tpc"),
            client_timeout_s=rarely(None, 5.0),
            settings=rng.choice((TCP, HTTP)),
            change=rarely("", "a new build"),
        )
        for at in range(rng.randint(1, 4))
    ]
