"""Builds observation streams for a small healthy cluster, which detector tests modify as needed."""

import math
from collections.abc import Iterator
from typing import Any

from console.model.cluster import Cluster
from console.model.crash import CRASH_LOG_KIND
from console.model.observation import Observation
from console.monitor.detect.ledger import Detector, Ledger
from console.monitor.diagnose.pipeline import DiagnosisPipeline

STORES = ("tikv0", "tikv1", "tikv2")
MEMBERS = ("pd0", "pd1", "pd2")
REFUSED_ANSWER = {"error": "ConnectError", "msg": "Connection refused", "rtt_ms": 0.3}
SILENT_ANSWER = {"error": "ReadTimeout", "msg": "", "rtt_ms": 500.0}
OK_ANSWER = {"status": 200, "body": "", "rtt_ms": 1.0}
BASELINE_OPS = 1000


class Stream:
    """Generates observations of a healthy cluster with three stores and three PD members.

    `run` yields observations in 0.25s steps. To simulate a problem, change an attribute or override a response in
    `broken` between calls.
    """

    def __init__(self) -> None:
        self.broken: dict[tuple[str, str], Any] = {}  # (src, kind) -> data, or None for no observation
        self.states = dict.fromkeys((*STORES, *MEMBERS, "ycsb"), "running")
        self.stopped_beats: dict[str, float] = {}
        self.clock_jump = (math.inf, 0.0)  # (time, offset) of a PD clock jump
        self.leaders: dict[str, int] = {}
        self.ops = BASELINE_OPS
        self.mean_us = 900
        self.capacity = "100GiB"
        self.scores: dict[str, int] = {}
        self.leader = "pd0"
        self.count = 0
        self._last = 0

    def run(self, start: float, end: float) -> Iterator[Observation]:
        """Yield the observations from `start` to `end` in time order."""
        t = start
        while t < end:
            yield from self.observe_at(round(t, 2))
            t += 0.25

    def observe_at(self, t: float) -> Iterator[Observation]:
        yield Observation(t, "console", "tick", {"lag_ms": 0.0})
        for name in STORES:
            yield from self._emit(t, name, "status", OK_ANSWER)
        for name in MEMBERS:
            yield from self._emit(t, name, "ping", OK_ANSWER)
        if t == int(t):
            yield from self._observe_second(t)

    def _observe_second(self, t: float) -> Iterator[Observation]:
        for name in MEMBERS:
            yield from self._emit(t, name, "stores", {"status": 200, "body": self._build_store_rows(t)})
            yield from self._emit(t, name, "members", {"status": 200, "body": {"leader": self.leader, "n": 3}})
            yield from self._emit(t, name, "health", {"status": 200, "body": dict.fromkeys(MEMBERS, True)})
        rows = [{"name": f"lab-{n}-1", "state": s, "networks": ["lab"]} for n, s in self.states.items()]
        yield from self._emit(t, "docker", "containers", rows)
        self.count += int(self.ops)
        text = (
            f"TOTAL  - Takes(s): {t + 100:.1f}, Count: {self.count}, OPS: 1.0, Avg(us): {self.mean_us}, "
            "Min(us): 1, Max(us): 1, 50th(us): 1, 90th(us): 1, 95th(us): 1, 99th(us): 1, 99.9th(us): 1, 99.99th(us): 1"
        )
        yield from self._emit(t, "ycsb", "line", text)

    def _build_store_rows(self, t: float) -> list[dict[str, Any]]:
        rows = []
        for phase, name in enumerate(STORES):
            stopped = self.stopped_beats.get(name, t)
            beat = 1000.0 + max(0.0, (min(t, stopped) - phase * 3) // 10 * 10 + phase * 3)
            jumped_at, ahead = self.clock_jump
            pd_now = 1000.0 + t + (ahead if t >= jumped_at else 0.0)
            beat += ahead if beat >= 1000.0 + jumped_at else 0.0
            age = pd_now - beat
            state = "Disconnected" if age > 20 else "Up"
            rows.append(
                {
                    "id": phase + 1,
                    "addr": f"{name}:20160",
                    "state": state,
                    "last_heartbeat": int(beat * 1e9),
                    "leaders": self.leaders.get(name, 4),
                    "regions": 12,
                    "slow_score": self.scores.get(name, 1),
                    "capacity": self.capacity,
                    "available": self.capacity,
                }
            )
        return rows[::-1]

    def _emit(self, t: float, src: str, kind: str, data: Any) -> Iterator[Observation]:
        data = self.broken.get((src, kind), data)
        if data is not None:
            yield Observation(t, src, kind, data)


def run_detector(detector: Detector, ledger: Ledger, cluster: Cluster) -> None:
    """Run one detector for one tick."""
    ledger.begin_tick(cluster)
    detector.update_findings(cluster, ledger)


def build_event(t: float, action: str, service: str, **attributes: str) -> Observation:
    """Build a Docker container event."""
    data = {"Type": "container", "Action": action, "Actor": {"Attributes": {"name": f"lab-{service}-1", **attributes}}}
    return Observation(t, "docker", "event", data)


ENDED = 6.0


def end_server(
    name: str, code: int | None, *, signal: str = "", reason: str = "", logs_shutdown: bool = False
) -> DiagnosisPipeline:
    """Return the pipeline 4 s after the end of a server."""
    pipeline = DiagnosisPipeline()
    stream = Stream()
    observations = list(stream.run(0, ENDED))
    if signal:
        observations.append(build_event(ENDED, "kill", name, signal=signal))
    observations.append(build_event(ENDED, "die", name, **({} if code is None else {"exitCode": str(code)})))
    stream.states[name] = "exited"
    rows = [{"name": f"lab-{n}-1", "state": s, "reason": reason * (n == name)} for n, s in stream.states.items()]
    stream.broken["docker", "containers"] = rows
    observations += stream.run(ENDED, ENDED + 1)
    if logs_shutdown:
        data = {"service": name, "noticed": ENDED, "shutdown": True}
        observations.append(Observation(ENDED + 1, "docker", CRASH_LOG_KIND, data))
    for obs in (*observations, *stream.run(ENDED + 1, ENDED + 4)):
        pipeline.feed(obs)
    return pipeline
