"""Test how the probe's tables are distinguished from background traffic.

The console probes the user's app, pauses the probes, and compares TiDB's statement summary between the two phases.
In the cases, `{("insert", "a"): 4}` is a statement that runs on table a four times per second.
"""

import pytest

from console.tidb.sql_activity import (
    ProbeTables,
    SqlActivity,
    StatementGroup,
    find_probe_server,
    find_probe_tables,
)

PROBES = 36  # 4 per second, for three periods of 3s
Rates = dict[tuple[str, ...], float]  # executions per second, by digest and tables


def build_activity(*clients: Rates, seconds: float) -> SqlActivity:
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
        # Proven: the statements on these tables stop when the probes pause. The busiest table comes first.
        ({("insert", "a"): 4, ("update", "b"): 8}, {}, ProbeTables(("b", "a"), is_proven=True)),
        ({("ping",): 4, ("join", "a", "b"): 4}, {("read", "c"): 500}, ProbeTables(("a", "b"), is_proven=True)),
        ({("insert", "a"): 4}, {("read", "a"): 500}, ProbeTables(("a",), is_proven=True)),
        # Each of these statements is too rare to count (under 0.2 per probe), but their table is not.
        ({("ping",): 4, **{(f"read{n}", "a"): 0.4 for n in range(10)}}, {}, ProbeTables(("a",), is_proven=True)),
        # Unproven: another client runs the same statement.
        ({("read", "a"): 4}, {("read", "a"): 500}, ProbeTables(("a",))),
        # The probe uses no table.
        ({("ping",): 4}, {}, ProbeTables()),
        ({("ping",): 4}, {("read", "a"): 500}, ProbeTables()),
        ({("ping",): 4, ("periodic job", "a"): 0.2}, {}, ProbeTables()),  # too rare to come from the probe
        ({}, {}, ProbeTables()),
        ({}, {("poll", "jobs"): 1}, ProbeTables()),  # COM_PING is not a statement
        # Unproven. `jobs` is left out, because it gets less than one statement per probe.
        ({("read", "a"): 4}, {("read", "a"): 500, ("poll", "jobs"): 1}, ProbeTables(("a",))),
    ],
)
def test_only_statements_that_stop_with_the_probes_count(
    probe: Rates, background: Rates, expected: ProbeTables
) -> None:
    probing = [build_activity(probe, background, seconds=3)] * 3
    paused = build_activity({}, background, seconds=5)
    assert find_probe_tables(probing, paused, PROBES) == expected


def test_intermittent_job_is_not_mistaken_for_probe() -> None:
    """A statement from the probe would occur in every probing period."""
    quiet = build_activity({("ping",): 4}, seconds=3)
    burst = build_activity({("ping",): 4, ("job", "a"): 10}, seconds=3)
    paused = build_activity(seconds=5)
    assert find_probe_tables([burst, quiet, burst], paused, PROBES) == ProbeTables()


@pytest.mark.parametrize("worker_rate", [1, 50])
def test_target_is_the_server_of_the_probe_and_not_of_a_worker(worker_rate: int) -> None:
    """The worker on tidb0 keeps its rate during the pause. Only tidb1's rate drops."""
    worker = {("poll", "a"): worker_rate}
    probing = build_activity(worker, {("insert", "a"): 4}, seconds=3)
    paused = build_activity(worker, seconds=3)
    assert find_probe_server(probing, paused, tables={"a"}) == "tidb1"
