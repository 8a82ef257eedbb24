"""Shared code for the mock servers: flag parsing, a minimal HTTP server and client, and graceful shutdown."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import socketserver
import threading
import time
import urllib.request
from collections.abc import Callable
from http.client import responses
from typing import IO, Any

Answer = tuple[int, Any]  # status and body; a str body is sent as is, and other types as JSON
Respond = Callable[[str, str, Any, Any], Answer]  # method, path, headers, body
SILENT: set[object] = set()  # open connections that have not sent any data


def flags(words: list[str]) -> dict[str, str]:
    """Parse TiKV-style and PD-style `--name=value` arguments into a dict."""
    return {name: value for name, equals, value in (w.partition("=") for w in words) if equals}


def hosts(addresses: str) -> list[str]:
    """Return the hostnames in a `host:port,host:port` list."""
    return [a.partition(":")[0] for a in addresses.split(",") if a]


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore client disconnects."""


def _read_head(stream: IO[bytes]) -> tuple[str, dict[str, str]]:
    """Read an HTTP start line and headers, lowercasing the header names. Raises OSError at EOF.

    The standard library parser is several times slower, which matters because the mock servers poll each other
    constantly.
    """
    first = stream.readline().decode("latin-1").strip()
    if not first:
        raise OSError("the connection was closed")
    lines = iter(lambda: stream.readline().decode("latin-1").strip(), "")
    return first, {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}


def serve(port: int, respond: Respond) -> None:
    """Serve HTTP on `port` in a background thread. `respond` receives lowercase header names."""

    class Handler(socketserver.StreamRequestHandler):
        disable_nagle_algorithm = True

        def handle(self) -> None:
            SILENT.add(self)
            try:
                self.rfile.peek(1)
            finally:
                SILENT.discard(self)
            while True:
                first, headers = _read_head(self.rfile)
                method, path, version = first.split(" ")
                raw = self.rfile.read(int(headers.get("content-length") or 0))
                status, answer = respond(method, path, headers, json.loads(raw) if raw else None)
                body = (answer if isinstance(answer, str) else json.dumps(answer)).encode()
                kind = "Content-Type: application/json; charset=UTF-8"
                head = f"HTTP/1.1 {status} {responses[status]}\r\n{kind}\r\nContent-Length: {len(body)}\r\n\r\n"
                self.wfile.write(head.encode() + body)
                if version == "HTTP/1.0" or headers.get("connection", "").lower() == "close":
                    return

    server = _Server(("0.0.0.0", port), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def ask(
    url: str, seconds: float, body: Any = None, headers: dict[str, str] | None = None, method: str | None = None
) -> Any:
    """Send a request and return the decoded response, or None if it is empty. Raises OSError on failure.

    The method defaults to POST if there is a body, and to GET otherwise.
    """
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, headers or {}, method=method)
    with urllib.request.urlopen(request, timeout=seconds) as answer:
        raw = answer.read().decode()
    try:
        return json.loads(raw) if raw else None
    except ValueError:
        return raw


class Held:
    """A persistent connection to a PD member, which avoids the cost of connecting for each request."""

    def __init__(self, host: str, seconds: float) -> None:
        self._host, self._seconds = host, seconds
        self._stream: IO[bytes] | None = None

    def ask(self, path: str, body: Any = None) -> Any:
        """Send a GET, or a POST if there is a body, and return the JSON response. Reconnects after an OSError."""
        raw = b"" if body is None else json.dumps(body).encode()
        method = "GET" if body is None else "POST"
        head = f"{method} {path} HTTP/1.1\r\nHost: {self._host}\r\nContent-Length: {len(raw)}\r\n\r\n"
        try:
            if self._stream is None:
                with socket.create_connection((self._host, 2379), self._seconds) as connection:
                    self._stream = connection.makefile("rwb")  # the file object keeps the socket open
            self._stream.write(head.encode() + raw)
            self._stream.flush()
            _, headers = _read_head(self._stream)
            return json.loads(self._stream.read(int(headers["content-length"])))
        except OSError:
            self._close()
            raise

    def _close(self) -> None:
        with contextlib.suppress(OSError):
            if self._stream is not None:
                self._stream.close()
        self._stream = None


def background(work: Callable[[], None], every_s: float) -> None:
    """Call `work` every `every_s` seconds in a background thread, ignoring network errors."""

    def run() -> None:
        while True:
            with contextlib.suppress(OSError, ValueError):
                work()
            time.sleep(every_s)

    threading.Thread(target=run, daemon=True).start()


def until_told(stubborn: bool = False, *, waits_for_silent: bool = False) -> None:
    """Block until SIGTERM, then exit with code 0.

    Args:
        stubborn: Ignore SIGTERM.
        waits_for_silent: Delay the exit while any open connection has sent no data, as PD does.
    """

    def end(*_: object) -> None:
        while waits_for_silent and SILENT:
            time.sleep(0.01)
        os._exit(0)

    signal.signal(signal.SIGTERM, (lambda *_: None) if stubborn else end)
    while True:
        signal.pause()
