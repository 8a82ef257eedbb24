"""The evidence of one `cluster test` scenario."""

from dataclasses import dataclass, field

from console.faults.scratch.record import ScratchRecord
from console.model.checks import CheckResult
from console.model.servers.election_settings import PdSettings, RaftSettings
from console.model.servers.pd_endpoint import PdEndpoint
from console.monitor.impact.thresholds import MIN_HUNG_S
from console.suites.evidence import Evidence
from console.suites.proxy_advice import SqlProxy
from console.suites.shell_options import ShellOptions

from .hung_requests import RequestWaits
from .results import CommandResult, DataResult, RunConditions, ScenarioMeasurement
from .scenarios import Scenario


@dataclass(kw_only=True)
class ScenarioEvidence(Evidence):
    """Adds the client impact, the data check, and the facts that explain a slow failover."""

    scenario: Scenario
    rto_s: float
    client_timeout_s: float | None = None  # The read timeout that the user's applications are assumed to have.
    has_tidb: bool = False
    proxy: SqlProxy = field(default_factory=SqlProxy)
    pd_endpoint: PdEndpoint = field(default_factory=PdEndpoint)
    is_simulated: bool = False
    scratch: ScratchRecord | None = None
    shell: ShellOptions = field(default_factory=ShellOptions)
    is_tool_external: bool = False  # A real load tool runs beside the simulator, which cannot count its requests.

    target: str = ""
    location: str = ""  # See `ChecklistRow`.
    servers: tuple[str, ...] = ()
    sql_targets: tuple[str, ...] = ()  # The TiDB servers among the targets.
    unlocated: tuple[str, ...] = ()  # See `ScenarioTarget`.
    is_follower_only: bool = False  # See `StoreRoles`, also for the next field.
    is_voteless: bool = False
    raft: RaftSettings | None = None  # Set if a store was targeted.
    pd: PdSettings | None = None  # Set if the PD leader was targeted.

    target_requests_per_s: float | None = None  # The client requests that needed the target just before the fault.
    requests_error: str = ""  # Why they could not be counted.
    workload_use: CheckResult | None = None  # Set whenever `measurement` is.
    command: CommandResult | None = None
    measurement: ScenarioMeasurement | None = None
    waits: RequestWaits = field(default_factory=RequestWaits)
    rejoin_wait_s: float = 0.0  # The longest wait of a request after the revert, or after any restart.
    rejoin_unclear_s: float = 0.0  # The same for a wait that may not be a hang.
    data: DataResult = field(default_factory=DataResult)
    conditions: RunConditions = field(default_factory=RunConditions)
    are_servers_back: bool = False  # `unrecovered` refers to the workload, and every server is healthy.
    is_tso_probed: bool = False  # The TSO probe ran throughout the fault.
    is_storage_available: bool = False  # Read probes succeeded at the end of the fault.

    @property
    def longest_wait_s(self) -> float:
        """The longest wait of a request, limited by the assumed client timeout."""
        return min(self.waits.longest_s, self.client_timeout_s or self.waits.longest_s)

    @property
    def hung_until_s(self) -> float:
        """The time from the injection until the last hung request ended, or until the client timeout would end it."""
        if self.longest_wait_s < MIN_HUNG_S:
            return 0.0
        if self.has_timely_timeout or self.command is not None:  # A command can cause a hang at any time.
            return self.longest_wait_s
        return max(self.longest_wait_s, self.waits.hung_until_s)

    @property
    def has_timely_timeout(self) -> bool:
        """Whether the assumed client timeout ends any hung request within the RTO."""
        return self.client_timeout_s is not None and self.client_timeout_s <= self.rto_s
