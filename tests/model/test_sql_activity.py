"""Test how the probe's tables are distinguished from background traffic."""

from __future__ import annotations

import pytest

from console.model.sql_activity import ProbeTables, SqlActivity, StatementGroup, find_probe_server, find_probe_tables

PROBES = 36  # 4 per second, for three periods of 3s
Rates = dict[tuple[str, ...], float]  # executions per second, by digest and tables


def build_activity(seconds: float, *clients: Rates) -> SqlActivity:
    """Return `seconds` of activity, with the first client on tidb0, the second on tidb1, and so on."""
    counts = {
        StatementGroup(f"tidb{number}", "window", digest, tuple(tables)): round(rate * seconds)
        for number, rates in enumerate(clients)
        for (digest, *tables), rate in rates.items()
    }
    return SqlActivity(counts, seconds)


@pytest.mark.parametrize(
    ("probe", "background", "expected"),
    [
        ({("insert", "a"): 4, ("update", "b"): 8}, {}, ProbeTables(("b", "a"), is_proven=True)),
        ({("ping",): 4, ("join", "a", "b"): 4}, {("read", "c"): 500}, ProbeTables(("a", "b"), is_proven=True)),
        ({("insert", "a"): 4}, {("read", "a"): 500}, ProbeTables(("a",), is_proven=True)),
        ({("ping",): 4, **{(f"read{n}", "a"): 0.4 for n in range(10)}}, {}, ProbeTables(("a",), is_proven=True)),
        ({("read", "a"): 4}, {("read", "a"): 500}, ProbeTables(("a",))),
        ({("ping",): 4}, {}, ProbeTables()),
        ({("ping",): 4}, {("read", "a"): 500}, ProbeTables()),
        ({("ping",): 4, ("periodic job", "a"): 0.2}, {}, ProbeTables()),
        ({}, {}, ProbeTables()),
        ({}, {("poll", "jobs"): 1}, ProbeTables()),  # COM_PING is not a statement
        ({("read", "a"): 4}, {("read", "a"): 500, ("poll", "jobs"): 1}, ProbeTables(("a",))),
    ],
)
def test_only_statements_that_stop_with_the_probes_count(
    probe: Rates, background: Rates, expected: ProbeTables
) -> None:
    probing = [build_activity(3, probe, background)] * 3
    assert find_probe_tables(probing, build_activity(5, {}, background), PROBES) == expected


def test_intermittent_job_is_not_mistaken_for_probe() -> None:
    quiet = build_activity(3, {("ping",): 4})
    burst = build_activity(3, {("ping",): 4, ("job", "a"): 10})
    assert find_probe_tables([burst, quiet, burst], build_activity(5), PROBES) == ProbeTables()


@pytest.mark.parametrize("worker_rate", [1, 50])
def test_target_is_the_server_of_the_probe_and_not_of_a_worker(worker_rate: int) -> None:
    worker = {("poll", "a"): worker_rate}
    probing = build_activity(3, worker, {("insert", "a"): 4})
    assert find_probe_server(probing, build_activity(3, worker), {"a"}) == "tidb1"
