"""Test the recent usage of a container, as the details screen shows it."""

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.servers.state import Instance, InstanceStats
from console.session.instance_details import MAX_SAMPLES, UsageHistory

MEMORY_BYTES = 256 << 20


def build_sampled_cluster(at: float, cpu: float | None, *, has_stats: bool = True) -> Cluster:
    stats = InstanceStats(at=at, mem=MEMORY_BYTES, cpu_pct=cpu) if has_stats else None
    return Cluster(t=at, instances={"tikv0": Instance("lab-tikv0-1", "tikv0", Role.STORE, stats=stats)})


def test_samples_are_ordered_bounded_and_reset_with_container() -> None:
    history = UsageHistory()
    # Add five samples too many. Each has its index as its CPU value, except the last, which has none.
    for second in range(MAX_SAMPLES + 4):
        history.add_sample(build_sampled_cluster(at=float(second), cpu=float(second)), "lab-tikv0-1")
    history.add_sample(build_sampled_cluster(at=MAX_SAMPLES + 4.0, cpu=None), "lab-tikv0-1")

    cpu, memory = history.list_series("lab-tikv0-1")
    assert cpu.name == "cpu"
    assert len(cpu.values) == MAX_SAMPLES
    assert cpu.values[0] == 5.0  # The first five samples were dropped.
    assert cpu.values[-2:] == (MAX_SAMPLES + 3.0, None)
    assert set(memory.values) == {MEMORY_BYTES}

    # A container without statistics loses its history.
    history.add_sample(build_sampled_cluster(at=MAX_SAMPLES + 5.0, cpu=None, has_stats=False), "lab-tikv0-1")
    assert history.list_series("lab-tikv0-1") == ()
