"""Test that disk faults reach the Raft log, that `loss` honors its direction, and that previews say what is missed."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from console.faults import store_directories
from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.sim.wire.kubernetes.chaos_controller import ChaosController
from console.util.structs import replace

DATA = "/var/lib/tikv"
STORE = InstanceFacts("uid", "tikv-0", "tikv-0", Role.STORE, "lab", labels={ALLOW_LABEL: "true"})
PEER = replace(STORE, id="peer", name="tikv-1")


async def plan(kind: str, spec: InjectionSpec, mounts: tuple[str, ...] = (DATA,)) -> tuple[list[dict], str]:
    """Return the specs of the objects that the simulated webhook accepted, and the mechanism in the preview."""
    specs = []

    async def create(_method: str, _path: str, chaos: dict, **_: object) -> None:
        ChaosController(Mock()).check(chaos)
        specs.append(chaos["spec"])

    container = {"name": "tikv", "volumeMounts": [{"mountPath": path} for path in mounts]}
    pod = {"metadata": {"labels": {"app.kubernetes.io/component": "tikv"}}, "spec": {"containers": [container]}}
    pods = Mock(namespace="tidb", get_manifest=lambda _: pod, read_node_labels=AsyncMock(return_value={}))
    pods.api.request = create
    fault = load_platform("kubernetes").kinds[kind]
    undo = await fault.plan(SimpleNamespace(pods=pods, folder=None), STORE, spec)
    return specs, fault.get_planned_variant(undo).spec.mechanism


def set_config(monkeypatch: pytest.MonkeyPatch, config: Any) -> None:
    result = config if isinstance(config, Exception) else {"storage": {"data-dir": DATA}, **config}
    monkeypatch.setattr(store_directories, "read_config", AsyncMock(side_effect=[result]))


@pytest.mark.parametrize("kind", ["disk-slow", "disk-hang", "disk-full"])
@pytest.mark.parametrize(
    ("config", "volume", "ending"),
    [
        ({"raft-engine": {"dir": f"{DATA}/raft-engine"}}, DATA, "the data volume"),
        ({"raft-engine": {"dir": "/mnt/log/engine"}}, "/mnt/log", f"/mnt/log, but not the data in {DATA}"),
        ({"raft-engine": {"dir": f"{DATA}/nested/log"}}, f"{DATA}/nested", f"but not the data in {DATA}"),
        ({"raft-engine": {"enable": False}, "raftstore": {"raftdb-path": "/mnt/log"}}, "/mnt/log", DATA),
        ({"raft-engine": {"enable": False, "dir": DATA}, "raftdb": {"wal-dir": "/mnt/log"}}, "/mnt/log", DATA),
        ({"rocksdb": {"wal-dir": "/mnt/log"}}, DATA, "but not the RocksDB WAL in /mnt/log"),
    ],
)
async def test_disk_fault_reaches_the_raft_log(
    monkeypatch: pytest.MonkeyPatch, kind: str, config: dict, volume: str, ending: str
) -> None:
    set_config(monkeypatch, config)
    (spec,), mechanism = await plan(
        kind, InjectionSpec("0a", {"kilobytes": 100}, 30), (DATA, f"{DATA}/nested", "/mnt/log")
    )
    assert spec["volumePath"] == volume
    assert mechanism.endswith(ending)


@pytest.mark.parametrize("config", [PlatformError("timeout"), {"raft-engine": {"dir": "/mnt/log2"}}])
async def test_disk_fault_is_refused_if_it_would_miss_the_raft_log(
    monkeypatch: pytest.MonkeyPatch, config: Any
) -> None:
    set_config(monkeypatch, config)
    with pytest.raises(PlatformError, match="Raft log"):
        await plan("disk-hang", InjectionSpec("0a", {}, 30), (DATA, "/mnt/log"))


@pytest.mark.parametrize(("directory", "count"), [(f"{DATA}/raft-engine", 0), ("/mnt/log", 1)])
async def test_other_platforms_name_a_separate_raft_log(
    monkeypatch: pytest.MonkeyPatch, directory: str, count: int
) -> None:
    set_config(monkeypatch, {"raft-engine": {"dir": directory}})
    caveats = await store_directories.describe_separate_logs(Mock(), [STORE])
    assert [directory in caveat for caveat in caveats] == [True] * count


@pytest.mark.parametrize(("direction", "directions"), [(0, ["from"]), (1, ["to"]), (2, ["to", "from"])])
async def test_loss_honors_its_direction(direction: int, directions: list[str]) -> None:
    spared = [
        replace(PEER, name="stopped", running=False),
        replace(PEER, name="on-host", network_mode="host"),
        replace(PEER, name="opted-out", labels={ALLOW_LABEL: "false"}),
    ]
    params = {"percent": 30, "direction": direction}
    specs, mechanism = await plan("loss", InjectionSpec("0a", params, 30, [STORE, PEER, *spared]))

    assert [spec["direction"] for spec in specs] == directions
    assert ("inbound" in mechanism, "outbound" in mechanism) == ("from" in directions, "to" in directions)
    senders = {"mode": "all", "selector": {"pods": {"tidb": ["tikv-1"]}}}
    assert [spec.get("target") for spec in specs] == [senders if each == "from" else None for each in directions]


async def test_inbound_loss_is_refused_without_senders() -> None:
    with pytest.raises(PlatformError, match="direction=1"):
        await plan("loss", InjectionSpec("0a", {"percent": 30, "direction": 0}, 30, [STORE]))
