"""Session options. They are in a separate module so that the first frame does not wait for the session's imports."""

from pathlib import Path

from msgspec import Struct, field

from console.model.platform import format_kube_address
from console.model.servers.election_settings import PdSettings, RaftSettings
from console.settings import ApplicationSettings, Settings, get_config_path, get_state_dir

SIMULATED_STORES = 3
SIMULATED_SQL_ZONES = 3
SIMULATED_SQL_SERVERS = 2


class Options(Struct, frozen=True):
    sim: bool | None = None  # None simulates only if no lab is found
    project: str | None = None
    cluster: str = ""  # any component of the cluster to use, if the project has several
    pd: tuple[str, ...] = ()
    address: str = ""  # platform-specific cluster address; empty for the default
    seed: int | None = None
    speed: float = 1.0
    stores: int = SIMULATED_STORES
    zones: int = 0  # number of zones in the simulated cluster
    tidb: int = 0  # number of TiDB servers in the simulated cluster
    has_http_health_check: bool = False  # of the simulated load balancer
    is_speed_given: bool = False
    simulated_raft: RaftSettings = RaftSettings()
    simulated_pd: PdSettings = PdSettings()
    simulated_settings: tuple[str, ...] = ()  # the `--set` values that the fields above come from
    blind: bool = False
    read_only: bool = False
    detached: bool = False  # injected faults outlive this process, and the watchdog reverts them
    guest: bool = False  # if another console holds the lab, the session is detached instead of read-only
    own: bool = False  # on close, revert only this session's injections
    is_inject_command: bool = False  # reports tell its faults from those of tests, which also set `own`
    monitors_sql: bool = False  # log in and count apps despite `own`; tests do not, to keep the proxy's balancing
    checks_database: bool = True  # check the integrity of the whole file, which takes seconds with years of data
    record: bool = True
    brief: bool = False  # write no recording, and write tickets only if no console has the lab open
    simulate: bool = True  # allow falling back to the simulator
    application: ApplicationSettings | None = None  # the app to start and probe
    is_application_default: bool = False  # the app comes from the settings, so skip it if it cannot be used
    load_command: str = ""  # value of `--load`; may contain a password
    should_retry_login: bool = False  # repeat a SQL login that was rejected in an earlier run
    follows_incidents: bool = True  # if False, incidents are diagnosed only on request, despite `diagnose.auto`
    settings: Settings = field(default_factory=Settings)
    home: Path = field(default_factory=get_state_dir)

    @property
    def read_only_reason(self) -> str:
        """The setting or flag that forbids injections, or an empty string."""
        if not self.read_only:
            return ""
        if self.settings.safety.read_only:
            return f"safety.read_only is set in {get_config_path()}"
        return "started with --read-only"

    @property
    def is_short(self) -> bool:
        """Whether this is a short-lived session, for a command that only reads, or that injects and exits."""
        return self.brief or self.detached or not self.record

    @property
    def can_use_virtual_time(self) -> bool:
        """Whether a headless command can run as fast as possible, because no real process or socket takes part."""
        application = self.application
        has_real_app = application is not None and (not application.is_simulated or bool(application.verify))
        return bool(self.sim) and not (self.is_speed_given or self.address or self.load_command or has_real_app)

    @property
    def wanted_address(self) -> str:
        """The explicit address, or the configured Kubernetes namespace if no option selects a cluster."""
        kube = self.settings.kube
        is_cluster_selected = self.address or self.project or self.sim
        if is_cluster_selected or not kube.namespace:
            return self.address
        return format_kube_address(kube.context, kube.namespace, kube.cluster)
