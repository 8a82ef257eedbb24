"""The `sim` command, which serves a standalone simulated cluster for other programs."""

import signal
import sys
import threading
from typing import Any

import click

from console.cli.options.quantities import Number
from console.cli.output.help_text import WholeNumber
from console.util.own_process import list_termination_signals
lazy from console.sim.physics.kernel.kernel import PlantedBug
lazy from console.sim.server import SimServer

MOST_WARM_STORES = 200  # Larger clusters get a shorter warm-up.


@click.command("sim")
@click.option(
    "--seed",
    type=int,
    default=1,
    show_default=True,
    help="Random seed for the cluster and its noise.",
)
@click.option(
    "--speed",
    type=Number(0.01, 1000),
    default=1.0,
    show_default=True,
    help="Simulation speed multiplier.",
)
@click.option("--stores", type=WholeNumber(1, 1000), default=3, show_default=True, help="Number of stores.")
@click.option(
    "--regions", type=WholeNumber(1, 200_000), default=None, help="Number of regions.  [default: 4 per store]"
)
@click.option(
    "--target",
    type=WholeNumber(0, 1_000_000),
    default=3000,
    show_default=True,
    help="Workload operations per second; 0 for unlimited.",
)
@click.option("--project", default="tikvlab", show_default=True, help="Simulated Docker Compose project name.")
@click.option(
    "--engine",
    type=click.Choice(["20.10", "23.0", "24.0", "25.0", "27.5", "28.5", "29.1", "podman"]),
    default="27.5",
    show_default=True,
    help="Container engine version to emulate.",
)
@click.option(
    "--hosts",
    type=WholeNumber(1, 20),
    default=1,
    show_default=True,
    help="Number of hosts, each with its own Docker engine.",
)
@click.option("--kube", is_flag=True, help="Serve pods through a simulated Kubernetes API with Chaos Mesh.")
@click.option(
    "--bug",
    type=click.Choice(
        [
            "lost-write",
            "deposed-read",
            "double-swap",
            "snapshot-panic",
            "lost-row",
            "stale-follower",
            "timestamp-fallback",
            "leaders-stay-away",
        ]
    ),
    help="Plant a bug, for the consistency check or an experiment to find.",
)
def sim(
    seed: int,
    speed: float,
    stores: int,
    regions: int | None,
    target: int,
    project: str,
    engine: str,
    hosts: int,
    kube: bool,
    bug: str | None,
) -> None:
    """Serve a simulated TiKV cluster until interrupted. Prints its addresses, one NAME=VALUE per line."""
    stop = threading.Event()
    for number in (signal.SIGINT, *list_termination_signals()):
        signal.signal(number, lambda _number, _frame: stop.set())
    server_options: dict[str, Any] = {
        "regions": regions,
        "target": target or None,
        "project": project,
        "engine": engine,
        "hosts": hosts,
        "kube": kube,
        "bug": PlantedBug(bug) if bug else None,
    }
    warmup = 60.0 * min(1.0, MOST_WARM_STORES / stores)  # Warm-up CPU cost grows with the store count.
    server = SimServer(seed=seed, speed=speed, stores=stores, warmup=warmup, **server_options)
    try:
        address = server.start()
    except (OSError, RuntimeError, ValueError) as error:
        click.echo(f"sim: {error}", err=True)
        sys.exit(5)
    try:
        for line in address.format_lines():
            click.echo(line)
        sys.stdout.flush()
        stop.wait()
    finally:
        server.close()


if __name__ == "__main__":
    sim()
