"""Test a `tiup cluster` deployment: its `meta.yaml`, and three loopback hosts behind a real sshd.

`hosts` is a mock deployment named "lab". tikvN runs on `HOST_ADDRESSES[N]`, and pd0 shares the first host.
`hosts.update_pd()` makes the mock PD report `hosts.states`. `write_meta` writes a `meta.yaml` and starts nothing.
`inject` and `revert` assert success, `refuse` returns the refusal reason, and `wait_for_name` waits for a diagnosis.
"""

import asyncio
import getpass
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import AsyncMock

import psutil
import pytest
import yaml

from console.faults.kind import InjectionSpec
from console.faults.pd import control
from console.faults.platform import LabSelector, load_platform
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.component_health import evaluate_store
from console.model.health.membership import list_components
from console.model.platform import PlatformError
from console.model.vocabulary import Symptom
from console.platforms.processes import membership, platform
from console.platforms.processes.tiup import lab as tiup
from console.platforms.processes.tiup import units
from console.platforms.processes.tiup.inventory import Inventory
from console.platforms.processes.tiup.topology import find_cluster_folder, read_topology
from console.settings import Settings
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.tls import TlsError
from tests.support.ports import reserve_port

from .conftest import (
    DEADLINE_S,
    HOST_ADDRESSES,
    MockServers,
    control_unit,
    inject,
    install_unit,
    open_console,
    refuse,
    revert,
    wait_for_name,
    wait_until,
    write_meta,
)


@contextmanager
def edit_topology() -> Iterator[dict]:
    path = find_cluster_folder("lab") / "meta.yaml"
    meta = yaml.safe_load(path.read_text())
    yield meta["topology"]
    path.with_name("draft").write_text(yaml.safe_dump(meta))
    path.with_name("draft").replace(path)


@pytest.mark.thorough
async def test_kill_and_revert_use_one_ssh_connection_per_host(hosts: MockServers, tmp_path: Path) -> None:
    async with open_console("tiup://lab") as session:
        await inject(session, "kill", "tikv1")
        assert hosts.find("tikv1") is None

        await wait_for_name(session, "kill", "tikv1")
        await revert(session)
        # Reading the mock's startup line from the remote log reuses the connection too.
        assert "Welcome" in await session.resources.actor.lab.read_log_tail(f"store@{hosts.address['tikv1']}", lines=5)
        assert (tmp_path / "sshd.log").read_text().count("Accepted publickey") == len(HOST_ADDRESSES)


@pytest.mark.thorough
async def test_an_open_console_follows_a_scale_out_and_a_scale_in(hosts: MockServers) -> None:
    async with open_console("tiup://lab") as session:

        async def wait_for(condition: Callable[[Cluster], object]) -> None:
            assert await session.wait_until(lambda: bool(condition(session.view().cluster)), DEADLINE_S)

        # Scale out: tikv3 appears in the topology, starts and joins, while tikv1 begins to drain.
        hosts.add_store("tikv3", HOST_ADDRESSES[0], "New")  # no heartbeat yet, so PD reports it as Down
        with edit_topology() as topology:
            topology["tikv_servers"].append(install_unit(hosts, "tikv3"))
        await wait_for(lambda cluster: "not started yet: tikv3" in str(cluster.platform_notes))
        control_unit(hosts, "start", "tikv3")
        hosts.wait()
        await wait_for(lambda cluster: "tikv3" in cluster.stores and cluster.stores["tikv3"].pd)
        hosts.states |= {"tikv3": "Up", "tikv1": "Offline"}
        hosts.update_pd()
        await wait_for(lambda cluster: evaluate_store(cluster, "tikv3").well)
        symptoms = {finding.symptom for incident in session.view().incidents for finding in incident.findings}
        assert not symptoms & {Symptom.EXITED, Symptom.DISCONNECTED}

        # Scale in: tikv1 becomes a tombstone, stops and leaves the topology.
        hosts.states["tikv1"] = "Tombstone"
        hosts.update_pd()
        with edit_topology() as topology:
            topology["tikv_servers"][1]["offline"] = True
        await wait_for(lambda cluster: "tikv1" not in cluster.instances)
        # Its host has no other server, so it is no longer polled.
        await wait_for(lambda cluster: f"platform@{HOST_ADDRESSES[1]}" not in cluster.sources)
        control_unit(hosts, "stop", "tikv1")
        with edit_topology() as topology:
            del topology["tikv_servers"][1]
        await wait_for(lambda cluster: not cluster.platform_notes)
        assert list_components(session.view().cluster, Role.STORE) == ["tikv0", "tikv2", "tikv3"]

        # The remaining stores keep their names.
        await inject(session, "pause", "tikv2")
        assert hosts.find("tikv2").status() == psutil.STATUS_STOPPED
        await revert(session)


@pytest.mark.thorough
async def test_tombstone_store_is_left_out_until_its_address_is_reused(
    hosts: MockServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(membership, "DEPARTURE_PERIOD_S", 0)
    lab = tiup.TiupLab(find_cluster_folder("lab"), Settings())
    control_unit(hosts, "stop", "tikv0")
    wait_until(lambda: hosts.find("tikv0") is None)
    # The second "Down" stands for a new store at the tombstone's address.
    for state, expected in (("Down", ["tikv0"]), ("Tombstone", []), ("Down", ["tikv0"])):
        hosts.states["tikv0"] = state
        hosts.update_pd()
        assert [instance.service for instance in await lab.list_instances() if not instance.running] == expected
    await lab.disconnect()


@pytest.mark.thorough
async def test_server_is_probed_at_the_address_that_this_machine_reaches(hosts: MockServers) -> None:
    """Of tikv0's three addresses, it listens only on `manage_host`."""
    with edit_topology() as topology:
        row = topology["tikv_servers"][0]
        row |= {"manage_host": row["host"], "host": "127.0.0.5", "advertise_addr": "db1.example:7"}
    lab = tiup.TiupLab(find_cluster_folder("lab"), Settings())
    store = (await lab.list_instances())[1]  # tikv0, after pd0
    await lab.disconnect()

    assert store.build_url(Role.STORE.health_port, "http") == f"http://{hosts.status['tikv0']}"
    assert "db1.example:7" in store.addresses


@pytest.mark.parametrize(
    ("pd_names", "names"),
    [
        pytest.param(["pd1", "pd2", "pd3"], ["pd1", "pd2", "pd3"], id="kept"),
        pytest.param(["pd-2", "pd-0", "pd-1"], ["pd2", "pd0", "pd1"], id="number is kept"),
        pytest.param(["pd-10.0.0.1-2379", "pd0", "east"], ["pd1", "pd0", "pd2"], id="others get a free number"),
        pytest.param(["pd-1", "pd1"], ["pd0", "pd1"], id="exact name wins a conflict"),
    ],
)
def test_member_names_never_conflict_with_those_of_pd(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pd_names: list[str], names: list[str]
) -> None:
    rows = [{"host": f"db{number}", "name": name} for number, name in enumerate(pd_names)]
    deployment = read_topology(write_meta(tmp_path, monkeypatch, {"pd_servers": rows}))

    instances = [server.instance for server in deployment.servers.values()]
    assert [instance.name for instance in instances] == names
    assert [instance.id for instance in instances] == [f"pd@db{number}:2379" for number in range(len(names))]


async def test_unreachable_unit_ports_are_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with reserve_port() as port:
        topology = {"pd_servers": [{"host": "127.0.0.1", "client_port": port}]}
        inventory = Inventory(write_meta(tmp_path, monkeypatch, topology))
        await inventory.note_units({f"pd@127.0.0.1:{port}": True})  # the unit is running, but nothing listens
    (note,) = inventory.list_notes()
    assert f"their ports are unreachable from this host (tried: 127.0.0.1:{port})" in note


async def test_topology_labels_give_the_zone_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    row = {"host": "db1", "config": {"labels": {"dc": "east", "host": "h1"}, "labels.zone": "z1"}}
    (server,) = Inventory(write_meta(tmp_path, monkeypatch, {"pd_servers": [row]})).list_present()
    assert (server.zone, server.site_labels) == ("z1", (("dc", "east"), ("zone", "z1")))


async def test_corrupt_topology_and_unknown_roles_are_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    topology = {"pd_servers": [{"host": "db1"}], "tso_servers": [{"host": "db2"}], "grafana_servers": [{"host": "a"}]}
    inventory = Inventory(write_meta(tmp_path, monkeypatch, topology))
    (inventory.folder / "meta.yaml").write_text("topology: [")
    await inventory.reload_if_changed()
    unwatched, outdated = inventory.list_notes()

    assert unwatched.endswith("meta.yaml: tso on db2")  # Grafana is omitted, because no client depends on it
    assert "may be out of date" in outdated
    assert [server.name for server in inventory.list_present()] == ["pd0"]  # from the last valid file


@pytest.mark.thorough
@pytest.mark.parametrize("fault_type", ["pause", "stop"])
async def test_remote_timer_reverts_fault(hosts: MockServers, monkeypatch: pytest.MonkeyPatch, fault_type: str) -> None:
    monkeypatch.setattr(tiup, "TIMER_MARGIN_S", 0)
    lab = tiup.TiupLab(find_cluster_folder("lab"), Settings())
    kind = load_platform("processes").kinds[fault_type]
    instances = await lab.list_instances()
    tikv2 = instances[-1]
    undo = await kind.plan(lab, tikv2, InjectionSpec(hosts.id[:8], {"grace": 5}, duration_s=4, others=instances))
    await kind.apply(lab, undo)
    await kind.check_effect(lab, undo)
    await lab.disconnect()

    # Without a console, only the timer on the host can restore tikv2.
    wait_until(lambda: (process := hosts.find("tikv2")) and process.status() != psutil.STATUS_STOPPED)


@pytest.mark.thorough
async def test_remote_timer_removes_a_scheduler_unless_it_was_reverted(
    hosts: MockServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(control, "EXTRA_LIFETIME_S", 0)
    monkeypatch.setattr(control.pd_admin, "request_pd", AsyncMock(return_value=[]))  # The mock PD has no schedulers.
    lab = tiup.TiupLab(find_cluster_folder("lab"), Settings())
    instances = await lab.list_instances()
    cluster_id = await request_cluster_id(lab.pd)
    for name, seconds in (("shuffle-leader", 3), ("shuffle-region", 4)):
        kind = load_platform("processes").kinds[name]
        spec = InjectionSpec(f"{hosts.id[:7]}{seconds}", {}, duration_s=seconds, others=instances)
        undo = {**await kind.plan(lab, instances[0], spec), "cluster_id": cluster_id}
        await kind.apply(lab, undo)
        if name == "shuffle-leader":
            await kind.revert(lab, undo)
    log = Path(lab.get_instance(instances[0].id).log)
    await lab.disconnect()

    wait_until(lambda: "DELETE /pd/api/v1/schedulers/shuffle-region-scheduler" in log.read_text())
    assert "shuffle-leader" not in log.read_text()


@pytest.mark.thorough
async def test_unfinished_stop_keeps_timer_until_revert(hosts: MockServers, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(platform, "LAST_GRACE_S", 0)
    lab = tiup.TiupLab(find_cluster_folder("lab"), Settings())
    kind = load_platform("processes").kinds["stop"]
    instances = await lab.list_instances()
    tikv2 = instances[-1]
    undo = await kind.plan(lab, tikv2, InjectionSpec(hosts.id[:8], {"grace": 5}, duration_s=60, others=instances))

    # A suspended store cannot finish its shutdown.
    hung_store = hosts.find("tikv2")
    hung_store.suspend()
    await lab.begin_signal(undo)  # arms the revert timer on the host
    await lab._run(undo["container"], '$systemctl stop --no-block "$unit"')
    await lab.end_signal(undo)  # cancels the timer only if the unit is up again
    timer = Path(lab.shells[undo["host"]]._name_timer(undo["id"]))
    assert os.listdir(timer)  # still armed

    await kind.revert(lab, undo)
    await lab.disconnect()
    wait_until(lambda: (process := hosts.find("tikv2")) and process.pid != hung_store.pid)
    assert timer.name not in os.listdir(timer.parent)


@pytest.mark.parametrize(("flags", "memory"), [(0x400100, 1500), (0x400104, None)], ids=["running", "PF_EXITING set"])
def test_exiting_process_reports_no_limits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flags: int, memory: int | None
) -> None:
    """The kernel reports an exiting process in the root cgroup, which has the whole host's limit."""
    lab = tiup.TiupLab(write_meta(tmp_path, monkeypatch, {"pd_servers": [{"host": "db1"}]}), Settings())
    unit_properties = {"MainPID": "7", "memory.max": "1500", "stat": f"R 1 7 7 0 -1 {flags} 0 0"}
    facts = lab.build_facts(lab.get_instance("pd@db1:2379"))
    assert units.add_unit_state(facts, "pd-2379.service", unit_properties).limits.get("Memory") == memory


@pytest.mark.thorough
def test_ssh_directory_is_removed_when_console_is_killed() -> None:
    program = "from console.platforms.processes.tiup import ssh\n"
    program += "print(ssh._make_temporary_folder()[0], flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as console:
        folder = Path(console.stdout.readline().decode().strip())
        assert folder.is_dir()
        console.kill()
    wait_until(lambda: not folder.exists())


@pytest.mark.thorough
@pytest.mark.usefixtures("nftables")
async def test_partition_spares_ssh_and_silent_host_is_unobservable(hosts: MockServers) -> None:
    async with open_console("tiup://lab") as session:
        await inject(session, "cut-between", "tikv1~tikv2")
        # Each probe returns [existing connection works, new connection works].
        assert hosts.probe_link("tikv2", hosts.address["tikv1"]) == [False, False]
        assert hosts.probe_link("tikv2", hosts.address["tikv0"]) == [True, True]
        await revert(session)

        # Drop all traffic to tikv2's host, including SSH.
        drop_rule = (
            f"table ip away {{ chain in {{ type filter hook input priority 0; ip daddr {HOST_ADDRESSES[2]} drop; }}; }}"
        )
        subprocess.run(["nft", drop_rule], check=True)
        assert await session.wait_until(
            lambda: session.view().cluster.instances["tikv2"].state == "unobservable", DEADLINE_S
        )
        assert "kill" not in [diagnosis.fault for diagnosis in session.view().verdicts.values()]
        # While one host cannot be observed, faults on the others are refused too.
        assert HOST_ADDRESSES[2] in await refuse(session, "pause", "tikv1")
        subprocess.run(["nft", "delete table ip away"], check=True)


@pytest.mark.thorough
async def test_connecting_does_not_wait_for_a_silent_host(hosts: MockServers, monkeypatch: pytest.MonkeyPatch) -> None:
    query_units = tiup.TiupLab._query_units

    async def hang_on_last_host(lab: tiup.TiupLab, host: str, deadline_s: float) -> list[units.ShownUnit]:
        if host == HOST_ADDRESSES[2]:
            await asyncio.Event().wait()
        return await query_units(lab, host, deadline_s)

    monkeypatch.setattr(tiup.TiupLab, "_query_units", hang_on_last_host)
    async with asyncio.timeout(DEADLINE_S):
        lab = await load_platform("processes").find_lab(LabSelector(address="tiup://lab", settings=Settings()))
    try:
        assert lab.cluster_id
    finally:
        await lab.disconnect()


@pytest.mark.thorough
async def test_slow_listing_is_reused_except_to_check_a_target(
    hosts: MockServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tiup, "SLOW_QUERY_S", 0.0)
    monkeypatch.setattr(tiup, "REUSE_S", DEADLINE_S)
    lab = await load_platform("processes").find_lab(LabSelector(address="tiup://lab", settings=Settings()))
    try:
        await lab.list_reachable()
        control_unit(hosts, "stop", "tikv1")

        assert all(each.running for each in await lab.list_reachable())
        assert not all(each.running for each in await lab.list_instances())
    finally:
        await lab.disconnect()


@pytest.mark.thorough
async def test_an_unknown_host_key_is_refused_with_its_remedy(hosts: MockServers, tmp_path: Path) -> None:
    (tmp_path / "known").write_text("")  # the client's known_hosts
    checks = await load_platform("processes").check_setup("tiup://lab", Settings())
    assert {check.ok for check in checks} == {False}
    # The last check is for the last host. It suggests a manual login, which lets the user accept the host key.
    key = find_cluster_folder("lab") / "ssh/id_rsa"
    assert f"ssh -p {hosts.ssh_port} -i {key} {getpass.getuser()}@{HOST_ADDRESSES[2]}" in checks[-1].message


@pytest.mark.parametrize(
    ("row", "user", "message"),
    [
        ({"host": "-oProxyCommand=touch x"}, "tidb", r"pd_servers\[0\].host: .* is not a valid name"),
        ({"host": "db1", "manage_host": "db1; id"}, "tidb", "manage_host: .* is not a valid name"),
        ({"host": "db1", "client_port": "1; id"}, "tidb", "client_port: .* is not a valid port"),
        ({"host": "db1", "ssh_port": 70000}, "tidb", "ssh_port: .* is not a valid port"),
        ({"host": "db1"}, "-E/tmp/x", "user: .* is not a valid name"),
        ({}, "tidb", "host: 'None' is not a valid name"),
    ],
)
def test_shell_injection_in_topology_is_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, row: dict, user: str, message: str
) -> None:
    with pytest.raises(PlatformError, match=f"meta.yaml: .*{message}"):
        read_topology(write_meta(tmp_path, monkeypatch, {"pd_servers": [row]}, user))


async def test_directory_name_is_shell_quoted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    logs = tmp_path / "-it's $(touch made) `touch made`"
    logs.mkdir()
    (logs / "pd.log").write_text("one\ntwo\n")
    topology = {
        "global": {"ssh_type": "none"},  # runs scripts locally
        "pd_servers": [{"host": "127.0.0.1", "deploy_dir": logs.name, "log_dir": "."}],
    }
    lab = tiup.TiupLab(write_meta(tmp_path, monkeypatch, topology), Settings())

    assert await lab.read_log_tail("pd@127.0.0.1:2379", lines=1) == "two\n"
    assert not (tmp_path / "made").exists()


def test_each_client_gets_separate_tls_context(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The gRPC client enables HTTP/2 on its context, which would break other PD clients that shared it."""
    folder = write_meta(tmp_path, monkeypatch, {"global": {"enable_tls": True}, "pd_servers": [{"host": "db1"}]})
    # With TLS enabled, the deployment's certificates are required.
    with pytest.raises(TlsError, match=r"tls/ca\.crt"):
        tiup.TiupLab(folder, Settings())

    (folder / "tls").mkdir()
    openssl_command = "openssl req -x509 -newkey ed25519 -nodes -keyout client.pem -out client.crt -subj /CN=client"
    subprocess.run(openssl_command.split(), cwd=folder / "tls", check=True, capture_output=True)
    shutil.copy(folder / "tls/client.crt", folder / "tls/ca.crt")

    lab = tiup.TiupLab(folder, Settings())
    assert lab.pd.tls.scheme == "https"
    assert lab.load_tls(Settings()).context not in (None, lab.pd.tls.context)
