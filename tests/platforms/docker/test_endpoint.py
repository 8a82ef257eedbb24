"""Test that the console chooses the same engine as the docker CLI, with its certificates."""

import json
from pathlib import Path

import pytest

from console.platforms.docker.engine import EngineError, find_endpoint, find_endpoints
from console.platforms.docker.engine.endpoint import format_addresses


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A docker CLI configuration of its own, with a remote context `lab` that has certificates."""
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / ".docker"))
    choose_context(tmp_path, "default")  # without a file the SDK keeps its contexts in the working directory
    from docker import context
    from docker.tls import TLSConfig

    ca, cert, key = (tmp_path / f"{n}.pem" for n in ("ca", "cert", "key"))
    for file in (ca, cert, key):
        file.write_text("x")
    certificates = TLSConfig(client_cert=(str(cert), str(key)), ca_cert=str(ca))
    created = context.ContextAPI.create_context("lab", host="tcp://lab.example:2376", tls_cfg=certificates)
    assert created is not None
    return tmp_path


def choose_context(home: Path, name: str) -> None:
    config = home / ".docker" / "config.json"
    config.parent.mkdir(exist_ok=True)
    config.write_text(json.dumps({"currentContext": name}))


def test_default_endpoint_is_the_docker_socket(home: Path) -> None:
    assert find_endpoint().url == "unix:///var/run/docker.sock"


def test_current_context_gives_endpoint_and_certificates(home: Path) -> None:
    choose_context(home, "lab")
    endpoint = find_endpoint()
    assert endpoint.url == "https://lab.example:2376"  # tcp:// with certificates
    assert endpoint.source == "context lab"
    assert endpoint.remote is True
    assert endpoint.tls is not None
    by_address = find_endpoint(endpoint.url)
    assert by_address.tls is not None, "the watchdog must be able to connect with only the address"
    assert by_address.tls.cert == endpoint.tls.cert


def test_environment_beats_context(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    choose_context(home, "lab")
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:2375")
    endpoint = find_endpoint()

    assert endpoint.url == "tcp://127.0.0.1:2375"
    assert endpoint.source == "DOCKER_HOST"
    assert endpoint.remote is False
    assert endpoint.tls is None


def test_missing_context_is_refused(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    choose_context(home, "lab")
    monkeypatch.setenv("DOCKER_CONTEXT", "nowhere")
    with pytest.raises(EngineError, match="'nowhere' does not exist"):
        find_endpoint()


def test_unreadable_certificates_are_refused(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
    monkeypatch.setenv("DOCKER_CERT_PATH", str(home / "nothing"))
    with pytest.raises(EngineError, match="certificates for tcp"):
        find_endpoint("tcp://x.example:2376")


@pytest.mark.parametrize(("given", "seconds"), [("", 5), ("20", 20), ("3600", 60)], ids=["default", "custom", "capped"])
def test_engine_timeout_comes_from_the_environment(
    home: Path, monkeypatch: pytest.MonkeyPatch, given: str, seconds: float
) -> None:
    monkeypatch.setenv("DOCKER_CLIENT_TIMEOUT", given)
    assert find_endpoint().deadline_s == seconds


@pytest.mark.parametrize("given", ["0", "soon", "1.5", "-3"])
def test_invalid_timeout_is_refused(home: Path, monkeypatch: pytest.MonkeyPatch, given: str) -> None:
    monkeypatch.setenv("DOCKER_CLIENT_TIMEOUT", given)
    with pytest.raises(EngineError, match="DOCKER_CLIENT_TIMEOUT must be a whole number of seconds"):
        find_endpoint()


def test_several_engines_are_named_by_their_hosts(home: Path) -> None:
    """An entry is HOST=CONTEXT or HOST=URL. Formatting and reparsing keeps the engines and their use of TLS."""
    endpoints = find_endpoints("a=lab b=tcp://127.0.0.1:2375")
    assert [(each.host, each.url, each.remote) for each in endpoints] == [
        ("a", "https://lab.example:2376", True),
        ("b", "tcp://127.0.0.1:2375", False),
    ]

    reparsed = find_endpoints(format_addresses(endpoints))
    assert [(each.host, each.url, each.tls is None) for each in reparsed] == [
        (each.host, each.url, each.tls is None) for each in endpoints
    ]


def test_single_engine_has_no_host_name(home: Path) -> None:
    assert [each.host for each in find_endpoints("unix:///x.sock")] == [""]


@pytest.mark.parametrize(
    ("address", "why"),
    [
        pytest.param("a=lab a=default", "duplicate engine name a", id="duplicate name"),
        pytest.param("a=lab tcp://x:1", "must have the form", id="entry without a name"),
        pytest.param("a=none", "'none' does not", id="unknown context"),
    ],
)
def test_ambiguous_or_unknown_engines_are_refused(home: Path, address: str, why: str) -> None:
    with pytest.raises(EngineError, match=why):
        find_endpoints(address)
