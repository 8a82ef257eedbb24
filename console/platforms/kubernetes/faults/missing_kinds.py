"""The faults that cannot be had on Kubernetes, each with its reason and the nearest one that can."""

from __future__ import annotations

from collections.abc import Mapping

from console.model.vocabulary import FaultWord

_OWN_CONTAINER = "it needs a container of the console's own, and the console asks for no right to create pods"
_LIMITS = "Chaos Mesh changes no limits of a container"

MISSING_KINDS: Mapping[str, str] = {
    FaultWord.PAUSE: "Chaos Mesh cannot freeze a process; the nearest fault is partition",
    FaultWord.CRASH_LOOP: "the kubelet decides when a process starts again; the nearest fault is kill",
    FaultWord.FLAPPING: "Chaos Mesh cuts a pod off once for each object; the nearest fault is partition",
    FaultWord.CPU: f"{_LIMITS}; the nearest fault is cpu-stress",
    FaultWord.MEMORY: _LIMITS,
    FaultWord.OVERLOAD: _OWN_CONTAINER,
    FaultWord.HOT_KEYS: _OWN_CONTAINER,
    FaultWord.CLIENT_PAUSED: "Chaos Mesh cannot freeze a process; the nearest fault is isolate-clients",
    FaultWord.DUPLICATE_STORE: _OWN_CONTAINER,
    FaultWord.CORRUPT_RECORD: _OWN_CONTAINER,
    FaultWord.QUORUM_LOSS: "TiDB Operator replaces PD members, with their data, that stay ill",
    FaultWord.ROLLING_RESTART: "the console does not do it to pods; use restart on one after another",
}
