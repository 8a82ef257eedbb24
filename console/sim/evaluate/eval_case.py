"""Evaluation cases and suites. A case is a scenario or a control, combined with a severity, a load and a seed."""

import math
from collections.abc import Iterable, Mapping
from itertools import product
from random import Random

from msgspec import Struct

from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.scenarios import Scenario
from console.util.structs import replace

from .simulated_observer import Style

# Host CPU contention and cluster parameters are randomized per run to prevent overfitting to one setup.
STRAIN_RANGE = (0.3, 1.0)
BUSY_EVERY_NTH = 3  # in a quick suite, every Nth scenario also runs on a busy host
# The workload rate in operations per second. None is unthrottled.
TARGET_BY_LOAD: Mapping[str, int | None] = {"idle": 600, "target": 3000, "full": None}
SEVERITY_BY_NAME = {"mild": 0.5, "full": 1.0}
MIN_CONTROL_SHARE = 0.4
# Controls without a scenario: no action, a sham fault, and a temporary load increase.
CONTROL_ACTS = (("nothing", "all-stores"), ("sham", "store"), ("load-step", "load"), ("sham", "pd-leader"))


class EvalCase(Struct, frozen=True):
    """The parameters of one simulated run. An empty `faults` means that no fault should be diagnosed."""

    name: str
    act: str  # what is injected: a key of `ACT_BY_NAME`, or `stall` for an observer stall
    target: str  # a selector for `choose_targets`
    severity: str  # a key of `SEVERITY_BY_NAME`
    load: str  # a key of `TARGET_BY_LOAD`
    seed: int
    lasts_s: float
    stores: int = 3
    faults: tuple[str, ...] = ()  # the fault types that count as a correct diagnosis
    data_plane: tuple[str, ...] = ()  # additional fault types accepted in data-plane mode
    component: str = "none"  # the expected component: `target`, a group, a service, or `none`
    elsewhere: tuple[str, ...] = ()  # other accepted components, if no source can identify the target
    control: bool = False  # if true, any alarm counts as a false alarm
    family: str = "other"
    style: Style = "session"
    busy: bool = False  # simulate a busy host

    @property
    def title(self) -> str:
        """A one-line description of the case."""
        host = " busy" if self.busy else ""
        return f"{self.name} {self.severity} {self.load}{host} seed {self.seed}"

    def build_spec(self) -> ClusterSpec:
        """Build the cluster spec for this case. Cases that simulate a busy host get randomized parameters."""
        baseline = ClusterSpec(
            seed=self.seed, stores=self.stores, regions=4 * self.stores, target=TARGET_BY_LOAD[self.load]
        )
        if not self.busy:
            return baseline
        chance = Random(f"world/{self.seed}/{self.name}")
        return replace(
            baseline,
            strain=chance.uniform(*STRAIN_RANGE),
            noise=chance.uniform(0.7, 1.5),
            metrics=chance.random() < 0.5,
            balanced=chance.random() < 0.7,
            threads=chance.choice((4, 8, 16)),
            host_cores=chance.choice((2, 4)),
        )


def build_case(scenario: Scenario, severity: str, load: str, seed: int, style: Style = "session") -> EvalCase:
    """Build a case from a scenario. The scenario must be one that the simulator can inject and score."""
    stage = scenario.stage
    answer = scenario.answer
    faults = tuple(f for f in answer.faults if f != "none")
    return EvalCase(
        name=scenario.id,
        act=stage.act,
        target=stage.target,
        severity=severity,
        load=load,
        seed=seed,
        lasts_s=stage.lasts_s,
        stores=stage.stores,
        faults=faults,
        data_plane=answer.data_plane,
        component=answer.component,
        elsewhere=answer.elsewhere,
        control=stage.control,
        family=scenario.family,
        style=style,
    )


def build_control(number: int, seed: int, style: Style = "session") -> EvalCase:
    chance = Random(f"control/{seed}/{number}")
    act, target = CONTROL_ACTS[number % len(CONTROL_ACTS)]
    return EvalCase(
        name=act,
        act=act,
        target=target,
        severity=chance.choice(tuple(SEVERITY_BY_NAME)),
        load=chance.choice(tuple(TARGET_BY_LOAD)),
        seed=seed * 1000 + number,
        lasts_s=40.0,
        control=True,
        style=style,
    )


def build_suite(
    catalogue: Iterable[Scenario],
    seeds: Iterable[int],
    *,
    quick: bool = False,
    style: Style = "session",
) -> list[EvalCase]:
    """Build a case for every scenario, severity, load and seed, and repeat each case on a busy host.

    Control cases are added until they make up at least 40% of the suite.

    Args:
        quick: Use one severity and load per scenario, selected by the seed, and repeat only every third case on a busy
            host.
    """
    cases: list[EvalCase] = []
    checkable = [scenario for scenario in catalogue if not scenario.not_checkable]
    for seed in seeds:
        scenario_cases: list[EvalCase] = []
        for scenario in checkable:
            scenario_cases += _build_scenario_cases(scenario, seed, quick, style)
        scenario_cases += _repeat_on_busy_host(scenario_cases, seed, quick)
        cases += scenario_cases

        for number in range(_count_missing_controls(scenario_cases)):
            cases.append(replace(build_control(number, seed, style), busy=number % 2 == 1))
    return cases


def _build_scenario_cases(scenario: Scenario, seed: int, quick: bool, style: Style) -> list[EvalCase]:
    variants = list(product(scenario.stage.severities, scenario.stage.loads))
    if quick:
        variants = [variants[(seed + scenario.number) % len(variants)]]

    cases = []
    for index, (severity, load) in enumerate(variants):
        case_seed = seed * 1000 + 100 + index * 7 + scenario.number * 31  # arbitrary offsets that vary the seed
        cases.append(build_case(scenario, severity, load, case_seed, style))
    return cases


def _repeat_on_busy_host(cases: list[EvalCase], seed: int, quick: bool) -> list[EvalCase]:
    every_nth = BUSY_EVERY_NTH if quick else 1
    busy_cases = []
    for index, case in enumerate(cases):
        if (index + seed) % every_nth == 0:
            busy_cases.append(replace(case, busy=True, seed=case.seed + 7))
    return busy_cases


def _count_missing_controls(cases: list[EvalCase]) -> int:
    """Return how many controls must be added for controls to make up `MIN_CONTROL_SHARE` of the cases."""
    control_count = sum(case.control for case in cases)
    fault_count = len(cases) - control_count
    # faults * share / (1 - share), calculated in whole tenths so that a float error cannot add a control
    required = math.ceil(int(fault_count * MIN_CONTROL_SHARE * 10) / int((1 - MIN_CONTROL_SHARE) * 10))
    return max(0, required - control_count)
