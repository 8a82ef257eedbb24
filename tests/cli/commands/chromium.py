"""Drives a page in headless Chromium by sending keystrokes over the DevTools protocol."""

import asyncio
import contextlib
import shutil
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp

CHROMIUM_PATH = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
CHROMIUM_FLAGS = ["--headless", "--no-sandbox", "--disable-gpu", "--remote-debugging-port=0", "--window-size=1300,800"]


class Page:
    """A DevTools connection to an open browser page."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket, self._asked = socket, 0

    async def call(self, method: str, **params: Any) -> Any:
        """Send a DevTools command and return its result."""
        self._asked += 1
        await self._socket.send_json({"id": self._asked, "method": method, "params": params})
        while True:
            answer = (await self._socket.receive(timeout=30)).json()
            if answer.get("id") == self._asked:
                return answer.get("result", answer)

    async def evaluate(self, expression: str) -> Any:
        """Evaluate a JavaScript expression in the page and return its value."""
        answer = await self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        return answer["result"].get("value")

    async def hold_ctrl(self, letter: str) -> None:
        """Press Ctrl plus the given letter."""
        code = {"key": letter, "code": f"Key{letter.upper()}", "windowsVirtualKeyCode": ord(letter.upper())}
        for kind in ("rawKeyDown", "keyUp"):
            await self.call("Input.dispatchKeyEvent", type=kind, modifiers=2, **code)

    async def type_text(self, text: str) -> None:
        """Type the text one key at a time. A newline is sent as Enter."""
        for character in text:
            enter = character == "\n"
            key = {"key": "Enter", "code": "Enter", "windowsVirtualKeyCode": 13} if enter else {"key": character}
            await self.call("Input.dispatchKeyEvent", type="keyDown", text="\r" if enter else character, **key)
            await self.call("Input.dispatchKeyEvent", type="keyUp", **key)


@contextlib.asynccontextmanager
async def open_page(address: str, folder: Path) -> AsyncIterator[Page]:
    """Open `address` in a new browser process, and close the page and browser on exit."""
    assert CHROMIUM_PATH is not None
    command = [CHROMIUM_PATH, *CHROMIUM_FLAGS, f"--user-data-dir={folder}", "about:blank"]
    nowhere = asyncio.subprocess.DEVNULL
    browser = await asyncio.create_subprocess_exec(*command, stderr=nowhere, stdout=nowhere)
    try:
        port = await asyncio.to_thread(_wait_for_port, folder / "DevToolsActivePort")
        async with aiohttp.ClientSession() as client:
            async with client.put(f"http://127.0.0.1:{port}/json/new?{address}") as answer:
                target = await answer.json()
            async with client.ws_connect(target["webSocketDebuggerUrl"], max_msg_size=0) as socket:
                yield Page(socket)
            async with client.get(f"http://127.0.0.1:{port}/json/close/{target['id']}") as answer:
                await answer.read()
            await asyncio.sleep(1)  # let the page notify the server that it is closing
    finally:
        browser.terminate()
        await asyncio.wait_for(browser.wait(), 20)


def _wait_for_port(reported: Path) -> str:
    """Wait for the browser to write its DevTools port to `reported`, and return the port."""
    for _ in range(600):
        if reported.exists() and (text := reported.read_text()):
            return text.splitlines()[0]
        time.sleep(0.1)
    raise TimeoutError("the browser did not start")
