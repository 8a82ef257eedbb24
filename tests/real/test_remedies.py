"""Paste each printed remedy into a shell, and check its effect on a real cluster with TLS."""

import asyncio
import base64
import contextlib
import itertools
import json
import re
import subprocess

import pymysql
import pytest

from console.faults.other_users.markers import KEY_PREFIX
from console.model.servers.pd_endpoint import PdEndpoint
from console.model.vocabulary import Symptom
from console.monitor.diagnose.commands import KnownComponent, fill_commands
from console.monitor.diagnose.signatures import PD_METHODS, load_signatures
from console.tidb.sql_errors import SqlSetupError
from console.tidb.sql_grants import require_grants
from console.tikv.pd_curl import build_direct_endpoint, format_pd_curl
from console.tikv.tls import load_tls
from tests.support.ports import reserve_port
from tests.support.real_cluster import RealCluster, wait_until

from .cli import Cli

TIMEOUT_S = 60
EVICT = "evict-leader-scheduler"


class Shell:
    def __init__(self, cluster: RealCluster, cli: Cli) -> None:
        self.cluster = cluster
        self.cli = cli
        files = [str(cluster.folder / f"{name}.pem") for name in ("ca", "cert", "key")]
        self.endpoint: PdEndpoint = build_direct_endpoint(cluster.pd_urls["pd-0"], load_tls(*files, None))
        self.store_id = cluster.request_pd("/stores")["stores"][0]["store"]["id"]

    def paste(self, command: str):
        """Run a curl command, require status 200, and return the decoded response."""
        shell = ["sh", "-c", command + r" -w '\n%{http_code}'"]
        output = subprocess.run(shell, capture_output=True, text=True, timeout=TIMEOUT_S, check=True).stdout
        body, _, status = output.rpartition("\n")
        assert status == "200", (command, body)
        return json.loads(body)

    def send(self, method: str, path: str, body: dict | None = None, **options: str):
        return self.paste(format_pd_curl(self.endpoint, method, path, body, **options))

    def apply(self, fault: str, *clues: str) -> list:
        """Run the commands of a fault's diagnosis, and return their responses."""
        component = KnownComponent("tikv0", "tikv0", store_id=str(self.store_id), pd_endpoint=self.endpoint)
        return [self.paste(each) for each in fill_commands(load_signatures()[fault].adapt_to(clues), component)]

    def list_schedulers(self) -> list[str]:
        return self.cluster.request_pd("/schedulers") or []


def find_command(message: str) -> str:
    match = re.search(r"`(curl [^`]*)`", message)
    assert match, message
    return match[1]


@pytest.fixture(scope="module")
def shell(programs, tmp_path_factory):
    folder = tmp_path_factory.mktemp("remedies")
    with contextlib.ExitStack() as stack:
        ports = (stack.enter_context(reserve_port()) for _ in itertools.count())
        cluster = RealCluster(programs, folder, ports, has_tls=True)
        sql_port = next(ports)
        cluster.add_tidb(programs, sql_port, status_port=next(ports))
        with cluster.run():
            wait_until(cluster.is_replicated, "replication")
            cli = Cli(folder, ("--local", str(cluster.request_pd("/members")["header"]["cluster_id"])), sql_port)
            cli.run("allow", "--yes")
            shell = Shell(cluster, cli)
            wait_until(lambda: "balance-leader-scheduler" in shell.list_schedulers(), "scheduling")
            yield shell


READ_FIELD_BY_FAULT = {
    "hot-keys": "regions",
    "long-absence": "count",
    "scheduling-stopped": "leader-schedule-limit",
    "unstable-leader": "members",
}
EVICTING_FAULTS = [name for name, each in load_signatures().items() if f"name={EVICT}" in " ".join(each.commands)]
TEST_SCHEDULERS = ("shuffle-leader", "shuffle-region", "random-merge")


def test_every_diagnosis_with_a_pd_request_is_covered() -> None:
    faults = {name for name, each in load_signatures().items() if any(c.startswith(PD_METHODS) for c in each.commands)}
    others = ("eviction", "store-limit", "placement-conflict")
    assert faults == {*READ_FIELD_BY_FAULT, *EVICTING_FAULTS, *TEST_SCHEDULERS, *others}


@pytest.mark.parametrize(("fault", "field"), READ_FIELD_BY_FAULT.items())
def test_query(shell: Shell, fault: str, field: str) -> None:
    (response,) = shell.apply(fault)
    assert field in response


def test_placement_queries(shell: Shell) -> None:
    rules, regions = shell.apply("placement-conflict")
    assert rules[0]["id"] == "default"
    assert "count" in regions


@pytest.mark.parametrize("fault", EVICTING_FAULTS)
def test_eviction_is_added_and_removed(shell: Shell, fault: str) -> None:
    shell.apply(fault)
    assert list(shell.cluster.request_pd(f"/scheduler-config/{EVICT}/list")["store-id-ranges"]) == [str(shell.store_id)]
    schedulers, _ = shell.apply("eviction")
    assert EVICT in schedulers
    assert EVICT not in shell.list_schedulers()


@pytest.mark.parametrize("fault", TEST_SCHEDULERS)
def test_scheduler_is_removed(shell: Shell, fault: str) -> None:
    shell.send("POST", "/schedulers", {"name": f"{fault}-scheduler"})
    assert f"{fault}-scheduler" in shell.list_schedulers()
    shell.apply(fault)
    assert f"{fault}-scheduler" not in shell.list_schedulers()


def test_slow_store_recovery_is_shortened(shell: Shell) -> None:
    shell.apply("eviction", Symptom.HELD_AS_SLOW)
    assert shell.cluster.request_pd("/scheduler-config/evict-slow-store-scheduler/list")["recovery-duration"] == 60


def test_store_limit_is_restored(shell: Shell) -> None:
    shell.send("POST", f"/store/{shell.store_id}/limit", {"rate": 1})
    before, *_ = shell.apply("store-limit")
    assert before[str(shell.store_id)] == {"add-peer": 1, "remove-peer": 1}
    assert shell.cluster.request_pd("/stores/limit")[str(shell.store_id)] == {"add-peer": 15, "remove-peer": 15}


def test_live_diagnosis_has_this_cluster_address_and_certificates(shell: Shell) -> None:
    shell.send("POST", "/schedulers", {"name": EVICT, "store_id": shell.store_id})
    output = shell.cli.run_unchecked("diagnose").stdout
    commands = re.findall(r"curl .*", output)
    assert commands, output
    for command in commands:
        shell.paste(command)
    assert EVICT not in shell.list_schedulers()


def test_unreadable_marker_is_deleted(shell: Shell) -> None:
    key = base64.b64encode(f"{KEY_PREFIX}unreadable".encode()).decode()
    shell.send("POST", "/v3/kv/put", {"key": key, "value": key}, api="")
    result = shell.cli.run_unchecked("revert", "--keep-armed")
    assert shell.paste(find_command(result.stderr))["deleted"] == "1"
    shell.cli.run("revert", "--keep-armed")


def test_advised_grant_suffices(shell: Shell) -> None:
    def execute(user: str, statement: str) -> tuple:
        with pymysql.connect(host="127.0.0.1", port=shell.cli.sql_port, user=user, read_timeout=TIMEOUT_S) as session:
            cursor = session.cursor()
            cursor.execute(statement)
            return cursor.fetchall()

    class Session:
        async def execute(self, statement: str) -> tuple:
            return execute("limited", statement)

    execute("root", "CREATE USER limited")
    with pytest.raises(SqlSetupError) as refusal:
        asyncio.run(require_grants(Session()))
    execute("root", str(refusal.value).partition("run: ")[2])
    asyncio.run(require_grants(Session()))


def test_tombstone_is_removed(shell: Shell, programs) -> None:
    def list_ids(query: str = "") -> set[int]:
        return {row["store"]["id"] for row in shell.cluster.request_pd(f"/stores{query}")["stores"] or ()}

    shell.send("POST", "/config", {"region-schedule-limit": 0})  # An empty store is removed immediately.
    old_ids = list_ids()
    with reserve_port() as port, reserve_port() as status_port:
        shell.cluster.add_store(programs, iter((port, status_port)))
        (store_id,) = list_ids() - old_ids
        shell.send("DELETE", f"/store/{store_id}")
        wait_until(lambda: list_ids("?state=2") == {store_id}, "a tombstone")
        shell.cluster.stores[-1].kill()
    refusal = shell.cli.run_unchecked("inject", "scale-out", "tikv0")
    shell.paste(find_command(refusal.stdout + refusal.stderr))
    assert list_ids("?state=2") == set()
