"""Derives the simulated cluster from the session options, and gives a session its simulated clients."""

import shlex
from functools import partial

from console.faults.scratch.evidence import list_size_options
from console.model.application import SimulatedKind
from console.model.scratch import ScratchSpec
from console.model.servers.election_settings import RaftSettings
from console.session.options import SIMULATED_SQL_ZONES, SIMULATED_STORES, Options
from console.session.resources import SessionResources
from console.settings import Settings, SqlSettings, remove_cluster_settings
from console.sim.application import SimulatedApplication, WorldCall
from console.sim.physics.kernel.kernel import REGIONS_A_STORE, ClusterSpec
from console.sim.physics.sql.layer import SQL_ENDPOINT
from console.sim.sql_driver import SimulatedConnection, WorldRunner
from console.sim.sql_outages import set_outage
from console.util.structs import replace
lazy from console.sim.sql_application import SimulatedSqlApplication
lazy from console.workloads.app.probes import Application

MAX_SQL_RATE = 20  # ops/s of the built-in workload, because each statement is simulated in the console's process


def build_cluster_spec(options: Options) -> ClusterSpec:
    return ClusterSpec(
        seed=1 if options.seed is None else options.seed,
        stores=options.stores,
        zones=options.zones,
        regions=REGIONS_A_STORE * options.stores,
        tidb=options.tidb,
        has_http_health_check=options.has_http_health_check,
        raft=options.simulated_raft,
        pd=options.simulated_pd,
    )


def list_simulator_options(options: Options) -> tuple[str, ...]:
    size = ScratchSpec(stores=options.stores, tidb=options.tidb, zones=options.zones)
    settings = (f"--set {shlex.quote(setting)}" for setting in options.simulated_settings)
    default = ScratchSpec(stores=SIMULATED_STORES, zones=SIMULATED_SQL_ZONES if options.tidb else 0)
    return *list_size_options(size, default), *settings


def adapt_settings(settings: Settings, spec: ClusterSpec) -> Settings:
    """Replace the settings that describe the user's real cluster."""
    settings = remove_cluster_settings(settings)
    if not spec.tidb:
        return settings
    load = replace(settings.load, rate=min(settings.load.rate or MAX_SQL_RATE, MAX_SQL_RATE))
    return replace(settings, sql=SqlSettings(address=SQL_ENDPOINT), load=load)


def connect_world(resources: SessionResources, call: WorldCall, run: WorldRunner) -> None:
    """Let the session's SQL clients, simulated apps and demos reach the model."""

    def build_application(kind: SimulatedKind) -> Application:
        if not kind.uses_sql:
            return SimulatedApplication(call, kind)

        return SimulatedSqlApplication(run, kind, resources.clock.speed)

    async def tune_stores(raft: RaftSettings) -> None:
        await call(lambda world: world.tune_stores(raft))

    async def set_simulated_outage(outage: str, is_active: bool) -> None:
        await call(partial(set_outage, outage, is_active=is_active))

    assert resources.actor is not None
    resources.actor.lab.connect_simulated_sql = partial(SimulatedConnection.open, run)
    resources.actor.lab.set_simulated_outage = set_simulated_outage
    resources.simulate_application = build_application
    resources.tune_simulator = tune_stores
