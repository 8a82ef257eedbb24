"""Injects faults into a simulated world without an engine or a journal, but with the rules of the guard."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import cast

from console.faults import guard, revert_procedure
from console.faults.actor import Actor
from console.faults.lab import Lab
from console.faults.lab_control import Policy
from console.faults.platform import load_platform
from console.faults.target_selection import SelectorError, select_targets
from console.model.cluster import Cluster
from console.model.fault import (
    ASKED_FOR,
    Availability,
    Fault,
    Injection,
    InjectionRequest,
    InjectionState,
    Outcome,
    Refusal,
    Revert,
    Target,
)
from console.model.vocabulary import FaultWord
from console.observe.clock import Clock
from console.observe.container_facts import ContainerFacts
from console.sim.evaluate.engine_view import read_container_facts
from console.sim.evaluate.staged_changes import Undo, Unstageable, throttle_disk
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.world import World

READ_BACK_TIMEOUT_S = 30.0
STAGED_LAB = "staged"


class StagedActor(Actor):
    """Implements the part of `Actor` that a demo needs. `advance_world` brings the world up to the clock before an
    act."""

    def __init__(self, world: World, clock: Clock, policy: Policy, advance_world: Callable[[], None]) -> None:
        # The base class is not initialised: it needs an engine and a journal, and here is neither.
        self.policy, self.disarmed, self.lab = policy, "", cast(Lab, None)
        self.world, self._clock, self.advance_world = world, clock, advance_world
        self._random = random.Random(f"targets/{policy.seed}")
        self._injections: dict[str, Injection] = {}
        self._reverts: dict[str, Undo] = {}
        self._changed: Callable[[], None] = lambda: None

    def set_listeners(self, changed: Callable[[], None], *_others: object) -> None:
        """Set the listener for changes."""
        self._changed = changed

    @property
    def injections(self) -> tuple[Injection, ...]:
        """All injections of this demo, newest last."""
        return tuple(self._injections.values())

    @property
    def live(self) -> tuple[Injection, ...]:
        """The injections that are not reverted."""
        return tuple(i for i in self._injections.values() if i.state.live)

    def list_due(self) -> list[Injection]:
        """Return nothing: a demo reverts its faults itself."""
        return []

    @property
    def faults(self) -> tuple[Fault, ...]:
        """The whole catalogue."""
        return tuple(kind.spec for kind in load_platform().kinds.values())

    async def list_availability(self) -> dict[str, Availability]:
        """Return which fault kinds can be staged."""
        cannot = Availability(False, "it cannot be staged without an engine")
        return {name: Availability(True) if name in ACT_BY_NAME else cannot for name in load_platform().kinds}

    async def inject(self, request: InjectionRequest, cluster: Cluster, now: float) -> tuple[Injection, ...] | Refusal:
        """Ask the guard, then inject."""
        self.advance_world()
        fault = load_platform().kinds[request.kind].spec
        containers = read_container_facts(self.world)
        try:
            targets = select_targets(request.selector, containers, cluster, fault.targets, self._random)
        except SelectorError as error:
            return Refusal("BAD_SELECTOR", str(error))
        duration = request.duration_s if request.duration_s is not None else fault.default_duration_s
        situation = guard.Situation(
            fault=fault,
            params={**{p.name: p.default for p in fault.params}, **request.params},
            duration_s=duration,
            targets=targets,
            selector=request.selector,
            containers=containers,
            cluster=cluster,
            live=self.live,
            availability=(await self.list_availability())[request.kind],
            limit=self.policy.limit,
            disarmed=self.disarmed,
            now=now,
        )
        refusal = guard.find_refusal(situation)
        if refusal is not None:
            return refusal
        if fault.one_by_one:
            return await self._inject_in_turn(situation, targets)
        return self._inject_now(situation, targets, fault.kind, self._clock.wall())

    async def _inject_in_turn(
        self, situation: guard.Situation, targets: Sequence[ContainerFacts]
    ) -> tuple[Injection, ...] | Refusal:
        """Inject into one target after the other, each when the previous one has recovered."""
        done: tuple[Injection, ...] = ()
        planned = self._clock.wall()
        for target in targets:
            step = self._inject_now(situation, [target], FaultWord.RESTART, planned)
            if isinstance(step, Refusal):
                return step
            done += step
            await self._clock.sleep(1.0)  # until the target is down
            await self._read_back(step[0], self._clock.now())
        return done

    def _inject_now(
        self, situation: guard.Situation, targets: Sequence[ContainerFacts], act: str, planned: float
    ) -> tuple[Injection, ...] | Refusal:
        injection = Injection(
            id=f"staged-{len(self._injections) + 1}",
            lab=STAGED_LAB,
            kind=situation.fault.kind,
            targets=tuple(Target(t.service, t.id, t.name, t.started_at) for t in targets),
            params=situation.params,
            state=InjectionState.VERIFIED,
            began_wall=planned,
            expires_wall=planned + situation.duration_s,
            owner=self.policy.owner,
            called=self._clock.now(),
            returned=self._clock.now(),
        )
        try:
            containers = [self.world.engine.containers[t.id] for t in targets]
            throttled = act == FaultWord.DISK_SLOW  # throttled as strongly as the fault kind does
            inject_fault = throttle_disk(situation.params["kilobytes"]) if throttled else ACT_BY_NAME[act]
            self._reverts[injection.id] = inject_fault(self.world, containers, 1.0)
        except Unstageable as error:
            return Refusal("NOT_HERE", str(error))
        self._injections[injection.id] = injection
        self._changed()
        return (injection,)

    async def revert_injections(
        self,
        ids: Sequence[str],
        reason: str = ASKED_FOR,
        progress: revert_procedure.Progress | None = None,
        on_undone: Callable[[Injection], None] | None = None,
    ) -> tuple[Revert, ...]:
        """Revert, then wait until every target runs."""
        del reason  # there is no journal
        results = []
        for injection in [i for i in self.live if i.id in ids]:
            self.advance_world()
            began = self._clock.now()
            self._reverts.pop(injection.id)()
            self._injections[injection.id] = replace(injection, state=InjectionState.REVERTED)
            if on_undone is not None:
                on_undone(injection)
            result = await self._read_back(injection, began)
            results.append(result)
            if progress is not None:
                progress(result)
            self._changed()
        return tuple(results)

    async def _read_back(self, injection: Injection, began: float) -> Revert:
        running_since: float | None = None
        while self._clock.now() - began < READ_BACK_TIMEOUT_S:
            await self._clock.sleep(0.25)
            states = {c.service: c.state_text for c in read_container_facts(self.world)}
            if any(states.get(t.service) != "running" for t in injection.targets):
                running_since = None
            elif running_since is None:
                running_since = self._clock.now()
            elif self._clock.now() - running_since >= revert_procedure.STABLE_S:
                verified = tuple(f"{t.service} runs" for t in injection.targets)
                return self._build_revert(injection, Outcome.COMPLETE, "reverted and verified", verified, began)
        return self._build_revert(injection, Outcome.PARTIAL, "a target does not run", (), began)

    def _build_revert(
        self, i: Injection, outcome: Outcome, detail: str, verified: tuple[str, ...], began: float
    ) -> Revert:
        return Revert(i.id, i.kind, i.component, outcome, detail, verified, round(self._clock.now() - began, 1))

    async def revert_all(
        self,
        reason: str,
        *,
        disarm: bool,
        progress: revert_procedure.Progress | None = None,
        on_undone: Callable[[Injection], None] | None = None,
    ) -> tuple[Revert, ...]:
        """Revert all live injections."""
        if disarm:
            self.disarmed = reason
        return await self.revert_injections([i.id for i in self.live], reason, progress, on_undone)

    async def arm(self, reason: str) -> Refusal | None:
        """Allow injections again."""
        if not reason.strip():
            return Refusal("NO_REASON", "arming needs a reason")
        self.disarmed = ""
        self._changed()
        return None

    async def set_load(self, on: bool) -> str:
        """Report that the load cannot be changed: it runs from the start."""
        return "the load runs" if on else "the load of a staged cluster cannot be stopped"

    async def record_action(self, action: str, **data: object) -> None:
        """Write nothing: there is no audit log, because nothing real is changed."""
