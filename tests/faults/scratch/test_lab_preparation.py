"""Test lab preparation: preflight checks, downloads, settings and region layout."""

import asyncio
import bisect
import contextlib
import itertools
from collections import Counter
from types import SimpleNamespace
from unittest import mock

import pytest

from console.faults.scratch import lifecycle
from console.faults.scratch.config_check import is_accepted
from console.faults.scratch.lifecycle import ScratchRequest
from console.faults.scratch.readiness import advance_layout
from console.faults.scratch.start_failure import ServerExit
from console.model.clients.ycsb_keys import DEFAULT_PREFIX, build_key
from console.model.labs.lab_sizing import DEFAULT_BUDGET
from console.model.scratch import ScratchSpec
from console.platforms.docker import images, preflight, scratch_host
from console.platforms.docker.compose_lab import YCSB_PREFIX, YCSB_RECORDS, list_workload_boundaries
from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.platforms.docker.engine.compose import find_compose_file
from console.session import scratch_labs
from console.tikv.key_encoding import encode_key, find_encoded_prefix
from console.tikv.pd_client import PdResponse

MIB = 1 << 20


class EmptyEngine(Engine):
    """An engine without images. A pull reports one step per second, and a build fails."""

    def __init__(self, steps=(), **info):
        super().__init__(find_endpoint("unix:///nonexistent.sock"))
        self.steps = steps
        self.info = info
        self.pulled = []
        self.now = 0

    async def read_info(self):
        return self.info

    async def is_podman(self):
        return False

    async def find_image(self, name):
        return None

    async def pull(self, image, on_step):
        self.pulled.append(image)
        for step in self.steps:
            self.now += 1
            on_step(step)
            await asyncio.sleep(0)

    async def build(self, folder, tag, on_step):
        raise EngineError("apk: network unreachable")


def build_progress_event(mebibytes):
    return {"id": "a", "status": "Downloading", "progressDetail": {"current": mebibytes * MIB, "total": 500 * MIB}}


async def pull(steps, monkeypatch):
    """Pull an image with a timeout of 20s without progress, and return the printed lines."""
    engine = EmptyEngine(steps)
    monkeypatch.setattr(images, "PROGRESS_PERIOD_S", 0)
    monkeypatch.setattr(images, "read_loop_time", lambda: engine.now)
    lines = []
    await images.pull_missing(engine, ["tikv", "tikv"], lines.append, stall_s=20)
    assert engine.pulled == ["tikv"], "an image that is listed twice is pulled once"
    return lines


async def test_a_slow_download_outlasts_the_timeout(monkeypatch):
    lines = await pull(map(build_progress_event, range(500)), monkeypatch)  # 1 MiB per second for 500s
    assert lines[-1].endswith("MiB of 500 MiB")


async def test_repeated_events_are_not_progress(monkeypatch):
    with pytest.raises(EngineError, match=r"no progress for 20s \(7 MiB of 500 MiB\)"):
        await pull(itertools.repeat(build_progress_event(7), 500), monkeypatch)


async def test_a_failed_helper_build_lists_the_missing_faults():
    lines = []
    await images.provide_helper(EmptyEngine(), lines.append, stall_s=20)
    build_warning, faults_warning = lines[1:3]
    assert "network unreachable" in build_warning
    faults = set(faults_warning.rpartition(": ")[2].split(", "))
    assert faults >= {"latency", "isolate-peers", "disk-full", "disk-hang", "cpu-stress"}
    assert faults.isdisjoint({"cpu", "memory", "partition"})  # These use only the Docker API, not the helper image.


@pytest.mark.parametrize(
    ("info", "needs_host_access", "message"),
    [
        ({"MemTotal": 4096 * MIB}, False, "needs about 7 GiB .* has 4 GiB; give Docker more memory"),
        ({"OperatingSystem": "Docker Desktop"}, True, "Docker Desktop does not route"),
        ({"SecurityOptions": ["name=rootless"]}, True, "a rootless engine does not route"),
    ],
)
async def test_an_unsuitable_engine_is_refused_before_any_download(info, needs_host_access, message, monkeypatch):
    """`needs_host_access` means that an app on this host must be able to reach the containers."""
    engine = EmptyEngine(**info)
    monkeypatch.setattr(scratch_host, "_open_engine", lambda _: contextlib.nullcontext(engine))
    request = ScratchRequest(ScratchSpec(version="8.5.5"), "docker", needs_host_access=needs_host_access)
    with pytest.raises(EngineError, match=message):
        await scratch_labs.start_lab(request, print, timeout_s=60)
    assert engine.pulled == []


def test_a_custom_image_on_a_small_engine_is_only_a_warning():
    """A custom image may need less memory than the estimate."""
    budget = preflight.build_budget({"MemTotal": 4096 * MIB})
    assert preflight.check_memory(budget, need_bytes=7168 * MIB, image="tikv-stripped").startswith("warning:")


def test_lab_that_fits_in_memory_gets_no_warning():
    budget = preflight.build_budget({"MemTotal": 4096 * MIB})
    assert preflight.check_memory(budget, need_bytes=3072 * MIB, image="pingcap/tikv:v8.5.5") == ""


@pytest.mark.parametrize(
    "value", ["lots", "4", "-1g", "9" * 400], ids=["not a size", "4 bytes", "negative", "too large"]
)
def test_an_invalid_memory_limit_is_refused(value, monkeypatch):
    monkeypatch.setenv("TIKV_MEMORY", value)
    with pytest.raises(EngineError, match="invalid TIKV_MEMORY"):
        preflight.read_store_limit()


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        pytest.param("config check successful", True, id="check passes"),
        pytest.param("unknown configuration options: raft, raftdb.other", True, id="other keys are unknown"),
        pytest.param("unknown configuration options: raftdb", False, id="its table is unknown"),
        pytest.param(
            "deprecated configuration\nConfig contains undefined item: x, raftdb.key", False, id="key is unknown"
        ),
        pytest.param("Segmentation fault", False, id="check crashes"),
    ],
)
def test_config_check_decides_about_an_unlisted_key(output, expected):
    """A key that the server's /config omits may still be valid, so the output of `--config-check` decides."""
    assert is_accepted("raftdb.key", output) is expected


def test_workload_constants_match_the_compose_file():
    compose_text = find_compose_file().read_text()
    table, key_prefix = YCSB_PREFIX.split(":")

    assert f"recordcount={YCSB_RECORDS}\n" in compose_text
    assert f"-p table={table} -p insertorder=ordered\n" in compose_text
    assert "-p keyprefix" not in compose_text, "old go-ycsb builds ignore it"
    assert DEFAULT_PREFIX.endswith(f":{key_prefix}")


def test_split_keys_divide_the_workload_evenly():
    boundaries = list_workload_boundaries()
    keys = [build_key(number, YCSB_PREFIX, is_ordered=True).encode() for number in range(YCSB_RECORDS)]

    keys_per_region = Counter(bisect.bisect(boundaries, key) for key in keys)

    assert [find_encoded_prefix(boundary) for boundary in boundaries] == boundaries
    assert sorted(keys_per_region) == list(range(6))  # 2 regions for each of 3 stores
    assert min(keys_per_region.values()) > YCSB_RECORDS / 7  # close to a sixth each


async def test_empty_regions_do_not_count_toward_the_balance():
    first, second = encode_key(b"user1"), encode_key(b"user2")
    leaders = {b"": 3, b"r": 1, first: 1, second: 2, b"x0": 2, b"x1": 3}  # region start key: leader store ID
    peers = [{"id": store, "store_id": store} for store in (1, 2, 3)]

    class MockPd:
        async def request_any(self, method, path, body=None):
            if path == "/operators":
                start_key = list(leaders)[body["region_id"] - 1]
                leaders[start_key] = body["to_store_id"]
            regions = [
                {"id": number, "start_key": key.hex(), "peers": peers, "leader": {"store_id": store}}
                for number, (key, store) in enumerate(leaders.items(), 1)
            ]
            stores = [{"store": {"id": store, "state_name": "Up"}} for store in (1, 2, 3)]
            return PdResponse("pd0", 200, {"regions": regions, "stores": stores})

    # Only the regions next to a split key hold data: b"r", `first` and `second`. Store 1 leads two of them.
    assert await advance_layout(MockPd(), [first, second]) == "Balancing leaders"
    assert await advance_layout(MockPd(), [first, second]) is None, "one transfer completes the layout"
    assert {leaders[key] for key in (b"r", first, second)} == {1, 2, 3}


def test_a_typo_is_found_in_a_table_that_config_check_ignores():
    """TiKV accepts any raftstore key, so the console has its own list of the valid keys that /config omits."""
    assert not is_accepted("raftstore.raft-base-tick-intervall", "config check successful")
    assert is_accepted("raftstore.region-compact-check-interval", "config check successful")


@pytest.mark.parametrize(
    ("check", "reason"),
    [
        ("failed to validate config: election timeout 2000 ms is less than lease 9000 ms", "less than lease"),
        ("config check successful", "heap profiling"),
        (EngineError("the container is not running"), "heap profiling"),
    ],
)
async def test_a_config_check_supplies_the_reason_that_a_server_did_not_log(check, reason, monkeypatch) -> None:
    """TiKV often exits before it logs the fatal line. If the check finds nothing, the last logged error is used."""
    host = mock.AsyncMock()
    host.read_outputs.return_value = ['[2026/01/01 00:00:00.000 +00:00] [ERROR] ["failed to enable heap profiling"]']
    host.run_config_check.side_effect = [check]
    monkeypatch.setattr(lifecycle, "get_host", lambda _: host)
    spec = ScratchSpec(settings=("raftstore.raft-base-tick-interval=200ms",))
    record = SimpleNamespace(spec=spec, memory=DEFAULT_BUDGET)

    assert reason in await lifecycle._explain_exit(record, ServerExit("tikv0", code=1))
