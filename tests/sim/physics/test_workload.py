"""Test the simulated load generator: its output, how its throughput collapses, and how it recovers.

`simulate_world` runs a healthy cluster for `seconds`. By default, it has 3 stores, 12 regions, and a go-ycsb with
8 threads, 20,000 records and a target of 3000 ops/s (`target=None` is unthrottled). With `regions=1`, tikv0 is the
leader. `list_op_counts` returns the operations in each simulated second, and `measure_ops` their mean.
"""

import re
import statistics
from random import Random

import pytest

from console.model.clients.ycsb_keys import build_key, find_split_keys
from console.sim.physics.client.histogram import Histogram, round_up_to_hdr
from console.sim.physics.client.ycsb_text import format_summary
from console.sim.physics.network.netns import Rule
from tests.sim.worlds import (
    advance,
    finish_call,
    get_store_state,
    list_op_counts,
    measure_ops,
    read_log,
    read_p99,
    simulate_world,
)

TIKV0_STORE_ID = 1
TIKV1_STORE_ID = 4
SUMMARY_LINE = re.compile(
    r"^(READ|UPDATE|TOTAL|READ_ERROR|UPDATE_ERROR)\s*- Takes\(s\): \d+\.\d, Count: \d+, OPS: \d+\.\d, Avg\(us\): \d+, "
    r"Min\(us\): \d+, Max\(us\): \d+, 50th\(us\): \d+, 90th\(us\): \d+, 95th\(us\): \d+, 99th\(us\): \d+, "
    r"99\.9th\(us\): \d+, 99\.99th\(us\): \d+$"
)


def _read_column(summary_line: str, name: str) -> str:
    return re.findall(rf"{re.escape(name)}: ([\d.]+)", summary_line)[0]


# -- text ------------------------------------------------------------------------------------------------------------


def test_output_matches_go_ycsb_format() -> None:
    """After the header and properties, each second has one sorted, cumulative line per operation."""
    world = simulate_world(seconds=20.5, target=3000)
    log = read_log(world, "ycsb")
    assert log[0].startswith("Using request distribution 'uniform' a keyrange of [0 20000]")
    assert "***************** properties *****************" in log
    assert '"target"="3000"' in log

    results = log[log.index("**********************************************") + 1 :]
    assert len(results) == 60  # 3 lines per second
    assert all(SUMMARY_LINE.match(line) for line in results), results
    assert [line.split()[0] for line in results[:3]] == ["READ", "TOTAL", "UPDATE"]
    assert results[0].startswith("READ   - Takes(s): 1.0, Count: 1")  # about 1500: half of the operations are reads


def test_columns_are_cumulative() -> None:
    """Counts only grow, and OPS falls slowly during a stall (docs/facts/tikv.md 0.1)."""
    world = simulate_world(seconds=60)
    finish_call(world, world.calls.pause(world.find_container("tikv1")))
    advance(world, 12)

    totals = [line for line in read_log(world, "ycsb") if line.startswith("TOTAL")]
    counts = [int(_read_column(line, "Count")) for line in totals]
    assert counts == sorted(counts)
    assert counts[-1] == counts[-5]  # The workload is stalled.

    rates = [float(_read_column(line, "OPS")) for line in totals[-9:]]
    assert rates == sorted(rates, reverse=True)
    assert rates[-1] > 2000  # the mean of 60s at 3000 ops/s and 12s at 0


def test_keys_cluster_in_one_region() -> None:
    """FNV-1a hardly changes the top digits: records 0..999 all begin with user628 (docs/facts/tikv.md 0.3)."""
    assert all(build_key(i).startswith("usertable:user628") for i in range(1000))


def test_split_keys_are_sorted_unique_and_in_the_key_range() -> None:
    split_keys = find_split_keys(records=20_000, regions=12)

    assert len(split_keys) == 11
    assert split_keys == sorted(set(split_keys))
    assert all(key.startswith(b"usertable:user6") for key in split_keys)


def test_regions_can_outnumber_records() -> None:
    assert len(find_split_keys(records=10, regions=400)) == 399


def test_single_region_needs_no_split_key() -> None:
    assert find_split_keys(records=100, regions=1) == []


@pytest.mark.parametrize(
    ("us", "rounded_us"), [(1726, 1726), (2205, 2205), (3718, 3719), (86600, 86655), (30031000, 30031871)]
)
def test_percentiles_round_up_to_hdr_buckets(us: int, rounded_us: int) -> None:
    """A bucket keeps the top 11 bits and reports its largest value. 3719, 86655 and 30031871 occur in recordings."""
    assert round_up_to_hdr(us) == rounded_us


def test_histogram_preserves_its_distribution() -> None:
    """Check the median, mean and tails of a log-normal distribution, and one outlier."""
    histogram = Histogram()
    histogram.add(1_000_000, median_us=700, sigma=0.75, chance=Random(1))

    p50, p90, p99, p999 = histogram.get_percentiles([50, 90, 99, 99.9])
    assert p50 == pytest.approx(700, rel=0.03)
    assert p90 == pytest.approx(700 * 2.615, rel=0.04)  # median * exp(z * sigma), with z = 1.28
    assert p99 == pytest.approx(700 * 5.73, rel=0.05)  # z = 2.33
    assert p50 < p90 < p99 < p999 <= histogram.largest * 1.001
    assert histogram.total_us / histogram.count == pytest.approx(700 * 1.325, rel=0.02)  # median * exp(sigma² / 2)

    histogram.add_one(40_000_000)
    assert round_up_to_hdr(histogram.largest) >= 40_000_000
    assert histogram.get_percentiles([100])[0] >= 39_000_000
    assert SUMMARY_LINE.match(format_summary("TOTAL", 12.3, histogram))


# -- steady state ----------------------------------------------------------------------------------------------------


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_noise_matches_recordings(seed: int) -> None:
    """The 1 s counts vary by 15-27 % at full speed and by 1-6 % with a target (docs/facts/tikv.md 7.6)."""
    unthrottled = list_op_counts(simulate_world(seconds=400, seed=seed, target=None))
    throttled = list_op_counts(simulate_world(seconds=400, seed=seed, target=300))

    assert 0.14 <= statistics.pstdev(unthrottled) / statistics.mean(unthrottled) <= 0.27
    assert 6000 <= statistics.mean(unthrottled) <= 11000
    assert 0.005 <= statistics.pstdev(throttled) / statistics.mean(throttled) <= 0.06
    assert statistics.mean(throttled) == pytest.approx(300, abs=1)


def test_throughput_is_constant_without_noise() -> None:
    counts = list_op_counts(simulate_world(seconds=60, noise=0.0))
    assert max(counts) - min(counts) <= 20  # an interval can end up to 3 ms late


def test_throughput_saturates_with_more_threads() -> None:
    """In an overload throughput stays flat and latency grows in proportion (docs/facts/tikv.md 5.4 row 49)."""
    normal = simulate_world(seconds=60, target=None, threads=8, noise=0.0)
    overloaded = simulate_world(seconds=60, target=None, threads=400, noise=0.0)
    normal_ops = measure_ops(normal, start=20, end=60)
    overloaded_ops = measure_ops(overloaded, start=20, end=60)
    assert normal_ops < overloaded_ops < 1.7 * normal_ops
    assert read_p99(overloaded) > 15 * read_p99(normal)


# -- faults ----------------------------------------------------------------------------------------------------------


def test_one_dead_store_stalls_all_threads() -> None:
    """The loop is closed, so all threads end up waiting for the dead store (docs/facts/tikv.md 0.2)."""
    world = simulate_world(seconds=30)
    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    fault_at = world.now
    advance(world, 30)
    assert measure_ops(world, start=fault_at + 2, end=fault_at + 8) == 0  # before the elections


def test_client_catches_up_after_stall() -> None:
    """With a target, throughput exceeds it until the missed operations are done (docs/facts/tikv.md 0.2)."""
    world = simulate_world(seconds=30, target=2000)
    ops_before = sum(list_op_counts(world))

    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    advance(world, 70)

    counts = list_op_counts(world)
    assert max(counts) > 4000
    assert counts[-5:] == pytest.approx([2000] * 5, rel=0.2)
    assert sum(counts) - ops_before == pytest.approx(2000 * 70.4, rel=0.02)  # 70s plus the duration of the kill


def test_killing_follower_only_store_has_no_impact() -> None:
    """With one region and one leader, killing another store has no effect (docs/facts/tikv.md 0.3)."""
    world = simulate_world(seconds=30, regions=1)
    fault_at = world.now
    finish_call(world, world.calls.kill(world.find_container("tikv2")))
    advance(world, 20)
    assert min(list_op_counts(world, since=fault_at)) > 2000


def test_reads_fail_after_forty_seconds_and_updates_count_as_done() -> None:
    """Without a quorum, requests exhaust the client's 40s backoff (docs/facts/tikv.md 0.4, 4.4)."""
    world = simulate_world(seconds=30)
    fault_at = world.now

    for name in ("tikv0", "tikv2"):
        world.calls.kill(world.find_container(name))
    advance(world, 60)

    errors = [line for line in world.load.container.log if line.text.startswith("READ_ERROR")]
    assert errors
    first_error_s = errors[0].at_ns / 1e9 - world.spec.epoch - fault_at
    assert 40.3 <= first_error_s <= 42.3
    assert "Takes(s): 0." in errors[0].text  # Each row's timer starts at its first operation.

    log = read_log(world, "ycsb", fault_at)
    assert any("maxSleep 40000ms is exceeded" in line and "region ID" in line for line in log)
    assert any(line.startswith("operation err:") for line in log)

    updates = [line for line in log if line.startswith("UPDATE")]
    assert int(_read_column(updates[-1], "Max(us)")) > 40_000_000


def test_restarted_client_stops_logging_old_errors() -> None:
    world = simulate_world(seconds=30)
    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    advance(world, 5)

    finish_call(world, world.calls.restart(world.find_container("ycsb"), grace=1))
    advance(world, 5)
    finish_call(world, world.calls.start(world.find_container("tikv1")))
    advance(world, 20)

    recovered_at = world.now
    advance(world, 60)
    assert not [line for line in read_log(world, "ycsb", recovered_at) if "tikv1" in line]


def test_client_logs_killed_store_first_and_paused_store_after_14s() -> None:
    """It also reports the return of a store (docs/facts/tikv.md 0.5)."""
    world = simulate_world(seconds=30)

    # A killed store is logged immediately.
    fault_at = world.now
    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    advance(world, 10)
    log = read_log(world, "ycsb", fault_at)
    assert any(
        "check health error" in line and "[store=tikv1:20160]" in line and "connection refused" in line for line in log
    )
    assert any("need be refill" in line and "connection reset by peer" in line for line in log)
    assert any("no such host" in line for line in log)

    # So is its return.
    finish_call(world, world.calls.start(world.find_container("tikv1")))
    advance(world, 6)
    assert any('store became reachable"] [storeID=4]' in line for line in read_log(world, "ycsb", fault_at))

    # A paused store is logged only after the 14s keepalive timeout.
    fault_at = world.now
    finish_call(world, world.calls.pause(world.find_container("tikv2")))
    world.advance(fault_at + 13.9)
    assert not [line for line in read_log(world, "ycsb", fault_at) if "tikv2" in line]
    advance(world, 1.5)
    log = [line for line in read_log(world, "ycsb", fault_at) if "tikv2" in line]
    assert any("DeadlineExceeded" in line for line in log)
    assert any("keepalive ping failed" in line for line in log)


def test_paused_client_logs_nothing_and_then_resumes() -> None:
    """A stalled client keeps logging unchanged counts, but a paused one is silent (docs/facts/tikv.md 5.4 row 50)."""
    world = simulate_world(seconds=30, target=1000)
    client = world.find_container("ycsb")

    finish_call(world, world.calls.pause(client))
    fault_at = world.now
    advance(world, 20)
    assert not read_log(world, "ycsb", fault_at + 0.1)

    finish_call(world, world.calls.unpause(client))
    advance(world, 1.5)
    assert read_log(world, "ycsb", fault_at + 19)
    advance(world, 20)
    assert measure_ops(world, start=world.now - 5, end=world.now) == pytest.approx(1000, rel=0.2)


def test_a_restarted_client_counts_from_zero() -> None:
    """Without PD, the restarted client logs connection errors until PD returns."""
    world = simulate_world(seconds=30)
    finish_call(world, world.calls.stop(world.find_container("ycsb")))
    log = read_log(world, "ycsb")
    assert any(line.startswith("Got signal [terminated]") for line in log)
    assert any(line.startswith("Run finished, takes 30.") for line in log)
    assert world.find_container("ycsb").exit_code == 0

    # Start the client while PD is down.
    for name in world.pd.members:
        world.calls.kill(world.find_container(name))
    advance(world, 2)
    restarted = world.now
    finish_call(world, world.calls.start(world.find_container("ycsb")))
    advance(world, 5)
    assert any("failed to get cluster id" in line for line in read_log(world, "ycsb", restarted))

    # Its timer starts when PD returns.
    for name in world.pd.members:
        world.calls.start(world.find_container(name))
    advance(world, 20)
    totals = [line for line in read_log(world, "ycsb", restarted) if line.startswith("TOTAL")]
    assert float(_read_column(totals[-1], "Takes(s)")) < 20


def test_cpu_quota_reduces_throughput_as_recorded() -> None:
    """The store that leads everything gets 10 % of a core: 7,700 to 2,850 ops/s (tests/records/cpu_quota_leader)."""
    world = simulate_world(seconds=30, target=None, noise=0.0, regions=1)
    before = measure_ops(world, start=10, end=30)
    store = world.find_container("tikv0")

    finish_call(world, world.calls.update(store, {"cpu_quota": 10_000, "cpu_period": 100_000}))
    advance(world, 30)
    during = measure_ops(world, start=world.now - 20, end=world.now)
    assert 0.63 * 0.75 <= 1 - during / before <= 0.8  # The recorded drop is 63%.
    assert during == pytest.approx(2850, rel=0.25)
    meters = world.usages[store.id].meters
    assert meters["throttled"].rate == pytest.approx(10, abs=0.1)  # all ten 100ms CFS periods of each second

    # Remove the quota.
    finish_call(world, world.calls.update(store, {"cpu_quota": -1}))
    advance(world, 10)
    assert measure_ops(world, start=world.now - 5, end=world.now) == pytest.approx(before, rel=0.05)
    assert meters["throttled"].rate == 0


@pytest.mark.parametrize(
    ("rule", "min_ratio", "max_ratio"),
    [
        pytest.param(Rule("in", "drop", probability=0.3), 0.01, 0.06, id="30% loss"),  # docs/facts/tikv.md 4.4: -98%
        pytest.param(Rule("out", "limit", rate=125_000), 0.2, 0.6, id="1 Mbit/s"),  # measured: -50%
        pytest.param(Rule("out", "delay", delay_s=0.01), 0.03, 0.2, id="10ms delay"),
        pytest.param(Rule("in", "drop", probability=0.01), 0.3, 0.9, id="1% loss"),
    ],
)
def test_network_faults_reduce_throughput_as_measured(rule: Rule, min_ratio: float, max_ratio: float) -> None:
    """The fault affects the store with all leaders. The ratio is throughput during the fault to that before it."""
    world = simulate_world(seconds=30, target=None, noise=0.0, regions=1)
    before = measure_ops(world, start=10, end=30)

    world.find_container("tikv0").netns.add(rule)
    advance(world, 20)

    assert min_ratio <= measure_ops(world, start=world.now - 10, end=world.now) / before <= max_ratio
    assert not world.raft.unhealthy
    assert get_store_state(world, TIKV0_STORE_ID) == "Up"


def test_hot_region_concentrates_load_on_one_store() -> None:
    """A region's weight is its share of the requests: 90% for the hot one, and 10% for the other 11 together."""
    world = simulate_world(seconds=30, target=None, noise=0.0)
    hot = next(r for r in world.raft.regions.values() if r.leader == TIKV1_STORE_ID)
    for region in world.raft.regions.values():
        region.weight = 0.9 if region is hot else 0.1 / 11

    world.routes._store_by_region.clear()  # makes the next refresh count all weights again
    world.routes.refresh()
    advance(world, 5)

    served = world.workload.served_ops
    assert served[TIKV1_STORE_ID] > 0.9 * sum(served.values())


def test_second_client_competes_for_capacity_until_stopped() -> None:
    """A second go-ycsb slows the first one. With a single key, it loads a single store."""
    world = simulate_world(seconds=30, noise=0.0)
    image = world.engine.find_image("pingcap/go-ycsb")

    def start_second_client(*arguments: str) -> object:
        default_limits = type(world.find_container("tikv0").limits)()
        container = world.create_container("guest", image, {}, default_limits)
        container.command = ("run", "tikv", *arguments)
        finish_call(world, world.calls.start(container))
        return container

    heavy_client = start_second_client("-p", "threadcount=128")
    advance(world, 10)
    assert measure_ops(world, start=world.now - 5, end=world.now) < 1500
    assert read_p99(world) > 0

    # Stopping it restores the first client's 3000 ops/s.
    finish_call(world, world.calls.stop(heavy_client))  # type: ignore[arg-type]
    assert heavy_client.exit_code == 0  # type: ignore[attr-defined]
    advance(world, 30)
    assert measure_ops(world, start=world.now - 3, end=world.now) == pytest.approx(3000, rel=0.05)

    # A client with one key loads one store.
    world.engine.remove_container(heavy_client)  # type: ignore[arg-type]
    start_second_client("--threads", "8", "--target", "4000", "-p", "recordcount=1")
    advance(world, 5)
    served = world.workload.served_ops
    assert max(served.values()) > 3 * min(served.values())
