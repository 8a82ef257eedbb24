"""Test an engine over TLS with its own CA and client certificates, chosen by a docker context.

`pki` is a directory with a test CA and certificates.
"""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.sim.server import SimServer
from tests.support.pki import build_server_context

WRONG_CA = "cert.pem"  # the client certificate, which did not sign the server's
ENGINE_API_VERSION = "1.52"  # reported by the simulated Docker 29.1


@pytest.fixture
def socket_path() -> Iterator[str]:
    server = SimServer(seed=5, engine="29.1")
    yield server.start().docker_host.removeprefix("unix://")
    server.close()


@asynccontextmanager
async def run_tls_proxy(pki: Path, upstream: str) -> AsyncIterator[int]:
    """Serve TLS on the loopback in front of a unix socket, for clients of this CA only; yield the port."""
    context = build_server_context(pki)

    async def copy_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError, ssl.SSLError, asyncio.CancelledError):
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        writer.close()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upstream_reader, upstream_writer = await asyncio.open_unix_connection(upstream)
        await asyncio.gather(copy_stream(reader, upstream_writer), copy_stream(upstream_reader, writer))

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()


def choose_context(
    pki: Path, home: Path, port: int, monkeypatch: pytest.MonkeyPatch, ca: str = "ca.pem", *, verify: bool = True
) -> None:
    """Create a docker context with these certificates and make it the current one."""
    from docker import context
    from docker.tls import TLSConfig

    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("DOCKER_CONFIG", str(home / ".docker"))
    (home / ".docker").mkdir()
    (home / ".docker" / "config.json").write_text('{"currentContext": "lab"}')
    pair = (str(pki / "cert.pem"), str(pki / "key.pem"))
    tls = TLSConfig(client_cert=pair, ca_cert=str(pki / ca), verify=verify)
    context.ContextAPI.create_context("lab", host=f"tcp://127.0.0.1:{port}", tls_cfg=tls, skip_tls_verify=not verify)


@pytest.mark.thorough
@pytest.mark.parametrize("bundle", ["", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"])
async def test_context_ca_overrides_the_environment(
    pki: Path, socket_path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bundle: str
) -> None:
    """The variable points to an empty CA bundle, so verification would fail if the SDK used it."""
    if bundle:
        other = tmp_path / "bundle.pem"
        other.write_text("")
        monkeypatch.setenv(bundle, str(other))
    async with run_tls_proxy(pki, socket_path) as port:
        choose_context(pki, tmp_path, port, monkeypatch)
        endpoint = find_endpoint()
        assert endpoint.source == "context lab"

        engine = Engine(endpoint)
        try:
            assert (await engine.read_version())["ApiVersion"] == ENGINE_API_VERSION
            assert len(await engine.list_containers()) == 7  # 3 PD members, 3 stores and the load generator
            await engine.remove("nothing")  # uses the Docker SDK's separate connection; a missing container is no error
        finally:
            await engine.close()


@pytest.mark.filterwarnings("ignore:Unverified HTTPS request")
async def test_context_can_skip_tls_verification(
    pki: Path, socket_path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with run_tls_proxy(pki, socket_path) as port:
        choose_context(pki, tmp_path, port, monkeypatch, ca=WRONG_CA, verify=False)
        engine = Engine(find_endpoint())
        try:
            assert (await engine.read_version())["ApiVersion"] == ENGINE_API_VERSION
        finally:
            await engine.close()


async def test_wrong_ca_is_reported(
    pki: Path, socket_path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with run_tls_proxy(pki, socket_path) as port:
        choose_context(pki, tmp_path, port, monkeypatch, ca=WRONG_CA)
        engine = Engine(find_endpoint())
        try:
            with pytest.raises(EngineError, match="not signed by the CA of this context"):
                await engine.read_version()
        finally:
            await engine.close()


async def test_plain_engine_is_refused_where_tls_is_expected(
    pki: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def respond_without_tls(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(100)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    server = await asyncio.start_server(respond_without_tls, "127.0.0.1", 0)
    choose_context(pki, tmp_path, server.sockets[0].getsockname()[1], monkeypatch)
    engine = Engine(find_endpoint())
    try:
        with pytest.raises(EngineError, match="does not support TLS"):
            await engine.read_version()
    finally:
        await engine.close()
        server.close()
