"""The `clock-skew` fault, verified through the `Date` header of the target's HTTP responses.

A store's `Date` header never decreases, because its HTTP library caches the value until the clock passes it. A header
that stops advancing therefore shows that the clock moved backward.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from email.utils import parsedate_to_datetime
from typing import Any, ClassVar

from console.faults.kind import Check, InjectionSpec, NoEffectError
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.observation import PROXY_UNREACHABLE
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.kubernetes.pods import get_container_name
from console.tikv.address import get_health_headers
from console.tikv.http_connections import HttpConnections
from console.tikv.tls import NO_TLS
from console.util.http.http_client import HttpError

from ..lab import KubeLab
from .chaos_kinds import ChaosFault, ChaosUndo

TICK_S = 1.1  # long enough for the Date header to advance
TOLERANCE_S = 2.5  # Date headers have one-second resolution, and two are compared
MIN_OFFSET_S = 5.0
CLOCK_TIMEOUT_S = 5.0


class PodClockSkew(ChaosFault):
    """Moves the target's clock forward or backward."""

    object_kind: ClassVar[str] = "TimeChaos"
    ends_with_process: ClassVar[bool] = True
    spec = FAULTS[FaultType.CLOCK_SKEW].with_mechanism("Chaos Mesh TimeChaos: real-time clock offset")

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        offset_s = int(injection.params["offset"])
        if abs(offset_s) < MIN_OFFSET_S:
            raise PlatformError(f"an offset under {MIN_OFFSET_S:g}s is within the clock's measurement error")
        container = get_container_name(lab.pods.get_manifest(target.id))
        return {"containerNames": [container], "timeOffset": f"{offset_s}s"}

    async def plan(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> ChaosUndo:
        undo = await super().plan(lab, target, injection)
        lead = await _read_lead(lab, undo)
        if lead is None:
            raise PlatformError(
                f"{undo['name']}'s Date header is still stuck after an earlier skew, so a new skew cannot be confirmed"
            )
        return {**undo, "offset": int(injection.params["offset"]), "lead": lead}

    async def check_effect(self, lab: KubeLab, undo: ChaosUndo) -> str:
        effect = await super().check_effect(lab, undo)
        lead = await _read_lead(lab, undo)
        if lead is None and undo["offset"] < 0:
            return f"{undo['name']}'s clock moved back: its Date header stopped advancing"
        skew = 0.0 if lead is None else lead - undo["lead"]
        if abs(skew - undo["offset"]) > TOLERANCE_S:
            raise NoEffectError(f"{effect}, but its clock is {_describe_skew(skew)}")
        return f"the clock of {undo['name']} is {_describe_skew(skew)}"

    async def verify(self, lab: KubeLab, undo: ChaosUndo) -> list[Check]:
        checks = await super().verify(lab, undo)
        if not all(c.ok for c in checks):
            return checks
        lead = await _read_lead(lab, undo)
        if lead is None and undo["offset"] > 0:
            return [
                *checks,
                Check(ok=True, message=f"{undo['name']}'s clock moved back again: its Date header stopped advancing"),
            ]
        skew = undo["offset"] if lead is None else lead - undo["lead"]
        if abs(skew) > TOLERANCE_S:
            remedy = f"reset it with `kubectl -n {lab.pods.namespace} delete pod {undo['name']}`"
            message = f"the clock of {undo['name']} is still {_describe_skew(skew)}; {remedy}"
            return [*checks, Check(ok=False, message=message, final=False)]
        return [*checks, Check(ok=True, message=f"{undo['name']}'s clock is restored")]


async def _read_lead(lab: KubeLab, undo: ChaosUndo) -> float | None:
    """Return how many seconds a pod's clock is ahead of the API server's, or None if its Date header is stuck.

    Raises PlatformError.
    """
    date = await _read_pod_date(lab, undo)
    if undo["role"] == Role.STORE.value:
        await asyncio.sleep(TICK_S)
        before = date
        date = await _read_pod_date(lab, undo)
        if date == before:
            return None
    async with _explain_failure("the API server"), lab.pods.api.open("GET", "/version") as response:
        return date - _parse_date(response.status_code, response.headers)


async def _read_pod_date(lab: KubeLab, undo: ChaosUndo) -> float:
    role = Role(undo["role"])
    port = role.health_port
    path = role.traits.path
    headers = get_health_headers(path)
    pod = await lab.pods.find_pod(undo["name"])
    connections = HttpConnections(NO_TLS)
    async with _explain_failure(undo["name"]):
        if pod is None or (url := pod.build_url(port)) is None:
            raise ValueError("the pod has no reachable port")
        try:
            while True:
                async with connections.stream(
                    "GET", url + path, headers=headers, deadline_s=CLOCK_TIMEOUT_S
                ) as response:
                    if response.status_code != PROXY_UNREACHABLE:  # retry while the tunnel is opening
                        return _parse_date(response.status_code, response.headers)
                await asyncio.sleep(TICK_S)
        finally:
            await connections.close()


def _parse_date(status: int, headers: Mapping[str, str]) -> float:
    """Return a response's Date header as Unix time. Raises ValueError."""
    if status != 200 or "date" not in headers:
        raise ValueError(f"HTTP {status}" if status != 200 else "the response has no Date header")
    return parsedate_to_datetime(headers["date"]).timestamp()


@contextlib.asynccontextmanager
async def _explain_failure(party: str) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(CLOCK_TIMEOUT_S):
            yield
    except (TimeoutError, HttpError, ValueError) as error:
        reason = str(error) or "no response"
        raise PlatformError(f"the clock of {party} cannot be read, so no skew can be confirmed: {reason}") from error


def _describe_skew(seconds: float) -> str:
    if abs(seconds) <= TOLERANCE_S:
        return "right"
    direction = "ahead" if seconds > 0 else "behind"
    return f"{abs(seconds):.0f}s {direction}"
