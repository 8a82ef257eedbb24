"""Defines observations, the timestamped facts from which all cluster state is derived.

See docs/internals/recording-format.md.
"""

from collections.abc import Mapping
from functools import cached_property
from typing import Any

from msgspec import Struct

from console.util.finite_number import read_finite

from .application import APPLICATION
from .clients.reads import READER
from .crash import CRASH_LOG_KIND
from .labeled_enum import LabeledEnum


class Observation(Struct, frozen=True):
    """One timestamped fact from one source, such as a PD response or a refused connection.

    A source in `observe` creates it. The session writes it to the recording and folds it into the `Cluster`. All
    cluster state and every incident derive from this stream. `src` and `kind` determine the shape of `data`, and all
    three are part of the recording format.
    """

    t: float  # seconds since the session began (monotonic)
    src: str  # source name
    kind: str  # observation type
    data: Any  # payload


# Sources other than PD members and stores. LAB observations log the injector's actions. They are recorded, but are
# filtered out before the fold, detection and diagnosis.
DOCKER = "docker"
KUBE = "kube"
PLATFORM = "platform"  # every other platform
FORGOTTEN_KIND = "forgotten"  # platform observation: discard all state about a server
NOTES_KIND = "notes"  # platform observation: caveats about its server list
PLATFORM_SOURCES = (DOCKER, KUBE, PLATFORM)
# HTTP statuses for requests that never reached the component, because a proxy denied them or was unavailable.
PROXY_FORBIDS = 407
PROXY_UNREACHABLE = 599
NOT_FORWARDED_STATUSES = (PROXY_FORBIDS, PROXY_UNREACHABLE)
YCSB = "ycsb"
LAB = "lab"
CHECK = "consistency check"  # the space keeps it distinct from component names
BUILTIN_LOAD = "own load"
LOAD_TOOL = "load tool"
CONSOLE = "console"


def is_urgent(obs: Observation) -> bool:
    """Return whether to run detection immediately, as for a client report, platform event or failed request."""
    if obs.src == CHECK:
        return False
    if obs.src == READER:
        if not isinstance(obs.data, dict):
            return False
        return bool(obs.data.get("waited_s") or obs.data.get("timestamp_waited_s"))
    if obs.src in (BUILTIN_LOAD, APPLICATION):
        return True
    if obs.src == LOAD_TOOL and obs.kind == "state":
        return True
    if obs.src in (YCSB, LOAD_TOOL):
        if not isinstance(obs.data, str):
            return False
        return "TOTAL" in obs.data or "error" in obs.data
    if obs.src in PLATFORM_SOURCES:
        return obs.kind in ("event", "containers", CRASH_LOG_KIND)
    is_response = obs.src != CONSOLE and not obs.kind.endswith("metrics") and isinstance(obs.data, dict)
    return is_response and obs.data.get("status") != 200


URGENT_FAILURES = 8  # consecutive failures of one request; detection has concluded by then


class UrgencyFilter:
    """Identifies urgent observations in a stream, ignoring repeated failures and unchanged instance lists."""

    def __init__(self) -> None:
        self._failures: dict[tuple[str, str], tuple[object, int]] = {}  # (source, kind) -> (failure, count)
        self._instances: object = None  # the previous instance list

    def is_urgent(self, obs: Observation) -> bool:
        """Record the next observation and return whether it is urgent."""
        if not is_urgent(obs):
            self._failures.pop((obs.src, obs.kind), None)
            return False
        if obs.src in PLATFORM_SOURCES:
            return obs.kind != "containers" or self._is_new_list(obs.data)
        return self._count_failures(obs) <= URGENT_FAILURES

    def _is_new_list(self, instances: object) -> bool:
        is_new = instances != self._instances
        self._instances = instances
        return is_new

    def _count_failures(self, obs: Observation) -> int:
        """Return the number of consecutive identical failures of this request, or 0 if it did not fail."""
        last_failure, count = self._failures.pop((obs.src, obs.kind), (None, 0))
        if not isinstance(obs.data, dict):
            return 0
        failure = obs.data.get("error") or obs.data.get("status")
        if failure is None:
            return 0
        count = count + 1 if failure == last_failure else 1
        self._failures[obs.src, obs.kind] = failure, count
        return count


class Reach(LabeledEnum):
    """The network-level outcome of a request. Detection treats each outcome differently."""

    UNKNOWN = "unknown"
    OK = "ok"
    REFUSED = "refused"  # RST in reply to the SYN, or the name does not exist
    RESET = "reset"  # connection torn down in the middle of a response
    SILENT = "silent"  # connected, but no response
    UNREACHABLE = "unreachable"  # SYN lost, or no route
    ERROR = "error"  # an HTTP error, so the process is alive

    @cached_property
    def answered(self) -> bool:
        """Whether a live process sent the response."""
        return self in (Reach.OK, Reach.ERROR)

    @property
    def timed_out(self) -> bool:
        """Whether nothing came back from the server's address, not even a refusal."""
        return self in (Reach.SILENT, Reach.UNREACHABLE)

    @property
    def lost(self) -> bool:
        """Whether a request was sent but got no response."""
        return not self.answered and self is not Reach.UNKNOWN


_REACH_BY_ERROR = {
    "ConnectTimeout": Reach.UNREACHABLE,
    "ReadTimeout": Reach.SILENT,
    "WriteTimeout": Reach.SILENT,
    "TimeoutError": Reach.SILENT,
    "RemoteProtocolError": Reach.RESET,
    "ReadError": Reach.RESET,
    "WriteError": Reach.RESET,
    "ConnectionResetError": Reach.RESET,
    "ConnectError": Reach.REFUSED,
    "ConnectionRefusedError": Reach.REFUSED,
    "SpeaksTls": Reach.ERROR,  # the process responds, but requires another protocol or certificate
    "BadTls": Reach.ERROR,
}
_NO_ROUTE_PHRASES = ("No route", "unreachable", "Errno 113", "Errno 101")  # EHOSTUNREACH and ENETUNREACH


class HttpResponse(Struct, frozen=True):
    """An HTTP response or request failure. Recordings store it as `{status, body}` or `{error, msg}`."""

    reach: Reach
    status: int | None = None
    body: Any = None
    detail: str = ""
    rtt_ms: float | None = None
    resent: int = 0  # TCP retransmissions during this request
    path_ms: float | None = None  # minimum TCP round-trip time of the connection
    is_loopback: bool = False  # the connection ends on this host

    @staticmethod
    def parse(data: Any) -> HttpResponse:
        """Parse recorded data. Invalid data yields `Reach.UNKNOWN`, so it is never mistaken for a healthy response."""
        if not isinstance(data, (dict, Mapping)):
            return HttpResponse(Reach.UNKNOWN, detail="invalid response")
        rtt_ms = read_finite(data.get("rtt_ms"))
        path_ms = read_finite(data.get("path_ms"))
        resent = int(read_finite(data.get("resent")) or 0)
        if "error" in data:
            name = str(data["error"])
            msg = str(data.get("msg", ""))
            reach = _REACH_BY_ERROR.get(name, Reach.UNKNOWN)
            if name == "ConnectError" and any(phrase in msg for phrase in _NO_ROUTE_PHRASES):
                reach = Reach.UNREACHABLE
            return HttpResponse(reach, detail=f"{name} {msg}".strip(), rtt_ms=rtt_ms, resent=resent, path_ms=path_ms)
        status = data.get("status")
        if not isinstance(status, int):
            return HttpResponse(Reach.UNKNOWN, detail="no status")
        body = data.get("body")
        if status in NOT_FORWARDED_STATUSES:
            return HttpResponse(Reach.UNKNOWN, detail=str(body or "a proxy did not forward the request")[:200])
        if 200 <= status < 300:
            is_loopback = data.get("loopback") is True
            return HttpResponse(
                Reach.OK, status, body, rtt_ms=rtt_ms, resent=resent, path_ms=path_ms, is_loopback=is_loopback
            )
        return HttpResponse(
            Reach.ERROR, status, body, detail=str(body)[:200], rtt_ms=rtt_ms, resent=resent, path_ms=path_ms
        )


def name_engine_source(host: str) -> str:
    """Return the source name for a host's container engine. `host` is empty in a single-host lab."""
    return f"{DOCKER}@{host}" if host else DOCKER


def build_instance_event(action: str, container_id: str, name: str, exit_code: int | None = None) -> dict[str, Any]:
    """Build a Docker-style `event` payload for `start`, `shutdown`, `die`, `pause` or `unpause`."""
    attributes = {"name": name}
    if exit_code is not None:
        attributes["exitCode"] = str(exit_code)
    return {"Type": "container", "Action": action, "Actor": {"ID": container_id, "Attributes": attributes}}


def read_network_event(event: Mapping[str, Any]) -> tuple[str, str]:
    """Return the container ID and network name. The event's actor is the network in Docker, the container in Podman."""
    actor = event.get("Actor")
    if not isinstance(actor, Mapping):
        return "", ""
    attributes = actor.get("Attributes")
    if not isinstance(attributes, Mapping):
        return "", ""
    if "container" in attributes:
        return str(attributes["container"]), str(attributes.get("name", ""))
    return str(actor.get("ID", "")), str(attributes.get("network", ""))
