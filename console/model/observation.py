"""Observations: facts with a time, the only source of knowledge about the cluster (docs/flight-record.md)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from console.util.finite_number import read_finite

from .application import APPLICATION
from .crash import CRASH_LOG_KIND
from .labeled_enum import LabeledEnum
from .reads import READER


class Observation(Struct, frozen=True):
    """One timestamped fact from one source, such as a PD response or a refused connection.

    A source in `observe` creates it. The session writes it to the flight record and folds it into the `Cluster`. All
    cluster state and every incident derive from this stream. `src` and `kind` determine the shape of `data`, and all
    three are a stored format.
    """

    t: float  # seconds since the session began (monotonic)
    src: str  # the source
    kind: str  # the kind of fact
    data: Any  # the fact itself


# Sources that are neither a PD member nor a store. LAB holds the acts of the injector: they are written to the record,
# and dropped before fold, detection and diagnosis.
DOCKER = "docker"
KUBE = "kube"
PLATFORM = "platform"  # every other platform
FORGOTTEN_KIND = "forgotten"  # of a platform: nothing that was known of a server holds any more
NOTES_KIND = "notes"  # of a platform: what the operator should know of its list of servers
PLATFORM_SOURCES = (DOCKER, KUBE, PLATFORM)
# HTTP statuses of a request that never left for its component: a proxy on the way forbade it, or was busy or away.
PROXY_FORBIDS = 407
PROXY_UNREACHABLE = 599
NOT_ASKED = (PROXY_FORBIDS, PROXY_UNREACHABLE)
YCSB = "ycsb"
LAB = "lab"
CHECK = "consistency check"  # no component has a blank in its name
OWN_LOAD = "own load"
LOAD_TOOL = "load tool"
CONSOLE = "console"


def is_urgent(obs: Observation) -> bool:
    """Return whether it needs a look at once: a client summary or complaint, an engine event, or a failed request."""
    if obs.src == CHECK:
        return False
    if obs.src == READER:
        return isinstance(obs.data, dict) and bool(obs.data.get("waited_s") or obs.data.get("timestamp_waited_s"))
    if obs.src in (OWN_LOAD, APPLICATION) or (obs.src == LOAD_TOOL and obs.kind == "state"):
        return True
    if obs.src in (YCSB, LOAD_TOOL):
        return isinstance(obs.data, str) and ("TOTAL" in obs.data or "error" in obs.data)
    if obs.src in PLATFORM_SOURCES:
        return obs.kind in ("event", "containers", CRASH_LOG_KIND)
    is_response = obs.src != CONSOLE and not obs.kind.endswith("metrics") and isinstance(obs.data, dict)
    return is_response and obs.data.get("status") != 200


URGENT_FAILURES = 8  # of one request in a row; the detectors have drawn their conclusions by then


class UrgencyFilter:
    """Tells the urgent observations of one stream. Neither a lasting failure nor an unchanged list is one."""

    def __init__(self) -> None:
        self._failures: dict[tuple[str, str], tuple[object, int]] = {}  # by source and kind: the failure, and how often
        self._instances: object = None  # the last list

    def is_urgent(self, obs: Observation) -> bool:
        """Take the next observation, and return whether it needs a look at once."""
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
        """Return how often in a row a request has failed in this way; 0 for an observation that is no failure."""
        last_failure, count = self._failures.pop((obs.src, obs.kind), (None, 0))
        failure = (obs.data.get("error") or obs.data.get("status")) if isinstance(obs.data, dict) else None
        if failure is None:
            return 0
        count = count + 1 if failure == last_failure else 1
        self._failures[obs.src, obs.kind] = failure, count
        return count


class Reach(LabeledEnum):
    """The result of a request to a process; detection treats each of them differently."""

    UNKNOWN = "unknown"
    OK = "ok"
    REFUSED = "refused"  # RST in reply to the SYN, or the name does not exist
    RESET = "reset"  # connection torn down in the middle of a response
    SILENT = "silent"  # connected, but no response
    UNREACHABLE = "unreachable"  # SYN lost, or no route
    ERROR = "error"  # an HTTP error, so the process is alive

    @property
    def answered(self) -> bool:
        """Whether a live process sent the response."""
        return self in (Reach.OK, Reach.ERROR)

    @property
    def lost(self) -> bool:
        """Whether a request was made and not answered."""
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
    "SpeaksTls": Reach.ERROR,  # a process answers, but wants another protocol or other certificates
    "BadTls": Reach.ERROR,
}


class HttpResponse(Struct, frozen=True):
    """An HTTP response or the failure to get one, as in a flight record: `{status, body}` or `{error, msg}`."""

    reach: Reach
    status: int | None = None
    body: Any = None
    detail: str = ""
    rtt_ms: float | None = None
    resent: int = 0  # TCP segments that had to be sent again for this request
    path_ms: float | None = None  # shortest TCP round trip of its connection

    @staticmethod
    def parse(data: Any) -> HttpResponse:
        """Return the response in recorded data; data that holds none becomes `Reach.UNKNOWN`, never a healthy one."""
        if not isinstance(data, Mapping):
            return HttpResponse(Reach.UNKNOWN, detail="invalid response")
        rtt_ms = read_finite(data.get("rtt_ms"))
        path_ms = read_finite(data.get("path_ms"))
        resent = int(read_finite(data.get("resent")) or 0)
        if "error" in data:
            name = str(data["error"])
            msg = str(data.get("msg", ""))
            reach = _REACH_BY_ERROR.get(name, Reach.UNKNOWN)
            if name == "ConnectError" and any(s in msg for s in ("No route", "unreachable", "Errno 113", "Errno 101")):
                reach = Reach.UNREACHABLE
            return HttpResponse(reach, detail=f"{name} {msg}".strip(), rtt_ms=rtt_ms, resent=resent, path_ms=path_ms)
        status = data.get("status")
        if not isinstance(status, int):
            return HttpResponse(Reach.UNKNOWN, detail="no status")
        body = data.get("body")
        if status in NOT_ASKED:
            return HttpResponse(Reach.UNKNOWN, detail=str(body or "a proxy did not forward the request")[:200])
        if 200 <= status < 300:
            return HttpResponse(Reach.OK, status, body, rtt_ms=rtt_ms, resent=resent, path_ms=path_ms)
        return HttpResponse(
            Reach.ERROR, status, body, detail=str(body)[:200], rtt_ms=rtt_ms, resent=resent, path_ms=path_ms
        )


def name_engine_source(host: str) -> str:
    """Return the name under which the engine of a host reports its health; the only host of a lab has no name."""
    return f"{DOCKER}@{host}" if host else DOCKER


def build_instance_event(action: str, container_id: str, name: str, exit_code: int | None = None) -> dict[str, Any]:
    """Build the data of an `event` (`start`, `shutdown`, `die`, `pause`, `unpause`) in Docker's form."""
    attributes = {"name": name} | ({} if exit_code is None else {"exitCode": str(exit_code)})
    return {"Type": "container", "Action": action, "Actor": {"ID": container_id, "Attributes": attributes}}


def read_network_event(event: Mapping[str, Any]) -> tuple[str, str]:
    """Return the container's id and the network's name. To Docker the actor is the network, to Podman the container."""
    actor = event.get("Actor")
    attributes = actor.get("Attributes") if isinstance(actor, Mapping) else None
    if not isinstance(actor, Mapping) or not isinstance(attributes, Mapping):
        return "", ""
    if "container" in attributes:
        return str(attributes["container"]), str(attributes.get("name", ""))
    return str(actor.get("ID", "")), str(attributes.get("network", ""))
