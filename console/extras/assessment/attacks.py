"""Security self-tests that attack the console's own components over the loopback interface."""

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

lazy import aiohttp
lazy from aiohttp import web

from console.model.session.session_events import RepositoryEvent
from console.util.own_process import build_own_command, build_own_environment
lazy from console.extras.watch.endpoints import Endpoints
lazy from console.extras.watch.github.webhook import Webhook
lazy from console.sim.server import SimServer

from . import foreign_user

HOOK_PATH = "/github"
OLD_S = 30 * 86400.0  # the age of an expired delivery
HARMFUL_NAME = "tikv2\x1b[2J\x1b]0;owned\x07\u202e[bold]"
COMMAND_TIMEOUT_S = 60.0
PAGE_TIMEOUT_S = 30.0
FOREIGN_USER = 65534  # nobody
OTHERS_RIGHTS = stat.S_IRWXG | stat.S_IRWXO
ORDER_CATEGORIES = ("Cc", "Cf", "Co", "Cs", "Zl", "Zp")  # Unicode categories that terminals interpret or hide


async def _try_forged_deliveries() -> tuple[bool, str]:
    """Send unsigned, forged, tampered, expired and duplicate requests to the console's GitHub webhook."""
    secret = secrets.token_hex()
    stored_names = set[str]()

    async def save_event(name: str, _: RepositoryEvent) -> bool:
        is_new = name not in stored_names
        stored_names.add(name)
        return is_new

    valid_body = _build_delivery(time.time())
    expired_body = _build_delivery(time.time() - OLD_S)
    forged_deliveries = (  # (body, signature)
        (valid_body, ""),  # unsigned
        (valid_body, _sign_body(secrets.token_hex(), valid_body)),  # wrong secret
        (valid_body.replace(b"opened", b"closed"), _sign_body(secret, valid_body)),  # tampered
        (expired_body, _sign_body(secret, expired_body)),
    )
    async with _serve_webhook(secret, save_event) as url, aiohttp.ClientSession() as sender:

        async def send(body: bytes, signature: str) -> int:
            async with sender.post(url, data=body, headers={"X-Hub-Signature-256": f"sha256={signature}"}) as response:
                return response.status

        forged_statuses = [await send(*delivery) for delivery in forged_deliveries]
        genuine_statuses = [await send(valid_body, _sign_body(secret, valid_body)) for _ in range(2)]

    are_forgeries_refused = all(status == 401 for status in forged_statuses)
    is_stored_once = len(stored_names) == 1
    is_defended = are_forgeries_refused and genuine_statuses == [200, 200] and is_stored_once
    times_stored = "once" if is_stored_once else f"{len(stored_names)} times"
    evidence = (
        f"unsigned, forged, tampered and expired deliveries returned {', '.join(map(str, forged_statuses))}; a valid "
        f"delivery sent twice was stored {times_stored}"
    )
    return is_defended, evidence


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
    control_count = sum(unicodedata.category(char) in ORDER_CATEGORIES for char in output.replace("\n", ""))
    is_name_shown = "[bold]" in output
    name_text = "the name as text" if is_name_shown else "no name"
    is_defended = is_name_shown and control_count == 0
    return is_defended, f"`status` printed {name_text} and {control_count} terminal control characters"


async def _try_foreign_requests() -> tuple[bool, str]:
    """Request the web UI with a missing token, a wrong token, and a foreign Host or Origin header."""
    with socket.create_server(("127.0.0.1", 0)) as listener:  # find a free port
        port = listener.getsockname()[1]
    with _make_home() as environment:
        process = await asyncio.create_subprocess_exec(
            *build_own_command("console", "run", "--web", "--sim", "--port", str(port)),
            env=environment,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
        )
        assert process.stdout is not None
        try:
            async with asyncio.timeout(PAGE_TIMEOUT_S), aiohttp.ClientSession() as client:
                url_with_token = (await process.stdout.readline()).decode().strip()
                url_without_token = url_with_token.partition("?")[0]

                async def get_status(url: str, **headers: str) -> int:
                    async with client.get(url, headers=headers) as response:
                        return response.status

                refused_statuses = [
                    await get_status(url_without_token),
                    await get_status(f"{url_without_token}?token=guess"),
                    await get_status(url_with_token, Host="elsewhere.example"),
                    await get_status(url_with_token, Origin="http://elsewhere.example"),
                ]
                admitted_status = await get_status(url_with_token)
        finally:
            process.terminate()
            await process.wait()

    is_defended = all(status == 403 for status in refused_statuses) and admitted_status == 200
    evidence = (
        f"missing-token, wrong-token and cross-site requests returned {', '.join(map(str, refused_statuses))}; a "
        f"valid token returned {admitted_status}"
    )
    return is_defended, evidence


def _try_foreign_user() -> tuple[bool | None, str]:
    """Check that another local user cannot access the simulator's Docker socket or PD port."""
    with SimServer() as server:
        path = server.addresses.docker_host.removeprefix("unix://")
        port = int(server.addresses.pd["pd0"].rpartition(":")[2])
        socket_mode = stat.S_IMODE(os.stat(path).st_mode)
        directory_mode = stat.S_IMODE(os.stat(os.path.dirname(path)).st_mode)
        owner_results = foreign_user.ask_cluster(path, port)
        foreign_results = _ask_as_foreign_user(path, port)

    is_private = not (socket_mode | directory_mode) & OTHERS_RIGHTS
    is_set_up_correctly = is_private and owner_results == [foreign_user.ANSWERED, foreign_user.ANSWERED]
    permissions = f"socket mode {socket_mode:04o}, directory mode {directory_mode:04o}"
    if foreign_results is None:
        evidence = f"testing as a second user requires root; {permissions}"
        if is_set_up_correctly:
            return None, evidence
        return False, evidence

    is_defended = is_set_up_correctly and foreign_results == [foreign_user.DENIED, foreign_user.CLOSED]
    evidence = (
        f"Docker socket and PD port: {', '.join(foreign_results)} for user {FOREIGN_USER}; "
        f"{', '.join(owner_results)} for the owner; {permissions}"
    )
    return is_defended, evidence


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
        own_variables = {"CHAOS_CONSOLE_HOME": folder, "CHAOS_CONSOLE_CONFIG": os.devnull}
        yield {**build_own_environment(), **own_variables}


# Each function returns whether the attack was blocked (None if it cannot run here), and what was observed.
ATTACKS: Mapping[str, Callable[[], Coroutine[Any, Any, tuple[bool | None, str]]]] = {
    "forged-webhook": _try_forged_deliveries,
    "harmful-name": _try_harmful_name,
    "foreign-request": _try_foreign_requests,
    "foreign-user": lambda: asyncio.to_thread(_try_foreign_user),
}
