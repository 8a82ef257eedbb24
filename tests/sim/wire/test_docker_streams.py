"""Test the streams of the simulated Docker Engine API: events, logs, statistics.

`sim` runs the Compose project tikvlab at 10x speed, and `engine` is a Docker SDK client for it. Its go-ycsb container
logs a few lines every simulated second. Killing a container emits three events: kill, die and a network disconnect.
"""

import contextlib
import itertools
import json
import threading
import time
from typing import Any

import httpx
import pytest

from console.sim.server import SimServer
from tests.sim.wires import call_engine, create_engine_client, wait_until

STATS_KEYS = [
    "read",
    "preread",
    "pids_stats",
    "blkio_stats",
    "num_procs",
    "storage_stats",
    "cpu_stats",
    "precpu_stats",
    "memory_stats",
    "name",
    "id",
    "networks",
]


def _read_wall_time(sim: SimServer) -> float:
    return sim.call(lambda world: world.kernel.get_wall_time())


def _follow_events(sim: SimServer, **query: str) -> tuple[list[dict[str, Any]], threading.Thread]:
    """Return a list that fills with events, and the thread that reads them (`until` ends it, in world time)."""
    events: list[dict[str, Any]] = []

    def read_events() -> None:
        # a stream that is still open when the simulator closes is cut, as with a real engine
        with (
            contextlib.suppress(httpx.HTTPError),
            create_engine_client(sim) as http,
            http.stream("GET", "/events", params=query) as answer,
        ):
            ready.set()
            for line in answer.iter_lines():
                if line:
                    events.append(json.loads(line))

    ready = threading.Event()
    thread = threading.Thread(target=read_events, daemon=True)
    thread.start()
    assert ready.wait(10)
    return events, thread


def test_events_stream_in_docker_format(sim: SimServer) -> None:
    """Container events include the legacy fields, labels, exit code and signal. Network events do not."""
    events, _ = _follow_events(sim)

    call_engine(sim, "kill", "tikv1")
    wait_until(lambda: len(events) == 3, "three events")

    kill, die, disconnect = events
    assert list(kill) == ["status", "id", "from", "Type", "Action", "Actor", "scope", "time", "timeNano"]
    assert list(disconnect) == ["Type", "Action", "Actor", "scope", "time", "timeNano"]
    assert kill["Actor"]["Attributes"]["signal"] == "9"
    assert die["Actor"]["Attributes"]["exitCode"] == "137"
    assert die["Actor"]["Attributes"]["com.docker.compose.service"] == "tikv1"
    assert disconnect["Actor"]["Attributes"] == {"container": kill["id"], "name": "tikvlab_chaos", "type": "bridge"}
    assert kill["timeNano"] <= die["timeNano"] <= disconnect["timeNano"]
    assert kill["time"] == kill["timeNano"] // 10**9


def test_events_support_filters_since_and_until(sim: SimServer) -> None:
    """Filters are type, action, container and label; `since` adds past events, and `until` ends the stream."""
    began = _read_wall_time(sim)
    call_engine(sim, "pause", "tikv1")
    call_engine(sim, "unpause", "tikv1")
    call_engine(sim, "kill", "tikv2")
    now = _read_wall_time(sim)

    def list_past_events(**filters: list[str]) -> list[str]:
        query = {"since": f"{began:.6f}", "until": f"{now:.6f}", "filters": json.dumps(filters)}
        events, thread = _follow_events(sim, **query)
        thread.join(10)
        assert not thread.is_alive()
        return [e["Action"] for e in events]

    assert list_past_events() == ["pause", "unpause", "kill", "die", "disconnect"]
    assert list_past_events(type=["network"]) == ["disconnect"]
    assert list_past_events(event=["die", "pause"]) == ["pause", "die"]
    assert list_past_events(container=["tikvlab-tikv1-1"]) == ["pause", "unpause"]
    assert list_past_events(label=["com.docker.compose.service=tikv2"]) == ["kill", "die"]

    with create_engine_client(sim) as http:
        assert http.get("/events", params={"since": "abc"}).status_code == 500  # as in Docker, not 400


@pytest.mark.thorough
def test_closed_event_streams_release_listeners(sim: SimServer) -> None:
    def count_listeners() -> int:
        return sim.call(lambda world: len(world.engine.bus.listeners))

    before = count_listeners()

    streams = [_follow_events(sim, until=f"{_read_wall_time(sim) + 3:.3f}") for _ in range(30)]

    wait_until(lambda: not any(reader.is_alive() for _, reader in streams), "the streams to end")
    wait_until(lambda: count_listeners() == before, "the listeners to be released")


def test_logs_support_tail_since_and_timestamps(engine: Any, sim: SimServer) -> None:
    """The SDK can decode the frames."""
    load = engine.containers.get("tikvlab-ycsb-1")
    all_lines = load.logs().decode().splitlines()
    assert all_lines[0].startswith("Using request distribution")
    assert load.logs(tail=2).decode().count("\n") == 2

    timestamp = load.logs(tail=1, timestamps=True).decode().split(" ", 1)[0]
    assert len(timestamp) == len("2026-11-20T14:35:10.757753186Z")

    recent = load.logs(since=int(_read_wall_time(sim)) - 3).decode().splitlines()
    assert 0 < len(recent) < 40  # only the last few seconds of the log

    with create_engine_client(sim) as http:
        no_stream = http.get("/containers/tikvlab-ycsb-1/logs")
    assert no_stream.status_code == 400
    assert no_stream.json()["message"] == "Bad parameters: you must choose at least one stream"


def test_logs_are_followed_to_the_end_of_the_container(engine: Any) -> None:
    """The stream ends with the process, and is silent during a pause."""
    load = engine.containers.get("tikvlab-ycsb-1")
    lines: list[bytes] = []
    stream = load.logs(stream=True, follow=True, tail=0)
    reader = threading.Thread(target=lambda: lines.extend(stream), daemon=True)
    reader.start()
    wait_until(lambda: len(lines) > 5, "new lines")

    load.pause()
    count = len(lines)
    time.sleep(0.3)
    assert len(lines) <= count + 1  # One line may have been in transit.

    load.unpause()
    wait_until(lambda: len(lines) > count + 3, "more lines")

    load.stop()
    reader.join(10)
    assert not reader.is_alive()
    assert b"Run finished" in b"".join(lines)


def test_statistics_are_shaped_as_cgroup_v1(engine: Any, sim: SimServer) -> None:
    """Covers samples with and without a previous one, streaming, and the empty stats of a stopped container."""
    store = engine.containers.get("tikvlab-tikv0-1")
    sample = store.stats(stream=False)
    assert list(sample) == STATS_KEYS
    assert sample["cpu_stats"]["cpu_usage"]["total_usage"] > sample["precpu_stats"]["cpu_usage"]["total_usage"] > 0
    assert sample["memory_stats"]["limit"] == 1 << 30  # 1 GiB, the default for a simulated store
    assert sample["memory_stats"]["usage"] > sample["memory_stats"]["stats"]["rss"] > 100 << 20  # 100 MiB
    assert sample["networks"]["eth0"]["rx_bytes"] > 0

    samples = list(itertools.islice(store.stats(stream=True, decode=True), 3))
    totals = [streamed["cpu_stats"]["cpu_usage"]["total_usage"] for streamed in samples]
    assert totals == sorted(totals)
    assert samples[1]["precpu_stats"] == samples[0]["cpu_stats"]

    call_engine(sim, "kill", "tikv0")
    with create_engine_client(sim) as http:
        dead = http.get("/containers/tikvlab-tikv0-1/stats?stream=0").json()
    assert dead["cpu_stats"]["cpu_usage"]["total_usage"] == 0
    assert dead["memory_stats"] == {}


def test_throttling_is_counted(engine: Any) -> None:
    """4% of a core is less than the store needs for the default workload."""
    store = engine.containers.get("tikvlab-tikv0-1")
    store.update(cpu_quota=4_000, cpu_period=100_000)

    def count_throttled() -> int:
        return int(store.stats(stream=False)["cpu_stats"]["throttling_data"]["throttled_periods"])

    wait_until(lambda: count_throttled() > 5, "throttled periods")
