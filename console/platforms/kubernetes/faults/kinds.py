"""The kinds of faults that Chaos Mesh causes, each in one word."""

from __future__ import annotations

from .chaos_kinds import (
    ChaosFault,
    ContainerKill,
    PodBandwidth,
    PodCorrupt,
    PodCpuStress,
    PodDiskFull,
    PodDiskSlow,
    PodDnsFailure,
    PodDuplicate,
    PodFailure,
    PodIsolateClients,
    PodIsolatePd,
    PodIsolatePeers,
    PodLatency,
    PodLoss,
    PodOneWay,
    PodPartition,
    PodReorder,
)
from .clock_skew import PodClockSkew

CHAOS_KINDS: tuple[ChaosFault, ...] = (
    PodFailure(), ContainerKill(), PodPartition(), PodIsolatePd(), PodIsolatePeers(), PodIsolateClients(), PodOneWay(),
    PodLoss(), PodLatency(), PodReorder(), PodDuplicate(), PodCorrupt(), PodBandwidth(), PodDnsFailure(),
    PodCpuStress(), PodDiskSlow(), PodDiskFull(), PodClockSkew(),
)  # fmt: skip
