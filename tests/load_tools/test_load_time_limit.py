"""Removing a load tool's time limit."""

import pytest

from console.load_tools.load_command import LoadCommand


@pytest.mark.parametrize(
    ("text", "added"),
    [
        # sysbench stops after 10s by default, and 0 means no limit.
        ("sysbench --config-file=a.conf run", ["--time=0"]),
        ("sysbench --report-interval=1 --time=60 --mysql-password=hunter2 run", ["--time=0"]),
        ("sysbench --report-interval=1 --time=0 run", []),
        # go-tpc has no limit by default. An explicit one is raised to a year.
        ("go-tpc tpcc run --time 10m -phunter2", ["--time=8760h"]),
        ("tiup bench tpcc --time 10m run", ["--time=8760h"]),  # It wraps go-tpc.
        ("taskset -c 1 sysbench --report-interval=1 run", ["--time=0"]),
        ("go-tpc tpcc run", []),
        ("./bench.sh --time=60", []),
    ],
)
def test_time_limit_is_overridden_only_for_known_tools(text, added) -> None:
    """The override is appended, because the last occurrence of an option wins."""
    command = LoadCommand(text)
    unlimited = command.without_time_limit()
    assert unlimited.words == [*command.words, *added]
    assert unlimited.redacted == " ".join([command.redacted, *added])
