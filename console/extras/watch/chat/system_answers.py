"""The answer about the capacity of the stores."""

from __future__ import annotations

import re

from console.model.component import natural_sort_key
from console.model.view import View

_SIZE_PATTERN = re.compile(r"([0-9.]{1,20})\s*([KMGTPE]?)i?B")
_GIB_PER_UNIT = {"": 2.0**-30, "K": 2.0**-20, "M": 2.0**-10, "G": 1.0, "T": 2.0**10, "P": 2.0**20, "E": 2.0**30}


def describe_capacity(view: View) -> str:
    """Describe the space of each store, and how full the others would be without the largest one."""
    lines, used, sizes = [], 0.0, list[float]()
    for name in sorted(view.cluster.stores, key=natural_sort_key):
        pd = view.cluster.stores[name].pd
        if pd is None:
            continue
        held = f"{pd.regions or 0} regions, {pd.leaders or 0} leaders"
        lines.append(f"{name}: {pd.available or '?'} free of {pd.capacity or '?'}, {held}, {pd.state or 'unknown'}")
        size, free = parse_gib(pd.capacity), parse_gib(pd.available)
        if size is not None and free is not None:
            sizes.append(size)
            used += max(0.0, size - free)
    if len(sizes) > 1:
        remaining_size = sum(sizes) - max(sizes)  # the worst case is the loss of the largest store
        share = f"{used / remaining_size:.0%}" if remaining_size > 0 else "more than all"
        lines.append(f"Without the largest store, the data would need {share} of the others' space.")
    return "\n".join(lines) or "PD has not reported any store yet."


def parse_gib(text: str | None) -> float | None:
    """Parse a size as PD writes it, as `98.83GiB`; return None for any other text."""
    found = _SIZE_PATTERN.fullmatch((text or "").strip())
    try:
        return float(found[1]) * _GIB_PER_UNIT[found[2]] if found else None
    except ValueError:
        return None
