"""Test faults, rebuilding and removal of a scratch lab on a real engine, with shell scripts as mock servers.

A scratch lab is a disposable cluster for faults that destroy data. In a lab with one store, tikv0 is listed last.
"""

import io
import socket
import tarfile
import uuid
from collections.abc import Iterator

import pytest

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.faults.scratch import lifecycle
from console.faults.scratch.evidence import read_destroyed_logs
from console.faults.scratch.kinds import DESTRUCTIVE_KINDS
from console.faults.scratch.record import read_record
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec
from console.monitor.observe.instance_facts import HELPER_LABEL
from console.platforms.docker.faults.network import Partition
from console.platforms.docker.lab import DockerLab
from console.session import scratch_labs
from console.settings import Settings
from console.tikv.address import resolve_component

from . import images
from .conftest import ENGINE_URL, explain_no_standins
from .docker_cli import run_docker

pytestmark = pytest.mark.thorough

# The mock fails validation if its config contains "lease", and runs out of memory if it contains "leak".
SERVER = b"""#!/bin/sh
case $1 in --config-check) grep -q lease /data/config.toml && echo failed to validate config: long lease; exit 1;; esac
case $CONFIG in *lease*) echo '[ERROR] unrelated'; exit 1;; esac
case $CONFIG in *leak*) exec dd if=/dev/zero of=/dev/null bs=400M count=1;; esac
cd "$DATA"; [ -d snap ] || { mkdir snap raft-engine; seq 5000 >raft-engine/1.raftlog; }
seq 5000 | cmp -s - raft-engine/1.raftlog || echo the log is damaged
exec sleep 600"""
# It sends the first 5 bytes of a MySQL greeting, followed by its name.
SQL_SERVER = rb"""#!/bin/sh
printf '\006\000\000\000\012%s' "${DATA##*/}" >/tmp/greeting
exec nc -ll -p 4000 -e cat /tmp/greeting"""


@pytest.fixture
def image(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    if reason := explain_no_standins():
        pytest.skip(reason)
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        tree = images._Tree(tar)
        tree.add_shell()
        for program in ("pd-server", "tikv-server"):
            tree.add_content(program, SERVER, 0o755)
        tree.add_content("tidb-server", SQL_SERVER, 0o755)
        if haproxy := images._find_program("haproxy"):
            tree.add_program(haproxy, "usr/sbin/haproxy")
    name = f"chaos-console-test-scratch-{uuid.uuid4().hex[:8]}"
    run_docker("import", "-", name, given=packed.getvalue())
    for kind in ("PD", "TIKV", "TIDB", "HAPROXY"):
        monkeypatch.setenv(f"{kind}_IMAGE", name)
    monkeypatch.setenv("DOCKER_HOST", ENGINE_URL)
    monkeypatch.setattr("console.platforms.docker.scratch_host.provide_helper", skip_step)
    yield name
    run_docker("rmi", name)  # It fails while a container is left.


async def skip_step(*_: object) -> None:
    """Replace a startup step that the mock servers do not support."""


async def check_fixed_address(lab: DockerLab, address: str) -> None:
    """Check that the address resolves to tikv0 during a kill or partition, and is restored by a repair or revert."""
    store = (await lab.list_instances())[-1]
    partition = Partition()
    undo = await partition.plan(lab, store, InjectionSpec("test", params={}, duration_s=60))

    await lab.engine.kill(store.id)
    assert resolve_component(address, await lab.list_instances()) == "tikv0"
    await lab.engine.start(store.id)

    await partition.apply(lab, undo)
    assert resolve_component(f"{address}:20160", await lab.list_instances()) == "tikv0"
    await lab.repair_instance("connect", (await lab.list_instances())[-1])
    assert (await lab.list_instances())[-1].own_addresses == (address,)

    await partition.apply(lab, undo)
    await partition.revert(lab, undo)
    await lab.engine.restart(store.id, 0)
    store = (await lab.list_instances())[-1]
    assert store.own_addresses == (address,)
    assert "tikv0" in store.networks[lab.project]["Aliases"]


async def test_each_destructive_fault_works_and_leaves_nothing(image: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "advance_lab", skip_step)
    record = await scratch_labs.start_lab(
        lifecycle.ScratchRequest(ScratchSpec(stores=1), "docker"), print, timeout_s=60
    )
    lab = load_platform("docker").open_lab(record.name, record.address, record.name, Settings())
    try:
        addresses = [container.own_addresses for container in await lab.list_instances()]
        await check_fixed_address(lab, addresses[-1][0])
        first_volume = run_docker("inspect", "-f", "{{(index .Mounts 0).Name}}", record.instances[-1])

        # Apply every destructive fault to the store. The last one damages its Raft log.
        for kind in DESTRUCTIVE_KINDS:
            store = (await lab.list_instances())[-1]
            undo = await kind.plan(lab, store, InjectionSpec("test", {"seconds": 0.1, "table": 0}, duration_s=60))
            await kind.apply(lab, undo)
            effect = await kind.check_effect(lab, undo)
        assert "64 bytes of raft-engine/1.raftlog" in effect

        # The revert rebuilds the lab with new containers at the same addresses.
        await kind.revert(lab, undo)
        rebuilt = read_record(record.name)
        assert rebuilt is not None
        assert "the log is damaged" in read_destroyed_logs(rebuilt)["tikv0"]
        assert {c.id for c in await lab.list_instances()} == set(rebuilt.instances) - set(record.instances)
        assert [container.own_addresses for container in await lab.list_instances()] == addresses

        # Removal must also delete a volume that a leftover helper uses.
        volume = run_docker("inspect", "-f", "{{(index .Mounts 0).Name}}", rebuilt.instances[-1])
        label = f"{HELPER_LABEL}={record.name}"  # as on the helper of a console that was killed
        run_docker("create", "--label", label, "--volumes-from", rebuilt.instances[-1], image, "true")
    finally:
        await lab.disconnect()
        await scratch_labs.remove_lab(record.name)

    assert not {first_volume, volume} & set(run_docker("volume", "ls", "-q").split())
    assert record.name not in run_docker("network", "ls") + run_docker("ps", "-a")


@pytest.mark.skipif(not images._find_program("haproxy"), reason="it needs haproxy")
@pytest.mark.parametrize("has_fixed_addresses", [True, False])
async def test_sql_lab_has_a_proxy_that_is_not_a_target(
    image: str, monkeypatch: pytest.MonkeyPatch, has_fixed_addresses: bool
) -> None:
    monkeypatch.setattr(lifecycle, "advance_lab", skip_step)
    # Make every subnet count as too small for fixed addresses.
    if not has_fixed_addresses:
        monkeypatch.setattr("console.platforms.docker.fixed_addresses.MAX_PREFIX_BITS", 0)
    request = lifecycle.ScratchRequest(ScratchSpec(stores=2, tidb=2, zones=2), "docker")
    record = await scratch_labs.start_lab(request, print, timeout_s=60)
    lab = load_platform("docker").open_lab(record.name, record.address, record.name, Settings())
    try:
        instances = {instance.service: instance for instance in await lab.list_instances()}
        # The servers of each role alternate between the zones. HAProxy is not listed, but balances connections.
        zones = {"pd0": "a", "pd1": "b", "pd2": "a", "tikv0": "a", "tikv1": "b", "tidb0": "a", "tidb1": "b"}
        assert list(record.spec.server_names) == list(zones)
        assert {name: instance.zone for name, instance in instances.items()} == zones
        assert {find_backend(record.ports["haproxy"].client) for _ in range(10)} == {"tidb0", "tidb1"}

        undo = await Partition().plan(lab, instances["tidb0"], InjectionSpec("test", params={}, duration_s=60))
        await Partition().apply(lab, undo)
        await Partition().revert(lab, undo)
        if has_fixed_addresses:
            # Without fixed addresses, the engine may assign a new one.
            reconnected = await lab.inspect_instance(instances["tidb0"].id)
            assert reconnected.own_addresses == instances["tidb0"].own_addresses
    finally:
        await lab.disconnect()
        await scratch_labs.remove_lab(record.name)

    assert record.name not in run_docker("network", "ls") + run_docker("ps", "-a")


def find_backend(port: int) -> str:
    """Return the name of the mock TiDB server that greets a new connection."""
    with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
        return connection.makefile("rb").read(10)[5:].decode()


async def test_an_oom_kill_during_startup_is_reported_with_the_fix(image: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TIKV_MEMORY", "256m")
    request = lifecycle.ScratchRequest(ScratchSpec(stores=1, settings=("leak=true",)), "docker")
    with pytest.raises(PlatformError, match=r"tikv0 failed to start \(exit code 137, .*256 MiB: raise TIKV_MEMORY"):
        await scratch_labs.start_lab(request, print, timeout_s=600)


async def test_a_refused_setting_is_explained_after_the_server_has_exited(image: str) -> None:
    request = lifecycle.ScratchRequest(ScratchSpec(stores=1, settings=("lease=9s",)), "docker")
    with pytest.raises(PlatformError, match=r"tikv0 failed to start .*: failed to validate config: long lease$"):
        await scratch_labs.start_lab(request, print, timeout_s=600)
    assert not run_docker("ps", "-aq", "-f", f"ancestor={image}").strip()
