"""The workload fault that pauses the client: a diagnosis must not take it for a fault of the cluster."""

from __future__ import annotations

from typing import ClassVar

from console.faults.fault_catalogue import FAULTS
from console.model.fault import Fault
from console.model.vocabulary import FaultWord

from .process import Pause


class ClientPaused(Pause):
    """A fault that freezes the load generator: it prints nothing, which is not the same as a throughput of zero."""

    spec: ClassVar[Fault] = FAULTS[FaultWord.CLIENT_PAUSED].done_by("docker pause on the load generator")
