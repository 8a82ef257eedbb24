"""Removing a load tool's time limit."""

import pytest

from console.workloads.tools.load_command import LoadCommand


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
        # Ending these programs does not end the tool.
        ("kubectl exec bench -- sysbench --report-interval=1 --time=1800 run", []),
        ("nice -n 5 docker exec bench go-tpc tpcc run --time 10m", []),
        ("ssh bench tiup bench tpcc --time 10m run", []),
    ],
)
def test_time_limit_is_overridden_only_for_known_tools(text, added) -> None:
    """The override is appended, because the last occurrence of an option wins."""
    command = LoadCommand(text)
    unlimited = command.without_time_limit()
    assert unlimited.words == [*command.words, *added]
    assert unlimited.redacted == " ".join([command.redacted, *added])


@pytest.mark.parametrize(
    ("text", "launcher"),
    [
        ("/usr/bin/sysbench --report-interval=1 run", ""),
        ("MYSQL_PWD=a timeout 1h taskset -c 0-3 go-tpc tpcc run", ""),
        ("sh -c 'sysbench --report-interval=1 run | tee log'", ""),
        ("./bench.sh", ""),
        ("kubectl -n shop exec bench -- sysbench --report-interval=1 run", "kubectl"),
        ("ssh bench 'sysbench --report-interval=1 run'", "ssh"),
        ("bash -c 'podman run --rm bench go-tpc tpcc run'", "podman"),
    ],
)
def test_tool_that_cannot_be_stopped_has_a_warning(text: str, launcher: str) -> None:
    warning = LoadCommand(text).warning
    assert f"cannot be stopped through {launcher}," in warning if launcher else not warning
