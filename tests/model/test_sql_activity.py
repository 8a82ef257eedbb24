"""Test how the probe's tables are told from background traffic."""

from __future__ import annotations

import pytest

from console.model.sql_activity import ProbeTables, SqlActivity, StatementGroup, find_probe_tables

PROBES = 40
Rates = dict[tuple[str, ...], float]  # executions per second, by digest and tables


def build_activity(seconds: float, *clients: Rates) -> SqlActivity:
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
    ],
)
def test_only_statements_that_stop_with_the_probes_count(
    probe: Rates, background: Rates, expected: ProbeTables
) -> None:
    assert (
        find_probe_tables(build_activity(10, probe, background), build_activity(5, {}, background), PROBES) == expected
    )
