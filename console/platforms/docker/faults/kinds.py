"""The kinds of faults on Docker, one line each. Adding one takes its class, its test and a line here."""

from __future__ import annotations

from typing import Any

from console.faults.kind import FaultKind
from console.faults.pd.control import CONTROL_PLANE_KINDS
from console.faults.pd.placement import PLACEMENT_KINDS

from .client_pause import ClientPaused
from .composite import COMPOSITE_KINDS
from .crash_loop import CrashLoop
from .data import DATA_KINDS
from .network import Partition
from .overload import WORKLOAD_KINDS
from .process import Kill, Pause, Restart, Stop
from .resource import RESOURCE_KINDS
from .shaping import SHAPING_KINDS

_ALL: tuple[FaultKind[Any], ...] = (
    Kill(),
    Stop(),
    Pause(),
    Restart(),
    CrashLoop(),
    Partition(),
    *SHAPING_KINDS,
    *RESOURCE_KINDS,
    *CONTROL_PLANE_KINDS,
    *PLACEMENT_KINDS,
    *WORKLOAD_KINDS,
    ClientPaused(),
    *DATA_KINDS,
    *COMPOSITE_KINDS,
)
KINDS: dict[str, FaultKind[Any]] = {kind.spec.kind: kind for kind in _ALL}
