"""Test the console in a browser: only a token opens it, and closing the page reverts its fault."""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import aiohttp
import pytest
from aiohttp.test_utils import TestServer

from console.cli.commands.run import remove_web_options
from console.ui.web import WebConsole
from tests.support.ports import reserve_port

from .chromium import CHROMIUM_PATH, open_page
from .web_process import run_console


@contextlib.contextmanager
def serve_page(home: Path) -> Iterator[str]:
    """Run the console for a browser and yield its address with the token."""
    env = {**os.environ, "CHAOS_CONSOLE_HOME": str(home)}
    with reserve_port() as port, run_console(env, "run", "--web", "--sim", "--port", str(port)) as process:
        assert process.stdout is not None
        yield process.stdout.readline().strip()


def list_audit_actions(home: Path) -> list[str]:
    """Return the actions in the audit log."""
    command = [sys.executable, "-m", "console", "audit", "show", "--json"]
    env = {**os.environ, "CHAOS_CONSOLE_HOME": str(home)}
    rows = json.loads(subprocess.run(command, env=env, capture_output=True, text=True, check=True).stdout)
    return [row["action"] for row in rows]


async def wait_until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(90):
        while not await asyncio.to_thread(condition):  # noqa: ASYNC110 - another process does it
            await asyncio.sleep(0.5)


async def fetch_status(client: aiohttp.ClientSession, url: str, headers: dict[str, str] | None = None) -> int:
    response = await client.get(url, headers=headers)
    return response.status


@pytest.mark.thorough
async def test_web_server_requires_the_token(tmp_path: Path) -> None:
    with serve_page(tmp_path) as address:
        tokenless_url = address.partition("?")[0]
        jar = aiohttp.CookieJar(unsafe=True)  # Accept cookies from an IP address.
        async with aiohttp.ClientSession() as anonymous, aiohttp.ClientSession(cookie_jar=jar) as owner:
            assert await fetch_status(anonymous, tokenless_url) == 403
            assert await fetch_status(anonymous, f"{tokenless_url}?token=guess") == 403
            assert await fetch_status(anonymous, f"{tokenless_url}ws") == 403

            # Even a valid token is refused from another host or origin.
            assert await fetch_status(anonymous, address, {"Host": "elsewhere.example"}) == 403
            assert await fetch_status(anonymous, address, {"Origin": "http://elsewhere.example"}) == 403

            assert await fetch_status(anonymous, f"{tokenless_url}ws/guess") == 403

            # A browser would send a cookie to every other port too.
            assert await fetch_status(owner, address) == 200
            assert not list(jar)
            assert await fetch_status(owner, tokenless_url) == 403
            assert await fetch_status(anonymous, f"{tokenless_url}static/css/xterm.css") == 200


@pytest.mark.thorough
async def test_reloaded_page_waits_for_the_old_console(tmp_path: Path) -> None:
    log = tmp_path / "log"
    # Like a console, this draws a last frame when it is told to quit, and then takes time to revert.
    draw_and_revert = r"head -c 1 > /dev/null; printf 'D\0\0\0\1x'; sleep 1"
    command = f"echo start >> {log}; echo __GANGLION__; {draw_and_revert}; echo exit >> {log}"

    def has_lines(count: int) -> bool:
        return log.exists() and len(log.read_text().split()) >= count

    with reserve_port() as port:
        server = WebConsole(command, port, lambda _: None)
        async with TestServer(await server._make_app(), port=port), aiohttp.ClientSession() as browser:
            for line_count in (1, 3):
                async with browser.ws_connect(f"{server.public_url}/ws/{server.token}"):
                    await wait_until(partial(has_lines, line_count))
            await wait_until(partial(has_lines, 4))

    assert log.read_text().split() == ["start", "exit", "start", "exit"]


@pytest.mark.thorough
@pytest.mark.skipif(CHROMIUM_PATH is None, reason="no Chromium here")
async def test_closing_the_page_reverts_its_fault(tmp_path: Path) -> None:
    home = tmp_path / "home"
    with serve_page(home) as address:
        async with open_page(address, tmp_path / "browser") as page:
            await wait_until(lambda: any((home / "records").glob("*.jsonl")))  # the session has begun
            for _ in range(6):  # on a busy host the page may not listen yet, so the command is typed again
                await asyncio.sleep(4)
                await page.type_text("\x1b:inject kill tikv1\n")  # Escape closes any open dialog.
                await asyncio.sleep(3)
                await page.type_text("\n")  # Confirm the injection.
                await asyncio.sleep(3)
                if await asyncio.to_thread(lambda: "inject" in list_audit_actions(home)):
                    break
            await wait_until(lambda: "inject" in list_audit_actions(home))
        await wait_until(lambda: "revert" in list_audit_actions(home))


@pytest.mark.longest
@pytest.mark.skipif(CHROMIUM_PATH is None, reason="no Chromium here")
async def test_page_has_keyboard_focus_and_makes_no_external_request(tmp_path: Path) -> None:
    home = tmp_path / "home"
    with serve_page(home) as address:
        async with open_page(address, tmp_path / "browser") as page:
            await wait_until(lambda: any((home / "records").glob("*.jsonl")))  # The session has started.
            assert await page.evaluate("document.title") == "Chaos Console"
            assert "xterm" in await page.evaluate("document.activeElement.className")
            external_resources = (
                "performance.getEntriesByType('resource').filter(e => !e.name.startsWith(location.origin))"
            )
            assert await page.evaluate(f"{external_resources}.map(e => e.name)") == []

            # The kill switch, Ctrl+R, disarms the console even after the terminal loses focus.
            await page.evaluate("document.activeElement.blur()")
            await page.hold_ctrl("r")
            await wait_until(lambda: "disarm" in list_audit_actions(home))


def test_web_options_are_removed_from_the_command() -> None:
    """The web server passes the remaining options to the console that it starts for the page."""
    words = ["run", "--web", "--port", "1", "--sim", "--port=2", "--theme", "mono"]
    assert remove_web_options(words) == ["--sim", "--theme", "mono"]
    assert remove_web_options(["--web", "--read-only"]) == ["--read-only"]
