"""Reproduces go-ycsb's output format exactly (docs/facts/tikv.md 4.3, tests/records/go-ycsb)."""

from collections.abc import Iterable, Mapping

from console.sim.physics.kernel.kernel import ClusterSpec

from .histogram import Histogram, round_up_to_hdr

SUMMARY_PERCENTILES = (50.0, 90.0, 95.0, 99.0, 99.9, 99.99)
STAR_LINE = "**********************************************"


def format_summary(op: str, elapsed_s: float, histogram: Histogram) -> str:
    """Format the cumulative summary line for one operation type. `elapsed_s` is the time since its first sample."""
    count = int(histogram.count)
    p50, p90, p95, p99, p999, p9999 = histogram.get_percentiles(SUMMARY_PERCENTILES)
    rate = count / elapsed_s if elapsed_s > 0 else 0.0
    average = int(histogram.total_us / histogram.count) if histogram.count else 0
    return (
        f"{op:<6} - Takes(s): {elapsed_s:.1f}, Count: {count}, OPS: {rate:.1f}, Avg(us): {average}, "
        f"Min(us): {int(histogram.smallest)}, Max(us): {round_up_to_hdr(histogram.largest)}, "
        f"50th(us): {p50}, 90th(us): {p90}, "
        f"95th(us): {p95}, 99th(us): {p99}, 99.9th(us): {p999}, 99.99th(us): {p9999}"
    )


def format_block(now: float, histograms: Mapping[str, Histogram], first_sample_at: Mapping[str, float]) -> list[str]:
    """Format a summary line for each operation type that has samples, sorted by name."""
    return [
        format_summary(op, max(0.0, now - first_sample_at[op]), histogram)
        for op, histogram in sorted(histograms.items())
        if histogram.count >= 1
    ]


def format_header(spec: ClusterSpec, pd: Iterable[str]) -> list[str]:
    """Format the properties block that go-ycsb prints at the start of a run."""
    properties = {
        "updateproportion": f"{1 - spec.read_share:g}",
        "recordcount": str(spec.records),
        "operationcount": "2000000000",
        "fieldcount": "1",
        "fieldlength": "64",
        "insertproportion": "0",
        "threadcount": str(spec.threads),
        "workload": "core",
        "scanproportion": "0",
        "requestdistribution": "uniform",
        "tikv.pd": ",".join(pd),
        "tikv.type": spec.mode,
        "tikv.conncount": str(spec.connections),
        "table": "usertable",
        "readallfields": "true",
        "silence": "false",
        "dotransactions": "true",
        "readproportion": f"{spec.read_share:g}",
        "command": "run",
        "measurement.interval": "1",
    }
    if spec.target:
        properties["target"] = str(spec.target)
    return [
        "***************** properties *****************",
        *(f'"{name}"="{value}"' for name, value in properties.items()),
        STAR_LINE,
    ]


def format_distribution(spec: ClusterSpec) -> str:
    """Format the first line of output, which names the request distribution."""
    return f"Using request distribution 'uniform' a keyrange of [0 {spec.records}]"


def format_end(takes_s: float) -> list[str]:
    """Format the lines that precede the final summary block."""
    minutes, seconds = divmod(takes_s, 60)
    text = (
        f"{int(minutes)}m{seconds:.9f}".rstrip("0").rstrip(".") if minutes else f"{seconds:.9f}".rstrip("0").rstrip(".")
    )
    return [STAR_LINE, f"Run finished, takes {text}s"]
