"""Test that refused injections never reach the engine, also for disarmed and read-only consoles.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.
"""

import json
import sqlite3
import time
from collections.abc import Iterator
from itertools import chain, repeat
from pathlib import Path
from typing import Any

import pytest

from console.faults.pd_queries import PdQueries
from console.faults.safety import guard_input_reader
from console.model.cluster import Cluster, SourceHealth
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.servers.placement import Placement, RegionPeers, RegionVoters
from console.monitor.observe.instance_facts import ALLOW_LABEL, ENVIRONMENT_LABEL
from console.storage.audit_log import audit
from console.util.structs import replace
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, InjectorFactory, build_monitored_cluster, read_monitored_cluster
from tests.faults.journal_file import map_states
from tests.support.marks import parametrize_first_quick

NO_PARAMS: dict[str, float] = {}
# The expected code, the request, and overrides of the console's policy.
REFUSED_REQUESTS: list[tuple[str, InjectionRequest, dict[str, Any]]] = [
    ("UNKNOWN_KIND", InjectionRequest("meltdown", "tikv1", NO_PARAMS), {}),
    ("NO_TARGET", InjectionRequest("kill", "tikv77", NO_PARAMS), {}),
    ("NO_TARGET", InjectionRequest("kill", "", NO_PARAMS), {}),
    ("WRONG_TARGET", InjectionRequest("client-paused", "tikv1", NO_PARAMS), {}),  # only for go-ycsb
    ("WRONG_TARGET", InjectionRequest("kill", "ycsb", NO_PARAMS), {}),  # only for servers
    ("BAD_PARAMETER", InjectionRequest("stop", "tikv1", {"grace": 61}), {}),  # The maximum is 60s.
    ("BAD_PARAMETER", InjectionRequest("stop", "tikv1", {"grace": float("nan")}), {}),
    ("BAD_PARAMETER", InjectionRequest("kill", "tikv1", {"force": 1}), {}),  # no such parameter
    ("BAD_DURATION", InjectionRequest("kill", "tikv1", NO_PARAMS, duration_s=601), {}),  # The maximum is 600s.
    ("BAD_DURATION", InjectionRequest("kill", "tikv1", NO_PARAMS, duration_s=float("inf")), {}),
    ("BLAST_RADIUS", InjectionRequest("kill", "random:2", NO_PARAMS), {}),  # The limit is 1 target.
    ("READ_ONLY", InjectionRequest("kill", "tikv1", NO_PARAMS), {"read_only": "started with --read-only"}),
]


def read_audit(database: Path) -> list[tuple[str, dict[str, Any]]]:
    """Return actions and their data, from the database file itself."""
    with sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        return [(a, json.loads(d)) for a, d in db.execute("SELECT action, data FROM audit ORDER BY seq")]


@parametrize_first_quick(
    ("code", "request_", "policy"), REFUSED_REQUESTS, ids=lambda v: v if isinstance(v, str) else ""
)
async def test_a_refusal_touches_nothing(
    lab_env: LabEnv, open_injector: InjectorFactory, code: str, request_: InjectionRequest, policy: dict[str, Any]
) -> None:
    """A refusal is audited, but causes no engine event or journal entry."""
    injector = await open_injector(**policy)
    began = await lab_env.read_time()

    refused = await injector.actor.inject(request_, read_monitored_cluster)

    assert isinstance(refused, Refusal)
    assert refused.code == code
    assert await lab_env.list_changes(began) == []
    assert map_states(injector.database) == {}
    ((action, data),) = read_audit(injector.database)
    assert action == "refused"
    assert data["code"] == code


@pytest.mark.thorough
async def test_stopped_or_paused_target_is_refused(lab_env: LabEnv, injector: Injector) -> None:
    """No fault is injected into a target that is down or paused, whoever did that."""
    await lab_env.run_docker("pause", lab_env.name("tikv1"))
    assert (await injector.inject("kill", "tikv1")).code == "NOT_RUNNING"
    await lab_env.run_docker("unpause", lab_env.name("tikv1"))
    await lab_env.run_docker("kill", lab_env.name("tikv2"))
    assert (await injector.inject("pause", "tikv2")).code == "NOT_RUNNING"


@pytest.mark.thorough
async def test_conflict_and_blast_radius_are_refused(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """Each target can have one fault, and the default blast radius is one target."""
    default_limit = await open_injector()
    await default_limit.inject_or_fail("pause", "tikv1")
    assert (await default_limit.inject("kill", "tikv1")).code == "CONFLICT"
    assert (await default_limit.inject("kill", "pd1")).code == "BLAST_RADIUS"

    limit_of_two = await open_injector(limit=2)
    assert (await limit_of_two.inject("kill", "tikv1")).code == "CONFLICT"
    await limit_of_two.inject_or_fail("pause", "pd1")


async def test_loss_of_the_majority_is_refused(lab_env: LabEnv, injector: Injector) -> None:
    """With one member down for any reason, a fault on a second would lose quorum."""
    await lab_env.run_docker("kill", lab_env.name("pd0"))
    for kind in ("kill", "pause", "stop", "partition", "restart"):
        refused = await injector.actor.inject(InjectionRequest(kind, "pd1", NO_PARAMS), read_monitored_cluster)
        assert isinstance(refused, Refusal)
        assert refused.code == "QUORUM"

    assert (await lab_env.inspect("pd1"))["State"]["Status"] == "running"


@pytest.mark.thorough
async def test_injection_waits_for_fresh_monitoring(injector: Injector) -> None:
    """Data that comes late delays the injection, and leaves no refusal in the audit log."""
    stale = [Cluster()]  # Only the first read has no monitoring data.

    def read_cluster() -> tuple[Cluster, float]:
        return stale.pop() if stale else build_monitored_cluster(), time.monotonic()

    injections = await injector.actor.inject(InjectionRequest("pause", "tikv1"), read_cluster, fresh_data_timeout_s=60)
    assert not stale
    assert not isinstance(injections, Refusal)
    assert [row.action for row in await audit.read_rows(injector.actor.db)] == ["inject"]


@pytest.mark.thorough
async def test_stale_monitoring_refuses_injection(lab_env: LabEnv, injector: Injector) -> None:
    """Without fresh monitoring nothing is injected."""
    now = time.monotonic()
    old = SourceHealth("docker", ok=True, since=now - 60, at=now - 60, last_ok=now - 60)
    never_observed = Cluster()
    observed_a_minute_ago = replace(build_monitored_cluster(), sources={"docker": old})
    for cluster in (never_observed, observed_a_minute_ago):
        refused = await injector.actor.inject(
            InjectionRequest("kill", "tikv1", NO_PARAMS), lambda cluster=cluster: (cluster, now)
        )
        assert isinstance(refused, Refusal)
        assert refused.code == "STALE_MONITORING"

    assert (await lab_env.inspect("tikv1"))["State"]["Status"] == "running"


@pytest.mark.thorough
async def test_missing_or_production_label_refuses_injection(lab_env: LabEnv, injector: Injector) -> None:
    """Injection is refused if the target lacks the allow label, or another container is labeled as production."""
    await lab_env.add_guest("tikv7", labels={})
    began = await lab_env.read_time()
    assert (await injector.inject("kill", "tikv7")).code == "NOT_ALLOWED"
    assert await lab_env.list_changes(began) == []

    await lab_env.add_guest("tikv8", {ALLOW_LABEL: "true", ENVIRONMENT_LABEL: "Production"})
    began = await lab_env.read_time()
    for target in ("tikv8", "tikv1"):
        assert (await injector.inject("kill", target)).code == "ENV_PRODUCTION"
    assert await lab_env.list_changes(began) == []


@pytest.mark.thorough
async def test_kill_switch_disarms_until_armed_with_a_reason(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """After the kill switch every console stays disarmed until somebody arms it with a reason."""
    first_console, second_console = await open_injector(), await open_injector()
    await first_console.inject_or_fail("pause", "tikv1")
    (result,) = await first_console.actor.revert_all("smoke in the room", disarm=True)
    assert result.outcome is Outcome.COMPLETE

    # Both consoles are disarmed.
    began = await lab_env.read_time()
    for injector in (first_console, second_console):
        refused = await injector.inject("pause", "tikv1")
        assert refused.code == "DISARMED"
        assert "smoke in the room" in refused.reason
    assert await lab_env.list_changes(began) == []

    # Arming requires a reason and a console that is not read-only.
    blank_refusal = await second_console.actor.arm("  ")
    assert blank_refusal is not None
    assert blank_refusal.code == "NO_REASON"
    read_only_console = await open_injector(read_only="only looking")
    read_only_refusal = await read_only_console.actor.arm("because")
    assert read_only_refusal is not None
    assert read_only_refusal.code == "READ_ONLY"

    # Arming one console arms the other, and is audited.
    assert await second_console.actor.arm("the smoke is gone") is None
    await first_console.inject_or_fail("pause", "tikv1")
    assert ("arm", "the smoke is gone") in [
        (action, data.get("reason")) for action, data in read_audit(first_console.database)
    ]


@pytest.mark.thorough
async def test_kill_switch_without_faults_only_disarms(lab_env: LabEnv, injector: Injector) -> None:
    """Nothing is changed in the cluster, but the console is disarmed."""
    began = await lab_env.read_time()
    assert await injector.actor.revert_all("to be sure", disarm=True) == ()
    assert await lab_env.list_changes(began) == []
    assert (await injector.inject("pause", "tikv1")).code == "DISARMED"


async def test_killing_two_of_three_replicas_is_refused(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """Quorum is calculated per region from PD's placement rules, not from the container count."""
    injector = await open_injector(limit=3)
    assert (await injector.actor.lab.pd_queries.read_placement()).layouts == Placement.from_count(3).layouts

    # `n-2` selects two random stores.
    refused = await injector.actor.inject(InjectionRequest("kill", "n-2", NO_PARAMS), read_monitored_cluster)
    assert isinstance(refused, Refusal)
    assert refused.code == "QUORUM"
    assert "1 of 3 may be lost" in refused.reason


ALL_IN_SYNC = RegionPeers()
TIKV2_LAGS = RegionPeers(
    (RegionVoters(id=12, voters=frozenset({"tikv0", "tikv1", "tikv2"}), lagging=frozenset({"tikv2"})),)
)


def mock_region_peers(monkeypatch: pytest.MonkeyPatch, responses: Iterator[RegionPeers]) -> None:
    """Give the guard the next response each time it polls PD, and shorten its polling interval."""

    async def read_peers(_) -> RegionPeers:
        return next(responses)

    monkeypatch.setattr(PdQueries, "read_region_peers", read_peers)
    monkeypatch.setattr(guard_input_reader, "SHARED_RESPONSE_S", 0.01)


async def test_the_guard_waits_a_while_for_a_replica_that_lags(injector: Injector, monkeypatch) -> None:
    mock_region_peers(monkeypatch, chain([TIKV2_LAGS, TIKV2_LAGS], repeat(ALL_IN_SYNC)))
    preview = await injector.actor.preview(InjectionRequest("kill", "tikv1", NO_PARAMS), read_monitored_cluster)
    assert preview.refusal is None


async def test_kill_is_refused_if_another_replica_keeps_lagging(injector: Injector, monkeypatch) -> None:
    """Without tikv1, only 1 of the 3 voters would be up to date."""
    mock_region_peers(monkeypatch, repeat(TIKV2_LAGS))
    monkeypatch.setattr(guard_input_reader, "REPLICA_WAIT_S", 0.05)
    preview = await injector.actor.preview(InjectionRequest("kill", "tikv1", NO_PARAMS), read_monitored_cluster)
    assert "tikv2 is not up to date" in preview.refusal.reason
