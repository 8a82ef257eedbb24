"""HTTP helpers shared by the simulated servers: requests, responses and the Prometheus 0.0.4 text format."""

from collections.abc import Iterable, Mapping
from email.utils import formatdate
from functools import lru_cache
from typing import Any
from urllib.parse import parse_qs

import msgspec
from aiohttp import web
from msgspec import Struct, field


def _escape_label(value: str) -> str:
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


@lru_cache(maxsize=4096)
def _format_series(name: str, *labels: tuple[str, str]) -> str:
    inner = ",".join(f'{key}="{_escape_label(value)}"' for key, value in labels)
    return f"{name}{{{inner}}}" if inner else name


@lru_cache(maxsize=256)
def _format_buckets(name: str, bounds: tuple[float, ...], *labels: tuple[str, str]) -> tuple[str, ...]:
    return tuple(_format_series(f"{name}_bucket", *labels, ("le", f"{bound:g}")) for bound in bounds)


def _format_value(value: float) -> str:
    return str(int(value)) if float(value).is_integer() and abs(value) < 1e15 else repr(float(value))


def name_json_type(value: object) -> str:
    """Return the type of a value that is not an object, as Go's decoder names it in errors."""
    if isinstance(value, list):
        return "array"
    return "string" if isinstance(value, str) else "number"


class MetricsPage:
    """Builds a Prometheus metrics page. Families appear in the order in which they are added."""

    def __init__(self) -> None:
        self._lines: list[str] = []

    def begin_family(self, name: str, kind: str, help_text: str) -> None:
        """Add the HELP and TYPE lines of a metric family."""
        self._lines += [f"# HELP {name} {help_text}", f"# TYPE {name} {kind}"]

    def add_sample(self, name: str, value: float, labels: Mapping[str, str] | None = None) -> None:
        self._lines.append(f"{_format_series(name, *(labels or {}).items())} {_format_value(value)}")

    def add_family(self, name: str, kind: str, help_text: str, rows: Iterable[tuple[Mapping[str, str], float]]) -> None:
        """Add a metric family with its series. A family without series is omitted."""
        listed_rows = list(rows)
        if listed_rows:
            self.begin_family(name, kind, help_text)
            for labels, value in listed_rows:
                self.add_sample(name, value, labels)

    def add_process(self, cpu_s: float, memory: float, started_wall: float) -> None:
        for name, kind, help_text, value in (
            ("cpu_seconds_total", "counter", "Total user and system CPU time spent in seconds.", cpu_s),
            ("resident_memory_bytes", "gauge", "Resident memory size in bytes.", memory),
            ("start_time_seconds", "gauge", "Start time of the process since unix epoch in seconds.", started_wall),
        ):
            self.add_family(f"process_{name}", kind, help_text, [({}, value)])

    def add_histogram(
        self,
        name: str,
        labels: Mapping[str, str],
        bounds: Iterable[float],
        counts: Iterable[float],
        total: float,
        sum_: float,
    ) -> None:
        """Add a histogram's series. Call `begin_family` first. `counts` must be cumulative."""
        buckets = _format_buckets(name, tuple(bounds), *labels.items())
        self._lines += [f"{bucket} {int(count)}" for bucket, count in zip(buckets, counts, strict=True)]
        self.add_sample(f"{name}_bucket", int(total), {**labels, "le": "+Inf"})
        self.add_sample(f"{name}_sum", sum_, labels)
        self.add_sample(f"{name}_count", int(total), labels)

    def add_text(self, text: str) -> None:
        """Append pre-rendered lines."""
        self._lines.append(text)

    def render(self) -> str:
        return "\n".join(self._lines) + "\n"


MAX_BODY_BYTES = 1 << 20
JSON_TYPE = "application/json; charset=UTF-8"
TEXT_TYPE = "text/plain; charset=utf-8"
BYTES_TYPE = "application/octet-stream"


class WireRequest(Struct, frozen=True):
    """An HTTP request with its body fully read."""

    method: str
    path: str
    query: dict[str, list[str]]  # all values of each parameter
    headers: dict[str, str]  # keyed by lowercase name
    body: bytes = b""

    def get_parameter(self, name: str, default: str = "") -> str:
        """Return the first value of a query parameter."""
        return self.query.get(name, [default])[0]


class WireResponse(Struct, frozen=True):
    """An HTTP response, independent of the server framework."""

    status: int = 200
    body: bytes = b""
    content_type: str = JSON_TYPE
    headers: dict[str, str] = field(default_factory=dict)


class BodyTooLongError(ValueError):
    """The request body exceeds `MAX_BODY_BYTES`."""


async def read_request(request: web.BaseRequest) -> WireRequest:
    """Read a request and its body. Raises `BodyTooLongError` if the body is too large."""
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
    """Close the connection of a disconnected client. The returned response is never sent."""
    if request.transport is not None:
        request.transport.close()
    return web.Response()


def build_response(response: WireResponse, wall: float) -> web.Response:
    """Convert to an aiohttp response, with the Date header set to the Unix time `wall`."""
    headers = {"Content-Type": response.content_type, "Date": formatdate(wall, usegmt=True), **response.headers}
    return web.Response(status=response.status, body=response.body, headers=headers)


def normalize_number(value: float) -> float | int:
    """Convert a whole number to an int, so that it is serialized without a decimal point as in Go."""
    return int(value) if float(value).is_integer() else value


def build_pretty_response(value: Any, status: int = 200) -> WireResponse:
    """Build an indented JSON response with a trailing newline, which PD uses for most endpoints."""
    return WireResponse(status, msgspec.json.format(msgspec.json.encode(value)) + b"\n")


def build_compact_response(value: Any) -> WireResponse:
    """Build a compact JSON response with an octet-stream content type, which PD uses for regions."""
    return WireResponse(200, msgspec.json.encode(value), BYTES_TYPE)


def answer_text(status: int, text: str) -> WireResponse:
    """Build a plain text response with a trailing newline, like Go's `http.Error`."""
    return WireResponse(status, (text + "\n").encode(), TEXT_TYPE)


def answer_not_found() -> WireResponse:
    """Build Go's default 404 response."""
    return answer_text(404, "404 page not found")
