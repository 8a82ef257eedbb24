"""A fake session with time-varying throughput, probes, heartbeats, fault effects and a streamed diagnosis."""

import asyncio
import math
import time
from dataclasses import dataclass

from console.model.clients.workload import TrafficSample
from console.model.fault import Injection, InjectionRequest, InjectionState, Refusal, Revert
from console.model.health.cluster_level import Level
from console.model.incidents.diagnosis import DiagnosisRun, DiagnosisStatus
from console.model.incidents.incident import Incident
from console.model.injections.fault_record import FaultRecord, RecordedIncident
from console.model.view import RevertProgress, TimelineEvent, View
from console.util.structs import replace
from tests.support.builders import build_traffic
from tests.support.impact import add_impact

from . import fakes, kill_samples, parts
from .fake_session import FakeSession

TOKENS_PER_S = 30


@dataclass
class MovingSession(FakeSession):
    """A fake session that computes its view from the clock and the injected fault."""

    began: float = 0.0
    fault: Injection | None = None
    fault_at: float = 0.0
    undone: RevertProgress | None = None
    asked_at: float | None = None
    paused_load: bool = False
    _cached: tuple[int, View] | None = None

    def __post_init__(self) -> None:
        self.began = time.monotonic() - parts.NOW
        self.asked_at = None

    @property
    def version(self) -> int:
        return int(self.now() * 4)  # changes several times per second, as in a live session

    @property
    def news(self) -> int:
        return self.version

    def now(self) -> float:
        return time.monotonic() - self.began

    def view(self) -> View:
        if self._cached is None or self._cached[0] != self.version:
            self._cached = (self.version, add_impact(self._build_view(self.now())))
        return self._cached[1]

    def _build_view(self, now: float) -> View:
        since = now - self.fault_at if self.fault is not None else -1.0
        base = (
            parts.build_killed_cluster("Up" if since < 17 else "Disconnected", 4 + since, now)
            if since >= 0.3
            else parts.build_cluster()
        )
        stores = {
            n: replace(
                s,
                pd=replace(s.pd, beat_at=now - (now + 3 * i) % 10),
            )
            if n != "tikv1" or since < 0
            else s
            for i, (n, s) in enumerate(base.stores.items())
            if s.pd is not None
        }
        probes = dict(base.probes)
        for i, n in enumerate(base.stores):
            if n != "tikv1" or since < 0:
                rtt_ms = 0.5 + 0.2 * abs(math.sin(int(now * 2) + i))
                probes[n] = {**probes[n], "status": replace(probes[n]["status"], at=now, rtt_ms=rtt_ms)}
        boxes = {
            n: c if c.stats is None else replace(c, stats=replace(c.stats, cpu_pct=30 + 9 * math.sin(int(now) + i)))
            for i, (n, c) in enumerate(base.instances.items())
        }
        work = replace(base.workload, intervals=self._build_intervals(now), last_line=now, last_summary=float(int(now)))
        cluster = replace(
            base, t=now, stores=stores, probes=probes, instances=boxes, workload=work, sources=parts.build_sources(now)
        )
        view = fakes.build_view(
            seq=self.version,
            now=now,
            wall=parts.WALL + now,
            cluster=cluster,
            disarmed=self.shown.disarmed,
            load_on=not self.paused_load,
            revert=self.undone,
        )
        return self._add_fault(view, now, since) if self.fault is not None else view

    def _build_intervals(self, now: float) -> tuple[TrafficSample, ...]:
        out = []
        for t in range(int(now) - 180, int(now)):
            ops = 9800 * (1 + 0.09 * math.sin(t / 5) + 0.05 * math.sin(t * 2.3))
            if self.fault is not None and t >= self.fault_at:
                ops *= 0.62
            out.append(build_traffic(t=float(t) + 1, ops=float(int(ops)), mean_us=800.0, p99_us=3120))
        return tuple(out)

    def _add_fault(self, view: View, now: float, since: float) -> View:
        assert self.fault is not None
        at = self.fault_at
        lanes = tuple(
            (n, at + d if since >= d else None)
            for n, d in (("docker", 0.3), ("probe", 0.6), ("workload", 2.1), ("pd", 17.2))
        )
        run = self._build_diagnosis_run(now)
        timer = FaultRecord(
            f"{self.fault.kind} {self.fault.component}",
            at,
            lanes=lanes,
            first_token=run.first_text if run else None,
            diagnosed=run.finished if run else None,
            injections=(self.fault,),
            incidents=(RecordedIncident(kill_samples.INCIDENT, kill_samples.RULES_DIAGNOSIS),) if since > 0.6 else (),
        )
        seen = [m for m in ((at, "fault"), (at + 0.3, "detected")) if m[0] <= now]
        incident: tuple[Incident, ...] = (kill_samples.OLD_INCIDENT,)
        if since > 0.6:
            incident += (replace(kill_samples.INCIDENT, began=at + 0.1, opened=at + 0.6),)
        events = tuple(
            replace(e, t=e.t - parts.FAULT_AT + at) for e in kill_samples.FAULT_EVENTS if e.t - parts.FAULT_AT <= since
        )
        return replace(
            view,
            injections=(self.fault,),
            fault_records=(timer,),
            marks=tuple(seen),
            diagnosis=run,
            incidents=incident,
            level=Level.YELLOW,
            timeline=kill_samples.TIMELINE + events,
        )

    def _build_diagnosis_run(self, now: float) -> DiagnosisRun | None:
        start = self.fault_at + 1.0
        if now < start:
            return None
        words = kill_samples.NARRATIVE.split(" ")
        shown = int((now - start - 1.2) * TOKENS_PER_S)
        first = start + 1.2 if shown > 0 else None
        if shown < len(words):
            text = " ".join(words[: max(0, shown)])
            return DiagnosisRun("inc-3", "claude-sonnet-5", DiagnosisStatus.STREAMING, start, text, first)
        done = start + 1.2 + len(words) / TOKENS_PER_S
        return replace(kill_samples.build_diagnosis_run(), started=start, first_text=first, finished=done)

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        self._record("inject", request.kind, request.selector, dict(request.params), request.duration_s)
        if self.shown.disarmed:
            return Refusal("disarmed", "the console is disarmed; arm it first")
        self.fault_at = self.now()
        wall = parts.WALL + self.fault_at
        self.fault = replace(
            kill_samples.build_injection(kind=request.kind, service=request.selector),
            began_wall=wall,
            expires_wall=wall + (request.duration_s or 300),
            called=self.fault_at,
            returned=self.fault_at + 0.4,
        )
        await asyncio.sleep(0.4)
        return (self.fault,)

    async def revert_all(self, reason: str) -> tuple[Revert, ...]:
        results = await self.close(reason)
        self.shown = replace(self.shown, disarmed=reason)
        return results

    async def close(self, reason: str) -> tuple[Revert, ...]:
        self._record("close", reason)
        if self.fault is None:
            return ()
        self.fault = replace(self.fault, state=InjectionState.REVERTING)
        self.undone = RevertProgress(1, 0)
        await asyncio.sleep(1.5)
        self.fault, self.undone = None, None
        return (kill_samples.COMPLETE_REVERT,)

    async def arm(self, reason: str) -> Refusal | None:
        self.shown = replace(self.shown, disarmed="")
        return None

    async def detach(self) -> tuple[bool, str]:
        return False, ""

    async def toggle_load(self) -> str:
        self.paused_load = not self.paused_load
        return "load off" if self.paused_load else "load on"

    def note(self, text: str) -> None:
        self.shown = replace(
            self.shown, timeline=(*self.shown.timeline, TimelineEvent(self.now(), "operator", text, "act"))
        )
