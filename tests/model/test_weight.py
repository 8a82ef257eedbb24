"""Test the target load summary shown before an injection."""

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.results.measures import describe_load
from console.model.servers.state import Instance, InstanceStats, Store
from console.util.structs import replace
from tests.support.builders import build_pd_store


def build_store(number: int, leaders: int | None) -> Store:
    return Store(f"tikv{number}", build_pd_store(number, "", leaders=leaders, regions=9))


LED_CLUSTER = Cluster(
    leader="pd0",
    stores={"tikv0": build_store(0, leaders=6), "tikv1": build_store(1, leaders=3), "tikv2": build_store(2, leaders=0)},
)


def test_load_summary_describes_leadership() -> None:
    assert describe_load(LED_CLUSTER, ["tikv0"]) == "tikv0 leads 6 of 9 regions (67%, most of any store)"
    assert describe_load(LED_CLUSTER, ["pd0"]) == "pd0 is the PD leader and handles all cluster operations"


def test_unknown_load_is_not_described() -> None:
    # None of these leads anything or has CPU statistics.
    assert describe_load(LED_CLUSTER, ["pd1", "ycsb", "nobody"]) == ""
    unknown = replace(LED_CLUSTER, stores={"tikv0": build_store(0, leaders=None)})
    assert describe_load(unknown, ["tikv0"]) == ""


def test_no_store_leads_the_most_in_a_tie() -> None:
    balanced = replace(LED_CLUSTER, stores={f"tikv{n}": build_store(n, leaders=4) for n in range(3)})
    assert describe_load(balanced, ["tikv1"]) == "tikv1 leads 4 of 12 regions (33%)"


def test_several_stores_have_one_total() -> None:
    stats = InstanceStats(1.0, cpu_pct=4.0)
    instances = {name: Instance(name, name, Role.STORE, stats=stats) for name in ("tikv0", "tikv1")}
    cluster = replace(LED_CLUSTER, instances=instances)
    assert describe_load(cluster, ["tikv0", "tikv1"]) == "2 stores lead 9 of 9 regions (100%) and use 8% of a core"
    # tikv2 has no CPU statistics, so the CPU total is omitted.
    assert describe_load(cluster, ["tikv1", "tikv2"]) == "2 stores lead 3 of 9 regions (33%)"
