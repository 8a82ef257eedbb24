"""A loopback HTTP server that returns scripted responses and records requests."""

import asyncio
import json
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

CLOSE, HANG = 0, -1


@dataclass(frozen=True)
class LocalResponse:
    """A scripted response. Set `status` to CLOSE to drop the connection, or to HANG to block until the test ends."""

    status: int = 200
    body: Any = None
    headers: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class LocalRequest:
    method: str
    path: str
    headers: Mapping[str, str]
    body: Any


class LocalHttp:
    """The script and request log for `serve_http`. Returns `answers` in order, then `baseline` indefinitely."""

    def __init__(self, *answers: LocalResponse | int, baseline: LocalResponse | None = None) -> None:
        self.answers = [LocalResponse(a) if isinstance(a, int) else a for a in answers]
        self.baseline = baseline or LocalResponse()
        self.asked: list[LocalRequest] = []
        self.ended = threading.Event()
        self._came = threading.Condition()

    @property
    def bodies(self) -> list[Any]:
        return [a.body for a in self.asked]

    async def wait_for_requests(self, count: int) -> None:
        """Wait until at least `count` requests have arrived."""

        def wait() -> bool:
            with self._came:
                return self._came.wait_for(lambda: len(self.asked) >= count, 30)

        assert await asyncio.to_thread(wait), f"{len(self.asked)} of {count} requests came"

    def take(self, asked: LocalRequest) -> LocalResponse:
        with self._came:
            self.asked.append(asked)
            self._came.notify_all()
        return self.answers.pop(0) if self.answers else self.baseline


@contextmanager
def serve_http(behaviour: LocalHttp) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        def _answer(self) -> None:
            raw = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            try:
                body = json.loads(raw) if raw else None
            except ValueError:
                body = raw
            answer = behaviour.take(LocalRequest(self.command, self.path, dict(self.headers), body))
            if answer.status == HANG:
                behaviour.ended.wait(60)
            if answer.status <= 0:
                self.close_connection = True
                return
            sent = b"" if answer.body is None else json.dumps(answer.body).encode()
            self.send_response(answer.status)
            for name, value in answer.headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(sent)))
            self.end_headers()
            self.wfile.write(sent)

        do_GET = do_POST = do_PUT = do_PATCH = _answer

        def log_message(self, *_: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True).start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        behaviour.ended.set()
        server.shutdown()
        server.server_close()
