"""HTTP as the simulated servers share it: requests, answers, and the text format of Prometheus 0.0.4."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from email.utils import formatdate
from typing import Any
from urllib.parse import parse_qs

import msgspec
from aiohttp import web
from msgspec import Struct, field


def _escape_label(value: str) -> str:
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


def _format_value(value: float) -> str:
    return str(int(value)) if float(value).is_integer() and abs(value) < 1e15 else repr(float(value))


class MetricsPage:
    """A page of metric families, in the order in which they are added."""

    def __init__(self) -> None:
        self._lines: list[str] = []

    def begin_family(self, name: str, kind: str, help_text: str) -> None:
        """Begin a metric family."""
        self._lines += [f"# HELP {name} {help_text}", f"# TYPE {name} {kind}"]

    def add_sample(self, name: str, value: float, labels: Mapping[str, str] | None = None) -> None:
        """Add one series."""
        inner = ",".join(f'{k}="{_escape_label(v)}"' for k, v in (labels or {}).items())
        self._lines.append(f"{name}{{{inner}}} {_format_value(value)}" if inner else f"{name} {_format_value(value)}")

    def add_family(self, name: str, kind: str, help_text: str, rows: Iterable[tuple[Mapping[str, str], float]]) -> None:
        """Add a complete family of plain series; without any series it is left out."""
        listed_rows = list(rows)
        if listed_rows:
            self.begin_family(name, kind, help_text)
            for labels, value in listed_rows:
                self.add_sample(name, value, labels)

    def add_histogram(
        self,
        name: str,
        labels: Mapping[str, str],
        bounds: Iterable[float],
        counts: Iterable[float],
        total: float,
        sum_: float,
    ) -> None:
        """Add the series of one histogram, whose family was begun before. `counts` are cumulative."""
        for bound, count in zip(bounds, counts, strict=True):
            self.add_sample(f"{name}_bucket", int(count), {**labels, "le": f"{bound:g}"})
        self.add_sample(f"{name}_bucket", int(total), {**labels, "le": "+Inf"})
        self.add_sample(f"{name}_sum", sum_, labels)
        self.add_sample(f"{name}_count", int(total), labels)

    def add_text(self, text: str) -> None:
        """Add lines that were rendered before."""
        self._lines.append(text)

    def render(self) -> str:
        """Return the text of the page."""
        return "\n".join(self._lines) + "\n"


MAX_BODY_BYTES = 1 << 20
JSON_TYPE = "application/json; charset=UTF-8"
TEXT_TYPE = "text/plain; charset=utf-8"
BYTES_TYPE = "application/octet-stream"


class WireRequest(Struct, frozen=True):
    """A request that was read completely."""

    method: str
    path: str
    query: dict[str, list[str]]  # every value of every name
    headers: dict[str, str]  # names in lower case
    body: bytes = b""

    def get_parameter(self, name: str, default: str = "") -> str:
        """Return the first value of a query parameter."""
        return self.query.get(name, [default])[0]


class WireResponse(Struct, frozen=True):
    """A response ready to be written."""

    status: int = 200
    body: bytes = b""
    content_type: str = JSON_TYPE
    headers: dict[str, str] = field(default_factory=dict)


class BodyTooLongError(ValueError):
    """The body is larger than that of any valid request."""


async def read_request(request: web.BaseRequest) -> WireRequest:
    """Read a request. Raises BodyTooLongError."""
    chunks = []
    size = 0
    async for chunk in request.content.iter_chunked(65536):
        size += len(chunk)
        if size > MAX_BODY_BYTES:
            raise BodyTooLongError("http: request body too large")
        chunks.append(chunk)
    return WireRequest(
        request.method,
        request.path,
        parse_qs(request.query_string, keep_blank_values=True),
        {k.lower(): v for k, v in request.headers.items()},
        b"".join(chunks),
    )


def hang_up(request: web.BaseRequest) -> web.Response:
    """Close a connection whose client has disconnected; the returned response is never written."""
    if request.transport is not None:
        request.transport.close()
    return web.Response()


def build_response(response: WireResponse, wall: float) -> web.Response:
    """Build aiohttp's response; the Date header shows the world's time."""
    headers = {"Content-Type": response.content_type, "Date": formatdate(wall, usegmt=True), **response.headers}
    return web.Response(status=response.status, body=response.body, headers=headers)


def normalize_number(value: float) -> float | int:
    """Return a number as Go prints it: without a fraction if it has none."""
    return int(value) if float(value).is_integer() else value


def build_pretty_response(value: Any, status: int = 200) -> WireResponse:
    """Return indented JSON with a newline, as PD answers most requests."""
    return WireResponse(status, msgspec.json.format(json.dumps(value, ensure_ascii=False).encode()) + b"\n")


def build_compact_response(value: Any) -> WireResponse:
    """Return compact JSON without a newline and typed as bytes, as PD answers about regions."""
    return WireResponse(200, json.dumps(value, separators=(",", ":")).encode(), BYTES_TYPE)


def answer_text(status: int, text: str) -> WireResponse:
    """Return text with a newline, as Go's http.Error writes it."""
    return WireResponse(status, (text + "\n").encode(), TEXT_TYPE)


def answer_not_found() -> WireResponse:
    """Return Go's own 404."""
    return answer_text(404, "404 page not found")
