"""Test the write consent rules, and that the console's writes cannot break a transactional client.

API V1 cannot mix raw and transactional keys, and transactional clients fail on an unencoded region boundary.
The consistency check writes encoded RawKV keys, or uses SQL if there is a TiDB server. Canary records, which detect
data loss, are written by go-ycsb in the workload's own mode, and are unencoded in raw mode.
"""

import asyncio
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.faults.safety.write_consent import Writer, request_consent
from console.model.clients.builtin_load import LoadRequest
from console.model.component import Role
from console.model.consistency import CheckRequest
from console.model.exit_codes import ExitCode
from console.session.clients.application_controller import NotReadyError
from console.session.live import Session
from console.session.simulation.world_clients import WorldRawClient
from console.session.simulation.world_lab import WorldLab
from console.settings import ApplicationSettings
from console.sim.physics.world import World
from console.sim.server import SimServer
from console.tikv.key_encoding import encode_key, find_encoded_prefix
from console.tikv.region_split import build_split_request
from console.util.structs import replace
from console.workloads.consistency import keys
from tests.experiments.served import build_short_experiment

# These are go-ycsb command lines.
RAW = ("run", "tikv", "-p", "tikv.type=raw")
TXN = ("run", "tikv", "-p", "tikv.type=txn")
FROM_FILE = ("run", "tikv", "-P", "transactions.properties")  # The console cannot see its mode.
MYSQL = ("run", "mysql")
OLD_BOUNDARY = b"chaos-console-check.00"  # Version 0.6.0 split regions at this unencoded key.


def run_in_session(scenario: Callable[[Session, WorldLab], Awaitable[Any]], **options: Any) -> Any:
    async def open_and_run() -> Any:
        async with open_virtual_session(1, **options) as session:
            return await scenario(session, session.consistency._resources.actor.lab)

    return run_in_virtual_time(open_and_run())


def select_api_v2(world: World) -> None:
    for store in world.stores.values():
        store.config["storage.api-version"] = 2


def register_tidb(world: World) -> None:
    world.pd.registered[b"/topology/tidb/tidb0:4000/info"] = b"{}"


def run_console(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "tests.support.relaxed_timeouts", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("client", "traits", "check_refusal", "canary_refusal"),
    [
        # An empty refusal means consent. The traits are:
        #   declared: the user passed --raw     registered: PD lists a TiDB server     tidb: a TiDB container runs
        #   scratch: a disposable cluster       unlabeled: no container has opted in   v2: the stores use API V2
        pytest.param(RAW, "", "", "", id="raw client"),
        pytest.param(TXN, "", "uses transactions", "", id="canary follows a txn client"),
        pytest.param(TXN, "declared", "uses transactions", "", id="--raw cannot override a txn client"),
        pytest.param(FROM_FILE, "", "may hold transactional data", "may hold transactional data", id="unknown mode"),
        pytest.param(FROM_FILE, "declared", "", "", id="--raw settles an unknown mode"),
        pytest.param(
            FROM_FILE, "scratch", "", "may hold transactional data", id="scratch lab allows only encoded keys"
        ),
        pytest.param(MYSQL, "registered", "TiDB is registered", "TiDB is registered", id="TiDB is not reachable"),
        pytest.param(
            RAW,
            "registered declared scratch",
            "TiDB is registered",
            "TiDB is registered",
            id="nothing overrides a registered TiDB",
        ),
        pytest.param(MYSQL, "registered tidb declared", "", "tidb0 is TiDB", id="check uses SQL"),
        pytest.param(TXN, "registered tidb", "", "", id="neither writes raw keys"),
        pytest.param(RAW, "v2 scratch", "API V2", "API V2", id="API V2"),
        pytest.param(MYSQL, "v2 registered tidb", "", "API V2", id="SQL works on API V2"),
        pytest.param(RAW, "unlabeled", "no label", "no label", id="not opted in"),
    ],
)
def test_write_consent_depends_on_client_and_cluster(
    client: tuple[str, ...], traits: str, check_refusal: str, canary_refusal: str
) -> None:
    async def scenario(_: Session, lab: WorldLab) -> list[str]:
        instances = [replace(c, command=client) if c.role is Role.LOAD else c for c in await lab.list_instances()]
        if "tidb" in traits:
            instances.append(replace(instances[0], service="tidb0", role=Role.TIDB))
        if "unlabeled" in traits:
            instances = [replace(each, labels={}) for each in instances]
        if "registered" in traits:
            register_tidb(lab.world)
        if "v2" in traits:
            select_api_v2(lab.world)

        with mock.patch.object(lab, "find_scratch", return_value=object() if "scratch" in traits else None):
            check = await request_consent(lab, instances, Writer.CHECK, is_raw="declared" in traits)
            canary = await request_consent(lab, instances, Writer.CANARY, is_raw="declared" in traits)
        return [check.refusal, canary.refusal]

    for_check, for_canary = run_in_session(scenario)

    assert check_refusal in for_check
    assert bool(for_check) == bool(check_refusal)
    assert canary_refusal in for_canary
    assert bool(for_canary) == bool(canary_refusal)


@given(st.integers(0, 29), st.binary(max_size=30))
def test_tikv_truncates_each_key_to_the_start_of_its_range(part: int, suffix: bytes) -> None:
    """Each key starts with a complete encoded key, so an automatic split cannot create an undecodable boundary."""
    key = keys.format_prefix(part, "run") + suffix
    assert find_encoded_prefix(key) == keys.format_range_start(part)
    assert keys.format_range_start(part) < key < keys.format_range_start(part + 1)


@pytest.mark.parametrize("boundary", [OLD_BOUNDARY, b"", encode_key(b"a") + b"suffix"])
def test_an_unencoded_boundary_is_never_requested(boundary: bytes) -> None:
    with pytest.raises(ValueError, match="not memcomparable-encoded"):
        build_split_request([encode_key(b"a"), boundary])


@pytest.mark.thorough
@pytest.mark.parametrize("writer", ["check", "load"])
def test_keys_span_all_stores_in_decodable_regions(writer: str) -> None:
    async def scenario(session: Session, lab: WorldLab) -> None:
        world = lab.world
        old_starts = {region.start for region in world.raft.regions.values()}

        if writer == "check":
            await session.consistency.start(CheckRequest())
        else:
            await session.builtin_load.start(LoadRequest())
        await asyncio.sleep(3)

        # Four boundaries enclose three ranges, each led by a different store.
        new_starts = {region.start for region in world.raft.regions.values()} - old_starts
        assert new_starts == {encode_key(b"chaos-console-check.%02d" % part) for part in range(4)}
        assert {find_encoded_prefix(key) for key in world.raw.committed} == set(sorted(new_starts)[:3])
        assert len({world.raft.find_region(key).leader for key in world.raw.committed}) == 3

    run_in_session(scenario)


@pytest.mark.thorough
def test_unencoded_leftovers_of_an_earlier_version_are_removed() -> None:
    async def scenario(_: Session, lab: WorldLab) -> None:
        stored = lab.world.raw.committed
        stored |= {OLD_BOUNDARY + b".run.r1.": b"1", keys.format_prefix(1, "run") + b"r2.": b"2", b"user": b"3"}

        await keys.remove_keys(WorldRawClient(lab), "run", parts=3, timeout_s=60, is_leftover=True)

        assert list(stored) == [b"user"]

    run_in_session(scenario)


@pytest.mark.thorough
@pytest.mark.parametrize(("client", "has_tidb"), [(MYSQL, True), (FROM_FILE, False)], ids=["TiDB", "unknown mode"])
def test_no_canary_is_written_without_consent(client: tuple[str, ...], has_tidb: bool, tmp_path: Path) -> None:
    def prepare(world: World) -> None:
        world.find_container("ycsb").command = client
        if has_tidb:
            register_tidb(world)

    experiment = build_short_experiment("data-no-loss-on-crash", canary=True)
    (tmp_path / "run.yaml").write_text(yaml.safe_dump(experiment))

    with SimServer(speed=5.0, warmup=60.0) as server:
        server.call(prepare)
        engine = ("--docker-host", server.addresses.docker_host)
        run = run_console("experiment", "run", str(tmp_path / "run.yaml"), *engine)
        injection = run_console("inject", "corrupt-record", "ycsb", *engine)  # It needs the same consent.

    for result in (run, injection):
        assert result.returncode != 0
        assert "canary records are not allowed" in result.stdout + result.stderr


@pytest.mark.thorough
def test_api_v2_is_refused_with_the_reason() -> None:
    with SimServer(warmup=30.0) as server:
        server.call(select_api_v2)
        engine = ("--docker-host", server.addresses.docker_host)
        app_tests = [
            run_console("app", "test", "--check", "false", *engine),
            run_console("app", "test", "--set", "storage.api-version=2", "--check", "false", "--", "true"),
        ]
        writers = [
            run_console("load", "--for", "1s", *engine),
            run_console("history", "record", "--for", "1s", *engine),
        ]
        assert not server.call(lambda world: len(world.raw.committed))

    assert all("uses API V2" in result.stderr for result in (*app_tests, *writers))
    assert {result.returncode for result in app_tests} == {ExitCode.NOT_RUN}
    assert {result.returncode for result in writers} == {ExitCode.REFUSED}


@pytest.mark.thorough
@pytest.mark.parametrize(("boundary", "is_refused"), [(OLD_BOUNDARY, True), (encode_key(OLD_BOUNDARY), False)])
def test_an_app_is_refused_in_a_lab_with_old_boundaries(boundary: bytes, is_refused: bool) -> None:
    async def scenario(session: Session, lab: WorldLab) -> str:
        """Split a region at the boundary, restart the app, and return the refusal, if any."""
        await session.application.wait_until_ready()
        lab.world.pd.split_regions([boundary])
        await asyncio.sleep(2)
        session.application._sources.pd = lab.pd
        # The rule applies only to scratch labs, and any record marks the cluster as one.
        with mock.patch("console.session.clients.application_controller.read_record"):
            try:
                await session.application.start_anew()
            except NotReadyError as error:
                return error.reason
        return ""

    reason = run_in_session(scenario, application=ApplicationSettings(url="sim:healthy"))

    if is_refused:
        assert "`chaos-console-check.00`" in reason
        assert "`chaos-console down`" in reason
    else:
        assert not reason
