"""Starts and stops the load generator, and reads its throughput from its log."""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from console.model.component import Role
from console.model.fault import Injection
from console.monitor.impact.reference_rates import choose_recovery_rate
from console.monitor.observe.instance_facts import ALLOW_LABEL
from console.tikv.ycsb_output import TOTAL_OPERATION, parse_rows, strip_line

from .lab import Lab, select_active

LOG_LINES = 200
MIN_STUCK_S = 30.0  # measured after a fault; TiKV elects new leaders within 20s
STOP_GRACE_S = 2


class Summary(NamedTuple):
    """A client's progress, parsed from one log line."""

    seconds: float  # since the start of the run
    operations: int  # total since the start of the run


async def read_summaries(lab: Lab) -> list[Summary]:
    """Return the running client's latest summaries, oldest first, or an empty list. Raises PlatformError.

    Older clients do not print a total, so their most frequent operation is used instead.
    """
    clients = select_active(await lab.list_reachable(), Role.LOAD)
    if not clients:
        return []
    summaries: dict[str, list[Summary]] = defaultdict(list)
    for line in (await lab.read_log_tail(clients[0].id, LOG_LINES)).splitlines():
        for row in parse_rows(strip_line(line)) or ():
            if row.failed:
                continue
            earlier_summaries = summaries[row.operation]
            if earlier_summaries and row.takes_s < earlier_summaries[-1].seconds:
                summaries.clear()  # The elapsed time decreased, so a new run has started.
            summaries[row.operation].append(Summary(row.takes_s, row.count))
    if TOTAL_OPERATION in summaries:
        return summaries[TOTAL_OPERATION]
    return max(summaries.values(), key=lambda series: series[-1].operations, default=[])


def calculate_rate(summaries: list[Summary], since_s: float = 0.0) -> float | None:
    """Return the operations per second from `since_s` onward, or None if there are fewer than two summaries."""
    counted_summaries = [summary for summary in summaries if summary.seconds >= since_s]
    if len(counted_summaries) < 2:
        return None
    elapsed_s = counted_summaries[-1].seconds - counted_summaries[0].seconds
    operations = counted_summaries[-1].operations - counted_summaries[0].operations
    return operations / elapsed_s if elapsed_s > 0 else None


def calculate_baseline_rate(summaries: list[Summary]) -> float:
    """Return the throughput that the client should recover to after a fault, in operations per second."""
    if not summaries or summaries[-1].seconds <= 0:
        return 0.0
    average = summaries[-1].operations / summaries[-1].seconds
    return choose_recovery_rate(calculate_rate(summaries) or 0.0, average)


async def set_load(lab: Lab, on: bool, live_injections: Sequence[Injection]) -> tuple[bool, str]:
    """Start or stop the load generator.

    Returns whether the request was carried out, and a one-line message. Raises PlatformError.
    """
    generators = [c for c in await lab.list_instances() if c.role is Role.LOAD]
    if not generators:
        return False, "this project has no load generator"
    generator = generators[0]
    if generator.labels.get(ALLOW_LABEL, "").lower() != "true":
        return False, f"{generator.service}: {lab.missing_permission}"
    for injection in live_injections:
        if any(target.container_id == generator.id for target in injection.targets):
            return False, f"{generator.service} has an active fault; revert it first"

    if on and not generator.running:
        await lab.find_control(generator.id).start(generator.id)
    elif not on and generator.running:
        await lab.find_control(generator.id).stop(generator.id, STOP_GRACE_S)
    state = "on" if on else "off"
    return True, f"load {state}: {generator.service}"
