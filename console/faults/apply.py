"""Applies injections: rechecks the target, calls the platform, and verifies the effect."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

from console.model.clients.builtin_load import is_load_run
from console.model.fault import Injection, InjectionEvent
from console.model.injections.user_command import COMMAND
from console.model.platform import PlatformError
from console.storage import StorageError
from console.util.host_identity import read_boot_clock
from console.util.structs import replace

from .cross_platform.builtin_load import find_kind
from .cross_platform.log_limit import shorten_logs
from .cross_platform.online_settings import restore_online_settings
from .kind import FaultKind, NoEffectError, TargetGoneError, Undo, read_undo
from .lab import Lab, read_loop_time
from .pd.admin import expect_cluster
from .pd.down_time import shorten_down_time
from .registry import Registry

APPLY_TIMEOUT_S = 80.0  # docker stop may wait for its whole grace period
MAX_PENDING_CALL_S = APPLY_TIMEOUT_S + 40.0  # a call that has not taken effect by then is assumed lost
EFFECT_TIMEOUT_S = 5.0
EFFECT_POLL_S = 0.2


class NotAppliedError(Exception):
    """An injection could not be applied, or its effect could not be verified."""


class Applier:
    """Applies injections for an `Actor`. Each step is written to the journal before it runs."""

    def __init__(self, lab: Lab, registry: Registry, clock: Callable[[], float]) -> None:
        self._lab = lab
        self._registry = registry
        self._clock = clock

    async def apply_all(self, injections: Sequence[Injection], is_halted: Callable[[], bool]) -> list[str]:
        """Apply the injections, and return a one-line message for each error.

        They are applied concurrently, unless the fault type is sequential. A sequential fault stops at the first
        failure.

        Args:
            is_halted: Returns whether the kill switch has been used since the request was made.
        """
        errors = list[str]()

        async def apply_one(injection: Injection) -> None:
            try:
                await self._apply(self._get_kind(injection), injection, is_halted)
            except NotAppliedError as error:
                errors.append(str(error))

        if not self._get_kind(injections[0]).spec.one_by_one:
            await asyncio.gather(*map(apply_one, injections))
            return errors
        for number, injection in enumerate(injections, 1):
            await apply_one(injection)
            if errors:
                remaining_names = ", ".join(i.component for i in injections[number:])
                return [f"{errors[0]}; {remaining_names}: skipped"] if remaining_names else errors
        return []

    def _get_kind(self, injection: Injection) -> FaultKind[Any, Any]:
        kind = find_kind(self._lab, injection)
        assert kind is not None, "it was planned by its kind"
        return kind

    async def _apply(self, kind: FaultKind[Any, Any], injection: Injection, is_halted: Callable[[], bool]) -> None:
        """Apply the fault and verify its effect. Raises NotAppliedError."""
        try:
            await self._check_same_instance(injection)
            extra_s = kind.calculate_extra_apply_s(read_undo(injection)) + injection.params.get("grace", 0.0)
            deadline = read_boot_clock() + MAX_PENDING_CALL_S * self._lab.timeout_factor + extra_s
            injection = await self._registry.transition(
                injection, InjectionEvent.CALL_BEGAN, pending_until_boot=deadline
            )
            if is_halted():
                self._registry.put(replace(injection, pending_until_boot=0.0))
                raise NotAppliedError("the kill switch was pressed")
            injection, call = await self._call_engine(kind, injection)
            if call.cancelled():
                raise NotAppliedError(
                    f"{injection.kind} on {injection.component} was canceled or expired before it took effect"
                )
            call.result()
            injection = await self._advance_state(injection, InjectionEvent.CALL_ANSWERED)
            effect = await self._wait_for_effect(kind, self._lab.at_host(injection.host), read_undo(injection))
            event = InjectionEvent.EFFECT_FOUND
            if kind.spec.momentary:  # It ends here, so only its marker is left.
                event = InjectionEvent.ENDED_ITSELF
                settings = await restore_online_settings(self._lab, read_undo(injection))
                effect = "; ".join(filter(None, (effect, settings)))
                injection = replace(injection, pending_until_boot=read_boot_clock())
            await self._advance_state(injection, event, effect)
        except (PlatformError, StorageError, NoEffectError, TargetGoneError, TimeoutError) as error:
            reason = str(error) or f"{self._lab.controller} timed out{self._lab.timeout_hint}"
            raise NotAppliedError(f"{injection.kind} on {injection.component}: {reason}") from error
        finally:
            self._registry.forget_ended_call(injection.id)

    async def _check_same_instance(self, injection: Injection) -> None:
        """Raise TargetGoneError if a target was removed or restarted after it was selected."""
        for target in injection.targets:
            if injection.kind == COMMAND or is_load_run(target.container_id):  # Neither is a platform instance.
                continue
            facts = await self._lab.at_host(injection.host).inspect_instance(target.container_id)
            if facts is None:
                raise TargetGoneError(f"{target.service} was removed after it was chosen")
            if not target.is_same_instance(facts.id, facts.started_at):
                raise TargetGoneError(f"{target.service} was restarted after it was chosen")

    async def _call_engine(
        self, kind: FaultKind[Any, Any], injection: Injection
    ) -> tuple[Injection, asyncio.Task[None]]:
        """Apply the fault, and return the injection with updated call timestamps and the finished task.

        The call runs in a separate task so that a concurrent revert can wait for it or cancel it.
        """
        injection = replace(injection, called=self._clock())
        self._registry.put(injection)
        call = asyncio.create_task(_apply_in_time(kind, self._lab.at_host(injection.host), read_undo(injection)))
        self._registry.calls[injection.id] = call
        await asyncio.wait({call})
        if has_answered(call) and not call.cancelled():
            injection = replace(injection, returned=self._clock(), pending_until_boot=0.0)
            self._registry.put(replace(injection, state=self._registry[injection.id].state))
        return injection, call

    async def _wait_for_effect(self, kind: FaultKind[Any, Any], lab: Lab, undo: Undo) -> str:
        deadline = read_loop_time() + EFFECT_TIMEOUT_S * lab.timeout_factor
        while True:
            try:
                return await kind.check_effect(lab, undo)
            except NoEffectError:
                if kind.spec.one_by_one or read_loop_time() > deadline:
                    raise
            await asyncio.sleep(EFFECT_POLL_S)

    async def _advance_state(self, injection: Injection, event: InjectionEvent, note: str = "") -> Injection:
        """Record a state transition.

        Does nothing while the injection is being reverted, since the revert sets its state.
        """
        if injection.id in self._registry.reverts:
            return injection
        return await self._registry.transition(injection, event, note, pending_until_boot=injection.pending_until_boot)


def has_answered(call: asyncio.Task[None]) -> bool:
    """Return whether the platform call has ended with a definite result, so that it cannot take effect later.

    A timeout or a lost response is not a definite result.
    """
    if not call.done() or call.cancelled():
        return call.done()  # only multi-step faults are canceled, and only between calls
    error = call.exception()
    return not isinstance(error, TimeoutError) and not (isinstance(error, PlatformError) and error.may_take_effect)


async def _apply_in_time(kind: FaultKind[Any, Any], lab: Lab, undo: Undo) -> None:
    async with asyncio.timeout(APPLY_TIMEOUT_S * lab.timeout_factor + kind.calculate_extra_apply_s(undo)):
        with expect_cluster(undo.get("cluster_id", "")):
            await shorten_down_time(lab, undo)
            await shorten_logs(lab, undo)
            await kind.apply(lab, undo)
