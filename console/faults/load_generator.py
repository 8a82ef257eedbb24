"""The load generator: its progress, read from the end of its log, and switching it on or off, which is no fault."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from console.model.component import Role
from console.model.fault import Injection
from console.observe.instance_facts import ALLOW_LABEL
from console.tikv.ycsb_output import TOTAL_OPERATION, parse_rows, strip_line

from .lab import Lab

LOG_LINES = 200
MIN_STUCK_S = 30.0  # after a fault: TiKV elects leaders within 20 s
# Of the throughput before the fault. Requests to the other stores still succeed between two time-outs of a thread.
MAX_STUCK_SHARE = 0.2
STOP_GRACE_S = 2


class Summary(NamedTuple):
    """The progress of a client, as one line of its log tells it."""

    seconds: float  # since the run began
    operations: int  # since then


async def read_summaries(lab: Lab) -> list[Summary]:
    """Return the latest summaries of the client that runs, oldest first; empty if there is none. Raises PlatformError.

    Older clients print no total; their most frequent operation then stands for all.
    """
    clients = [c for c in await lab.list_reachable() if c.role is Role.LOAD and c.running and not c.paused]
    if not clients:
        return []
    summaries: dict[str, list[Summary]] = defaultdict(list)
    for line in (await lab.read_log_tail(clients[0].id, LOG_LINES)).splitlines():
        for row in parse_rows(strip_line(line)) or ():
            if row.failed:
                continue
            earlier_summary = summaries[row.operation]
            if earlier_summary and row.takes_s < earlier_summary[-1].seconds:
                summaries.clear()  # The time went back, so the earlier ones are of another run.
            summaries[row.operation].append(Summary(row.takes_s, row.count))
    if TOTAL_OPERATION in summaries:
        return summaries[TOTAL_OPERATION]
    return max(summaries.values(), key=lambda found: found[-1].operations, default=[])


def limit_to_average(rate: float, latest_summary: Summary) -> float:
    """Return a rate, at most the average of the whole run: a client with a target is faster while it catches up."""
    seconds, count = latest_summary
    return min(rate, count / seconds) if seconds > 0 and count else rate


def calculate_rate(summaries: list[Summary], since_s: float = 0.0) -> float | None:
    """Return the operations per second between the first and the last summary that are not older than `since_s`; None
    if there are not two."""
    counted_summaries = [summary for summary in summaries if summary.seconds >= since_s]
    if len(counted_summaries) < 2:
        return None
    elapsed_s = counted_summaries[-1].seconds - counted_summaries[0].seconds
    operations = counted_summaries[-1].operations - counted_summaries[0].operations
    return operations / elapsed_s if elapsed_s > 0 else None


def calculate_baseline_rate(summaries: list[Summary]) -> float:
    """Return the rate to which the client should return after a fault: its present one, or the average of its run if it
    is stuck or catching up."""
    if not summaries or summaries[-1].seconds <= 0:
        return 0.0
    rate = calculate_rate(summaries) or 0.0
    average = summaries[-1].operations / summaries[-1].seconds
    return average if rate < MAX_STUCK_SHARE * average else min(rate, average)


async def set_load(lab: Lab, on: bool, live_injections: Sequence[Injection]) -> tuple[bool, str]:
    """Start or stop the load generator.

    Returns whether anything was done, and one line about it. Raises PlatformError.
    """
    generators = [c for c in await lab.list_instances() if c.role is Role.LOAD]
    if not generators:
        return False, "this project has no load generator"
    generator = generators[0]
    if generator.labels.get(ALLOW_LABEL, "").lower() != "true":
        return False, f"{generator.service}: {lab.missing_permission}"
    if any(generator.id == t.container_id for i in live_injections for t in i.targets):
        return False, f"{generator.service} has an active fault; revert it first"
    if on and not generator.running:
        await lab.find_control(generator.id).start(generator.id)
    elif not on and generator.running:
        await lab.find_control(generator.id).stop(generator.id, STOP_GRACE_S)
    return True, f"load {'on' if on else 'off'}: {generator.service}"
