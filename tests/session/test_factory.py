"""Test which cluster a session opens, and when it may fall back to the simulator."""

import os
import socket
from pathlib import Path

import pytest

from console.model.exit_codes import ExitCode
from console.model.platform import OpenError
from console.model.view import Mode
from console.platforms.docker import search
from console.platforms.docker.engine import EngineEndpoint
from console.platforms.docker.engine import find_endpoint as docker_endpoint
from console.session import lab_opening
from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings, TlsSettings
from console.sim.server import SimServer


@pytest.fixture
def no_engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A machine without any engine."""
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "no-docker"))
    monkeypatch.setattr(search, "_is_engine_listening", lambda endpoint: False)
    monkeypatch.setattr(lab_opening, "list_platform_names", tuple)  # no other platform either


def build_options(tmp_path: Path, **overrides: object) -> Options:
    return Options(home=tmp_path / "home", record=False, **overrides)  # type: ignore[arg-type] # arbitrary options


@pytest.mark.usefixtures("no_engine")
async def test_session_falls_back_to_simulation_without_an_engine(tmp_path: Path) -> None:
    session = await open_session(build_options(tmp_path))
    try:
        assert session.resources.mode is Mode.SIMULATED
        assert "no Docker engine found" in session.view().why_simulated
        assert any("using a simulated cluster: no Docker engine" in event.text for event in session.timeline.events)
    finally:
        await session.close("over")


@pytest.mark.usefixtures("no_engine")
async def test_command_that_needs_a_cluster_gets_no_simulation(tmp_path: Path) -> None:
    """`simulate=False` disables the fallback, whereas `sim=True` requests the simulator."""
    with pytest.raises(OpenError, match=r"no Docker engine found.*use --sim for a simulated cluster") as refused:
        await open_session(build_options(tmp_path, simulate=False))
    assert refused.value.code is ExitCode.UNREACHABLE


async def test_explicit_simulation_has_no_fallback_reason(tmp_path: Path) -> None:
    session = await open_session(build_options(tmp_path, sim=True))
    assert session.view().why_simulated == ""
    await session.close("over")


@pytest.mark.parametrize("detached", [False, True])
async def test_detached_command_keeps_no_recording_or_history(tmp_path: Path, detached: bool) -> None:
    session = await open_session(Options(home=tmp_path / "home", sim=True, detached=detached))
    resources = session.resources
    assert (resources.recording is None) == detached
    assert resources.keeps_history == (not detached)
    await session.close("over")


async def test_unreachable_explicit_engine_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(OpenError, match=r"is unavailable: .*the engine socket does not exist") as refused:
        await open_session(build_options(tmp_path, address=f"unix://{tmp_path}/nowhere.sock"))
    assert refused.value.code is ExitCode.UNREACHABLE


async def test_unreachable_docker_host_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/nowhere.sock")
    with pytest.raises(OpenError, match=r"is unavailable: .*the engine socket does not exist") as refused:
        await open_session(build_options(tmp_path))
    assert refused.value.code is ExitCode.UNREACHABLE


async def test_unusable_engine_does_not_fall_back_to_simulation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The default socket exists, but its listener never responds."""
    path = tmp_path / "docker.sock"
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        server.listen()
        server.settimeout(0.1)
        unnamed = EngineEndpoint(docker_endpoint(f"unix://{path}").url, "default socket")
        monkeypatch.setattr(search, "find_endpoints", lambda address=None: (unnamed,))
        monkeypatch.setattr(search, "FIND_TIMEOUT_S", 0.5)
        with pytest.raises(OpenError, match=r"default socket.*is unavailable: no response within 0.5s"):
            await open_session(build_options(tmp_path))


async def test_served_simulation_is_marked_as_simulated(tmp_path: Path) -> None:
    """The session connects as to a real engine, so the simulator is not embedded. Its only project is tikvlab."""
    server = SimServer(seed=2)
    try:
        session = await open_session(build_options(tmp_path, address=server.start().docker_host, read_only=True))
        assert session.resources.mode == Mode.SIMULATED
        assert session.resources.embedded is False

        await session.close("over")
        with pytest.raises(OpenError, match=r"no project 'other'.*available: tikvlab"):
            await open_session(build_options(tmp_path, address=server.addresses.docker_host, project="other"))
    finally:
        server.close()


@pytest.mark.parametrize(
    ("url", "why"),
    [
        ("http://127.0.0.1:99999", "Port out of range"),
        ("http://:2379", "is not a valid PD address"),
        ("ftp://pd0:2379", "is not a valid PD address"),
        ("http://user:secret@pd0:x", "is not a valid address"),
    ],
)
async def test_invalid_pd_address_is_a_usage_error(tmp_path: Path, url: str, why: str) -> None:
    with pytest.raises(OpenError, match=why) as refused:
        await open_session(build_options(tmp_path, pd=(url,)))
    assert refused.value.code is ExitCode.USAGE
    assert "secret" not in str(refused.value)


async def test_unreadable_certificates_are_refused(tmp_path: Path) -> None:
    settings = Settings(tls=TlsSettings(ca=str(tmp_path / "missing.pem")))
    with pytest.raises(OpenError, match=r"missing\.pem: No such file"):
        await open_session(build_options(tmp_path, pd=("https://127.0.0.1:1",), settings=settings))


def test_leftover_socket_is_not_taken_for_an_engine(tmp_path: Path) -> None:
    path = tmp_path / "left.sock"
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
    assert os.path.exists(path)
    assert not search._is_engine_listening(docker_endpoint(f"unix://{path}"))
