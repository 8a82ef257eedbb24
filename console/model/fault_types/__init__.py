"""The fault catalog, with one platform-independent entry per fault type.

Each platform provides the implementation.
"""

from itertools import chain

from console.model.fault import Fault
from console.model.vocabulary import FaultType

from .control_plane import CONTROL_PLANE_FAULTS
from .data import DATA_FAULTS
from .network import NETWORK_FAULTS
from .process import COMPOSITE_FAULTS, PROCESS_FAULTS
from .resource import RESOURCE_FAULTS
from .workload import WORKLOAD_FAULTS

_FAMILIES = (
    PROCESS_FAULTS,
    NETWORK_FAULTS,
    RESOURCE_FAULTS,
    CONTROL_PLANE_FAULTS,
    WORKLOAD_FAULTS,
    DATA_FAULTS,
    COMPOSITE_FAULTS,
)
FAULTS: dict[str, Fault] = {fault.kind: fault for fault in chain.from_iterable(_FAMILIES)}
BACKGROUND_KINDS = frozenset(kind for kind, fault in FAULTS.items() if fault.is_background)
PD_WIDE_FAULTS = frozenset(kind for kind, fault in FAULTS.items() if fault.is_pd_wide)
LOAD_FAULTS = tuple(kind for kind, fault in FAULTS.items() if fault.adds_load)
SAME_AS = {kind: fault.same_as for kind, fault in FAULTS.items() if fault.same_as is not None}
# All fault names that a diagnosis can use (docs/internals/recording-format.md).
DIAGNOSIS_WORDS = tuple(word for word in FaultType if word not in SAME_AS)
