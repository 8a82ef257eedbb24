"""Test TLS connections to PD and stores with valid, missing and incomplete certificates.

`pki` is a directory with a test CA, a client certificate, and a server certificate for 127.0.0.1.
"""

import asyncio
import contextlib
import shutil
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from console.monitor.observe import probe
from console.monitor.observe.tls_check import TlsCheck, is_tls_port
from console.tikv.pd_client import PdClient, use_fixed_members
from console.tikv.tls import NO_TLS, SPEAKS_TLS, TlsAccess, TlsError, load_tls
from tests.support.pki import OPENSSL, build_server_context, create_certificates

TIMEOUT_S = 3.0
needs_openssl = pytest.mark.skipif(shutil.which(OPENSSL) is None, reason="no openssl on this machine")


@asynccontextmanager
async def serve_tls(pki: Path, *, mutual: bool = False) -> AsyncIterator[int]:
    """Serve an empty object over TLS for every request, and yield the port."""
    context = build_server_context(pki, mutual=mutual)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError, ssl.SSLError, asyncio.IncompleteReadError):
            while await reader.readuntil(b"\r\n\r\n"):
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}")
                await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()


def load_test_tls(pki: Path, *, with_client_cert: bool = False) -> TlsAccess:
    cert, key = (str(pki / "cert.pem"), str(pki / "key.pem")) if with_client_cert else (None, None)
    return load_tls(str(pki / "ca.pem"), cert=cert, key=key, server_name=None)


@pytest.mark.thorough
@pytest.mark.parametrize("mutual", [False, True])
async def test_request_succeeds_with_the_right_certificates(pki: Path, mutual: bool) -> None:
    tls = load_test_tls(pki, with_client_cert=mutual)
    async with serve_tls(pki, mutual=mutual) as port:
        url = f"https://127.0.0.1:{port}"
        assert (await probe.get(url, "/x", TIMEOUT_S, tls))["status"] == 200
        client = PdClient(use_fixed_members({"pd0": url}), tls=tls)
        assert (await client.request_any("GET", "/x")).body == {}
        await client.close()


async def test_missing_ca_is_a_tls_error(pki: Path) -> None:
    async with serve_tls(pki) as port:
        answer = await probe.get(f"https://127.0.0.1:{port}", "/x", TIMEOUT_S)
    assert answer["error"] == probe.BAD_TLS
    assert "verification failed" in answer["msg"]


async def test_configured_server_name_is_verified(pki: Path) -> None:
    tls = TlsAccess(load_test_tls(pki).context, "elsewhere.example")  # the server name to verify
    async with serve_tls(pki) as port:
        answer = await probe.get(f"https://127.0.0.1:{port}", "/x", TIMEOUT_S, tls)
    assert "Hostname mismatch" in answer["msg"]


async def test_plain_request_to_a_tls_port_is_explained(pki: Path) -> None:
    """A handshake identifies the port as TLS, so the process is not reported as down."""
    async with serve_tls(pki) as port:
        url = f"http://127.0.0.1:{port}"
        check = TlsCheck()
        assert await is_tls_port(url)
        answer = await check.explain(url, {"error": "RemoteProtocolError", "msg": "", "rtt_ms": 1.0})
    assert answer["error"] == SPEAKS_TLS
    assert "[tls]" in answer["msg"]
    assert answer["rtt_ms"] == 1.0


async def test_port_that_once_answered_times_out_when_silent(pki: Path) -> None:
    """After one plain HTTP response, TLS no longer explains a failure, even though a handshake would succeed."""
    async with serve_tls(pki) as port:
        url = f"http://127.0.0.1:{port}"
        check = TlsCheck()
        await check.explain(url, {"status": 200, "body": ""})
        answer = await check.explain(url, {"error": "ReadTimeout", "msg": ""})
    assert answer["error"] == "ReadTimeout"


async def test_plain_port_is_not_taken_for_tls() -> None:
    async def respond_without_tls(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(100)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    server = await asyncio.start_server(respond_without_tls, "127.0.0.1", 0)
    assert not await is_tls_port(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
    server.close()
    assert not await is_tls_port("http://127.0.0.1:9")  # nothing listens here


def test_no_certificates_means_no_tls() -> None:
    assert load_tls(ca=None, cert=None, key=None, server_name=None) is NO_TLS


def test_invalid_certificate_files_are_refused(tmp_path: Path, pki: Path) -> None:
    (tmp_path / "no.pem").write_text("x")
    for ca in (tmp_path / "missing.pem", tmp_path / "no.pem"):
        with pytest.raises(TlsError, match=ca.name):
            load_tls(str(ca), cert=None, key=None, server_name=None)

    # The key does not match the certificate.
    with pytest.raises(TlsError, match="cert"):
        load_tls(str(pki / "ca.pem"), cert=str(pki / "cert.pem"), key=str(pki / "ca.key"), server_name=None)


@pytest.mark.thorough
@pytest.mark.parametrize("subject_alt_name", ["DNS:tikv1.lab", "IP:172.30.0.12"])
@needs_openssl
async def test_certificate_for_the_container_name_is_accepted(tmp_path: Path, subject_alt_name: str) -> None:
    """The certificate names the container, while the console reaches the store through a port of this machine."""
    create_certificates(tmp_path, subject_alt_name)
    tls = load_test_tls(tmp_path)
    async with serve_tls(tmp_path) as port:
        url = f"https://127.0.0.1:{port}"
        refused = await probe.get(url, "/x", TIMEOUT_S, tls)
        assert "mismatch" in refused["msg"]
        assert "server_name" in refused["msg"]

        # Once the container's names and addresses are known, the certificate may match any of them.
        tls.add_names(url, ("tikv1", "172.30.0.12:20160", "tikv1.lab:20160"))
        for _ in range(2):  # the second request already knows the name
            assert (await probe.get(url, "/x", TIMEOUT_S, tls))["status"] == 200
        client = PdClient(use_fixed_members({"pd0": url}), tls=tls)
        assert (await client.request_any("GET", "/x")).ok
        await client.close()


@pytest.mark.thorough
@needs_openssl
async def test_certificate_for_another_name_stays_refused(tmp_path: Path) -> None:
    create_certificates(tmp_path, "DNS:elsewhere.example")
    tls = load_test_tls(tmp_path)
    async with serve_tls(tmp_path) as port:
        url = f"https://127.0.0.1:{port}"
        tls.add_names(url, ("tikv1", "172.30.0.12:20160"))
        assert (await probe.get(url, "/x", TIMEOUT_S, tls))["error"] == probe.BAD_TLS
        client = PdClient(use_fixed_members({"pd0": url}), tls=tls)
        assert "mismatch" in (await client.request_any("GET", "/x")).message
        await client.close()


@pytest.mark.thorough
@needs_openssl
async def test_recreated_container_is_known_by_its_new_names(tmp_path: Path) -> None:
    create_certificates(tmp_path, "IP:172.30.0.13")
    tls = load_test_tls(tmp_path)
    async with serve_tls(tmp_path) as port:
        url = f"https://127.0.0.1:{port}"
        tls.add_names(url, ("tikv1", "172.30.0.12:20160"))
        assert (await probe.get(url, "/x", TIMEOUT_S, tls))["error"] == probe.BAD_TLS

        tls.add_names(url, ("tikv1", "172.30.0.13:20160"))
        assert (await probe.get(url, "/x", TIMEOUT_S, tls))["status"] == 200
