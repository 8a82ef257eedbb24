"""Verifies each fault's effect with Docker, HTTP requests and host tools, independently of the console's code."""

import hashlib
import re
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from .environment import LOAD, STORES, LabEnv


@dataclass(frozen=True)
class InjectedFault:
    """An injected fault, with the container state, PD state and engine time (`since`) from before the injection."""

    lab_env: LabEnv
    target: str
    injection: str
    before: dict[str, Any]
    reported: dict[str, Any]
    since: float
    params: dict[str, float]

    async def read_state(self) -> dict[str, Any]:
        """Return the `State` section of the target's `docker inspect` output."""
        found: dict[str, Any] = (await self.lab_env.inspect(self.target))["State"]
        return found

    async def list_dropped_peers(self, side: str) -> set[str]:
        """Return the peer addresses dropped by this injection's iptables chain. `all` means every peer."""
        rules = "\n".join(await self.lab_env.list_traces(self.target))
        found = re.findall(rf"-A CHX-{self.injection}-{side}(?: -[sd] ([0-9.]+)/32)? -j DROP", rules)
        return {peer or "all" for peer in found}

    async def list_other_addresses(self, group: tuple[str, ...]) -> set[str]:
        """Return the IP addresses of the services in `group`, excluding the target."""
        return {await self.lab_env.find_address(s) for s in group if s != self.target}


async def _is_killed(s: InjectedFault) -> bool:
    state = await s.read_state()
    return bool(state["Status"] == "exited" and state["ExitCode"] == 137)


async def _is_stopped(s: InjectedFault) -> bool:
    state = await s.read_state()
    return bool(state["Status"] == "exited" and state["ExitCode"] in (0, 143))


async def _is_paused(s: InjectedFault) -> bool:
    state = await s.read_state()
    return bool(state["Paused"]) and (s.target == LOAD or await s.lab_env.probe_port(s.target) == "silent")


async def _is_restarted(s: InjectedFault) -> bool:
    state = await s.read_state()
    return bool(state["Running"] and state["StartedAt"] != s.before["State"]["StartedAt"])


async def _has_crashed_often(s: InjectedFault) -> bool:
    deaths = [c for c in await s.lab_env.list_changes(s.since) if c == f"die {s.lab_env.name(s.target)}"]
    return len(deaths) == s.params["times"] and await _is_killed(s)


async def _is_partitioned(s: InjectedFault) -> bool:
    raw = await s.lab_env.inspect(s.target)
    return not raw["NetworkSettings"]["Networks"] and bool(raw["State"]["Running"])


def _build_cut_check(
    groups: Callable[[InjectedFault], tuple[str, ...]], sides: str = "IO"
) -> Callable[[InjectedFault], Awaitable[bool]]:
    async def look(s: InjectedFault) -> bool:
        wanted = await s.list_other_addresses(groups(s))
        found = {side: await s.list_dropped_peers(side) for side in "IO"}
        return bool(wanted) and all(found[side] == (wanted if side in sides else set()) for side in "IO")

    return look


def _list_peers(s: InjectedFault) -> tuple[str, ...]:
    return STORES if s.target in STORES else s.lab_env.members


def _build_rule_check(pattern: str) -> Callable[[InjectedFault], Awaitable[bool]]:
    async def look(s: InjectedFault) -> bool:
        return (
            re.search(pattern.replace("ID", s.injection), "\n".join(await s.lab_env.list_traces(s.target))) is not None
        )

    return look


async def _is_delayed(s: InjectedFault) -> bool:
    """Check for a delay rule or qdisc. On a real engine, also measure the delay."""
    if not await _build_rule_check(r"-A CHX-ID-O .*NFQUEUE|netem c4a5:")(s):
        return False
    if s.lab_env.kind == "sim":
        return True
    began = time.monotonic()
    return await s.lab_env.probe_port(s.target, 5) == 200 and time.monotonic() - began >= s.params["delay"] / 1000


async def _is_flapping(s: InjectedFault) -> bool:
    async def is_cut() -> bool:
        return await s.list_dropped_peers("I") == {"all"}

    async def is_whole() -> bool:
        return await s.list_dropped_peers("I") == set()

    for turn in (is_cut, is_whole, is_cut):
        await s.lab_env.wait_until(turn, turn.__name__)
    return True


async def _has_cpu_limit(s: InjectedFault) -> bool:
    host = (await s.lab_env.inspect(s.target))["HostConfig"]
    return bool(host["NanoCpus"] == 10**8 or host["CpuQuota"] == 10_000)


async def _has_cpu_stress(s: InjectedFault) -> bool:
    (helper,) = await s.lab_env.list_helpers(s.injection)
    raw = await s.lab_env.inspect_named(helper)
    return bool(raw["State"]["Running"] and await s.lab_env.shares_cpu_with(raw, s.before))


async def _has_memory_limit(s: InjectedFault) -> bool:
    return bool((await s.lab_env.inspect(s.target))["HostConfig"]["Memory"] == int(s.params["megabytes"]) << 20)


async def _has_filled_disk(s: InjectedFault) -> bool:
    return await s.lab_env.list_files(s.target) == [f".chaos-console-fill-{s.injection}"]


async def _has_write_limit(s: InjectedFault) -> bool:
    return str(int(s.params["kilobytes"]) * 1024) in await s.lab_env.read_throttle(s.target)


async def _has_held_syncs(s: InjectedFault) -> bool:
    (helper,) = await s.lab_env.list_helpers(s.injection)
    raw = await s.lab_env.inspect_named(helper)
    if not raw["State"]["Running"] or s.lab_env.kind == "sim":
        return bool(raw["State"]["Running"]) and "hang" in raw["Args"]
    status = await s.lab_env.run_docker("exec", helper, "cat", "/proc/1/status")
    return re.search(r"^TracerPid:\s+[1-9]", status, re.MULTILINE) is not None


async def _has_new_leader(s: InjectedFault) -> bool:
    return bool((await s.lab_env.read_pd_state())["leader"] != s.reported["leader"])


async def _is_evicted(s: InjectedFault) -> bool:
    reported = await s.lab_env.read_pd_state()
    here = (
        "evict-leader-scheduler" in reported["schedulers"] and "evict-leader-scheduler" not in s.reported["schedulers"]
    )
    return here and str(await s.lab_env.find_store_id(s.target)) in reported["evicted"]["store-id-ranges"]


def _build_scheduler_check(name: str) -> Callable[[InjectedFault], Awaitable[bool]]:
    async def look(s: InjectedFault) -> bool:
        return name in (await s.lab_env.read_pd_state())["schedulers"] and name not in s.reported["schedulers"]

    return look


async def _is_scheduling_stopped(s: InjectedFault) -> bool:
    reported = await s.lab_env.read_pd_state()
    return reported["schedule"] == s.reported["schedule"] and any(
        "leader-schedule-limit" in line and line.endswith(" 0") for line in reported["in force"]
    )


async def _has_store_limit(s: InjectedFault) -> bool:
    rates = (await s.lab_env.read_pd_state())["rates"][str(await s.lab_env.find_store_id(s.target))]
    return set(rates.values()) == {s.params["rate"]}


async def _has_conflicting_rule(s: InjectedFault) -> bool:
    reported = await s.lab_env.read_pd_state()
    more = [rule for rule in reported["rules"] if rule not in s.reported["rules"]]
    return [(r["group_id"], r["id"], r["count"]) for r in more] == [("chaos-console", s.injection, 1)]


async def _has_lost_label(s: InjectedFault) -> bool:
    before, now = s.reported["labels"], (await s.lab_env.read_pd_state())["labels"]
    return len(now) == len(before) and sum(f"'{s.target}'" in labels for labels in now) == 0 < sum(
        f"'{s.target}'" in labels for labels in before
    )


async def _has_duplicate_store(s: InjectedFault) -> bool:
    (helper,) = await s.lab_env.list_helpers(s.injection)
    raw = await s.lab_env.inspect_named(helper)
    known = (await s.lab_env.request_pd("/pd/api/v1/stores"))["count"]
    return bool(raw["State"]["ExitCode"] == 1 and raw["Config"]["Image"] == s.before["Config"]["Image"] and known == 3)


async def _has_added_store(s: InjectedFault) -> bool:
    (helper,) = await s.lab_env.list_helpers(s.injection)
    listed = {row["store"]["address"] for row in (await s.lab_env.request_pd("/pd/api/v1/stores"))["stores"]}
    return bool((await s.lab_env.inspect_named(helper))["State"]["Running"]) and "tikv3:20160" in listed


async def _has_corrupt_record(s: InjectedFault) -> bool:
    """Return whether one of the eight records is reversed and the others are unchanged."""
    found = [await s.lab_env.read_record(f"chaos-console-{s.injection}-{n}") for n in range(8)]
    sums = [hashlib.sha256(f"chaos-console-{s.injection}-{n}".encode()).hexdigest()[:24] for n in range(8)]
    return found == [sums[0][::-1], *sums[1:]]


async def _has_second_client(s: InjectedFault) -> bool:
    (helper,) = await s.lab_env.list_helpers(s.injection)
    raw = await s.lab_env.inspect_named(helper)
    same = raw["State"]["Running"] and raw["Config"]["Image"] == s.before["Config"]["Image"]
    wanted = (f"threadcount={s.params['threads']:g}", f"target={s.params.get('rate', 0):g}")
    return bool(same) and all(re.search(rf"\b{w}\b", " ".join(raw["Args"])) for w in wanted)


EFFECT_CHECKS: dict[str, Callable[[InjectedFault], Awaitable[bool]]] = {
    "kill": _is_killed,
    "long-absence": _is_killed,
    "stop": _is_stopped,
    "pause": _is_paused,
    "client-paused": _is_paused,
    "restart": _is_restarted,
    "rolling-restart": _is_restarted,
    "quorum-loss": _is_paused,
    "crash-loop": _has_crashed_often,
    "partition": _is_partitioned,
    "isolate-pd": _build_cut_check(lambda s: s.lab_env.members),
    "isolate-peers": _build_cut_check(_list_peers),
    "isolate-clients": _build_cut_check(lambda _: (LOAD,)),
    "one-way": _build_cut_check(_list_peers, "I"),
    "cut-between": _build_cut_check(lambda s: (STORES[(STORES.index(s.target) + 1) % len(STORES)],)),
    "loss": _build_rule_check(r"-A CHX-ID-I .*--probability 0\.(3|29999).* -j DROP"),
    "latency": _is_delayed,
    "reorder": _is_delayed,
    "duplicate": _build_rule_check("netem c4a5:"),
    "corrupt": _build_rule_check("netem c4a5:"),
    "bandwidth": _build_rule_check("tbf c4a5:"),
    "dns": _build_rule_check(r"-A CHX-ID-O .*127\.0\.0\.11/32.* -j DROP"),
    "flapping": _is_flapping,
    "cpu": _has_cpu_limit,
    "cpu-stress": _has_cpu_stress,
    "memory": _has_memory_limit,
    "disk-slow": _has_write_limit,
    "disk-hang": _has_held_syncs,
    "disk-full": _has_filled_disk,
    "leader-transfer": _has_new_leader,
    "eviction": _is_evicted,
    "scheduling-stopped": _is_scheduling_stopped,
    "store-limit": _has_store_limit,
    **{
        word: _build_scheduler_check(f"{word}-scheduler")
        for word in ("shuffle-leader", "shuffle-region", "random-merge")
    },
    "placement-conflict": _has_conflicting_rule,
    "missing-label": _has_lost_label,
    "scale-out": _has_added_store,
    "duplicate-store": _has_duplicate_store,
    "corrupt-record": _has_corrupt_record,
    "overload": _has_second_client,
    "hot-keys": _has_second_client,
}
