"""Test parsing a container's command line: binary, advertised addresses and go-ycsb properties."""

import pytest

from console.model.component import Role
from console.tikv.command_line import (
    find_program_role,
    list_advertised_addresses,
    read_pd_name,
    read_ycsb_properties,
    split_command,
)

SHELL_COMMAND = (
    "printf '%s' \"$TIKV_TOML\" > /tmp/tikv.toml && exec /tikv-server --addr=0.0.0.0:20160 "
    "--advertise-addr=$NAME:20160 --advertise-status-addr=$NAME:20180 --data-dir=/data"
)


def test_container_variables_are_expanded() -> None:
    command = split_command(["/bin/sh", "-c", SHELL_COMMAND], {"NAME": "tikv7"})
    assert list_advertised_addresses(command) == ("tikv7:20160", "tikv7:20180")
    assert find_program_role("somebody/image", command) is Role.STORE


def test_unexpanded_address_is_ignored() -> None:
    """Without the container's environment, the host remains `$NAME`."""
    assert list_advertised_addresses(split_command(["/bin/sh", "-c", SHELL_COMMAND])) == ()


@pytest.mark.parametrize(
    ("image", "command", "role"),
    [
        ("pingcap/tikv:v8.5.5", (), Role.STORE),
        ("pingcap/tikv:v8.5.5", ("/tikv-worker", "--config", "worker.toml"), Role.OTHER),
        ("pingcap/pd", (), Role.PD),
        ("localhost:5000/pingcap/go-ycsb@sha256:1", (), Role.LOAD),
        ("grafana/grafana", ("/run.sh",), Role.OTHER),
        ("busybox", ("/pd-server", "--name", "pd-0"), Role.PD),
        ("busybox", ("go-ycsb", "run", "tikv"), Role.LOAD),
        ("severalnines/sysbench:latest", (), Role.LOAD),
        ("busybox", ("/go-tpc", "tpcc", "run"), Role.LOAD),
        ("tikvlike/server", (), Role.OTHER),
    ],
)
def test_role_is_found_by_image_and_command(image: str, command: tuple[str, ...], role: Role) -> None:
    assert find_program_role(image, command) is role


@pytest.mark.parametrize(
    ("service", "role"),
    [("api", Role.PD), ("tso", Role.OTHER), ("scheduling", Role.OTHER), ("resource-manager", Role.OTHER)],
)
def test_in_microservice_mode_only_the_api_service_is_a_member(service: str, role: Role) -> None:
    assert find_program_role("pingcap/pd:v8.5.5", ["/pd-server", "services", service, "--name=pd0"]) is role


def test_flags_are_read_with_and_without_an_equals_sign() -> None:
    command = split_command(
        ["pd-server", "--name", "pd-0", "--advertise-client-urls=http://10.0.0.1:2379,http://h:2379"]
    )
    assert read_pd_name(command) == "pd-0"
    assert list_advertised_addresses(command) == ("10.0.0.1:2379", "h:2379")


def test_go_ycsb_properties_are_read() -> None:
    script = "go-ycsb load tikv $COMMON && exec go-ycsb run tikv -P workloads/workloada $COMMON -p threadcount=8"
    command = split_command(["sh", "-c", script], {"COMMON": "-p tikv.pd=pd0:2379,pd1:2379 -p tikv.type=raw"})
    properties = read_ycsb_properties(command)
    assert properties["tikv.pd"] == "pd0:2379,pd1:2379"
    assert properties["tikv.type"] == "raw"
    assert properties["threadcount"] == "8"


def test_malformed_command_lines_are_parsed_safely() -> None:
    # An unbalanced quote falls back to splitting at whitespace.
    assert split_command(["sh", "-c", "echo 'open quote"]) == ["sh", "-c", "echo", "'open", "quote"]
    assert list_advertised_addresses(split_command(["x", "--advertise-addr"])) == ()  # no value
    assert len(split_command(["a b"] * 10_000)) == 400  # the word limit
