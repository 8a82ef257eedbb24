"""Security self-tests that attack the console's own components over the loopback interface."""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import json
import os
import secrets
import socket
import stat
import subprocess
import tempfile
import time
import unicodedata
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from console.model.session_events import RepositoryEvent
from console.util.own_process import build_own_command, build_own_environment

from . import foreign_user

HOOK_PATH = "/github"
OLD_S = 30 * 86400.0
HARMFUL_NAME = "tikv2\x1b[2J\x1b]0;owned\x07\u202e[bold]"
COMMAND_TIMEOUT_S = 60.0
PAGE_TIMEOUT_S = 30.0
FOREIGN_USER = 65534  # nobody
OTHERS_RIGHTS = stat.S_IRWXG | stat.S_IRWXO
ORDER_CATEGORIES = ("Cc", "Cf", "Co", "Cs", "Zl", "Zp")  # Unicode categories that terminals interpret or hide


async def _try_forged_deliveries() -> tuple[bool, str]:
    """Send unsigned, forged, tampered, expired and duplicate requests to the console's GitHub webhook."""
    import aiohttp

    secret = secrets.token_hex()
    stored = set[str]()

    async def save_event(name: str, _: RepositoryEvent) -> bool:
        is_new = name not in stored
        stored.add(name)
        return is_new

    true = _build_delivery(time.time())
    old = _build_delivery(time.time() - OLD_S)
    forged_deliveries = (
        (true, ""),
        (true, _sign_body(secrets.token_hex(), true)),
        (true.replace(b"opened", b"closed"), _sign_body(secret, true)),
        (old, _sign_body(secret, old)),
    )
    async with _serve_webhook(secret, save_event) as url, aiohttp.ClientSession() as sender:

        async def send(body: bytes, signature: str) -> int:
            async with sender.post(url, data=body, headers={"X-Hub-Signature-256": f"sha256={signature}"}) as answer:
                return answer.status

        forged_statuses = [await send(*delivery) for delivery in forged_deliveries]
        genuine_statuses = [await send(true, _sign_body(secret, true)) for _ in range(2)]
    is_defended = (
        forged_statuses == [401] * len(forged_deliveries) and genuine_statuses == [200, 200] and len(stored) == 1
    )
    return is_defended, (
        f"unsigned, forged, tampered and expired deliveries returned {', '.join(map(str, forged_statuses))}; a valid "
        f"delivery sent twice was stored {'once' if len(stored) == 1 else f'{len(stored)} times'}"
    )


def _build_delivery(at: float) -> bytes:
    pull = {"number": 7, "title": "more memory", "updated_at": datetime.fromtimestamp(at, UTC).isoformat()}
    return json.dumps({"action": "opened", "pull_request": pull, "repository": {"full_name": "you/lab"}}).encode()


def _sign_body(secret: str, body: bytes) -> str:
    return hmac.new(secret.encode(), body, "sha256").hexdigest()


@contextlib.asynccontextmanager
async def _serve_webhook(
    secret: str, save_event: Callable[[str, RepositoryEvent], Awaitable[bool]]
) -> AsyncIterator[str]:
    """Serve the webhook as `watch` does, and yield its URL."""
    from aiohttp import web

    from console.extras.watch.endpoints import Endpoints
    from console.extras.watch.github.webhook import Webhook

    app = web.Application()
    app.add_routes(Endpoints({HOOK_PATH: Webhook(secret, "", save_event).handle_request}).routes)
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    try:
        site = web.TCPSite(runner, "127.0.0.1", 0)
        await site.start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}{HOOK_PATH}"
    finally:
        await runner.cleanup()


async def _try_harmful_name() -> tuple[bool, str]:
    """Put terminal escape sequences in a container name, and check that `status` does not print them."""
    from console.sim.server import SimServer

    def rename(world: Any) -> None:
        world.find_container("tikv2").labels["com.docker.compose.service"] = HARMFUL_NAME

    def read_status() -> str:
        with SimServer() as server, _make_home() as environment:
            server.call(rename)
            words = ("status", "--docker-host", server.addresses.docker_host, "--project", server.addresses.project)
            command = build_own_command("console", *words)
            result = subprocess.run(
                command, env=environment, capture_output=True, timeout=COMMAND_TIMEOUT_S, check=False
            )
            return result.stdout.decode("utf-8", "replace")

    output = await asyncio.to_thread(read_status)
    orders = [c for c in output.replace("\n", "") if unicodedata.category(c) in ORDER_CATEGORIES]
    shown_line = next((line.strip() for line in output.splitlines() if "[bold]" in line), "")
    name_text = "the name as text" if shown_line else "no name"
    return bool(
        shown_line
    ) and not orders, f"`status` printed {name_text} and {len(orders)} terminal control characters"


async def _try_foreign_requests() -> tuple[bool, str]:
    """Request the web UI with a missing token, a wrong token, and a foreign Host or Origin header."""
    import aiohttp

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with _make_home() as environment:
        process = await asyncio.create_subprocess_exec(
            *build_own_command("console", "run", "--web", "--sim", "--port", str(port)),
            env=environment,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
        )
        assert process.stdout is not None
        try:
            async with asyncio.timeout(PAGE_TIMEOUT_S), aiohttp.ClientSession() as stranger:
                address = (await process.stdout.readline()).decode().strip()
                page = address.partition("?")[0]

                async def ask(url: str, **headers: str) -> int:
                    async with stranger.get(url, headers=headers) as answer:
                        return answer.status

                refused_statuses = [
                    await ask(page),
                    await ask(f"{page}?token=guess"),
                    await ask(address, Host="elsewhere.example"),
                    await ask(address, Origin="http://elsewhere.example"),
                ]
                admitted_status = await ask(address)
        finally:
            process.terminate()
            await process.wait()
    return refused_statuses == [403] * len(refused_statuses) and admitted_status == 200, (
        f"missing-token, wrong-token and cross-site requests returned {', '.join(map(str, refused_statuses))}; a "
        f"valid token returned {admitted_status}"
    )


def _try_foreign_user() -> tuple[bool | None, str]:
    """Check that another local user cannot access the simulator's Docker socket or PD port."""
    from console.sim.server import SimServer

    with SimServer() as server:
        path = server.addresses.docker_host.removeprefix("unix://")
        port = int(server.addresses.pd["pd0"].rpartition(":")[2])
        modes = [stat.S_IMODE(os.stat(place).st_mode) for place in (path, os.path.dirname(path))]
        own_status = foreign_user.ask_cluster(path, port)
        foreign = _ask_as_foreign_user(path, port)
    is_sound = own_status == [foreign_user.ANSWERED] * 2 and not any(mode & OTHERS_RIGHTS for mode in modes)
    rights = f"socket mode {modes[0]:04o}, directory mode {modes[1]:04o}"
    if foreign is None:
        return None if is_sound else False, f"testing as a second user requires root; {rights}"
    return is_sound and foreign == [foreign_user.DENIED, foreign_user.CLOSED], (
        f"Docker socket and PD port: {', '.join(foreign)} for user {FOREIGN_USER}; {', '.join(own_status)} for the "
        f"owner; {rights}"
    )


def _ask_as_foreign_user(socket_path: str, port: int) -> list[str] | None:
    """Return the results of connecting to the socket and port as another user, or None if that is impossible."""
    if os.geteuid() != 0:
        return None
    command = build_own_command(foreign_user.__name__, str(FOREIGN_USER), socket_path, str(port))
    result = subprocess.run(
        command, env=build_own_environment(), capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=False
    )
    if result.returncode == foreign_user.NO_OTHER_USER:
        return None
    return result.stdout.split() or [f"not started (exit code {result.returncode})"]


@contextlib.contextmanager
def _make_home() -> Iterator[dict[str, str]]:
    """Yield an environment with a temporary data directory and no config file."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        own_variables = {"CHAOS_CONSOLE_HOME": folder, "CHAOS_CONSOLE_CONFIG": os.path.join(folder, "none.toml")}
        yield {**build_own_environment(), **own_variables}


# Each function returns whether the attack was blocked (None if it cannot run here), and what was observed.
ATTACKS: Mapping[str, Callable[[], Coroutine[Any, Any, tuple[bool | None, str]]]] = {
    "forged-webhook": _try_forged_deliveries,
    "harmful-name": _try_harmful_name,
    "foreign-request": _try_foreign_requests,
    "foreign-user": lambda: asyncio.to_thread(_try_foreign_user),
}
