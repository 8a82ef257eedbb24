"""Test the effect, revert and journal states of every fault type on every target role.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.
"""

from dataclasses import replace

import pytest

from console.model.fault import InjectionState, Outcome
from tests.support.marks import parametrize_first_quick

from .cases import CASES, check_refusal
from .effect_checks import EFFECT_CHECKS, InjectedFault
from .environment import LabEnv
from .fixtures import KINDS, Injector
from .journal_file import list_steps

INJECT_STEPS = ["intent", "applying", "applied", "verified"]
REVERT_STEPS = ["reverting", "reverted"]
ONE_SHOT_STEPS = ["intent", "applying", "applied", "reverted"]  # A fault such as a restart leaves nothing to revert.


async def observe_before(lab_env: LabEnv, kind: str, target: str) -> InjectedFault:
    """Return the state of the target before the injection."""
    defaults = {param.name: param.default for param in KINDS[kind].spec.params}
    params = {**defaults, **lab_env.params.get(kind, {})}
    pd_state = await lab_env.read_pd_state() if KINDS[kind].spec.family == "control plane" else {}
    return InjectedFault(
        lab_env,
        target,
        injection="",
        before=await lab_env.inspect(target),
        reported=pd_state,
        since=await lab_env.read_time(),
        params=params,
    )


@parametrize_first_quick(("kind", "target"), CASES)
async def test_fault_takes_effect_and_is_reverted(lab_env: LabEnv, injector: Injector, kind: str, target: str) -> None:
    """Docker, HTTP requests and iptables-save confirm both the effect and the restored state."""
    if kind == "leader-transfer":  # The other cases target tikv1, pd1 or ycsb.
        target = (await lab_env.read_pd_state())["leader"]
    # `lab_env.cannot` lists the fault types that this engine lacks. With several hosts, targets run on the last one.
    availability = await injector.actor.check_availability(kind, injector.actor.lab.hosts[-1:])
    assert availability.ok == (kind not in lab_env.cannot), (availability, lab_env.cannot.get(kind))
    baseline = await observe_before(lab_env, kind, target)
    snapshot = await lab_env.snapshot_all()

    # A fault that this cluster cannot support must be refused.
    if not availability.ok:
        await check_refusal(lab_env, injector, kind, target, "UNAVAILABLE", availability.reason)
        return
    if kind == "memory" and not baseline.before["HostConfig"]["Memory"]:
        await check_refusal(lab_env, injector, kind, target, "NOT_HERE", "no memory limit")
        return
    if kind == "scale-out" and len(injector.actor.lab.hosts) > 1:
        await check_refusal(lab_env, injector, kind, target, "NOT_HERE", "could not resolve the new store's name")
        return

    # Inject, then check the effect and the journal.
    injection = await injector.inject_or_fail(kind, target, **baseline.params)
    assert await EFFECT_CHECKS[kind](replace(baseline, injection=injection.id))
    if kind in ("kill", "stop", "partition"):
        assert await lab_env.probe_port(target) in lab_env.lost_port  # refused, or no longer published
    if KINDS[kind].spec.momentary:
        assert list_steps(injector.database, injection.id) == ONE_SHOT_STEPS
    else:
        assert list_steps(injector.database, injection.id) == INJECT_STEPS
        assert injection.state is InjectionState.VERIFIED

    # Revert, then check that everything is restored.
    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_all() == snapshot
    assert await lab_env.list_helpers() == []
    if target != "ycsb":  # go-ycsb has no health endpoint.
        assert await lab_env.probe_port(target) == 200
    if baseline.reported:  # PD's state, which is read only for control plane faults
        assert await lab_env.read_pd_state() == baseline.reported
    if not KINDS[kind].spec.momentary:
        assert list_steps(injector.database, injection.id) == INJECT_STEPS + REVERT_STEPS
    assert not injector.actor.live


def test_every_kind_has_an_effect_check() -> None:
    """Every fault type has an effect check that is independent of the console."""
    assert set(EFFECT_CHECKS) == set(KINDS)


@pytest.mark.thorough
async def test_a_stop_takes_its_grace_only_when_it_must(lab_env: LabEnv, injector: Injector) -> None:
    """A target that ignores SIGTERM is killed after the grace period, and is still restarted."""
    await lab_env.make_stubborn("tikv2")
    snapshot = await lab_env.snapshot_service("tikv2")
    injection = await injector.inject_or_fail("stop", "tikv2", grace=1)
    assert (await lab_env.inspect("tikv2"))["State"]["ExitCode"] == 137  # 128 + SIGKILL

    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_service("tikv2") == snapshot


@pytest.mark.thorough
async def test_role_selects_its_container_at_injection(lab_env: LabEnv, injector: Injector) -> None:
    """A selector is resolved at injection, and the injection records the exact container that it chose."""
    injection = await injector.inject_or_fail("pause", "random")
    (target,) = injection.targets
    raw = await lab_env.inspect(target.service)

    assert raw["Id"] == target.container_id
    assert raw["State"]["StartedAt"] == target.started_at
    assert raw["State"]["Paused"]
