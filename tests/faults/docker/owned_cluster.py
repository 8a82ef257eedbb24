"""A Docker cluster with settings of its own, and the three ways in which a fault on it ends."""

import asyncio
from dataclasses import dataclass
from typing import Any

import pytest

from console.model.component import Role
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.sim.physics.world import World
from tests.faults.cases import TARGET_BY_KIND
from tests.faults.environment import DEADLINE_S, LabEnv, SimEnv
from tests.faults.fixtures import KINDS, InjectorFactory, Sessions
from tests.faults.revert.crash_cases import crash_console, wait_until_reverted
from tests.faults.shell import Shell

TARGET = "tikv1"
API = "/pd/api/v1"
OWN_WRITE_RATE = 50 << 20  # Its digits start with those of the fault's default rate, 512 kB/s.
ENDINGS = ("revert", "expiry", "crash")


class SimulatedCluster:
    """The simulated cluster, with its own container limits, networks, PD settings and store settings."""

    def __init__(self, lab_env: SimEnv) -> None:
        self.lab_env = lab_env
        self._follows_leader = True

    async def configure(self, kind: str) -> None:
        self._follows_leader = kind != "quorum-loss"  # an election is not a setting
        await self._configure_container()
        if kind == "disk-slow":
            await self.limit_writes(OWN_WRITE_RATE)
        await self._configure_pd()
        for store in ("tikv0", "tikv2"):
            await self.lab_env.post(store, "/config?persist=false", {"raftstore.raft-log-gc-count-limit": "5000"})
        await self.lab_env.post(TARGET, "/config?persist=false", {"raftstore.pd-heartbeat-tick-interval": "45s"})

    async def _configure_container(self) -> None:
        lab_env = self.lab_env
        limits = ("--cpus", "0.75", "--memory", "3g", "--memory-swap", "5g", "--restart", "on-failure:3")
        await lab_env.run_docker("update", *limits, lab_env.name(TARGET))
        network = await lab_env.add_network()
        await lab_env.run_docker(
            "network", "connect", "--ip", lab_env.fixed_address, "--alias", "own", network, lab_env.name(TARGET)
        )

    async def limit_writes(self, rate: int) -> None:
        """Write a limit to the target's cgroup, which lasts until its process exits."""

        def write(world: World) -> None:
            group = f"/cgroup/blkio/docker/{world.find_container(TARGET).id}"
            world.write_control_file(f"{group}/blkio.throttle.write_bps_device", f"8:16 {rate}")

        await asyncio.to_thread(self.lab_env.server.call, write)

    async def _configure_pd(self) -> None:
        store = await self.lab_env.find_store_id(TARGET)
        requests = [
            ("/config", {"leader-schedule-limit": 7, "max-store-down-time": "45m"}),
            ("/config?ttlSecond=36000", {"schedule.max-snapshot-count": 5}),
            ("/schedulers", {"name": "evict-leader-scheduler", "store_id": await self.lab_env.find_store_id("tikv2")}),
            ("/schedulers/balance-region-scheduler", {"delay": 36000}),
            ("/scheduler-config/evict-slow-store-scheduler/config", {"recovery-duration": 600}),
            (f"/store/{store}/limit", {"type": "add-peer", "rate": 40}),
            (f"/store/{store}/limit", {"type": "remove-peer", "rate": 0.05}),
            (f"/store/{store}/weight", {"leader": 2, "region": 3}),
            (f"/store/{store}/label", {"disk": "nvme"}),
        ]
        for path, body in requests:
            await self.lab_env.post("pd0", API + path, body)
        await self.lab_env.post("pd0", f"{API}/schedulers/balance-hot-region-scheduler", None, "DELETE")

    async def capture(self) -> dict[str, Any]:
        lab_env = self.lab_env
        pd = await lab_env.read_pd_state()
        del pd["labels"]  # compared below, in any order
        if not self._follows_leader:
            del pd["leader"]
        stores = {}
        for row in (await lab_env.request_pd(f"{API}/stores"))["stores"]:
            labels = {label["key"]: label["value"] for label in row["store"].get("labels", ())}
            stores[row["store"]["id"]] = (labels, row["status"]["leader_weight"], row["status"]["region_weight"])
        return {
            "containers": await lab_env.snapshot_all(),
            "pd": pd,
            "paused": await lab_env.request_pd(f"{API}/schedulers?status=paused"),
            "slow store": await lab_env.request_pd(f"{API}/scheduler-config/evict-slow-store-scheduler/list"),
            "stores": stores,
            "store settings": [
                (await lab_env.get(store, "/config"))["raftstore"] for store in ("tikv0", TARGET, "tikv2")
            ],
        }


@dataclass
class FaultRunner:
    """Injects a fault, and returns once it has ended."""

    lab_env: LabEnv
    open_injector: InjectorFactory
    sessions: Sessions
    shell: Shell

    async def run(self, kind: str, ending: str) -> None:
        """Run a fault that ends in one of the `ENDINGS`."""
        if kind in self.lab_env.cannot:
            pytest.skip(f"{kind}: {self.lab_env.cannot[kind]}")
        spec = KINDS[kind].spec
        role = Role.STORE if Role.STORE in spec.targets else spec.targets[0]
        if ending == "crash":
            await crash_console(self.lab_env, self.shell, (kind, role.value, "verified"), watched=True)
            await wait_until_reverted(self.lab_env, self.shell)
            return

        target = TARGET_BY_KIND[role]
        if spec.majority:
            target = "majority"
        elif kind == "leader-transfer":
            target = (await self.lab_env.read_pd_state())["leader"]
        if ending == "expiry":
            await self._wait_for_expiry(kind, target)
        else:
            await self._revert(kind, target)

    async def _revert(self, kind: str, target: str) -> None:
        injector = await self.open_injector(limit=3)
        await injector.inject_or_fail(kind, target, **self.lab_env.params.get(kind, {}))
        for result in await injector.actor.revert_all("done", disarm=False):
            assert result.outcome is Outcome.COMPLETE, result.detail

    async def _wait_for_expiry(self, kind: str, target: str) -> None:
        session = await self.sessions(record=False)
        assert await session.wait_until(lambda: bool(session.view().cluster.instances), DEADLINE_S)
        request = InjectionRequest(kind, target, self.lab_env.params.get(kind, {}), self.lab_env.lasting_s)
        injections = await session.operations.inject(request)
        assert not isinstance(injections, Refusal), injections
        await wait_until_reverted(self.lab_env, self.shell)
        await session.close("the fault has expired")


@pytest.fixture
def runner(lab_env: LabEnv, open_injector: InjectorFactory, sessions: Sessions, shell: Shell) -> FaultRunner:
    return FaultRunner(lab_env, open_injector, sessions, shell)


def list_cases(kinds: list[str], in_ci: list[tuple[str, str]]) -> list[Any]:
    """Return each fault type with each ending that it has. The cases that are not in `in_ci` are marked `longest`."""
    cases = []
    for kind in kinds:
        spec = KINDS[kind].spec
        has_one_ending = spec.momentary or spec.majority
        for ending in ENDINGS[:1] if has_one_ending else ENDINGS:
            mark = pytest.mark.thorough if (kind, ending) in in_ci else pytest.mark.longest
            cases.append(pytest.param(kind, ending, marks=mark))
    return cases
