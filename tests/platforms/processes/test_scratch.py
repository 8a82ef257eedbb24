"""Test bare-process scratch labs: startup, removal and destructive faults.

A scratch lab is a disposable cluster that the console creates, here in a per-test state directory. Reverting a fault
that destroys data rebuilds the lab. `inject` and `revert` assert success, and `refuse` returns the refusal reason.
"""

import asyncio
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import httpx
import psutil
import pytest

from console.cli.main import run
from console.faults.scratch import lifecycle
from console.faults.scratch.evidence import format_up_command, get_evidence_folder, read_destroyed_logs
from console.faults.scratch.lifecycle import ScratchRequest
from console.faults.scratch.record import (
    ScratchRecord,
    find_running_record,
    list_records,
    make_lab_folder,
    read_record,
    use_lab,
)
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec
from console.platforms.processes import confinement
from console.platforms.processes.scratch import scratch_programs
from console.platforms.processes.scratch.scratch_host import ProcessScratchHost
from console.platforms.processes.scratch.scratch_lab import ScratchLab
from console.platforms.processes.scratch.scratch_programs import build_command, get_data_folder
from console.platforms.processes.scratch.startup_monitor import MONITOR_NAME
from console.session import scratch_labs
from console.session.live import Session
from console.settings import get_state_dir

from .conftest import MockServers, inject, open_console, refuse, revert, wait_until
from .mock_scratch import find_backend, list_lab_processes, write_file, write_programs

OWNER_UID = 4001
OTHER_UID = 4002
# It starts a temporary lab as `experiment run` does, and says when that is ready.
LAB_OWNER_SCRIPT = """import asyncio, sys
from console.faults.scratch.lifecycle import ScratchRequest
from console.model.scratch import ScratchSpec
from console.session.scratch_labs import run_temporary_lab

async def own():
    async with run_temporary_lab(ScratchRequest(ScratchSpec(stores=1), "processes", sys.argv[1]), lambda _: None):
        print("ready", flush=True)
        await asyncio.sleep(600)

asyncio.run(own())"""


@asynccontextmanager
async def open_scratch(programs: Path) -> AsyncIterator[tuple[Session, ScratchRecord]]:
    """Yield a session on a new three-store lab. Faults work without `allow`, because the lab is disposable."""
    record = await scratch_labs.start_lab(
        ScratchRequest(ScratchSpec(), "processes", str(programs)), print, timeout_s=60
    )
    async with open_console(record.address, is_allowed=False) as session:
        yield session, record
    await scratch_labs.remove_lab(record.name)
    assert not list_lab_processes()


@pytest.mark.thorough
def test_lab_starts_is_found_and_is_removed(programs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    settings = ["--set", "tikv1:raftstore.lease=50s", "--set", "pd:lease=3", "--set", "log-level=info"]
    exit_code = run(["up", "--scratch", "--programs", str(programs), "--stores", "4", "--version", "8.5.7", *settings])
    assert exit_code == ExitCode.OK

    # Each store leads two regions, and a per-store setting reaches only that store.
    record = find_running_record()
    regions = httpx.get(f"{record.pd_urls['pd0']}/pd/api/v1/regions", trust_env=False).json()["regions"]
    assert sorted(region["leader"]["store_id"] for region in regions) == [1, 1, 2, 2, 3, 3, 4, 4]
    assert "(renamed or deprecated): tikv0:log-level\n" in capsys.readouterr().out
    # The temporary parent shells, which record startup failures, are gone.
    assert all(MONITOR_NAME not in process.parent().cmdline() for process in list_lab_processes())
    assert "50s" not in (record.folder / "tikv0.toml").read_text()
    assert "50s" in (record.folder / "tikv1.toml").read_text()

    # Other commands find the running lab.
    assert run(["up", "--scratch", "--programs", str(programs)]) == ExitCode.REFUSED  # only one lab at a time
    capsys.readouterr()
    run(["status", "--json"])
    assert json.loads(capsys.readouterr().out)["project"] == record.name
    assert run(["allow", "--local", record.name, "--revoke"]) == ExitCode.USAGE  # a scratch lab always allows faults

    assert run(["down"]) == ExitCode.OK
    assert list_lab_processes() == []
    assert not record.folder.exists()


@pytest.mark.parametrize(
    ("option", "code", "message"),
    [
        (
            "--set=tikv0:refuse=x",
            ExitCode.NOT_RUN,
            "tikv0 failed to start (exit code 1, no OOM kill reported): invalid configuration: x",
        ),
        # The error names a setting that the console chose, not the user.
        pytest.param(
            "--set=refuse=memory_usage_limit", ExitCode.NOT_RUN, "is the lab's default", marks=pytest.mark.thorough
        ),
        pytest.param(
            "--set=killed=true", ExitCode.NOT_RUN, "tikv0 failed to start (exit code 137", marks=pytest.mark.thorough
        ),
        pytest.param(
            "--set=raftstor.x=1", ExitCode.NOT_RUN, "unknown setting tikv0:raftstor.x", marks=pytest.mark.thorough
        ),
        ("--version=7.1.0", ExitCode.NOT_RUN, "is 8.5.7, but the lab requires 7.1.0"),
        ("--set=storage.data-dir=/srv", ExitCode.USAGE, "manages its own paths"),
        ("--tidb=10", ExitCode.USAGE, "0 to 9 TiDB servers"),
        ("--zones=2", ExitCode.USAGE, "every zone needs a store"),  # the lab has one store
        ("--set=tidb:token-limit=5", ExitCode.USAGE, "unknown server 'tidb'"),  # the lab has no TiDB
        pytest.param(
            "--tidb=1 --set=tidb:refuse=x",
            ExitCode.NOT_RUN,
            "tidb0 failed to start (exit code 1",
            marks=pytest.mark.thorough,
        ),
        pytest.param(
            "--tidb=1 --set=tidb:tokens=5", ExitCode.NOT_RUN, "unknown setting tidb0:tokens", marks=pytest.mark.thorough
        ),
        ("--docker", ExitCode.USAGE, "mutually exclusive"),  # conflicts with --programs
    ],
)
def test_a_lab_that_cannot_start_leaves_nothing(
    programs: Path, capsys: pytest.CaptureFixture[str], option: str, code: int, message: str
) -> None:
    assert run(["up", "--scratch", "--programs", str(programs), "--stores", "1", *option.split()]) == code
    assert message in capsys.readouterr().err
    assert list_lab_processes() == []
    assert list((get_state_dir() / "scratch").glob("*")) == []


@pytest.mark.thorough
@pytest.mark.skipif(not shutil.which("haproxy", path=scratch_programs.SYSTEM_PATH), reason="it needs haproxy")
def test_sql_lab_balances_through_haproxy_and_labels_zones(programs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    options = ["--tidb", "2", "--zones", "3", "--set", "pd1:labels.zone=a", "--set", "tidb1:token-limit=5"]
    assert run(["up", "--scratch", "--programs", str(programs), *options]) == ExitCode.OK

    record = find_running_record()
    assert f"mysql --host 127.0.0.1 --port {record.ports['haproxy'].client} --user root" in capsys.readouterr().out
    assert {find_backend(record) for _ in range(10)} == {"tidb0", "tidb1"}
    assert record.versions["tidb"].startswith("8.0.11-TiDB-v8.5.4")
    assert format_up_command(record).startswith(f"chaos-console up --scratch --programs {programs} --stores 3 --tidb 2")

    async def list_zones() -> dict[str, str]:
        lab = ScratchLab(record.name)
        try:
            return {instance.service: instance.zone for instance in await lab.list_instances()}
        finally:
            await lab.disconnect()

    # Each role is assigned to zones in turn, except for pd1's explicit label.
    expected = {
        "pd0": "a",
        "pd1": "a",
        "pd2": "c",
        "tikv0": "a",
        "tikv1": "b",
        "tikv2": "c",
        "tidb0": "a",
        "tidb1": "b",
    }
    assert list(record.spec.server_names) == list(expected)
    assert asyncio.run(list_zones()) == expected

    # A rebuild keeps the SQL endpoint.
    rebuilt = asyncio.run(lifecycle.build_lab(record))
    assert rebuilt.sql_endpoint == record.sql_endpoint
    assert find_backend(rebuilt).startswith("tidb")
    assert len(list_lab_processes()) == len(expected) + 1  # plus HAProxy

    assert run(["down"]) == ExitCode.OK
    assert list_lab_processes() == []


async def test_only_several_tidb_servers_require_haproxy(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(programs))
    monkeypatch.setattr(scratch_programs, "SYSTEM_PATH", "")
    with pytest.raises(PlatformError, match="apt install haproxy"):
        await ProcessScratchHost().choose_place(name="", spec=ScratchSpec(tidb=2), folder=str(programs))

    request = ScratchRequest(ScratchSpec(tidb=1), "processes", str(programs))
    record = await lifecycle.plan_lab("scratch-000000", request, is_temporary=False)
    assert record.sql_endpoint == f"127.0.0.1:{record.ports['tidb0'].client}"


def test_record_without_tidb_fields_still_loads() -> None:
    stored = {"name": "scratch-000000", "platform": "processes", "ports": {}, "programs": {}, "address": ""}
    stored |= {"spec": {"stores": 4, "version": "", "settings": []}, "memory": {"store_bytes": 1, "host_bytes": 2}}
    (make_lab_folder("scratch-000000") / "lab.json").write_text(json.dumps(stored))
    record = read_record("scratch-000000")
    assert record.spec == ScratchSpec(stores=4)
    assert record.sql_endpoint == ""


async def test_tiup_binaries_are_newest_or_requested_version(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TIUP_HOME", str(tmp_path))
    installed = {"pd": ["v8.5.9", "v8.5.10"], "tikv": ["v8.5.9", "v8.5.10", "v8.5.11"]}
    for kind, versions in installed.items():
        for version in versions:
            write_programs(tmp_path / "components" / kind / version, f"{kind}-server")
    host = ProcessScratchHost()

    newest_common = await host.choose_place(name="", spec=ScratchSpec(), folder="")
    assert "/pd/v8.5.10/" in newest_common.programs["pd"]

    requested = await host.choose_place(name="", spec=ScratchSpec(version="8.5.9"), folder="")
    assert "/tikv/v8.5.9/" in requested.programs["tikv"]

    with pytest.raises(PlatformError, match=r"tiup install pd:v8\.5\.11 tikv:v8\.5\.11"):
        await host.choose_place(name="", spec=ScratchSpec(version="v8.5.11"), folder="")
    with pytest.raises(PlatformError, match=r"PD, TiKV and TiDB .* `tiup install pd tikv tidb`"):
        await host.choose_place(name="", spec=ScratchSpec(tidb=1), folder="")


async def test_releases_are_preferred_and_nightly_dates_may_differ(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def find_versions(version: str) -> list[str]:
        place = await ProcessScratchHost().choose_place(name="", spec=ScratchSpec(version=version), folder="")
        return [Path(program).parent.name for program in place.programs.values()]

    monkeypatch.setenv("TIUP_HOME", str(tmp_path))
    nightlies = ["v9.0.0-nightly-20260503", "v9.0.0-nightly-20260504"]
    for kind, version in zip(("pd", "tikv"), nightlies, strict=True):
        write_programs(tmp_path / "components" / kind / version, f"{kind}-server")
    assert await find_versions("") == nightlies  # no version requested, and no release installed

    for kind, version in itertools.product(("pd", "tikv"), ("v8.5.0", "v8.5.0-pre")):
        write_programs(tmp_path / "components" / kind / version, f"{kind}-server")
    assert await find_versions("") == ["v8.5.0"] * 2
    assert await find_versions("nightly") == nightlies
    with pytest.raises(PlatformError, match=f"installed: pd:{nightlies[0]}"):
        await find_versions("7.1.0")


def start_small_lab(programs: Path) -> ScratchRecord:
    assert run(["up", "--scratch", "--programs", str(programs), "--stores", "1"]) == ExitCode.OK
    return find_running_record()


@pytest.mark.thorough
@pytest.mark.parametrize("is_link_kept", [True, False])
def test_down_stops_servers_started_through_symlink(
    programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_link_kept: bool
) -> None:
    """An earlier version started servers with unresolved paths, so their command lines name the symlink."""
    get_state_dir().mkdir(mode=0o700, parents=True, exist_ok=True)
    link = tmp_path / "link"
    link.symlink_to(get_state_dir())
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(ScratchRecord, "folder", property(lambda record: link / "scratch" / record.name))
        record = start_small_lab(programs)
    servers = [p for p in psutil.process_iter(["cmdline"]) if f"{link}/scratch" in " ".join(p.info["cmdline"] or ())]
    if not is_link_kept:
        link.unlink()

    # An unrelated process that mentions the data directory must survive `down`.
    tool = [sys.executable, "-c", "input()", f"--data-dir={get_data_folder(record, 'tikv0')}"]
    with subprocess.Popen(tool, stdin=subprocess.PIPE) as bystander:
        assert len(servers) == 4  # 3 PD members and 1 store
        assert run(["down"]) == ExitCode.OK
        assert bystander.poll() is None
        bystander.communicate(b"\n")
    assert all(not process.is_running() or process.status() == psutil.STATUS_ZOMBIE for process in servers)


@pytest.mark.thorough
@pytest.mark.skipif(os.geteuid() != 0, reason="it needs root")
def test_down_as_root_kills_only_lab_owner_processes(programs: Path) -> None:
    record = start_small_lab(programs)
    for path in (get_state_dir(), *get_state_dir().rglob("*")):
        os.chown(path, OWNER_UID, OWNER_UID)
    # The owner plants links to a root-owned file. `down` must not follow them when it hands files to the owner.
    root_file = programs / "pd-server"
    (get_state_dir() / "soft").symlink_to(root_file)
    (get_state_dir() / "hard").hardlink_to(root_file)

    # Two users run the same server command line.
    command = ["/bin/sh", "-c", "read line", *build_command(record, "tikv0")]
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, cwd="/", user=OWNER_UID) as server,
        subprocess.Popen(command, stdin=subprocess.PIPE, cwd="/", user=OTHER_UID) as imitator,
    ):
        assert run(["down"]) == ExitCode.OK
        assert server.poll() == -signal.SIGKILL
        assert imitator.poll() is None

    # New files belong to the lab owner, and the linked file still belongs to root.
    assert (get_state_dir() / "audit.head").stat().st_uid == OWNER_UID
    assert root_file.stat().st_uid == 0


def test_down_fails_on_corrupt_lab_record(capsys: pytest.CaptureFixture[str]) -> None:
    (make_lab_folder("scratch-000000") / "lab.json").write_text("{")
    assert run(["down"]) == ExitCode.NOT_RUN
    assert "lab.json is corrupt" in capsys.readouterr().err


async def test_root_needs_landlock(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(confinement, "is_supported", lambda: False)
    monkeypatch.setattr(os, "geteuid", lambda: OWNER_UID)
    assert await ProcessScratchHost().choose_place("scratch-000000", ScratchSpec(), str(programs))

    monkeypatch.setattr(os, "geteuid", lambda: 0)
    with pytest.raises(PlatformError, match="requires Landlock"):
        await ProcessScratchHost().choose_place("scratch-000000", ScratchSpec(), str(programs))


@pytest.mark.thorough
@pytest.mark.skipif(os.geteuid() != 0, reason="it needs root")
async def test_root_server_writes_only_in_its_lab(programs: Path, tmp_path: Path) -> None:
    new_file, old_file = tmp_path / "new", tmp_path / "old"
    old_file.write_text("kept")

    def check_confinement() -> None:
        assert write_file(record, "inside").exists()
        for file in (new_file, old_file):
            with contextlib.suppress(httpx.HTTPError):
                write_file(record, str(file))
        assert not new_file.exists()
        assert old_file.read_text() == "kept"

    async with open_scratch(programs) as (session, record):
        check_confinement()
        for _ in range(2):  # A restarted server passes its confinement on.
            await inject(session, "kill", "tikv0")
            await revert(session)
            check_confinement()


@pytest.mark.thorough
async def test_symlink_targets_are_not_changed(programs: Path, tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()
    async with open_scratch(programs) as (session, record):
        # Move files out of the lab, and leave links to them.
        linked = [get_data_folder(record, "tikv0") / "raft-engine", get_data_folder(record, "tikv1")]
        for path in (*linked, record.folder / "tikv0.toml"):
            path.symlink_to(path.rename(outside / path.name))
        (outside / "tikv0.toml").write_text("# changed by its owner")
        (outside / "backup").hardlink_to(next(get_data_folder(record, "tikv2").glob("raft-engine/*")))
        before = {path: path.read_bytes() for path in outside.rglob("*") if path.is_file()}

        # Faults refuse symlinks. The hard link on tikv2 is allowed.
        assert f"is a symlink to {outside}/raft-engine" in await refuse(session, "damaged-file", "tikv0")
        assert f"is a symlink to {outside}/tikv1" in await refuse(session, "lying-disk", "tikv1")
        await inject(session, "damaged-file", "tikv2")
        await revert(session)

        # Removing the lab keeps a symlinked data directory.
        (record.folder / "data").symlink_to((record.folder / "data").rename(tmp_path / "disk"))
        assert await scratch_labs.remove_lab(record.name) == [f"kept {tmp_path}/disk: the lab only had a symlink to it"]

    assert {path: path.read_bytes() for path in before} == before
    assert (tmp_path / "disk" / "tikv0").is_dir()


@pytest.mark.thorough
def test_temporary_lab_is_removed_when_console_is_killed(programs: Path) -> None:
    with subprocess.Popen([sys.executable, "-c", LAB_OWNER_SCRIPT, programs], stdout=subprocess.PIPE) as owner:
        assert owner.stdout.readline() == b"ready\n"
        assert asyncio.run(scratch_labs.remove_abandoned_labs()) == []  # its owner is still alive
        assert find_running_record() is None  # other commands do not pick up temporary labs
        os.kill(owner.pid, signal.SIGKILL)
    wait_until(lambda: not list_records())
    assert not list_lab_processes()


@pytest.mark.thorough
async def test_destructive_faults_take_effect_and_revert_rebuilds_lab(programs: Path) -> None:
    async with open_scratch(programs) as (session, record):
        preview = await session.operations.preview(InjectionRequest("lying-disk", "tikv0"))
        assert "ALL DATA IS LOST" in preview.undo

        # lying-disk loses the writes made after it copies the data directory to `tikv0.earlier`.
        kept = write_file(record, "kept")
        injecting = asyncio.create_task(inject(session, "lying-disk", "tikv0", seconds=2))
        await asyncio.to_thread(wait_until, kept.parent.with_name("tikv0.earlier").joinpath("kept").exists)
        lost = await asyncio.to_thread(write_file, record, "lost")
        await injecting
        assert kept.exists()
        assert not lost.exists()
        await revert(session)
        assert not kept.exists()  # the rebuilt lab is empty

        # damaged-file corrupts the Raft log, or an SST file with table=1. The mock has only a Raft log, and crashes.
        sst_request = InjectionRequest("damaged-file", "tikv1", {"table": 1}, allow_quorum_loss=True)
        assert "has no SST file yet" in (await session.operations.preview(sst_request)).refusal.reason
        await inject(session, "damaged-file", "tikv1")
        assert await session.wait_until(lambda: bool(session.view().cluster.crashes), seconds=60)
        await revert(session)
        # The rebuild saves the logs of the old lab, which was generation 2 because of the first revert.
        assert "the log is damaged" in read_destroyed_logs(read_record(record.name))["tikv1"]
        saved = (get_evidence_folder(record.name, generation=2) / "lab.txt").read_text()
        assert saved.startswith(f"chaos-console up --scratch --programs {programs} --stores 3")


@pytest.mark.thorough
async def test_snapshots_full_revert_stops_checks_before_rebuild(programs: Path) -> None:
    if not (await ProcessScratchHost().check_full_folder()).ok:
        pytest.skip("it needs user namespaces")
    async with open_scratch(programs) as (session, record):
        await inject(session, "snapshots-full", "tikv0")
        snapshot = get_data_folder(record, "tikv0") / "snap" / "gen_1.sst"
        with pytest.raises(OSError, match="No space left"):
            snapshot.write_text("x")

        # While a check uses the lab, the revert asks it to stop and keeps the data.
        data = write_file(record, "data")
        stopped = asyncio.Event()
        async with use_lab(record.name, stopped.set):
            reverting = asyncio.create_task(revert(session))
            await asyncio.wait_for(stopped.wait(), timeout=60)
            assert data.exists()

        await reverting
        assert snapshot.write_text("x")
        assert len(list_lab_processes()) == len(record.spec.server_names)


@pytest.mark.thorough
@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("strace"), reason="it needs root and strace")
async def test_disk_error_revert_restarts_store_with_its_data(programs: Path) -> None:
    async with open_scratch(programs) as (session, record):
        kept = write_file(record, "kept")
        await inject(session, "disk-error", "tikv0")
        lab = session.resources.actor.lab
        store = next(each for each in await lab.list_instances() if each.service == "tikv0")
        tracer = re.search(r"TracerPid:\t(\d+)", Path(f"/proc/{store.pid}/status").read_text())[1]
        assert "fdatasync:error=EIO" in Path(f"/proc/{tracer}/cmdline").read_text()

        os.kill(store.pid, signal.SIGKILL)  # the mock server does not exit on its own
        await revert(session)
        assert kept.exists()
        assert len(list_lab_processes()) == len(record.spec.server_names)


@pytest.mark.thorough
async def test_other_clusters_refuse_destructive_faults(servers: MockServers) -> None:
    """`servers` is a mock cluster that the console did not create."""
    servers.start()
    async with open_console(f"local://{servers.id}") as session:
        for kind in (kind for kind, fault in FAULTS.items() if fault.needs_scratch):
            assert "requires a scratch lab" in await refuse(session, kind, "tikv0")
