"""Facts about the console's design trade-offs (tensions), with each claim backed by a local measurement."""

from __future__ import annotations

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

from console.boundary import caps, text_file, toml_text
from console.model.fault_catalogue import FAULTS
from console.settings import get_state_dir, load_settings
from console.storage import StorageError
from console.storage.advice import count_days_above, count_model_answers, read_cost_today
from console.storage.audit_rows import list_counts
from console.storage.fault_times import StepTimes, count_used_kinds, list_step_times
from console.util.formatting import pluralize

from .fact import AdviceRequest, Fact

TENSION_FILE = Path(__file__).with_name("tensions.toml")
SLOW_INJECTION_S = 5.0
SLOW_ANSWER_MS = 1000.0
NOT_MEASURED = "not measured yet"
_FIGURE_PATTERN = re.compile(r"\{(\w+)\}")
FigureReader = Callable[[AdviceRequest], Awaitable[str]]


class TradeOff(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A design trade-off, as defined in `tensions.toml`."""

    title: str
    pulls: str
    decided: str
    claims: list[str]


class _RoundTrip(NamedTuple):
    rtt_ms: float
    component: str


@cache
def load_tensions() -> dict[str, TradeOff]:
    """Return all tensions by name."""
    tables = toml_text.decode_toml(text_file.read_file(TENSION_FILE, caps.SETTINGS_FILE), caps.SETTINGS_FILE)
    return msgspec.convert(tables, dict[str, TradeOff])


async def describe_tension(request: AdviceRequest) -> list[Fact]:
    """Describe the named trade-off with current measurements, or list all trade-offs if none is named."""
    named_tension = _find_tension(request.question.text)
    if named_tension is None:
        lines = [
            f"- `{name}`: {known_tension.title}. {known_tension.pulls}"
            for name, known_tension in load_tensions().items()
        ]
        return [Fact("\n".join(lines), "console/extras/advisor/tensions.toml")]
    tension = load_tensions()[named_tension]
    lines = [f"{tension.title}. {tension.pulls}", "", f"Decided: {tension.decided}", ""]
    for claim in tension.claims:
        figures = {name: await _read_figure(name, request) for name in _FIGURE_PATTERN.findall(claim)}
        lines.append(f"- {claim.format(**figures)}")
    return [Fact("\n".join(lines), "local records")]


def _find_tension(text: str) -> str | None:
    """Find the trade-off that the text mentions, by name or by either side of its title."""
    words = set(re.findall(r"[a-z]+", text.lower()))
    tensions = load_tensions()
    for name in tensions:
        if name in words:
            return name
    for name, tension in tensions.items():
        sides = tension.title.lower().split(" and ")
        if words.intersection(sides):
            return name
    return None


async def _read_figure(name: str, request: AdviceRequest) -> str:
    try:
        return await FIGURE_READERS[name](request)
    except StorageError:
        return "the database cannot be read"


async def _measure_data_folder(request: AdviceRequest) -> str:
    del request
    folder = get_state_dir()
    size = await asyncio.to_thread(_sum_file_sizes, folder)
    return f"{folder}, {size / 1e6:,.1f} MB"


def _sum_file_sizes(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


async def _count_model_requests(request: AdviceRequest) -> str:
    db = request.sources.db
    return "0" if db is None else f"{await count_model_answers(db):,}"


async def _count_routes(request: AdviceRequest) -> str:
    del request
    settings = load_settings()
    chats = [bool(settings.discord.application), bool(settings.slack.secret)]
    return str(len(settings.alerts) + sum(chats))


async def _list_times(request: AdviceRequest) -> list[StepTimes]:
    return [] if request.sources.db is None else await list_step_times(request.sources.db)


async def _measure_injections(request: AdviceRequest) -> str:
    return _summarize_seconds([t.injected_s for t in await _list_times(request)])


async def _measure_reverts(request: AdviceRequest) -> str:
    return _summarize_seconds([t.reverted_s for t in await _list_times(request)])


async def _count_slow_injections(request: AdviceRequest) -> str:
    times = [t.injected_s for t in await _list_times(request) if t.injected_s is not None]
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


async def _count_available_kinds(request: AdviceRequest) -> str:
    view = request.cluster_view
    if view is None or not all(e.availability.known for e in view.faults):
        return f"{len(FAULTS)}; `chaos-console faults` checks which work here"
    available_count = sum(e.availability.ok for e in view.faults)
    return f"{len(view.faults)}, of which {available_count} work here"


async def _count_open_folders(request: AdviceRequest) -> str:
    del request
    folder = get_state_dir()
    is_open_to_others = folder.exists() and folder.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO)
    return "1 of 1" if is_open_to_others else "0 of 1"


async def _count_refusals(request: AdviceRequest) -> str:
    counts = [] if request.sources.db is None else await list_counts(request.sources.db, 0, math.inf)
    refusal_count = sum(count.number for count in counts if count.name == "refused")
    return f"{refusal_count:,}"


async def _count_costly_days(request: AdviceRequest) -> str:
    db = request.sources.db
    return "0" if db is None else str(await count_days_above(db, load_settings().advisor.budget))


async def _count_used_kinds(request: AdviceRequest) -> str:
    db = request.sources.db
    return "0" if db is None else str(await count_used_kinds(db))


async def _read_model_cost(request: AdviceRequest) -> str:
    db = request.sources.db
    budget = load_settings().advisor.budget
    spent = 0.0 if db is None else await read_cost_today(db, time.time())
    return f"{spent:.2f} of at most {budget:g} USD"


async def _list_hosts(request: AdviceRequest) -> str:
    view = request.cluster_view
    if view is None:
        return "1"
    hosts = sorted({instance.host for instance in view.cluster.instances.values() if instance.host})
    return f"{pluralize(len(hosts), 'host')}: {', '.join(hosts)}" if hosts else "1"


def _list_answer_times(request: AdviceRequest) -> list[_RoundTrip]:
    """Return the latest round-trip time of each probed port."""
    view = request.cluster_view
    if view is None:
        return []
    probes = [(name, view.cluster.get_port_probe(name)) for name in view.cluster.stores]
    for name in view.cluster.members:
        probes += [(name, probe) for probe in view.cluster.get_probes(name).values()]
    return [_RoundTrip(probe.rtt_ms, name) for name, probe in probes if probe.rtt_ms is not None]


async def _measure_slowest_answer(request: AdviceRequest) -> str:
    slowest = max(_list_answer_times(request), default=None)
    return NOT_MEASURED if slowest is None else f"{slowest.rtt_ms:.1f}ms ({slowest.component})"


async def _count_slow_answers(request: AdviceRequest) -> str:
    times = [round_trip.rtt_ms for round_trip in _list_answer_times(request)]
    return _format_slow_count(times, SLOW_ANSWER_MS)


FIGURE_READERS: dict[str, FigureReader] = {
    "data_folder": _measure_data_folder,
    "model_requests": _count_model_requests,
    "routes": _count_routes,
    "injection_time": _measure_injections,
    "revert_time": _measure_reverts,
    "slow_injections": _count_slow_injections,
    "available_kinds": _count_available_kinds,
    "used_kinds": _count_used_kinds,
    "model_cost": _read_model_cost,
    "open_folders": _count_open_folders,
    "refusals": _count_refusals,
    "costly_days": _count_costly_days,
    "slow_answers": _count_slow_answers,
    "hosts": _list_hosts,
    "slowest_answer": _measure_slowest_answer,
}
