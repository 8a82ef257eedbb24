"""Apply the printed proxy fix to real HAProxy, in front of mock TiDB servers that share a host."""

import asyncio
import contextlib
import csv
import shutil
import ssl
import subprocess
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.platforms.processes.scratch.scratch_programs import SYSTEM_PATH
from console.suites.proxy_advice import SqlProxy, build_server_lines
from console.suites.shell_options import ShellOptions
from tests.support.pki import create_certificates
from tests.support.ports import reserve_port

HAPROXY = shutil.which("haproxy", path=SYSTEM_PATH)
# The standard backend from "Best Practices for Using HAProxy in TiDB", without its `server` lines.
CONFIG = """global
    stats socket unix@stats.sock
defaults
    timeout connect 2s
    timeout client 1h
    timeout server 1h
listen tidb-cluster
    bind 127.0.0.1:{port}
    mode tcp
    balance leastconn
"""


def build_lab(status_ports: object, scheme: str = "http") -> SimpleNamespace:
    queries = SimpleNamespace(map_sql_status_ports=AsyncMock(side_effect=[status_ports]))
    pd = SimpleNamespace(tls=SimpleNamespace(scheme=scheme))
    return SimpleNamespace(pd_queries=queries, pd=pd, wait_for=lambda _: Backoff())


async def wait_for_checks(folder: Path, expected: dict[str, tuple[str, str]]) -> None:
    """Wait until HAProxy reports this state and last check result for each server."""
    found = None
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(60):
            while found != expected:
                await asyncio.sleep(0.2)
                with contextlib.suppress(OSError), contextlib.chdir(folder):
                    reader, writer = await asyncio.open_unix_connection("stats.sock")
                    writer.write(b"show stat -1 4 -1\n")
                    rows = csv.DictReader((await reader.read()).decode().strip().splitlines())
                    found = {row["svname"]: (row["status"], row["check_status"].lstrip("* ")) for row in rows}
                    writer.close()
    assert found == expected


@pytest.mark.thorough
@pytest.mark.skipif(not HAPROXY, reason="it needs haproxy")
@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_only_a_hung_server_leaves_the_pool(tmp_path: Path, scheme: str) -> None:
    context = None
    if scheme == "https":
        create_certificates(tmp_path)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")
    hung_ports = set()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            is_status_request = (await reader.readline()).startswith(b"GET /status ")
            if is_status_request and writer.get_extra_info("sockname")[1] not in hung_ports:
                writer.write(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")
            await reader.read()

    async with contextlib.AsyncExitStack() as stack:
        port, *sql_ports = sorted(stack.enter_context(reserve_port()) for _ in range(3))
        status_ports = {}
        for sql_port in sql_ports:
            server = await stack.enter_async_context(
                await asyncio.start_server(answer, "127.0.0.1", ssl=context, port=0)
            )
            status_ports[f"127.0.0.1:{sql_port}"] = server.sockets[0].getsockname()[1]
        advice = SqlProxy(server_lines=await build_server_lines(build_lab(status_ports, scheme))).advise_http_check("")
        (tmp_path / "haproxy.cfg").write_text(f"{CONFIG.format(port=port)}{advice.config}\n")
        command = (HAPROXY, "-db", "-f", "haproxy.cfg")
        proxy = await asyncio.create_subprocess_exec(*command, cwd=tmp_path, stderr=subprocess.DEVNULL)
        stack.push_async_callback(proxy.wait)
        stack.callback(proxy.kill)

        await wait_for_checks(tmp_path, {"tidb0": ("UP", "L7OK"), "tidb1": ("UP", "L7OK")})
        hung_ports.add([*status_ports.values()][1])
        await wait_for_checks(tmp_path, {"tidb0": ("UP", "L7OK"), "tidb1": ("DOWN", "L7TOUT")})


@pytest.mark.parametrize("status_ports", [{}, PlatformError("no response")])
async def test_no_lines_are_guessed_if_pd_lists_no_servers(status_ports: object) -> None:
    advice = SqlProxy(server_lines=await build_server_lines(build_lab(status_ports))).advise_http_check("Fix it.")
    assert (advice.config, "#hung-connections" in advice.fix) == ("", True)


@pytest.mark.parametrize(
    ("proxy", "commands"),
    [
        pytest.param(
            SqlProxy(), ["app test --live --change 'HTTP health checks in the proxy' -- ./app"], id="the user's proxy"
        ),
        pytest.param(
            SqlProxy(has_http_check=False),
            ["app test --live --set proxy.health-check=http -- ./app"],
            id="the test's own lab",
        ),
        pytest.param(
            SqlProxy(has_http_check=False, up_command="chaos-console up --scratch"),
            ["up --scratch --set proxy.health-check=http", "app test --live -- ./app"],
            id="a kept lab keeps its tables",
        ),
    ],
)
def test_rerun_applies_the_fix(proxy: SqlProxy, commands: list[str]) -> None:
    shell = ShellOptions(cluster=("--live",), app=("--", "./app"))
    assert list(proxy.list_commands(shell, "app test")) == [f"chaos-console {each}" for each in commands]
