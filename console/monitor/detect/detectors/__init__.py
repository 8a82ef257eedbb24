"""The detector registry. To add a detector, list it here, define its symptoms in `symptoms.py`, and add a test."""

from console.monitor.detect.ledger import Detector

from .apps import AppOutageDetector
from .clients import ClientLatencyDetector, ClientLogDetector, ThroughputDetector, ViolationDetector
from .hung_disks import HungDiskDetector
from .instances import CrashDetector, InstanceDetector, LimitDetector
from .load import ForeignLoadDetector, HotStoreDetector
from .metrics import MetricsDetector
from .own_reads import OwnReadsDetector
from .path import EgressDetector, PathDetector
from .pd_config import PdConfigDetector, SlowHoldDetector
from .pd_members import PdLeaderDetector, PdMemberDetector
from .pd_stores import PdPeersDetector, PdStoreDetector
from .ports import IntermittentDetector, PortDetector
from .round_trips import RoundTripDetector
from .rpc_latency import RpcLatencyDetector
from .slow_score import SlowScoreDetector
from .snapshots import SnapshotDetector
from .sql import SqlEndpointDetector, SqlTrafficDetector
from .store_links import StoreLinksDetector

DETECTORS: tuple[type[Detector], ...] = (
    *(LimitDetector, InstanceDetector, CrashDetector),
    *(PortDetector, IntermittentDetector, RoundTripDetector, EgressDetector, PathDetector),
    *(MetricsDetector, StoreLinksDetector, SlowScoreDetector, HungDiskDetector),
    *(PdConfigDetector, PdMemberDetector, PdLeaderDetector, PdStoreDetector, PdPeersDetector),
    *(ThroughputDetector, ClientLatencyDetector, ClientLogDetector, HotStoreDetector, ForeignLoadDetector),
    *(OwnReadsDetector, SnapshotDetector, SlowHoldDetector, ViolationDetector),
    *(SqlTrafficDetector, SqlEndpointDetector, AppOutageDetector, RpcLatencyDetector),
)
# These detectors do not scan every store, so they run on every tick regardless of cluster size.
PROMPT_DETECTORS = (
    PdMemberDetector,
    PdLeaderDetector,
    ThroughputDetector,
    ClientLatencyDetector,
    ClientLogDetector,
    OwnReadsDetector,
    SqlTrafficDetector,
    SqlEndpointDetector,
    AppOutageDetector,
)
