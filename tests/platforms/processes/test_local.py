"""Test local process clusters: discovery, consent, signals and TiUP playground.

`servers` runs mock processes for pd0 and tikv0 to tikv2, with TZ=UTC and the secret "hunter2" in their environment.
`servers.find` returns None for a dead one. Consent is the user's permission to inject faults, given with `allow`.
`inject` and `revert` assert success, `refuse` returns the refusal reason, and `wait_for_name` waits for a diagnosis.
"""

import json
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import msgspec
import psutil
import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.model.platform import OpenError
from console.platforms.processes.lab import get_cluster_folder
from console.platforms.processes.local import discovery
from console.platforms.processes.local.lab import LocalLab
from console.platforms.processes.local.local_choice import find_local_lab
from console.tikv.tls import NO_TLS

from .conftest import MockServers, inject, is_listening, open_console, refuse, revert, wait_for_name, wait_until


@pytest.mark.thorough
async def test_killed_store_is_diagnosed_and_restarted_without_secrets(servers: MockServers) -> None:
    servers.start()
    async with open_console(f"local://{servers.id}") as session:
        injection = await inject(session, "kill", "tikv1")
        assert servers.find("tikv1") is None
        await wait_for_name(session, "kill", "tikv1")
        await revert(session)

    started = servers.find("tikv1")
    assert started.cwd() == str(servers.folder["tikv1"])
    assert started.environ()["TZ"] == "UTC"

    # Neither the revert plan nor the saved server list may hold the secret, so the new process lacks it too.
    stored = json.dumps(dict(injection.undo)) + (get_cluster_folder() / f"{servers.id}.json").read_text()
    assert "hunter2" not in stored + repr(started.environ())


@pytest.mark.thorough
async def test_pause_and_stop_are_distinguished(servers: MockServers) -> None:
    servers.start()
    async with open_console(f"local://{servers.id}") as session:
        await inject(session, "pause", "tikv0")
        assert servers.find("tikv0").status() == psutil.STATUS_STOPPED
        await wait_for_name(session, "pause", "tikv0")
        await revert(session)

        await inject(session, "stop", "tikv2")
        await wait_for_name(session, "stop", "tikv2")
        lab = session.resources.actor.lab
        # The mock logs this on SIGTERM.
        assert "stopping server" in await lab.read_log_tail(f"store@{servers.address['tikv2']}", lines=1)
        await revert(session)
    assert all(map(is_listening, servers.status.values()))


@pytest.mark.thorough
async def test_consent_applies_to_one_cluster_id(servers: MockServers) -> None:
    servers.start()
    async with open_console(f"local://{servers.id}", is_allowed=False) as session:
        assert "`chaos-console allow --local" in await refuse(session, "pause", "tikv0")

        # Allow faults, then replace the cluster with a new one at the same addresses.
        session.resources.actor.lab.set_allowed(is_allowed=True, actor="a test")
        servers.end()
        servers.renew_id()
        servers.start()
        # The session's tikv0 is already down. The new process belongs to another cluster, so it is not a target.
        assert "already" in await refuse(session, "pause", "tikv0")
    assert servers.find("tikv0").status() != psutil.STATUS_STOPPED


@pytest.mark.thorough
def test_allow_requires_confirmation_and_is_audited(servers: MockServers, capsys: pytest.CaptureFixture[str]) -> None:
    servers.start()
    consent = get_cluster_folder() / f"{servers.id}.allowed"
    args = ["allow", "--local", servers.id]

    assert run(args) == ExitCode.USAGE  # no --yes, and no terminal to ask on
    assert not consent.exists()

    assert run([*args, "--yes"]) == ExitCode.OK
    assert consent.exists()

    assert run([*args, "--revoke"]) == ExitCode.OK
    assert not consent.exists()

    capsys.readouterr()
    assert run(["audit", "list", "--json"]) == ExitCode.OK
    printed = capsys.readouterr().out
    assert all(word in printed for word in ('"allow"', '"revoke"', servers.id))


@pytest.mark.thorough
async def test_process_with_a_reused_pid_gets_no_signal(servers: MockServers) -> None:
    servers.start()
    lab = await find_local_lab(servers.id, NO_TLS)
    store = (await lab.list_instances())[-1]
    await lab.disconnect()
    servers.find(store.service).kill()
    bystander = subprocess.Popen(["sleep", "60"])
    try:
        # Make the saved PID of the dead store point to an unrelated process.
        roster = get_cluster_folder() / f"{servers.id}.json"
        roster.write_text(roster.read_text().replace(f'"pid":{store.pid},', f'"pid":{bystander.pid},'))
        wait_until(lambda: servers.find(store.service) is None)

        lab = LocalLab(servers.id, "local", NO_TLS)
        assert [instance.service for instance in await lab.list_instances() if not instance.running] == [store.service]
        await lab.kill(store.id)
        await lab.disconnect()

        assert bystander.poll() is None
    finally:
        bystander.kill()


@pytest.mark.thorough
async def test_restarted_server_ends_with_the_playground(servers: MockServers) -> None:
    """The restarted store is no longer the playground's child, but must not outlive it."""
    playground = servers.start_playground("tiup-playground")
    async with open_console(f"local://{servers.id}") as session:
        assert session.view().project == "lab"  # the playground's tag, from its data directory
        await inject(session, "restart", "tikv1")
    assert servers.find("tikv1").ppid() != playground.pid

    playground.terminate()
    playground.wait()
    wait_until(lambda: servers.find("tikv1") is None)


@pytest.mark.thorough
async def test_faults_that_would_end_playground_are_refused(servers: MockServers) -> None:
    """playground-ng shuts down the whole cluster if it loses its last PD member or store."""
    servers.start_playground("tiup-playground-ng")
    async with open_console(f"local://{servers.id}") as session:
        for kind, target in (("kill", "pd0"), ("rolling-restart", "all-stores")):
            assert (await refuse(session, kind, target)).endswith("use pause")
        await inject(session, "pause", "pd0")
        await revert(session)


@pytest.mark.thorough
def test_documented_quick_start_is_repeatable(servers: MockServers) -> None:
    """Run the documented commands: allow faults, kill tikv1, check the status and revert."""
    page = (Path(__file__).parents[3] / "docs/connect.md").read_text().partition("## TiUP playground or")[2]
    lines = [shlex.split(line, comments=True) for line in page.split("```")[1].strip().splitlines()]
    allow_args, kill_args, status_args, revert_args = (args[1:] for args in lines if args[0] == "chaos-console")

    servers.start_playground("tiup-playground")
    assert run([*allow_args, "--yes"]) == ExitCode.OK

    for _ in range(2):
        assert run(kill_args) == ExitCode.OK
        assert servers.find("tikv1") is None
        assert run(status_args) == ExitCode.CHECK_FAILED  # a store is down
        assert run(revert_args) == ExitCode.OK
        assert is_listening(servers.status["tikv1"])


@pytest.mark.thorough
def test_watchdog_restarts_server_after_console_is_killed(servers: MockServers) -> None:
    servers.start()
    assert run(["allow", "--local", servers.id, "--yes"]) == ExitCode.OK

    args = ("inject", "kill", "tikv2", "--local", servers.id, "--watch", "--allow-quorum-loss")
    console = subprocess.Popen([sys.executable, "-m", "console", *args], stdout=subprocess.DEVNULL)
    wait_until(lambda: servers.find("tikv2") is None or console.poll() is not None)
    assert console.poll() is None

    children = psutil.Process(console.pid).children()  # includes the watchdog
    console.kill()
    console.wait()
    try:
        assert children
        wait_until(lambda: is_listening(servers.status["tikv2"]))
    finally:
        # A watchdog that is still verifying its revert would restart the server that the fixture kills.
        for child in children:
            with suppress(psutil.NoSuchProcess):
                child.kill()


@pytest.mark.thorough
async def test_store_using_pd_alias_is_discovered(servers: MockServers) -> None:
    """tikv2 refers to PD by an unknown host name, but belongs to the cluster because PD lists its address."""
    servers.start("pd0", "tikv0", "tikv1")
    command = [
        word.replace("--pd-endpoints=127.0.0.1", "--pd-endpoints=db1") for word in servers.build_command("tikv2")
    ]
    with subprocess.Popen(command, cwd=servers.folder["tikv2"]) as store:
        try:
            servers.wait()
            lab = await find_local_lab(servers.id, NO_TLS)
            assert (await lab.list_instances())[-1].pid == store.pid
            await lab.disconnect()
        finally:
            store.kill()


@pytest.mark.thorough
async def test_multiple_clusters_require_a_choice(servers: MockServers, tmp_path: Path) -> None:
    other = MockServers(tmp_path / "other")
    servers.start()
    other.start()
    try:
        with pytest.raises(OpenError, match=f"multiple clusters found.*{other.id}"):
            await find_local_lab("", NO_TLS)  # no cluster specified
        lab = await find_local_lab(other.id, NO_TLS)
        assert {instance.addresses[0] for instance in await lab.list_instances()} == set(other.address.values())
        await lab.disconnect()
        assert "`chaos-console --local` opens" in discovery.describe_running()
    finally:
        other.close()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("args", "config", "dialled", "status"),
    [
        ("tikv-server", "", ["127.0.0.1:20160"], "127.0.0.1:20180"),
        # A wildcard status address is probed on loopback.
        ("tikv-server -A 0.0.0.0:7 --advertise-addr db1:7 --status-addr=[::]:8", "", ["db1:7"], "127.0.0.1:8"),
        ("tikv-server -C own.toml", '[server]\naddr = "[::1]:7"\nstatus-addr = "[::1]:8"', ["[::1]:7"], "[::1]:8"),
        # An invalid config file is ignored.
        ("tikv-server --config own.toml --addr=db1:9", "[server\n", ["db1:9"], "127.0.0.1:20180"),
        ("tidb-server -P 7 --config=own.toml", "[status]\nstatus-port = 8", ["127.0.0.1:7"], "127.0.0.1:8"),
        ("tiflash server -- --flash.service_addr=db1:7 --flash.proxy.status-addr=db1:8", "", ["db1:7"], "db1:8"),
        # PD also has a peer address, on port 2380 by default. Its client port is its status port.
        ("pd-server-v8.5.0 --advertise-client-urls=http://db1:7", "", ["db1:7", "127.0.0.1:2380"], "127.0.0.1:2379"),
        ("cdc server --addr=db1:7", "", ["db1:7"], "db1:7"),
        ("pd-server --client-urls http://db1:7,http://db2:7", "", ["db1:7", "127.0.0.1:2380"], "db1:7"),
    ],
)
def test_addresses_come_from_options_files_and_defaults(
    tmp_path: Path, args: str, config: str, dialled: list[str], status: str
) -> None:
    """`dialled` are the addresses that peers connect to, and `status` is the one that the console probes."""
    program, *options = args.split()
    (tmp_path / program).write_text("print(flush=True); input()")  # signals its start, then idles
    (tmp_path / "own.toml").write_text(config)
    command = [sys.executable, program, *options]
    pipe = subprocess.PIPE

    with subprocess.Popen(command, cwd=tmp_path, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as process:
        process.stdout.readline()
        (found,) = (server for server in discovery.find_servers() if server.process.pid == process.pid)

    described = msgspec.json.decode(msgspec.json.encode(found.instance))
    assert described["dialled"] == dialled
    assert described["status"] == status
