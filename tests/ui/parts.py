"""Deterministic building blocks for sample views: a fault catalog, stores, members, probes, intervals and clusters."""

import math

from console.model.clients.workload import SummaryCounters, TrafficSample, Workload
from console.model.cluster import Cluster, SourceHealth
from console.model.component import Role
from console.model.fault import Availability, Fault, Param
from console.model.observation import Reach
from console.model.servers.regions import Regions
from console.model.servers.state import Instance, InstanceStats, Member, Probe, Store
from console.model.view import FaultEntry
from console.util.structs import replace
from tests.support.builders import build_pd_store, build_traffic

WALL = 1_763_640_000.0
NOW = 300.0
FAULT_AT = 288.0
HOSTILE_TEXT = "\x1b[31mtikv[bold]9\x1b]0;pwned\x07[/] 🧨漢字\u202e"
_STORE_AND_PD = (Role.STORE, Role.PD)
_NO_NETEM = "no sch_netem in this kernel"


def _build_entry(
    kind: str,
    family: str,
    title: str,
    mechanism: str,
    targets: tuple[Role, ...] = _STORE_AND_PD,
    why: str = "",
    params: tuple[Param, ...] = (),
) -> FaultEntry:
    fault = Fault(
        kind,
        family,
        title,
        f"{title}: throughput falls, the probe detects it first",
        f"help for {kind}",
        targets,
        params,
        mechanism=mechanism,
    )
    return FaultEntry(fault, Availability(not why, why, "load the module on the host" if why else ""))


DELAY_PARAM = Param("delay", default=100, low=1, high=2000, unit="ms", help="outbound packet delay")
JITTER_PARAM = Param("jitter", default=10, low=0, high=500, unit="ms", help="delay variation")
SHARE_PARAM = Param("share", default=10, low=1, high=100, unit="%", help="of one core")
CATALOGUE = (
    _build_entry("kill", "process", "Kill", "docker kill (SIGKILL)"),
    _build_entry("stop", "process", "Stop", "docker stop (SIGTERM, then SIGKILL after 10s)"),
    _build_entry("pause", "process", "Pause", "cgroup freezer: the process stops, its sockets stay open"),
    _build_entry("restart", "process", "Restart", "docker restart"),
    _build_entry("crash-loop", "process", "Crash loop", "killed again a second after each start"),
    _build_entry("partition", "network", "Partition", "disconnected from all cluster networks"),
    _build_entry(
        "isolate-pd",
        "network",
        "Isolate from PD",
        "DROP to and from PD in the target's network namespace",
        (Role.STORE,),
    ),
    _build_entry(
        "latency",
        "network",
        "Latency",
        "tc netem delay in the target's network namespace",
        params=(DELAY_PARAM, JITTER_PARAM),
    ),
    _build_entry("loss", "network", "Loss", "tc netem loss", why=_NO_NETEM),
    _build_entry("reorder", "network", "Reorder", "tc netem reorder", why=_NO_NETEM),
    _build_entry("cpu", "resource", "CPU quota", "cgroup CPU quota of the container", params=(SHARE_PARAM,)),
    _build_entry("memory", "resource", "Memory limit", "cgroup memory limit below what the process uses"),
    _build_entry(
        "disk-slow", "resource", "Disk throttle", "block I/O limit", why="the data is on overlayfs: no block device"
    ),
    _build_entry(
        "leader-transfer", "control plane", "PD leader transfer", "POST /pd/api/v1/leader/transfer", (Role.PD,)
    ),
    _build_entry("eviction", "control plane", "Leader eviction", "evict-leader-scheduler on the store", (Role.STORE,)),
    _build_entry("client-paused", "workload", "Client paused", "docker pause of go-ycsb", (Role.LOAD,)),
)


# Cluster builders


def build_probe(reach: Reach = Reach.OK, since: float = 2.0, rtt: float | None = 0.6) -> Probe:
    return Probe(reach, since, NOW, NOW if reach is Reach.OK else since, rtt if reach is Reach.OK else None, 0.6)


def build_stats(n: int) -> InstanceStats:
    return InstanceStats(NOW, mem=(610 + 37 * n) << 20, mem_limit=2 << 30, cpu_pct=21.0 + 9 * n, throttled_pct=0.0)


def build_container(
    service: str, state: str = "running", since: float = 2.0, code: int | None = None, n: int = 0
) -> Instance:
    role = Role.PD if service.startswith("pd") else Role.LOAD if "ycsb" in service else Role.STORE
    return Instance(
        f"tikvlab-{service}-1",
        service,
        role,
        state,
        since,
        f"{n:012x}",
        code,
        networks=("tikvlab_default",),
        started=1,
        stats=build_stats(n) if state == "running" else None,
    )


def build_store(name: str, n: int, state: str = "Up", beat: float = 4.0, leaders: int = 12) -> Store:
    pd = build_pd_store(
        (1, 4, 5, 8)[n] if n < 4 else 10 + n,
        f"{name}:20160",
        state=state,
        leaders=leaders,
        regions=36,
        at=NOW,
        beat_at=NOW - beat - n,
    )
    return Store(name, pd)


def build_probes(name: str, reach: Reach = Reach.OK, since: float = 2.0) -> dict[str, Probe]:
    endpoints = ("ping", "members", "health") if name.startswith("pd") else ("status", "tcp")
    return dict.fromkeys(endpoints, build_probe(reach, since))


def build_intervals(
    until: float = NOW, level: float = 9800.0, dip_from: float | None = None, dip: float = 0.0, seconds: int = 120
) -> tuple[TrafficSample, ...]:
    out = []
    for t in range(int(until) - seconds, int(until)):
        ops = level * (1 + 0.09 * math.sin(t / 5) + 0.05 * math.sin(t * 2.3))
        if dip_from is not None and t >= dip_from:
            ops = dip
        out.append(build_traffic(t=float(t) + 0.8, ops=float(int(ops)), mean_us=816.0 if ops else None, p99_us=3120))
    return tuple(out)


def build_workload(**kwargs: float | None) -> Workload:
    found = build_intervals(**kwargs)  # type: ignore[arg-type]
    return Workload(found, counters=SummaryCounters(1_000_000, 110.0), last_line=found[-1].t, last_summary=found[-1].t)


def build_sources(at: float = NOW, **late: float) -> dict[str, SourceHealth]:
    names = ("docker", "docker events", "pd0", "pd1", "pd2", "probes", "ycsb")
    return {
        n: SourceHealth(
            n,
            n not in late,
            at - late.get(n, 0.0),
            at,
            at - late.get(n, 0.4),
            "connection refused" if n in late else "",
            1.0,
        )
        for n in names
    }


def build_cluster(stores: int = 3) -> Cluster:
    """Build a healthy cluster with three PD members, `stores` stores and a running client."""
    members = ("pd0", "pd1", "pd2")
    names = [f"tikv{n}" for n in range(stores)]
    services = [*members, *names, "ycsb"]
    return Cluster(
        t=NOW,
        stores={n: build_store(n, i) for i, n in enumerate(names)},
        members={n: Member(n, "pd0", "pd0", 7, dict.fromkeys(members, True)) for n in members},
        probes={n: build_probes(n) for n in (*names, *members)},
        instances={n: build_container(n, n=i) for i, n in enumerate(services)},
        regions=Regions(
            36 * stores // 3,
            dict.fromkeys(("miss-peer", "down-peer", "pending-peer", "extra-peer", "offline-peer"), 0),
            NOW,
        ),
        workload=build_workload(),
        sources=build_sources(),
        leader="pd0",
        leader_since=2.0,
    )


def build_killed_cluster(state: str = "Up", beat: float = 12.0, at: float = NOW) -> Cluster:
    """Build a cluster in which tikv1 was killed at `FAULT_AT`. `state` is the store state that PD reports."""
    base = replace(build_cluster(), t=at, sources=build_sources(at))
    return replace(
        base,
        stores={
            **base.stores,
            "tikv1": build_store("tikv1", 1, state, beat, 0 if state != "Up" else 12),
        },
        probes={**base.probes, "tikv1": build_probes("tikv1", Reach.REFUSED, FAULT_AT + 0.5)},
        instances={**base.instances, "tikv1": build_container("tikv1", "exited", FAULT_AT + 0.3, 137)},
        regions=replace(base.regions, counts={**base.regions.counts, "down-peer": 0 if state == "Up" else 36}),
        workload=build_workload(until=at, dip_from=FAULT_AT, dip=6100.0),
    )
