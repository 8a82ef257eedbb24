"""The cases of an evaluation: a scenario or a control with a severity, a load and a seed, and the suites of them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from random import Random

from msgspec import Struct

from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.scenarios import Scenario
from console.util.structs import replace

from .simulated_observer import Style

# A host that is short of CPU time, and the differences between clusters, are drawn again for each flight, so that
# nothing is tuned to one of them.
STRAIN_RANGE = (0.3, 1.0)
BUSY_EVERY_NTH = 3  # one in so many scenarios of a quick suite also runs on a busy host
TARGET_BY_LOAD: Mapping[str, int | None] = {"idle": 600, "target": 3000, "full": None}
SEVERITY_BY_NAME = {"mild": 0.5, "full": 1.0}
MIN_CONTROL_SHARE = 0.4
# Controls that are not scenarios: nothing, a fault without an effect, load that comes and goes.
CONTROL_ACTS = (("nothing", "all-stores"), ("sham", "store"), ("load-step", "load"), ("sham", "pd-leader"))


class EvalCase(Struct, frozen=True):
    """A flight to run.

    `faults` empty: there is nothing to find.
    """

    name: str
    act: str
    target: str
    severity: str
    load: str
    seed: int
    lasts_s: float
    stores: int = 3
    faults: tuple[str, ...] = ()
    data_plane: tuple[str, ...] = ()
    component: str = "none"
    elsewhere: tuple[str, ...] = ()
    control: bool = False  # no alarm may be raised, whether anything is found or not
    family: str = "other"
    style: Style = "session"
    busy: bool = False

    @property
    def title(self) -> str:
        """The case in one line."""
        return f"{self.name} {self.severity} {self.load}{' busy' if self.busy else ''} seed {self.seed}"

    def build_spec(self) -> ClusterSpec:
        """Return the cluster of the flight."""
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
    """Build the case of a scenario whose check can be automated."""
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
    """Build the n-th control of a seed."""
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
    """Build scenario x severity x load x seed, and so many controls that they are at least 40 % of all.

    Args:
        quick: One severity and one load of each scenario, which change with the seed.
    """
    cases: list[EvalCase] = []
    checkable = [s for s in catalogue if not s.not_checkable]
    for seed in seeds:
        staged: list[EvalCase] = []
        for scenario in checkable:
            grid = [(sev, load) for sev in scenario.stage.severities for load in scenario.stage.loads]
            chosen = [grid[(seed + scenario.number) % len(grid)]] if quick else grid
            staged += [
                build_case(scenario, sev, load, seed * 1000 + 100 + n * 7 + scenario.number * 31, style)
                for n, (sev, load) in enumerate(chosen)
            ]
        busy_every_nth = BUSY_EVERY_NTH if quick else 1
        staged += [
            replace(c, busy=True, seed=c.seed + 7) for n, c in enumerate(staged) if (n + seed) % busy_every_nth == 0
        ]
        control_count = sum(c.control for c in staged)
        fault_count = len(staged) - control_count
        missing_controls = max(
            0, -(-int(fault_count * MIN_CONTROL_SHARE * 10) // int((1 - MIN_CONTROL_SHARE) * 10)) - control_count
        )
        cases += staged + [replace(build_control(n, seed, style), busy=n % 2 == 1) for n in range(missing_controls)]
    return cases
