"""A run passes only if its faults really happened. The mock cluster meets every criterion, whatever is injected."""

from collections.abc import Sequence
from dataclasses import dataclass

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Step
from console.model.fault import ASKED_FOR, DOMAIN, DURATION_OVER, Injection, InjectionRequest, InjectionState, Revert
from console.model.servers.state import Instance
from console.util.structs import replace

from .fake_world import FakeWorld, build_experiment, run_experiment

EXPERIMENT = build_experiment(success_criteria=["recovery < 120s"])
(KILL,) = EXPERIMENT.method
REVERT = Step("revert", {"type": "action"}, reverts=True)
ACTION = Step("delete-pod", {"type": "action"})
PROBE = Step("pod-is-gone", {"type": "probe"})


def with_method(*steps: Step) -> Experiment:
    return replace(EXPERIMENT, method=steps)


@dataclass
class EarlyEndWorld(FakeWorld):
    """Its fault ends after `lasts_s`, for `reason`."""

    lasts_s: float = 5
    reason: str = ASKED_FOR

    async def sleep(self, seconds: float) -> None:
        await super().sleep(seconds)
        if self.hurt and self.t >= self.injected + self.lasts_s:
            self.reverted_at = self.t

    def is_still_injected(self, injections: Sequence[Injection]) -> bool:
        return self.hurt

    async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
        return tuple(replace(each, reason=self.reason) for each in await super().revert(reason, kind))


@pytest.mark.parametrize("reason", [ASKED_FOR, "ended early: tikv1 was restarted"])
async def test_fault_that_something_else_ended_is_inconclusive(reason: str) -> None:
    run = await run_experiment(EarlyEndWorld(reason=reason), EXPERIMENT)
    assert run.exit_code == ExitCode.NOT_RUN
    assert run.why.startswith("the kill fault on tikv1 lasted only")
    assert reason in run.why
    assert "nothing else reverts the fault" in run.advice[0]
    assert [gate.name for gate in run.gates if gate.mandatory and not gate.passed] == ["Hypothesis Tested"]


async def test_expired_fault_happened_and_is_judged_by_its_own_time() -> None:
    """The run lasts 40s, so its second half has no fault left."""
    assert (await run_experiment(EarlyEndWorld(reason=DURATION_OVER), EXPERIMENT)).exit_code == ExitCode.OK

    world = EarlyEndWorld(reason=DURATION_OVER, lasts_s=12, loss=0.9)
    run = await run_experiment(world, replace(EXPERIMENT, criteria=("throughput >= 50%",)))
    assert run.why.startswith("throughput >= 50% failed: 10%")


@pytest.mark.parametrize(
    ("steps", "code"),
    [
        pytest.param((KILL, REVERT), ExitCode.NOT_RUN, id="no pause before the revert"),
        pytest.param((replace(KILL, after_s=5), REVERT), ExitCode.OK, id="pause before the revert"),
        pytest.param((replace(KILL, after_s=45), REVERT, KILL), ExitCode.NOT_RUN, id="injected after the duration"),
    ],
)
async def test_fault_must_be_held(steps: tuple[Step, ...], code: ExitCode) -> None:
    run = await run_experiment(FakeWorld(), with_method(*steps))
    assert run.exit_code == code, run.why
    assert ("was reverted immediately" in run.why) is (code == ExitCode.NOT_RUN)


async def test_one_shot_fault_needs_no_duration() -> None:
    class RestartWorld(EarlyEndWorld):
        async def inject(self, request: InjectionRequest) -> tuple[Injection, ...]:
            return tuple(replace(each, state=InjectionState.REVERTED) for each in await super().inject(request))

    assert (await run_experiment(RestartWorld(lasts_s=0, reason=""), EXPERIMENT)).exit_code == ExitCode.OK


@pytest.mark.parametrize(("zone", "code"), [("", ExitCode.NOT_RUN), ("a", ExitCode.OK)])
async def test_zone_fault_needs_every_server_located(zone: str, code: ExitCode) -> None:
    class ZoneWorld(FakeWorld):
        def cluster(self) -> Cluster:
            return replace(super().cluster(), instances={"pd0": Instance("pd0", "pd0", Role.PD, "running", zone=zone)})

        async def inject(self, request: InjectionRequest) -> tuple[Injection, ...]:
            return tuple(replace(each, undo={DOMAIN: "zone:b"}) for each in await super().inject(request))

    run = await run_experiment(ZoneWorld(), EXPERIMENT)
    assert run.exit_code == code, run.why


@pytest.mark.parametrize(
    ("steps", "has_effect", "code"),
    [
        pytest.param((ACTION,), False, ExitCode.NOT_RUN, id="no effect"),
        pytest.param((PROBE, ACTION), False, ExitCode.NOT_RUN, id="probe before the action"),
        pytest.param((ACTION, PROBE), False, ExitCode.OK, id="confirmed by a probe"),
        pytest.param((ACTION,), True, ExitCode.OK, id="detected"),
        pytest.param((ACTION, KILL), False, ExitCode.OK, id="beside a console fault"),
    ],
)
async def test_custom_action_must_show_an_effect(steps: tuple[Step, ...], has_effect: bool, code: ExitCode) -> None:
    class ActionWorld(FakeWorld):
        async def perform_activity(self, step: Step) -> str:
            if has_effect:
                self.injected = self.t
            return "done"

    run = await run_experiment(ActionWorld(), with_method(*steps))
    assert run.exit_code == code, run.why
