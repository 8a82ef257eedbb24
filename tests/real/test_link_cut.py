"""Test that a fault ends with no further command after the SSH link to a real cluster is cut and restored."""

import contextlib
import itertools
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

import psutil
import pytest

from console.faults.apply import MAX_PENDING_CALL_S
from tests.faults.journal_file import kill_watchdog, map_states
from tests.support.ports import reserve_port
from tests.support.real_cluster import RealCluster, Server, wait_until
from tests.support.sshd import SSHD_PATH

from .cli import Cli
from .ssh_deployment import SshDeployment, deploy_over_ssh

pytestmark = pytest.mark.skipif(not SSHD_PATH, reason="it needs sshd")

DURATION = "10m"  # longer than all waits of a test together, so that expiry cannot end the fault
OUTAGE_S = 10  # after the command has given up


@pytest.fixture(scope="module")
def cluster(programs, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        ports = (stack.enter_context(reserve_port()) for _ in itertools.count())
        cluster = RealCluster(programs, tmp_path_factory.mktemp("cut"), ports, has_tls=False)
        with cluster.run():
            wait_until(cluster.is_replicated, "replication")
            yield cluster


@pytest.fixture(scope="module")
def deployment(cluster):
    with deploy_over_ssh(cluster.folder / "host", cluster.members.values(), cluster.stores) as running:
        yield running


@pytest.fixture
def store(cluster) -> Server:
    return cluster.stores[1]


@pytest.fixture
def cli(cluster, deployment, tmp_path):
    """A user with a new data directory, because the kill switch disarms the lab."""
    shutil.copy(cluster.folder / "console.toml", tmp_path)
    cli = Cli(tmp_path, deployment.cluster_options)
    cli.run("allow", "--yes")
    wait_until(lambda: cli.run_unchecked("inject", "kill", "tikv1", "--dry-run").returncode == 0, "a safe cluster")
    yield cli
    cli.run_unchecked("revert")
    kill_watchdog(tmp_path / "home/console.db")


def is_running(store: Server) -> bool:
    """Return whether the operating system lists the store's process as alive and not stopped."""
    with contextlib.suppress(psutil.NoSuchProcess):
        process = store.find_process()
        return process is not None and process.status() not in (psutil.STATUS_STOPPED, psutil.STATUS_ZOMBIE)
    return False


def run_and_cut_link(cli: Cli, deployment: SshDeployment, *words: str, verbs: tuple[str, ...]) -> None:
    """Run a command, and cut the link before the last of these `systemctl` calls returns. The command must fail."""
    with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as outage:
        command = None
        with contextlib.ExitStack() as held:
            for verb in verbs:
                with held.pop_all():  # The previous call returns only once the next one is sure to be held.
                    held.enter_context(deployment.hold_response(verb))
                command = command or pool.submit(cli.run_unchecked, *words)
                deployment.wait_for_held_call(verb)
            outage.enter_context(deployment.link.cut())
        result = command.result()
        assert result.returncode != 0, result
        time.sleep(OUTAGE_S)


def wait_for_fault_to_end(cli: Cli, store: Server) -> None:
    """No command runs until the journal shows the revert, because a command could itself finish it."""
    wait_until(lambda: is_running(store), "the store to run")
    database = cli.folder / "home/console.db"
    wait_until(lambda: set(map_states(database).values()) == {"reverted"}, "a verified revert")
    assert cli.run_json("injections") == []
    assert is_running(store)


@pytest.mark.parametrize("kind", ["kill", "pause"])
def test_link_cut_during_revert(cli, deployment, store, kind):
    cli.run("inject", kind, "tikv1", DURATION)
    with deployment.link.cut():
        result = cli.run_unchecked("revert")
        assert result.returncode != 0, result
        time.sleep(OUTAGE_S)
        assert not is_running(store)
    wait_for_fault_to_end(cli, store)


def test_link_cut_during_verification(cli, deployment, store):
    cli.run("inject", "kill", "tikv1", DURATION)
    run_and_cut_link(cli, deployment, "revert", verbs=("start", "show"))
    wait_for_fault_to_end(cli, store)


def test_link_cut_during_injection(cli, deployment, store):
    run_and_cut_link(cli, deployment, "inject", "kill", "tikv1", DURATION, verbs=("kill",))
    wait_until(lambda: set(map_states(cli.folder / "home/console.db").values()) == {"watched"}, "the revert")
    assert is_running(store)
    time.sleep(MAX_PENDING_CALL_S / 2)  # The call may still arrive, so the injection stays open for longer than a wait.
    wait_for_fault_to_end(cli, store)
