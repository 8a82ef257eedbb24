"""Test that the arguments of unknown load programs are not stored."""

import pytest

from console.workloads.tools.load_command import LoadCommand


@pytest.mark.parametrize(
    "command",
    [
        "./bench.sh {pd} plum-otter",
        "./bench.sh 'plum-otter and more'",
        "./bench.sh -x plum-otter",
        "./bench.sh --login=plum-otter",
        "LOGIN=plum-otter ./bench.sh",
        "timeout 60 python3 bench.py plum-otter",
        "ssh loader ./bench.sh plum-otter",
        "./wrap.sh plum-otter sysbench run",
        "sh -c './prepare.sh plum-otter; sysbench run'",
        "env A=1 bash -ec 'sysbench run&&./check.sh plum-otter'",
    ],
)
def test_possible_password_is_not_stored(command: str) -> None:
    parsed = LoadCommand(command)
    assert "plum-otter" not in parsed.shareable
    assert "plum-otter" not in parsed.redact_output("failed to log in with plum-otter and more")


@pytest.mark.parametrize(
    "command",
    [
        "./bench.sh {sql_host}:{sql_port} --threads=8 -v --verbose run",
        f"python3 {__file__}",
        "sysbench oltp_read_write --report-interval=1 --mysql-user=root run",
        "kubectl exec loader -- go-tpc tpcc run --warehouses 1000",
        "tiup bench tpcc run",
        "sh -c 'sysbench oltp_read_write run | cat'",
    ],
)
def test_harmless_command_can_be_repeated(command: str) -> None:
    assert LoadCommand(command).shareable == command


def test_numeric_argument_does_not_hide_an_error_code() -> None:
    parsed = LoadCommand("./bench.sh 2013")
    assert "2013" not in parsed.shareable
    assert parsed.redact_output("FATAL: error 2013") == "FATAL: error 2013"
