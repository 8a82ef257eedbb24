"""Facts about the console's design trade-offs, with each claim backed by a local measurement.

The advisor's `tension` topic shows them.
"""

import asyncio
import math
import re
import stat
import statistics
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec

from console.model.fault_types import FAULTS
from console.settings import get_state_dir, load_settings
from console.storage import StorageError
from console.storage.advice import count_model_answers
from console.storage.audit_log.audit_rows import list_counts
from console.storage.audit_log.model_use import count_days_above, read_cost_today
from console.storage.fault_times import StepTimes, count_used_kinds, list_step_times
from console.util.formatting import pluralize
from console.util.input import caps, text_file, toml_text
from console.util.markdown import join_lines

from .fact import AdviceRequest, Fact

TRADE_OFFS_FILE = Path(__file__).with_name("tensions.toml")
SLOW_INJECTION_S = 5.0
SLOW_ROUND_TRIP_MS = 1000.0
NOT_MEASURED = "not measured yet"
_PLACEHOLDER = re.compile(r"\{(\w+)\}")
MeasurementFormatter = Callable[[AdviceRequest], Awaitable[str]]


class TradeOff(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    title: str  # names the two sides, as in "Speed and security"
    conflict: str  # a sentence on why the two sides compete
    decided: str  # how the console resolves the conflict
    claims: list[str]  # templates with `{name}` placeholders, each a key of `MEASUREMENT_FORMATTERS`


class _RoundTrip(NamedTuple):
    rtt_ms: float
    component: str


@cache
def load_trade_offs() -> dict[str, TradeOff]:
    """Return all trade-offs by name."""
    tables = toml_text.decode_toml(text_file.read_file(TRADE_OFFS_FILE, caps.SETTINGS_FILE), caps.SETTINGS_FILE)
    return msgspec.convert(tables, dict[str, TradeOff])


async def describe_trade_off(request: AdviceRequest) -> list[Fact]:
    """Describe the named trade-off with current measurements, or list all trade-offs if none is named."""
    trade_off = _find_trade_off(request.question.text)
    if trade_off is None:
        lines = [t"- `{name}`: {each.title}. {each.conflict}" for name, each in load_trade_offs().items()]
        return [Fact(join_lines(*lines), "console/extras/advisor/tensions.toml")]
    lines = [t"{trade_off.title}. {trade_off.conflict}", t"", t"Decided: {trade_off.decided}", t""]
    for claim in trade_off.claims:
        measurements = {name: await _format_measurement(name, request) for name in _PLACEHOLDER.findall(claim)}
        lines.append(t"- {claim.format(**measurements)}")
    return [Fact(join_lines(*lines), "local records")]


def _find_trade_off(text: str) -> TradeOff | None:
    """Find the trade-off that the text mentions, by name or by either side of its title."""
    words = set(re.findall(r"[a-z]+", text.lower()))
    trade_offs = load_trade_offs()
    for name, trade_off in trade_offs.items():
        if name in words:
            return trade_off
    for trade_off in trade_offs.values():
        sides = trade_off.title.lower().split(" and ")
        if words.intersection(sides):
            return trade_off
    return None


async def _format_measurement(name: str, request: AdviceRequest) -> str:
    try:
        return await MEASUREMENT_FORMATTERS[name](request)
    except StorageError:
        return "the database cannot be read"


async def _format_data_directory(request: AdviceRequest) -> str:
    del request
    folder = get_state_dir()
    size = await asyncio.to_thread(_sum_file_sizes, folder)
    return f"{folder}, {size / 1e6:,.1f} MB"


def _sum_file_sizes(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


async def _format_model_request_count(request: AdviceRequest) -> str:
    db = request.sources.db
    return "0" if db is None else f"{await count_model_answers(db):,}"


async def _format_route_count(request: AdviceRequest) -> str:
    del request
    settings = load_settings()
    chats = [bool(settings.discord.application), bool(settings.slack.secret)]
    return str(len(settings.alerts) + sum(chats))


async def _load_step_times(request: AdviceRequest) -> list[StepTimes]:
    return [] if request.sources.db is None else await list_step_times(request.sources.db)


async def _format_injection_time(request: AdviceRequest) -> str:
    return _summarize_seconds([t.injected_s for t in await _load_step_times(request)])


async def _format_revert_time(request: AdviceRequest) -> str:
    return _summarize_seconds([t.reverted_s for t in await _load_step_times(request)])


async def _format_slow_injections(request: AdviceRequest) -> str:
    times = [t.injected_s for t in await _load_step_times(request) if t.injected_s is not None]
    return _format_slow_count(times, SLOW_INJECTION_S)


def _format_slow_count(times: Sequence[float], threshold: float) -> str:
    if not times:
        return NOT_MEASURED
    slow_count = sum(duration > threshold for duration in times)
    return f"{slow_count} of {len(times)}"


def _summarize_seconds(values: Sequence[float | None]) -> str:
    measured_values = [v for v in values if v is not None]
    if not measured_values:
        return NOT_MEASURED
    return (
        f"{statistics.median(measured_values):.1f}s (median of {len(measured_values)}; slowest "
        f"{max(measured_values):.1f}s)"
    )


async def _format_available_fault_types(request: AdviceRequest) -> str:
    view = request.cluster_view
    if view is None or not all(e.availability.known for e in view.faults):
        return f"{len(FAULTS)}; `chaos-console faults` checks which work here"
    available_count = sum(e.availability.ok for e in view.faults)
    return f"{len(view.faults)}, of which {available_count} work here"


async def _format_exposed_directories(request: AdviceRequest) -> str:
    """Return `1 of 1` if other users have any access to the console's data directory, or else `0 of 1`."""
    del request
    folder = get_state_dir()
    is_open_to_others = folder.exists() and folder.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO)
    return "1 of 1" if is_open_to_others else "0 of 1"


async def _format_refusal_count(request: AdviceRequest) -> str:
    counts = [] if request.sources.db is None else await list_counts(request.sources.db, 0, math.inf)
    refusal_count = sum(count.number for count in counts if count.name == "refused")
    return f"{refusal_count:,}"


async def _format_days_over_budget(request: AdviceRequest) -> str:
    db = request.sources.db
    return "0" if db is None else str(await count_days_above(db, load_settings().advisor.budget))


async def _format_used_fault_types(request: AdviceRequest) -> str:
    db = request.sources.db
    return "0" if db is None else str(await count_used_kinds(db))


async def _format_model_cost(request: AdviceRequest) -> str:
    db = request.sources.db
    budget = load_settings().advisor.budget
    spent = 0.0 if db is None else await read_cost_today(db, time.time())
    return f"{spent:.2f} of at most {budget:g} USD"


async def _format_hosts(request: AdviceRequest) -> str:
    """Format the number of hosts and their names. Returns `1` if no instance reports a host name."""
    view = request.cluster_view
    if view is None:
        return "1"
    hosts = sorted({instance.host for instance in view.cluster.instances.values() if instance.host})
    return f"{pluralize(len(hosts), 'host')}: {', '.join(hosts)}" if hosts else "1"


def _list_round_trips(request: AdviceRequest) -> list[_RoundTrip]:
    """Return the latest round-trip time of each probed port."""
    view = request.cluster_view
    if view is None:
        return []
    probes = [(name, view.cluster.get_port_probe(name)) for name in view.cluster.stores]
    for name in view.cluster.members:
        probes += [(name, probe) for probe in view.cluster.get_probes(name).values()]
    return [_RoundTrip(probe.rtt_ms, name) for name, probe in probes if probe.rtt_ms is not None]


async def _format_slowest_round_trip(request: AdviceRequest) -> str:
    slowest = max(_list_round_trips(request), default=None)
    return NOT_MEASURED if slowest is None else f"{slowest.rtt_ms:.1f}ms ({slowest.component})"


async def _format_slow_round_trips(request: AdviceRequest) -> str:
    times = [round_trip.rtt_ms for round_trip in _list_round_trips(request)]
    return _format_slow_count(times, SLOW_ROUND_TRIP_MS)


MEASUREMENT_FORMATTERS: dict[str, MeasurementFormatter] = {
    "data_folder": _format_data_directory,
    "model_requests": _format_model_request_count,
    "routes": _format_route_count,
    "injection_time": _format_injection_time,
    "revert_time": _format_revert_time,
    "slow_injections": _format_slow_injections,
    "available_kinds": _format_available_fault_types,
    "used_kinds": _format_used_fault_types,
    "model_cost": _format_model_cost,
    "open_folders": _format_exposed_directories,
    "refusals": _format_refusal_count,
    "costly_days": _format_days_over_budget,
    "slow_answers": _format_slow_round_trips,
    "hosts": _format_hosts,
    "slowest_answer": _format_slowest_round_trip,
}
