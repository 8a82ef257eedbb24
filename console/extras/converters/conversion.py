"""Collects the faults converted from another tool's file, and builds a single experiment from them."""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct, field

from console.experiments.file_format import EXTENSION_NAME, build_action
from console.model.component import Role
from console.model.experiment import MAX_DURATION_S
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.util.formatting import pluralize
from console.util.safe_output import clean_line
from console.util.structs import replace

from .foreign_fields import ForeignFields
from .target_choice import TargetChoice, choose_selector

DEFAULT_DURATION_S = 60.0
MAX_FAULTS = 50
CRASH_LOOP_MARGIN_S = 30.0  # extra time for the kills on a busy engine
LIST_OF_FAULTS = "see `chaos-console faults`"
MAX_RECOVERY_S = 120
MAX_REPEATS = 20  # maximum repetitions of a kill


class ConvertedFault(Struct, frozen=True):
    name: str
    kind: str
    target: str
    duration_s: float
    params: Mapping[str, float]
    pause_s: float = 0.0  # delay before this fault


class Conversion(Struct):
    """The faults converted so far, in injection order.

    Converters call `add_fault`, usually through `ForeignFault`. `build_experiment` then produces the experiment.
    """

    title: str = ""
    faults: list[ConvertedFault] = field(default_factory=list)
    pause_s: float = 0.0  # pending delay before the next fault

    @property
    def total_s(self) -> float:
        """The total duration of all faults and pauses."""
        return sum(f.duration_s + f.pause_s for f in self.faults) + self.pause_s

    def add_pause(self, seconds: float) -> None:
        """Wait at this point: after the faults added so far, and before the next one."""
        self.pause_s += seconds

    def add_fault(
        self, fields: ForeignFields, kind: FaultType, target: str, duration_s: float | None, params: Mapping[str, float]
    ) -> None:
        """Append a fault. Out-of-range values are clamped and reported on `fields`.

        Args:
            duration_s: None if the source file sets no time limit.
        """
        if len(self.faults) >= MAX_FAULTS:
            fields.report("", f"more than {MAX_FAULTS} faults; the rest are skipped")
            return

        fault = ConvertedFault(
            name=f"{kind}-{len(self.faults) + 1}",
            kind=str(kind),
            target=target,
            duration_s=_clamp_duration(fields, kind, duration_s),
            params=_clamp_params(fields, kind, params),
            pause_s=self.pause_s,
        )
        self.faults.append(fault)
        self.pause_s = 0.0

    def build_experiment(self, tool: str) -> dict[str, Any]:
        """Return the experiment document. Each fault is reverted before the next one starts."""
        description = f"Converted from {tool}: {pluralize(len(self.faults), 'fault')}"
        if len(self.faults) > 1:
            description += ", in sequence"
        return {
            "title": clean_line(self.title, 200) or f"Converted from {tool}",
            "description": f"{description}.",
            "configuration": {},
            "method": self._build_method(),
            "rollbacks": [build_action("revert-all", "revert_all")],
            "runtime": {"rollbacks": {"strategy": "always"}, "hypothesis": {"strategy": "default"}},
            "extensions": [self._build_extension()],
        }

    def _build_method(self) -> list[dict[str, Any]]:
        method: list[dict[str, Any]] = []
        for fault in self.faults:
            if method:
                method.append(build_action(f"before-{fault.name}", "revert_all"))
            method.append(self._build_injection(fault))
        if self.pause_s:
            final_wait = build_action("wait-at-the-end", "revert_all")
            method.append(final_wait | {"pauses": {"after": _simplify(self.pause_s)}})
        return method

    def _build_injection(self, fault: ConvertedFault) -> dict[str, Any]:
        arguments = {"kind": fault.kind, "target": fault.target, "duration": _simplify(fault.duration_s)}
        if fault.params:
            arguments["params"] = {name: _simplify(value) for name, value in fault.params.items()}
        action = build_action(fault.name, "inject", arguments)

        pauses = {}
        if fault.pause_s:
            pauses["before"] = _simplify(fault.pause_s)
        if len(self.faults) > 1 or self.pause_s:
            # Keep the fault active until the next step reverts it. Injecting `crash-loop` blocks until its last kill,
            # so only one interval (`every`) is left to wait.
            pauses["after"] = _simplify(fault.params.get("every", fault.duration_s))
        return action | {"pauses": pauses} if pauses else action

    def _build_extension(self) -> dict[str, Any]:
        summary = ", then ".join(dict.fromkeys(f"{fault.kind} on {fault.target}" for fault in self.faults))
        return {
            "name": EXTENSION_NAME,
            "version": 1,
            "experiment_type": "Infrastructure",
            "target_component": self.faults[0].target,
            "hypothesis": f"When {summary} ends, the system should return to steady state within {MAX_RECOVERY_S}s.",
            "environment": "test",
            "blast_radius": {"max_targets": 1},
            "duration": _simplify(min(MAX_DURATION_S, self.total_s)),
            "rollback_plan": ["revert the injection and verify it", "wait for steady state"],
            "success_criteria": [f"recovery < {MAX_RECOVERY_S}s"],
        }


def _clamp_duration(fields: ForeignFields, kind: FaultType, duration_s: float | None) -> float:
    """Return the nearest allowed duration, and report any change on `fields`."""
    if duration_s is None:
        duration_s = DEFAULT_DURATION_S
        if not FAULTS[kind].momentary:
            fields.report("", f"the original fault has no time limit; reverting after {duration_s:g}s")
    elif duration_s > MAX_DURATION_S:
        message = f"a duration of {duration_s:g}s is too long; the fault is reverted after {MAX_DURATION_S:g}s"
        fields.report(fields.find_source_field(duration_s), message)
    elif duration_s < 1:
        fields.report("", f"a duration of {duration_s:g}s is too short; using 1s")
    return max(1.0, min(MAX_DURATION_S, duration_s))


def _clamp_params(fields: ForeignFields, kind: FaultType, params: Mapping[str, float]) -> dict[str, float]:
    """Return the nearest allowed value of each parameter that the fault takes, and report any change on `fields`."""
    clamped_params = {}
    for parameter in FAULTS[kind].params:
        value = params.get(parameter.name)
        if value is None:
            continue
        nearest = min(parameter.high, max(parameter.low, value))
        clamped_params[parameter.name] = nearest
        if explanation := parameter.check(value):
            fields.report(fields.find_source_field(value), f"{explanation}; using {nearest:g}")
    return clamped_params


class ForeignFault(Struct, frozen=True):
    """A fault from another tool's file, ready to be converted.

    `duration_s` is None if the fault has no time limit. A repeated kill occurs `times` times, `every_s` seconds apart.
    """

    conversion: Conversion
    fields: ForeignFields
    choice: TargetChoice
    duration_s: float | None
    every_s: float = 0.0
    times: int = 1

    def convert_to(self, kind: FaultType, fields: ForeignFields | None = None, **params: float) -> None:
        """Add the equivalent console fault to the conversion.

        Args:
            fields: The nested mapping that describes the fault, if it differs from `self.fields`.
        """
        if self.choice.role is Role.TIDB and Role.TIDB not in FAULTS[kind].targets:
            self.fields.report("", f"{kind} does not work on TiDB, and is skipped")
            return
        if self.choice.is_empty:
            self.fields.report("", f"{kind} is skipped: its selector excludes every store and PD member")
            return
        target = choose_selector(self.fields, kind, self.choice)
        self.conversion.add_fault(fields or self.fields, kind, target, self.duration_s, params)

    def convert_kill(self, grace_s: float) -> None:
        """Convert a single or repeated kill with automatic restart into `restart` or `crash-loop` faults."""
        times = min(MAX_REPEATS, self.times)
        if times < self.times:
            self.fields.report("", f"{self.times} kills exceed the limit; using {times}")
        if times <= 1:
            if self.every_s:
                self.fields.report("", f"an interval of {self.every_s:g}s leaves time for one kill only")
            self.convert_to(FaultType.RESTART, grace=grace_s)
        elif not grace_s and can_repeat_kill(self.every_s):
            duration_s = max(self.duration_s or 0, times * self.every_s) + CRASH_LOOP_MARGIN_S
            replace(self, duration_s=duration_s).convert_to(FaultType.CRASH_LOOP, times=times, every=self.every_s)
        else:  # `crash-loop` has no grace period
            for _ in range(times):
                replace(self, duration_s=self.every_s).convert_to(FaultType.RESTART, grace=grace_s)


def can_repeat_kill(every_s: float) -> bool:
    """Return whether `crash-loop` supports this interval between kills."""
    parameters = {parameter.name: parameter for parameter in FAULTS[FaultType.CRASH_LOOP].params}
    return parameters["every"].check(every_s) is None


def _simplify(number: float) -> float:
    """Round to three decimals, and convert whole numbers to int so that they are written as `30`, not `30.0`."""
    rounded_number = round(number, 3)
    return int(rounded_number) if rounded_number == int(rounded_number) else rounded_number
