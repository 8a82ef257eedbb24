"""Extracts the same signals from a real recording and a simulated run, so that their timing can be compared.

Signal times are in seconds after the injection (`in:` prefix) or the revert (`back:` prefix).
"""

import gzip
import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.sim.wire.listener import PortState
from console.sim.wire.reachability import find_port_state

Signals = dict[str, float]
_TOTAL = re.compile(r"TOTAL\s+- Takes\(s\): ([\d.]+), Count: (\d+)")
_COMPLAINTS = ("[health check] check health error", "re-create streaming fail", "cannot update member")
WARM_S = 30.0


# -- recordings ------------------------------------------------------------------------------------------------------


def read_lines(path: Path) -> Iterator[dict[str, Any]]:
    """Yield each observation in a recording as a dict."""
    with gzip.open(path, "rt", encoding="utf-8") as file:
        for text in file:
            line = json.loads(text)
            if "t" in line:
                yield line


class _Reader:
    """Processes the lines of a recording and tracks when each signal first appears."""

    def __init__(self) -> None:
        self.out: Signals = {}
        self.phase = ""
        self.t0 = 0.0
        self.target = ""
        self.leaders: int | None = None
        self.before: tuple[float, int] | None = None
        self.rates: list[tuple[float, float]] = []

    def note(self, name: str, t: float) -> None:
        self.out.setdefault(self.phase + name, round(t - self.t0, 3))

    def read_line(self, line: dict[str, Any]) -> None:
        src, kind, data, t = line["src"], line["kind"], line["data"], line["t"]
        if src == "lab":
            self._read_injection(kind, data, t)
        elif src == "ycsb":
            self._read_client_line(data, t)
        elif self.phase:
            self._note_answer(src, kind, data, t)

    def _read_injection(self, kind: str, data: Any, t: float) -> None:
        if kind in ("inject", "revert"):
            self.t0 = t
            self.phase = "in:" if kind == "inject" else "back:"
        if kind == "inject":
            self.target = re.findall(r"_((?:pd|tikv)\d+)_1", data)[0]

    def _read_client_line(self, text: str, t: float) -> None:
        match = _TOTAL.match(text)
        if match:
            count = int(match[2])
            if self.before is not None:
                self.rates.append((t, count - self.before[1]))
                self._note_rate(t, count - self.before[1])
            self.before = (float(match[1]), count)
        elif self.phase:
            self._note_complaint(text, t)

    def _note_rate(self, t: float, ops: float) -> None:
        baseline = sorted(r for _, r in self.rates[:14])[len(self.rates[:14]) // 2]
        if self.phase == "in:" and t - self.t0 > 0.3 and ops < 0.02 * baseline:
            self.note("workload at zero", t)
        if self.phase == "back:" and ops > 0.4 * baseline:
            self.note("workload back", t)

    def _note_complaint(self, text: str, t: float) -> None:
        mentions_target = self.target in text or "pd0" in text
        if mentions_target and "Unimplemented" not in text and any(c in text for c in _COMPLAINTS):
            self.note("client complains", t)
        if mentions_target and "keepalive ping failed" in text:
            self.note("client keepalive failed", t)
        if mentions_target and "re-create streaming success" in text:
            self.note("client connected", t)
        if "switch leader" in text:
            self.note("client switched PD leader", t)

    def _note_answer(self, src: str, kind: str, data: Any, t: float) -> None:
        if src == "docker":
            self._note_docker_event(kind, data, t)
        elif src == self.target and kind == "status":
            has_failed = "error" in data
            silence = 2.0 if has_failed and "Timeout" in data["error"] else 0.0
            self.note("probe fails" if has_failed else "probe answers", t - silence)
        elif kind == "stores":
            self._note_stores(data, t)
        elif kind == "health" and isinstance(data.get("body"), dict) and src != self.target:
            self.note("PD health false" if not data["body"].get(self.target, True) else "PD health true", t)
        elif kind == "check/pending-peer" and data.get("body"):
            self.note("pending peers", t)
        elif kind == "members" and data.get("status") == 200:
            leader = data["body"]["leader"]
            if leader and leader != self.target:
                self.note("PD leader new", t)

    def _note_docker_event(self, kind: str, data: Any, t: float) -> None:
        if kind == "event" and data["Actor"]["Attributes"].get("name", "").endswith(f"_{self.target}_1"):
            self.note(f"docker {data['Action']}", t)

    def _note_stores(self, data: Any, t: float) -> None:
        if data.get("status") == 500:
            self.note("PD redirect failed", t)
        if data.get("status") != 200:
            return
        rows = {str(r["addr"]).split(":")[0]: r for r in data["body"]}
        states = {r["state"] for r in rows.values()}
        if states == {"Disconnected"}:
            self.note("all stores disconnected", t)
        if states == {"Up"} and "in:all stores disconnected" in self.out:
            self.note("all stores up", t)
        row = rows.get(self.target)
        if row is None:
            return
        if self.phase == "in:":
            if row["state"] == "Disconnected":
                self.note("PD disconnected", t)
            if self.leaders is not None and (row["leaders"] or 0) < self.leaders:
                self.note("leaders move", t)
        elif row["state"] == "Up":
            self.note("PD up", t)
        self.leaders = row["leaders"] or 0


def read_signals(path: Path) -> Signals:
    """Return the time at which each signal first appears in a recording."""
    reader = _Reader()
    for line in read_lines(path):
        reader.read_line(line)
    return reader.out


# -- simulation ------------------------------------------------------------------------------------------------------

Act = Callable[[World, str], SimOperation | None]


def _list_ops(world: World) -> list[tuple[float, int]]:
    out, before = [], None
    for line in world.load.container.log:
        match = _TOTAL.match(line.text)
        if match:
            if before is not None:
                out.append((line.at_ns / 1e9 - world.spec.epoch, int(match[2]) - before))
            before = int(match[2])
    return out


class SimFlight:
    """Injects and reverts one fault in a new simulated world, sampling signals into `out` every 50ms."""

    def __init__(self, spec: ClusterSpec, target: str, act: Act, undo: Act, lasts: float, after: float) -> None:
        self.world = World(spec)
        self.world.advance(WARM_S)
        self.target = self.world.pd.elections.leader or "" if target == "pd leader" else target
        self.out: Signals = {}
        self.phase, self.t0 = "in:", self.world.now
        self.marks = {"in:": self.t0}
        self.node = next((n for n in self.world.stores.values() if n.name == self.target), None)
        self.leaders = self._count_leaders()
        self.world.engine.bus.listeners.append(self._note_event)
        act(self.world, self.target)
        self._watch(lasts)
        self.phase, self.t0 = "back:", self.world.now
        self.marks["back:"] = self.t0
        undo(self.world, self.target)
        self._watch(after)
        self._read_log()

    def _count_leaders(self) -> int:
        return self.world.pd.stores.leader_counts[self.node.id] if self.node else 0

    def note(self, name: str, at: float | None = None) -> None:
        """Record a signal's time, unless it has already occurred in this phase."""
        t = (self.world.now if at is None else at) - self.t0
        self.out.setdefault(self.phase + name, round(t, 3))

    def _note_event(self, event: Any) -> None:
        if event.attributes.get("name", "").endswith(
            f"{self.world.spec.separator}{self.target}{self.world.spec.separator}1"
        ):
            self.note(f"docker {event.action}")

    def _watch(self, seconds: float) -> None:
        end = self.world.now + seconds
        while self.world.now < end - 1e-6:
            self.world.advance(min(end, self.world.now + 0.05))
            self._look()

    def _look(self) -> None:
        world, stores = self.world, self.world.pd.stores
        container = world.find_container(self.target)
        port = 20180 if self.node else 2379
        port_state, _ = find_port_state(world, container, port, published=True)
        self.note("probe answers" if port_state is PortState.OPEN else "probe fails")
        if stores.find_regions("pending-peer"):
            self.note("pending peers")
        leading = world.pd.serving_leader
        if leading is not None and leading.name != self.target:
            self.note("PD leader new")
        states = {stores.get_state_name(m) for m in stores.metas.values()}
        if leading is not None and states == {"Disconnected"}:
            self.note("all stores disconnected")
        if leading is not None and states == {"Up"} and "in:all stores disconnected" in self.out:
            self.note("all stores up")
        if self.node is not None:
            self._look_at_store(stores.get_state_name(stores.metas[self.node.id]))
        else:
            self._look_at_member(container)

    def _look_at_store(self, state: str) -> None:
        if self.phase == "in:":
            if state == "Disconnected":
                self.note("PD disconnected")
            if self._count_leaders() < self.leaders:
                self.note("leaders move")
        elif state == "Up":
            self.note("PD up")

    def _look_at_member(self, container: Any) -> None:
        process = container.process
        if process.serving:
            if self.phase == "back:":
                self.note("PD health true")
        else:
            self.note("PD health false")
        others = [m for m in self.world.pd.members.values() if m.name != self.target]
        if not container.alive and all(m.leader == self.target for m in others):
            self.note("PD redirect failed")

    def _read_log(self) -> None:
        ops = _list_ops(self.world)
        before = sorted(n for t, n in ops if t < self.marks["in:"])
        baseline = before[len(before) // 2]
        seen_zero = False
        for t, n in ops:
            self.phase = "back:" if t >= self.marks["back:"] else "in:"
            self.t0 = self.marks[self.phase]
            if t < self.marks["in:"] + 0.3:
                continue
            if self.phase == "in:" and n < 0.02 * baseline:
                seen_zero = True
                self.note("workload at zero", t)
            if seen_zero and n > 0.4 * baseline:
                self.note("workload back", t)
        for line in self.world.load.container.log:
            t = line.at_ns / 1e9 - self.world.spec.epoch
            if t < self.marks["in:"]:
                continue
            self.phase = "back:" if t >= self.marks["back:"] else "in:"
            self.t0 = self.marks[self.phase]
            self._note_line(line.text, t)

    def _note_line(self, text: str, t: float) -> None:
        mentions_target = self.target in text
        if mentions_target and any(c in text for c in _COMPLAINTS):
            self.note("client complains", t)
        if mentions_target and "keepalive ping failed" in text:
            self.note("client keepalive failed", t)
        if mentions_target and "re-create streaming success" in text:
            self.note("client connected", t)
        if "switch leader" in text:
            self.note("client switched PD leader", t)


def sort_signals(signals: Signals, names: list[str]) -> list[str]:
    """Return the signals in `names` that occurred, in chronological order."""
    return sorted((n for n in names if n in signals), key=lambda n: signals[n])
