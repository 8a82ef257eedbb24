"""Test that a session survives hostile names and responses, and sanitizes its views and recording."""

import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.model.observation import Observation
from console.monitor.observe.record import read_record
from console.platforms.docker.engine import EngineEndpoint, parse_container
from console.session import instance_details
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options

# Numbers that break `int()`, lone surrogates, terminal escapes, UI and prompt markup, secrets ("hunter2"), very long
# and blank names, and a right-to-left override.
HOSTILE_NAMES = (
    "pd1\u00b2", "pd" + "9" * 5000, "half \ud800", "\udcff", "\x1b]52;c;eA==\x07pd", "[/bold]", "</telemetry>",
    "DB_PASS=hunter2", "token-" * 500, "", " ", "a\nb", "http://u:hunter2@h", "\u202epd",
)  # fmt: skip


@pytest.fixture
async def session(tmp_path: Path) -> AsyncIterator[Session]:
    """A session that is never started, so it sees only what the test feeds it."""
    opened = await open_session(Options(pd=("http://127.0.0.1:1",), home=tmp_path))
    yield opened
    await opened.close("over")


def build_observations(name: str) -> list[Observation]:
    """Return observations of a cluster in which everything has this name."""
    row = {
        "id": 1,
        "addr": name,
        "state": name,
        "last_heartbeat": 1,
        "leaders": 1,
        "regions": 1,
        "labels": {name: name},
    }
    container = {
        "name": name,
        "container": name,
        "state": name,
        "networks": [name],
        "labels": {name: name},
        "role": "store",
    }
    responses: list[tuple[str, str, object]] = [
        (name, "members", {"status": 200, "body": {"leader": name, "etcd_leader": name, "n": 1, "names": [name]}}),
        (name, "health", {"status": 200, "body": {name: True}}),
        (name, "stores", {"status": 200, "body": [row]}),
        (name, "operators", {"status": 200, "body": [name]}),
        (name, "regions", {"status": 200, "body": {"count": 1, "leaders": {name: 1}}}),
        (name, "status", {"error": name, "msg": name}),
        ("docker", "containers", [container]),
        ("docker", "event", {"Type": "container", "Action": name, "Actor": {"Attributes": {"name": name}}}),
        ("ycsb", "line", name),
        ("console", "source/pd", {"ok": False, "error": name}),
        ("console", "tick", None),
    ]
    return [Observation(1.0 + n / 10, src, kind, data) for n, (src, kind, data) in enumerate(responses)]


@pytest.mark.parametrize("name", HOSTILE_NAMES, ids=[ascii(n[:12]) for n in HOSTILE_NAMES])
async def test_hostile_names_are_sanitized_and_recorded(session: Session, name: str) -> None:
    for observation in build_observations(name):
        session.feed(observation)
    view = session.view()
    texts = [*view.cluster.stores, *view.cluster.members, *view.cluster.instances, *(e.text for e in view.timeline)]
    shown = "".join(texts)

    assert "hunter" not in shown
    assert not set(shown) & {"\x1b", "\x07", "\u202e"}
    assert shown.encode().decode() == shown  # raises on a lone surrogate

    await session.close("over")
    recording = read_record(Path(view.record_path))
    assert len(recording.observations) >= len(build_observations(name))
    assert "recording stopped" not in " ".join(event.text for event in session.view().timeline)


def test_container_details_are_sanitized() -> None:
    inspected = {
        "Name": "/half \ud800", "Id": "\udcff" * 20, "Config": {"Env": ["A=hunter"], "Cmd": ["--password", "hunter2"],
        "Labels": {"DB_PASS": "hunter3", "chaos-console.\ud800": "\x1b[2J"}}, "State": {"Status": "\ud800"},
    }  # fmt: skip
    rows = instance_details.build_rows(parse_container(inspected, EngineEndpoint("", "")))
    shown = instance_details.format_inspection(inspected) + json.dumps(rows, ensure_ascii=False)

    assert shown.encode()  # raises on a lone surrogate
    assert "hunter" not in shown
    assert "\x1b" not in shown
