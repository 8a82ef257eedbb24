"""A mock cluster for the experiment protocol, and helpers that run experiments on it."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import yaml

from console.experiments import library
from console.experiments.analysis import RunSetting, evaluate_run
from console.experiments.parser import parse_document
from console.experiments.protocol import Execution
from console.experiments.run_state import DiagnosisSummary, RunState
from console.experiments.validation import check_experiment
from console.model.clients.client_impact import ClientImpact
from console.model.clients.workload import TrafficSample, Workload
from console.model.cluster import Cluster, SourceHealth
from console.model.experiment import Experiment, HypothesisState, Run, Sample, Step
from console.model.fault import Injection, InjectionRequest, InjectionState, Outcome, Refusal, Revert, Target
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.observation import Reach
from console.model.servers.regions import Regions
from console.model.servers.state import Member, Probe, Store
from console.model.vocabulary import Symptom
from console.monitor.impact.measurement import ImpactLog
from tests.support.builders import build_pd_store, build_traffic

EXPERIMENT_TEXT = library.find_experiment("domain-n-1").read_text()  # type: ignore[union-attr]
HEALTHY_PROBE = Probe(reach=Reach.OK)


def build_experiment(**changes: Any) -> Experiment:
    whole = yaml.safe_load(EXPERIMENT_TEXT)
    whole["extensions"][0] |= changes
    found = check_experiment(parse_document(yaml.safe_dump(whole).encode(), "n1.yaml"))
    assert isinstance(found, Experiment), found
    return found


@dataclass
class FakeWorld:
    """A fake cluster that loses `loss` of its throughput during a fault. Its clock advances only during sleeps."""

    t: float = 0.0
    ops: float = 1000.0
    loss: float = 0.2
    outcome: Outcome = Outcome.COMPLETE
    refusal: Refusal | None = None
    halt_at: float | None = None
    sick_after: bool = False
    canary: tuple[bool | None, str] = (True, "as written")
    canary_missing: str = ""
    has_client: bool = True
    injected: float | None = None
    reverted_at: float | None = None
    revert_reason: str = ""
    calls: list[str] = field(default_factory=list)
    controls: list[str] = field(default_factory=list)
    blame: tuple[str, ...] = ("tikv1",)
    states: list[HypothesisState] = field(default_factory=list)
    intervals: list[TrafficSample] = field(default_factory=list)
    impact_log: ImpactLog = field(default_factory=ImpactLog)

    @property
    def hurt(self) -> bool:
        return self.injected is not None and (self.reverted_at is None or self.sick_after)

    def now(self) -> float:
        return self.t

    def cluster(self) -> Cluster:
        for second in range(len(self.intervals) - 2, int(self.t) + 1):
            ops = self.ops * (1 - self.loss) if self.hurt else self.ops
            self.intervals.append(build_traffic(t=second, ops=ops, mean_us=1500))
        steps = tuple(self.intervals)
        pd = build_pd_store(1, "a", slow_score=None)
        stores = {f"tikv{n}": Store(f"tikv{n}", pd) for n in range(3)}
        probes = {f"{family}{n}": {"status": HEALTHY_PROBE} for family in ("tikv", "pd") for n in range(3)}
        if self.hurt:
            probes["tikv1"] = {"status": Probe(reach=Reach.REFUSED, misses=5)}
        return Cluster(
            t=self.t,
            stores=stores,
            members={f"pd{n}": Member(f"pd{n}") for n in range(3)},
            probes=probes,
            regions=Regions(total=12),
            workload=Workload(intervals=steps),
            sources={"docker": SourceHealth("docker", ok=True, since=self.t, at=self.t, last_ok=self.t)},
        )

    def measure_impact(self, since: float | None = None) -> ClientImpact:
        if since is not None:
            self.impact_log.start_test(since)
        return self.impact_log.update(self.cluster(), self.list_incidents())

    def list_incidents(self) -> Sequence[Incident]:
        if self.injected is None:
            return ()
        at = self.injected + 0.3
        found = Finding(DetectionSource.PROBE, Symptom.REFUSED, "tikv1", self.injected, at, "refused")
        over = self.reverted_at if not self.sick_after else None
        return [Incident("i1", self.injected, at, (found,), self.blame, over)] if self.t >= at else ()

    async def list_crashes(self, ordered: object, *, allows_kills: bool) -> tuple[()]:
        return ()

    def find_diagnosis(self, incident: str) -> DiagnosisSummary | None:
        return DiagnosisSummary("kill", "tikv1", 0.97) if incident == "i1" else None

    def level(self) -> str:
        return "YELLOW" if self.hurt else "GREEN"

    def find_halt_reason(self) -> str:
        return "the kill switch" if self.halt_at is not None and self.t >= self.halt_at else ""

    async def sleep(self, seconds: float) -> None:
        self.t += max(seconds, 0.01)
        await asyncio.sleep(0)

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        self.calls.append(f"inject {request.kind} {request.selector}")
        if self.refusal is not None:
            return self.refusal
        self.injected = self.t
        target = Target("tikv1", "c1", "lab-tikv1-1", "x")
        number = sum(call.startswith("inject") for call in self.calls)
        return (Injection(f"j{number}", "lab", request.kind, (target,), state=InjectionState.VERIFIED, called=self.t),)

    async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
        self.calls.append(f"put back {kind}".strip())
        self.revert_reason = reason
        if self.injected is None:
            return ()
        self.reverted_at = self.t
        return (Revert("j1", "kill", "tikv1", self.outcome, "said"),)

    def is_still_injected(self, injections: Sequence[Injection]) -> bool:
        return True

    async def perform_activity(self, step: Step) -> str:
        raise RuntimeError(f"{step.name} does not work")

    async def apply_controls(
        self, level: str, scope: str, step: Step | None = None, state: Mapping[str, Any] | None = None
    ) -> None:
        self.controls.append(" ".join([scope, level, *([step.name] if step else [])]))

    async def evaluate_hypothesis(self, sample: Sample, when: str) -> HypothesisState | None:
        self.calls.append("hypothesis")
        return self.states.pop(0) if self.states else None

    async def write_canary(self) -> tuple[bool | None, str]:
        self.calls.append("canary written")
        return (not self.canary_missing if self.has_client else None), self.canary_missing

    async def read_canary(self) -> tuple[bool | None, str]:
        return self.canary


async def run_experiment(world: FakeWorld, e: Experiment | None = None) -> Run:
    e = e or build_experiment()
    course: RunState = await Execution(e, world, lambda what, said: None).run()
    return evaluate_run(course, RunSetting("r1", "lab", "LIVE", 100.0, 100.0 + world.t, ["test"], "/tmp/x.jsonl"))
