"""Test the go-ycsb arguments that workload faults use for their second client."""

import pytest

from console.faults.kind import InjectionSpec
from console.platforms.docker.engine import EngineError
from console.platforms.docker.faults.overload import HotKeys, Overload, add_properties
from console.sim.physics.client.other_clients import parse_foreign_load

LAB_COMMAND = "go-ycsb load tikv -p recordcount=20000; exec go-ycsb run tikv -P /workloada -p recordcount=20000"


def build_spec(kind: HotKeys | Overload) -> InjectionSpec:
    return InjectionSpec("x1", {param.name: param.default for param in kind.spec.params}, duration_s=60.0)


@pytest.mark.parametrize(
    ("entrypoint", "command"),
    [(["/bin/sh", "-c"], [LAB_COMMAND]), (["go-ycsb"], ["run", "tikv"])],
    ids=["shell script", "direct"],
)
@pytest.mark.parametrize(
    ("kind", "uses_one_record"), [(HotKeys(), True), (Overload(), False)], ids=["hot-keys", "overload"]
)
def test_simulator_parses_second_client_arguments(
    kind: HotKeys | Overload, uses_one_record: bool, entrypoint: list[str], command: list[str]
) -> None:
    """`hot-keys` uses one record. Keys are hashed, so a percentage of the records would not form a hot region."""
    # The second client reuses the first client's command, with the fault's properties added.
    arguments = add_properties(entrypoint, command, kind.build_properties(build_spec(kind)))
    assert "go-ycsb load" not in " ".join(arguments), "the records are there already"
    load = parse_foreign_load(" ".join([*entrypoint, *arguments]).split())
    assert load is not None
    assert load.hot is uses_one_record
    assert load.threads == int(build_spec(kind).params["threads"])


def test_program_other_than_go_ycsb_is_rejected() -> None:
    with pytest.raises(EngineError, match="not running go-ycsb"):
        add_properties(["sysbench"], ["run"], ["threadcount=1"])
