"""Test that cgroup faults find the target's cgroup on each engine type, or are refused.

`injector` injects and reverts faults without a session.
"""

from typing import Any

import pytest

from console.faults.kind import InjectionSpec
from tests.faults.fixtures import KINDS, Injector

SYSTEMD = {"CgroupVersion": "2", "CgroupDriver": "systemd"}


def patch_engine(injector: Injector, monkeypatch: pytest.MonkeyPatch, info: dict[str, Any], parent: str = "") -> None:
    """Override fields of `docker info`, and every container's cgroup parent."""
    engine = injector.actor.lab.engine
    read_info = engine.read_info
    inspect = engine.inspect

    async def read_other_info() -> dict[str, Any]:
        return {**await read_info(), **info}

    async def inspect_with_parent(*arguments: Any, **more: Any) -> dict[str, Any]:
        found = await inspect(*arguments, **more)
        return {**found, "HostConfig": {**found["HostConfig"], "CgroupParent": parent}}

    monkeypatch.setattr(engine, "read_info", read_other_info)
    monkeypatch.setattr(engine, "inspect", inspect_with_parent)


async def plan_cpu_stress(injector: Injector) -> tuple[str, str | None]:
    """Return tikv1's container ID, and the file through which the stress process would join tikv1's cgroup."""
    lab = injector.actor.lab
    for kind in ("cpu-stress", "disk-slow"):
        availability = await KINDS[kind].check_availability(lab)
        assert availability.ok

    target = next(instance for instance in await lab.list_instances() if instance.service == "tikv1")
    plan = await KINDS["cpu-stress"].plan(lab, target, InjectionSpec("test", {"workers": 2}, duration_s=60))
    return target.id, plan.get("members")


@pytest.mark.parametrize(
    ("info", "parent", "procs_file"),
    [
        ({"CgroupVersion": "2"}, "", "/cgroup/docker/{id}/cgroup.procs"),
        (SYSTEMD, "", "/cgroup/system.slice/docker-{id}.scope/cgroup.procs"),
        (SYSTEMD, "lab-kv.slice", "/cgroup/lab.slice/lab-kv.slice/docker-{id}.scope/cgroup.procs"),
        ({**SYSTEMD, "CgroupVersion": "1"}, "", "/cgroup/cpu/system.slice/docker-{id}.scope/cgroup.procs"),
    ],
    ids=["cgroupfs v2", "systemd v2", "a dash nests systemd slices", "systemd v1"],
)
async def test_target_cgroup_is_found(
    info: dict[str, str], parent: str, procs_file: str, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_engine(injector, monkeypatch, info, parent)
    container_id, planned_file = await plan_cpu_stress(injector)
    assert planned_file == procs_file.format(id=container_id)


async def test_cgroupfs_v1_needs_no_procs_file(injector: Injector, monkeypatch: pytest.MonkeyPatch) -> None:
    """Docker can start the stress container directly below the target's cgroup, so it has nothing to join."""
    patch_engine(injector, monkeypatch, {"CgroupVersion": "1", "CgroupDriver": "cgroupfs"})
    _, planned_file = await plan_cpu_stress(injector)
    assert planned_file is None


@pytest.mark.parametrize("kind", ["cpu-stress", "disk-slow"])
@pytest.mark.parametrize(
    ("info", "reason"),
    [({**SYSTEMD, "SecurityOptions": ["name=rootless"]}, "rootless"), ({"CgroupDriver": "none"}, "managed by none")],
    ids=["rootless engine", "no cgroup driver"],
)
async def test_fault_is_unavailable_without_cgroup_access(
    kind: str, info: dict[str, Any], reason: str, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_engine(injector, monkeypatch, info)
    availability = await KINDS[kind].check_availability(injector.actor.lab)
    assert not availability.ok
    assert reason in availability.reason
