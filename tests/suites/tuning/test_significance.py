"""Test the significance test, and the error rates of the verdict of `experiment tune`.

See docs/internals/test-methods.md.
"""

import statistics
from collections import Counter
from random import Random

import pytest

from console.model.servers.election_advice import ElectionSettings
from console.reports.run_comparison import MIN_RUNS
from console.reports.significance import calculate_t_tail, is_beyond_noise
from console.storage.runs import StoredRun
from console.suites.tuning.result import TuningCost
from console.suites.tuning.verdict import MAX_UNCLEAR_RUNS, TuningSide, TuningVerdict, evaluate_candidate
from console.util.structs import replace

TRIALS = 1000


def build_side(name: str, outages: list[float], write_stalls: list[float], recoveries=None) -> TuningSide:
    runs = []
    for number, (outage, stall) in enumerate(zip(outages, write_stalls, strict=True)):
        facts = {"outage_s": outage, "consistency": {"verdict": "valid", "longest_gap_s": stall}}
        recovery = 5 if recoveries is None else recoveries[number]
        run = StoredRun(
            id=f"{name}{number}", experiment="e", source="", type="", scope="", max_targets=1, status="CONFIRMED",
            rollback="COMPLETE", why="", project="lab", mode="LIVE", began_wall=0, ended_wall=1, detection_s=1,
            recovery_s=recovery, folder="", journal={"chaos-console": facts},
        )  # fmt: skip
        runs.append(run)
    cost = TuningCost(ElectionSettings(), idle_cpu_percent=10.0, pauses=())
    return TuningSide(name, (), runs, [cost] * len(runs))


def draw_run(random: Random, speedup: float) -> tuple[float, float, float]:
    """Draw an outage, a write stall and a recovery time. Real default outages ranged from 8 to 25s."""
    election = min(25.0, max(8.0, random.lognormvariate(2.6, 0.3))) / speedup
    return round(election + random.uniform(-1, 1)), election + random.uniform(0, 2), random.uniform(2, 12)


def build_drawn_side(name: str, runs: list[tuple[float, float, float]]) -> TuningSide:
    outages, write_stalls, recoveries = map(list, zip(*runs, strict=True))
    return build_side(name, outages, write_stalls, recoveries)


def simulate_tuning(random: Random, speedup: float) -> tuple[TuningVerdict, int]:
    """Add runs until the verdict is clear or the limit is reached. Return the verdict and the runs per side."""
    baseline, candidate = [], []
    while True:
        baseline.append(draw_run(random, 1.0))
        candidate.append(draw_run(random, speedup))
        if len(baseline) < MIN_RUNS:
            continue
        evaluation = evaluate_candidate(build_drawn_side("b", baseline), build_drawn_side("c", candidate))
        if not evaluation.is_unclear or len(baseline) == MAX_UNCLEAR_RUNS:
            return evaluation.verdict, len(baseline)


@pytest.mark.longest
@pytest.mark.parametrize(
    ("speedup", "lowest", "highest"),
    [(1, 0.0, 0.05), (2, 0.8, 1.0), (3, 0.95, 1.0)],
    ids=["no gain is rarely reported", "2x gain is usually found", "3x gain is almost always found"],
)
def test_improved_verdict_rate_is_within_bounds(speedup: float, lowest: float, highest: float) -> None:
    random = Random(speedup)
    results = [simulate_tuning(random, speedup) for _ in range(TRIALS)]
    verdicts = Counter(verdict for verdict, _ in results)
    print(speedup, dict(verdicts), "mean runs per side:", statistics.mean(runs for _, runs in results))

    assert lowest <= verdicts[TuningVerdict.IMPROVED] / TRIALS <= highest
    assert verdicts[TuningVerdict.WORSE] / TRIALS <= 0.05


@pytest.mark.parametrize(
    ("t", "degrees_of_freedom", "tail"),
    [(12.706, 1, 0.05), (9.925, 2, 0.01), (3.182, 3, 0.05), (4.604, 4, 0.01), (3.499, 7, 0.01), (1.697, 30, 0.1)],
)
def test_the_t_distribution_matches_its_table(t: float, degrees_of_freedom: int, tail: float) -> None:
    """The cases are two-sided critical values from a standard table of Student's t."""
    assert calculate_t_tail(t, degrees_of_freedom) == pytest.approx(tail, rel=0.002)


@pytest.mark.thorough
def test_more_runs_raise_power_without_more_false_positives() -> None:
    random = Random(1)

    def measure_rate(runs: int, low: float, high: float) -> float:
        """Return how often outages of `low` to `high` seconds differ significantly from outages of 10 to 20s."""

        def draw(low: float, high: float) -> list[float]:
            return [random.uniform(low, high) for _ in range(runs)]

        return statistics.mean(is_beyond_noise(draw(10, 20), draw(low, high), resolution=1.0) for _ in range(TRIALS))

    power = {runs: measure_rate(runs, low=5, high=10) for runs in (3, 5, 10)}
    false_positive_rates = [measure_rate(runs, low=10, high=20) for runs in (3, 5, 10)]

    assert power[3] < power[5] <= power[10] == 1
    assert max(false_positive_rates) < 0.02  # The significance level is 0.01, plus a margin for sampling.


def test_an_outage_that_was_too_short_to_measure_does_not_hide_a_gain() -> None:
    """Throughput is sampled once a second, so the candidate's first run shows no outage despite its write stall."""
    baseline = build_side("b", outages=[8, 12, 15.1], write_stalls=[9.8, 13.8, 17.6])
    candidate = build_side("c", outages=[0, 2.7, 3], write_stalls=[2.7, 3.5, 3.9])
    assert evaluate_candidate(baseline, candidate).verdict == "improved"


@pytest.mark.parametrize(
    ("write_stalls", "verdict", "needs_more_runs"),
    [
        pytest.param([40, 41, 42], "worse", False, id="clearly longer"),
        pytest.param([16, 45, 90], "inconclusive", True, id="longer but noisy"),
        pytest.param([14, 15, 17], "improved", False, id="unchanged"),
    ],
)
def test_longer_write_stall_prevents_improved_verdict(write_stalls: list, verdict: str, needs_more_runs: bool) -> None:
    baseline = build_side("b", outages=[14, 15, 16], write_stalls=[14, 15, 16])
    candidate = build_side("c", outages=[3, 3.1, 3.2], write_stalls=write_stalls)

    evaluation = evaluate_candidate(baseline, candidate)

    assert evaluation.verdict == verdict
    assert evaluation.is_unclear == needs_more_runs


def worsen(random: Random, side: TuningSide, change: str) -> TuningSide:
    """Return a worse candidate. Only its longest outage grows, because evening out the runs reduces the noise."""
    outages = [run.outage_s for run in side.runs]
    stalls = [run.facts["consistency"]["longest_gap_s"] for run in side.runs]
    values = random.choice([outages, stalls])
    if change == "longer outage":
        values[values.index(max(values))] *= random.uniform(1, 10)
    elif change == "less evidence":
        values[random.randrange(len(values))] = None
    else:  # "failed criterion"
        return replace(side, runs=[replace(side.runs[0], status="HYPOTHESIS_REJECTED"), *side.runs[1:]])
    return build_side(side.name, outages, stalls)


@pytest.mark.thorough
@pytest.mark.parametrize("change", ["longer outage", "less evidence", "failed criterion"])
def test_worse_or_interrupted_candidate_never_becomes_improved(change: str) -> None:
    random = Random(change)

    def draw(mean_s: float) -> list[float]:
        return [mean_s * random.uniform(0.9, 1.1) for _ in range(MIN_RUNS)]

    for _ in range(200):
        baseline = build_side("b", draw(15), draw(15))
        candidate = build_side("c", draw(random.uniform(2, 20)), draw(random.uniform(10, 30)))
        assert evaluate_candidate(baseline, candidate, "interrupted").verdict is TuningVerdict.INCONCLUSIVE

        if evaluate_candidate(baseline, candidate).verdict is not TuningVerdict.IMPROVED:
            assert evaluate_candidate(baseline, worsen(random, candidate, change)).verdict is not TuningVerdict.IMPROVED
