"""The faults that `app test` runs against an application. See docs/reference/applications.md."""

from msgspec import Struct

from console.faults.api_version import USES_API_V2
from console.model.vocabulary import FaultType

BUSIEST_STORE = ""  # Placeholder for the store with the most requests, which leads the app's regions.
APP_SQL_SERVER = "app-sql-server"  # Placeholder for the TiDB server with the app's active connections.
API_V2_REFUSAL = f"{USES_API_V2}, so `app test` cannot measure its availability; use an API V1 cluster"
FAULT_ESTIMATE_S = 60.0  # For the time left.
_TARGET_BY_SELECTOR = {
    BUSIEST_STORE: "the busiest store",
    APP_SQL_SERVER: "the TiDB server that the app uses",
    "pd-leader": "the PD leader",
    "all": "every server",
}


class ApplicationFault(Struct, frozen=True):
    name: str
    title: str  # Identifies stored runs. model/results/experiment_titles.py maps former titles.
    kind: FaultType
    selector: str
    fails_over: bool = True  # The cluster resumes serving while the fault is still active.
    stops_cluster: bool = False  # The fault stops every server, so it requires a scratch lab.

    def describe(self) -> str:
        return f"{self.kind} on {_TARGET_BY_SELECTOR[self.selector]}"

    @property
    def needs_sql(self) -> bool:
        """Whether the fault applies only to SQL apps."""
        return self.selector == APP_SQL_SERVER

    @property
    def hangs_connections(self) -> bool:
        """Whether the app's connections to the target stay open without a response, which no app can fail to notice."""
        return self.needs_sql and self.kind in (FaultType.PAUSE, FaultType.PARTITION)

    @property
    def targets_storage(self) -> bool:
        """Whether the fault leaves every TiDB server running, so that it affects only probes that access data."""
        return self.fails_over and not self.needs_sql


APPLICATION_FAULTS = (
    # Runs first because it shows whether the probe depends on the cluster, which all other verdicts assume.
    ApplicationFault(
        "cluster-restart",
        title="cluster restart",
        kind=FaultType.STOP,
        selector="all",
        fails_over=False,
        stops_cluster=True,
    ),
    ApplicationFault("tidb-kill", "TiDB kill", FaultType.KILL, APP_SQL_SERVER),
    ApplicationFault("tidb-pause", "TiDB pause", FaultType.PAUSE, APP_SQL_SERVER),
    ApplicationFault("tidb-partition", "TiDB partition", FaultType.PARTITION, APP_SQL_SERVER),
    ApplicationFault("tidb-restart", "TiDB restart", FaultType.RESTART, APP_SQL_SERVER, fails_over=False),
    ApplicationFault("store-kill", "store kill", FaultType.KILL, BUSIEST_STORE),
    ApplicationFault("store-pause", "store pause", FaultType.PAUSE, BUSIEST_STORE),
    ApplicationFault("store-partition", "store partition", FaultType.PARTITION, BUSIEST_STORE),
    ApplicationFault("pd-leader-kill", "PD leader kill", FaultType.KILL, "pd-leader"),
    ApplicationFault("pd-leader-pause", "PD leader pause", FaultType.PAUSE, "pd-leader"),
    ApplicationFault("pd-leader-partition", "PD leader partition", FaultType.PARTITION, "pd-leader"),
    ApplicationFault("pd-leader-transfer", "PD leader transfer", FaultType.LEADER_TRANSFER, "pd-leader"),
    ApplicationFault("rolling-restart", "rolling restart", FaultType.ROLLING_RESTART, "all", fails_over=False),
)
