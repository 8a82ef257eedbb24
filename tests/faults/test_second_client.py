"""Test the second client of the workload faults: the arguments of go-ycsb, and how the simulator reads them."""

from __future__ import annotations

import pytest

from console.faults.kind import InjectionSpec
from console.platforms.docker.engine import EngineError
from console.platforms.docker.faults.overload import HotKeys, Overload, add_properties
from console.sim.physics.client.other_clients import parse_foreign_load

LAB_COMMAND = "go-ycsb load tikv -p recordcount=20000; exec go-ycsb run tikv -P /workloada -p recordcount=20000"


def build_spec(kind: HotKeys | Overload) -> InjectionSpec:
    return InjectionSpec("x1", {p.name: p.default for p in kind.spec.params}, 60.0)


@pytest.mark.parametrize(("entry", "command"), [(["/bin/sh", "-c"], [LAB_COMMAND]), (["go-ycsb"], ["run", "tikv"])])
@pytest.mark.parametrize("kind", [HotKeys(), Overload()])
def test_hot_keys_are_one_record_whatever_the_lab_has(
    kind: HotKeys | Overload, entry: list[str], command: list[str]
) -> None:
    """A share of the records would be no hot region, because their keys are hashed."""
    asked = add_properties(entry, command, kind.build_properties(build_spec(kind)))
    assert "go-ycsb load" not in " ".join(asked), "the records are there already"
    guest = parse_foreign_load(" ".join([*entry, *asked]).split())
    assert guest is not None
    assert guest.hot is isinstance(kind, HotKeys)
    assert guest.threads == int(build_spec(kind).params["threads"])


def test_other_program_is_not_taken_for_the_client() -> None:
    with pytest.raises(EngineError, match="not running go-ycsb"):
        add_properties(["sysbench"], ["run"], ["threadcount=1"])
