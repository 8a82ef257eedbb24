"""Test load ramps: measuring peak throughput from store counters, and stepping through percentages of it.

The load-ramp experiment adds a second client, first unthrottled ("find-the-peak"), then at 80, 85, 90 and 95% of that
peak. Reverts such as "before-80-percent" separate the steps; the mock records each as "put back".
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import pytest
import yaml

from console.experiments import library
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.parser import FileProblem, parse_document
from console.experiments.validation import check_experiment
from console.faults.kind import InjectionSpec
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Status
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.servers.state import StoreMetrics
from console.platforms.docker.faults.overload import Overload
from console.reports.run_report import build_report
from console.util.structs import replace
from tests.support.builders import build_traffic

from .fake_world import FakeWorld, run_experiment

RAMP_TEXT = library.find_experiment("load-ramp").read_text()  # type: ignore[union-attr]
SCRAPE_S = 5.0


def list_actions(world: FakeWorld) -> list[str]:
    """Return the actions on the world, without the checks of the hypothesis."""
    return [call for call in world.calls if call != "hypothesis"]


def check_data(data: dict[str, Any]) -> Experiment | list[FileProblem]:
    return check_experiment(parse_document(yaml.safe_dump(data, sort_keys=False).encode(), "ramp.yaml"))


def read_ramp() -> Experiment:
    experiment = check_data(yaml.safe_load(RAMP_TEXT))
    assert isinstance(experiment, Experiment), experiment
    return experiment


@dataclass
class LoadedWorld(FakeWorld):
    """Three stores that serve at most `max_ops` ops/s together. Their request counters are scraped every 5s."""

    max_ops: float = 8000.0
    requests_per_op: float = 1.5
    has_counters: bool = True
    scrapes_stop_at: float = 1e9
    extra_ops: float = 0.0  # from the second client; the first offers `ops`, 1,000 by default
    requests: float = 0.0
    last_scrape: tuple[float, float] = (0.0, 0.0)  # time and request count
    loss: float = 0.0
    blame: tuple[str, ...] = ("ycsb",)
    process_start_time: float = 1.0
    restart_at: float = 1e9
    load_ends_early: bool = False

    @property
    def all_ops(self) -> float:
        return min(self.max_ops, self.ops + self.extra_ops)

    async def sleep(self, seconds: float) -> None:
        after = self.t + max(seconds, 0.01)
        self.requests += self.all_ops * self.requests_per_op * (after - self.t)
        if self.t < self.restart_at <= after:
            self.requests = 0.0
            self.process_start_time = 2.0
        if after - self.last_scrape[0] >= SCRAPE_S and after < self.scrapes_stop_at:
            self.last_scrape = (after, self.requests)
        await super().sleep(seconds)

    def cluster(self) -> Cluster:
        cluster = super().cluster()
        steps = tuple(build_traffic(t=self.t - n, ops=self.ops, mean_us=1500) for n in range(60, -1, -1))
        at, n = self.last_scrape
        values = {
            "process_start_time_seconds": self.process_start_time,
            **({"grpc_n": n / 3} if self.has_counters else {}),
        }
        stores = {k: replace(s, metrics=StoreMetrics(at, values, {})) for k, s in cluster.stores.items()}
        probes = {**cluster.probes, "tikv1": cluster.probes["tikv0"]}
        return replace(cluster, stores=stores, probes=probes, workload=replace(cluster.workload, intervals=steps))

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        result = await super().inject(request)
        rate = request.params.get("rate", 0)
        self.calls[-1] += f" {rate:g}"
        self.extra_ops = rate or 1e9
        return result

    def is_still_injected(self, injections: Sequence[Injection]) -> bool:
        return not self.load_ends_early

    async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
        self.extra_ops = 0.0
        return await super().revert(reason)


async def test_each_step_offers_percentage_of_measured_peak() -> None:
    """The peak is 8,000 ops/s, including 1,000 from the client. Each step is reverted before the next starts."""
    world = LoadedWorld()
    run = await run_experiment(world, read_ramp())
    assert run.status is Status.CONFIRMED, run.why

    rates = (0, 5400, 5800, 6200, 6600)  # unlimited, then each step minus the client's 1,000
    expected = [c for rate in rates for c in (f"inject overload load {rate}", "put back")]
    assert list_actions(world) == expected
    assert [load.percent for load in run.loads] == [None, 80, 85, 90, 95]
    assert [load.offered for load in run.loads] == [None, 6400, 6800, 7200, 7600]
    assert [load.reached for load in run.loads] == pytest.approx([8000, 6400, 6800, 7200, 7600], rel=0.01)
    assert {(load.latency_ms, load.errors_percent) for load in run.loads} == {(1.5, 0.0)}
    assert [mark.what for mark in run.marks].count("reverted") == 4  # between the five loads


@pytest.mark.thorough
async def test_load_steps_are_in_report_and_journal() -> None:
    run = await run_experiment(LoadedWorld(), read_ramp())
    text = build_report(run)
    assert "## Load steps" in text
    # Columns: step, load, offered ops/s, reached ops/s, latency in ms, error rate.
    assert "| find-the-peak | peak | unlimited | 8,000 | 1.50 | 0.000 |" in text
    assert "| 85-percent | 85% | 6,800 | 6,800 | 1.50 | 0.000 |" in text

    block = build_journal(run)["chaos-console"]
    assert [load["percent"] for load in block["loads"]] == [None, 80, 85, 90, 95]
    assert "highest load step mean, excluding the peak" in text


async def test_extra_load_is_minimal_if_client_exceeds_step_rate() -> None:
    """The second client is limited to 1 op/s, because a rate of 0 means unlimited."""
    world = LoadedWorld(ops=7900)
    await run_experiment(world, read_ramp())
    rates = [call.split()[-1] for call in list_actions(world) if call.startswith("inject")]
    assert rates == ["0", "1", "1", "1", "1"]  # the peak, then the four steps


@pytest.mark.parametrize(
    ("build_world", "why", "injected"),
    [
        pytest.param(
            lambda: LoadedWorld(has_counters=False),
            "could not be measured: no request counters from tikv0",
            0,
            id="no counts",
        ),
        pytest.param(
            lambda: LoadedWorld(load_ends_early=True),
            "find-the-peak: could not be measured: the workload stopped early",
            1,
            id="load ends early",
        ),
        pytest.param(
            lambda: LoadedWorld(scrapes_stop_at=18),  # during the peak step, which follows a 12s baseline
            "find-the-peak: could not be measured: fewer than two request counter samples from tikv0, tikv1, tikv2",
            1,
            id="scrapes stop",
        ),
    ],
)
async def test_unmeasurable_peak_fails_the_run(build_world: Callable[[], LoadedWorld], why: str, injected: int) -> None:
    world = build_world()
    run = await run_experiment(world, read_ramp())

    assert (run.status, run.exit_code, run.rollback) == (Status.FAILED, ExitCode.NOT_RUN, Outcome.COMPLETE)
    assert why in run.why
    assert len([call for call in list_actions(world) if call.startswith("inject")]) == injected
    assert not injected or list_actions(world)[-1] == "put back"


@pytest.mark.thorough
async def test_store_restart_does_not_distort_measured_peak() -> None:
    """The counter reset must not produce a negative count, and the gap is excluded."""
    run = await run_experiment(LoadedWorld(restart_at=20), read_ramp())  # during the peak step
    assert run.loads[0].reached == pytest.approx(8000, rel=0.01)


async def test_incomplete_revert_ends_the_ramp() -> None:
    world = LoadedWorld(outcome=Outcome.PARTIAL)
    run = await run_experiment(world, read_ramp())
    assert run.exit_code == ExitCode.ROLLBACK
    assert "before-80-percent: rollback PARTIAL" in run.why
    assert len(run.loads) == 1  # only the peak


async def test_the_steps_can_be_evaluated_without_the_peak() -> None:
    """If the peak does not last, the hypothesis is rejected because too little of the offered load was served."""
    data = yaml.safe_load(RAMP_TEXT)
    data["extensions"][0]["success_criteria"] = ["steps_reached >= 95%", "steps_latency < 2 ms", "steps_errors <= 0%"]
    experiment = check_data(data)
    assert isinstance(experiment, Experiment)

    class DegradingWorld(LoadedWorld):
        async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
            self.max_ops = 6500
            return await super().revert(reason)

    run = await run_experiment(DegradingWorld(), experiment)
    assert run.status is Status.REJECTED
    assert run.why == "steps_reached >= 95% failed: 85.5%"  # 6,500 of the 7,600 ops/s that the 95% step offers
    assert [verdict.passed for verdict in run.verdicts] == [False, True, True]


def find_problem(change: Callable[[dict[str, Any]], None]) -> FileProblem:
    data = yaml.safe_load(RAMP_TEXT)
    change(data)
    problems = check_data(data)
    assert isinstance(problems, list), "the invalid file was accepted"
    return problems[0]


def get_arguments(data: dict[str, Any], n: int = 2) -> dict[str, Any]:
    """Return the arguments of the n-th step; the third is the first with a percentage of the peak."""
    arguments: dict[str, Any] = data["method"][n]["provider"]["arguments"]
    return arguments


@pytest.mark.parametrize(
    ("change", "message"),
    [
        pytest.param(
            lambda data: get_arguments(data).update(percent_of_peak=0), "0 is not a percentage from 1 to 100", id="0"
        ),
        pytest.param(
            lambda data: get_arguments(data).update(percent_of_peak=101),
            "101 is not a percentage from 1 to 100",
            id="101",
        ),
        pytest.param(
            lambda data: get_arguments(data).update(percent_of_peak="most"), "'most' is not a percentage", id="text"
        ),
        pytest.param(
            lambda data: get_arguments(data).update(percent_of_peak=True), "True is not a percentage", id="true"
        ),
        pytest.param(lambda data: data["method"].pop(0), "requires a measured peak", id="peak step removed"),
        pytest.param(
            lambda data: get_arguments(data, 0).update(params={"rate": 500}),
            "requires a measured peak",
            id="first load is throttled",
        ),
        pytest.param(
            lambda data: data["method"].pop(1),
            "'find-the-peak' is still active: add a revert_all step in between",
            id="revert after the peak removed",
        ),
        pytest.param(
            lambda data: get_arguments(data).update(params={"rate": 5}),
            "the rate is derived from the peak",
            id="both rate and percentage",
        ),
        pytest.param(
            lambda data: get_arguments(data).update(kind="hot-keys"), "applies only to overload", id="other kind"
        ),
    ],
)
def test_each_mistake_has_its_own_message(change: Callable[[dict[str, Any]], None], message: str) -> None:
    problem = find_problem(change)
    assert (problem.exit_code, problem.code) == (ExitCode.USAGE, "INVALID")
    assert problem.field.endswith("/percent_of_peak")
    assert message in problem.message


def test_mistake_names_the_line_of_its_argument() -> None:
    text = RAMP_TEXT.replace("percent_of_peak: 85}", "percent_of_peak: 185}")
    line = next(n for n, row in enumerate(text.splitlines(), 1) if "percent_of_peak: 185" in row)
    problems = check_experiment(parse_document(text.encode(), "ramp.yaml"))

    assert isinstance(problems, list)
    assert [problem.where for problem in problems] == [f"ramp.yaml:{line}"]


def test_standalone_overload_does_not_measure_peak() -> None:
    """The peak is measured only if a later step uses `percent_of_peak`, so other files need no metrics."""
    experiment = check_experiment(parse_document(library.find_experiment("load-overload").read_bytes(), "x.yaml"))  # type: ignore[union-attr]
    assert isinstance(experiment, Experiment)
    assert not any(step.measured for step in experiment.method)


def test_only_the_first_ramp_step_measures_the_peak() -> None:
    assert [step.peak for step in read_ramp().method if step.injects] == [True, False, False, False, False]


def test_chaos_run_says_that_it_measures_no_peak() -> None:
    """Chaos Toolkit's `chaos run` calls this action directly and measures no peak, so the error names our runner."""
    from chaoslib.exceptions import ActivityFailed

    from console.experiments.chaostoolkit.actions import inject

    with pytest.raises(ActivityFailed, match="chaos-console experiment run"):
        inject("overload", "load", percent_of_peak=85)


@pytest.mark.parametrize(("rate", "target"), [(0, 0), (0.4, 1), (1, 1), (5400, 5400), (5400.2, 5401)])
def test_rate_is_a_target_and_never_unlimited(rate: float, target: int) -> None:
    """go-ycsb accepts only integers and treats 0 as unlimited."""
    spec = InjectionSpec("x", {"threads": 128, "rate": rate}, 60)
    assert Overload().build_properties(spec) == ["threadcount=128", f"target={target}"]
