"""Converts LitmusChaos engines and experiments (docs/facts/other-tools.md 2)."""

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from console.model.fault_types.process import STOP_GRACE_S
from console.model.vocabulary import FaultType
from console.util.structs import replace

from .conversion import DEFAULT_DURATION_S, LIST_OF_FAULTS, Conversion, ForeignFault
from .foreign_fields import RUNS_ONCE, FieldPlace, ForeignFields
from .target_choice import ALL_PODS, POD_NAME_KEY, PodCondition, TargetChoice, choose_targets, parse_label_selector

DEFAULT_INTERVAL_S = 10
_DURATION_BY_EXPERIMENT = {"pod-delete": 30, "container-kill": 20, "pod-network-partition": 30}
_OUTBOUND = 1  # a value of the `direction` fault parameter
_TRUE_WORDS = ("true", "t", "1")
_FALSE_WORDS = ("false", "f", "0")
# These variables and fields only configure Litmus's own runner pods.
_RUNNER_VARIABLES = (
    "CONTAINER_RUNTIME", "SOCKET_PATH", "LIB", "LIB_IMAGE", "LIB_IMAGE_PULL_POLICY", "STRESS_IMAGE", "TC_IMAGE",
    "DATA_BLOCK_SIZE", "SET_HELPER_DATA", "INSTANCE_ID",
)  # fmt: skip
_RUNNER_FIELDS = ("chaosServiceAccount", "jobCleanUpPolicy", "monitoring", "components")
_DEFINITION_FIELDS = ("scope", "permissions", "image", "imagePullPolicy", "command", "args", "labels")


class _LitmusObjects(NamedTuple):
    engines: list[ForeignFields]  # the spec of each ChaosEngine
    definitions: dict[str, ForeignFields]  # the definition of each ChaosExperiment, by name


def convert_litmus(conversion: Conversion, objects: Sequence[ForeignFields]) -> None:
    """Convert each ChaosEngine and add its faults to `conversion`.

    ChaosExperiments in the same file provide defaults. If there are no engines, they are converted directly.
    """
    engines, definitions = _sort_objects(objects)
    if not engines:
        for name, definition in definitions.items():
            _add_experiment(conversion, name, _read_variables(definition), engine=None)
        return

    used_names = set[str]()
    for engine in engines:
        used_names.update(_add_engine(conversion, engine, definitions))
    for name, definition in definitions.items():
        if name not in used_names:
            definition.leave_out(f"{name} is skipped: no ChaosEngine in the file runs it")


def _sort_objects(objects: Sequence[ForeignFields]) -> _LitmusObjects:
    """Separate the engines from the experiment definitions, and report all other objects."""
    engines = []
    definitions = {}
    for resource in objects:
        kind = resource.consume_text("kind")
        spec = resource.open_fields("spec")
        metadata = resource.open_fields("metadata")
        metadata.ignore("namespace")
        if kind == "ChaosExperiment":
            definition = spec.open_fields("definition")
            definition.ignore(*_DEFINITION_FIELDS)
            definitions[metadata.consume_text("name")] = definition
        elif kind == "ChaosEngine":
            engines.append(spec)
        elif kind == "ChaosSchedule":
            spec.report_value("schedule", RUNS_ONCE)
            engines.append(spec.open_fields("engineTemplateSpec"))
        else:
            resource.leave_out(f"{kind} is skipped: it describes no fault")
    return _LitmusObjects(engines, definitions)


def _add_engine(conversion: Conversion, engine: ForeignFields, definitions: dict[str, ForeignFields]) -> list[str]:
    """Convert the experiments that an engine runs, and return their names."""
    engine.ignore(*_RUNNER_FIELDS)
    names = []
    for experiment in engine.open_list("experiments"):
        name = experiment.consume_text("name")
        names.append(name)
        spec = experiment.open_fields("spec")
        defaults = [definitions[name]] if name in definitions else []
        variables = _read_variables(*defaults, spec.open_fields("components"))
        _add_experiment(conversion, name, variables, engine)
        for probe in spec.open_list("probe"):
            probe.leave_out(f"{probe.consume_text('name')!r} is skipped; add it under `steady-state-hypothesis`")
    return names


def _read_variables(*owners: ForeignFields) -> ForeignFields:
    """Merge the `env` lists of several mappings into one. Later mappings override earlier ones."""
    ledger = owners[-1].ledger
    values = dict[str, object]()
    places = dict[str, FieldPlace]()
    for owner in owners:
        for entry in owner.open_list("env"):
            if not entry.has_value("name"):
                continue
            name = entry.consume_text("name")
            field = "valueFrom" if entry.has_value("valueFrom") else "value"
            if not entry.has_value(field):
                continue
            if name in places:  # an overridden value is not a difference
                ledger.mark_handled(places[name])
            values[name] = entry.data[field]
            places[name] = entry.locate(field)
    return ForeignFields(ledger, owners[-1].place, values, places)


def _add_experiment(conversion: Conversion, name: str, variables: ForeignFields, engine: ForeignFields | None) -> None:
    """Convert one Litmus experiment.

    Args:
        engine: The ChaosEngine spec that selects the target pods, if any.
    """
    convert = _CONVERTER_BY_NAME.get(name)
    if convert is None:
        instead = "a fault can target `host:NAME`" if name.startswith("node-") else LIST_OF_FAULTS
        variables.leave_out(f"no equivalent fault for {name}; {instead}")
        return
    ramp_s = variables.consume_seconds("RAMP_TIME") or 0.0
    default_s = _DURATION_BY_EXPERIMENT.get(name, DEFAULT_DURATION_S)
    _report_assumed(variables, "TOTAL_CHAOS_DURATION", f"{default_s:g}s")
    duration_s = variables.consume_number("TOTAL_CHAOS_DURATION", "s", default_s)
    conversion.add_pause(ramp_s)  # Litmus waits both before and after the fault
    convert(ForeignFault(conversion, variables, _consume_choice(variables, engine), duration_s))
    conversion.add_pause(ramp_s)
    variables.ignore(*_RUNNER_VARIABLES)
    variables.report_unhandled_variables()


def _report_assumed(variables: ForeignFields, name: str, assumed_value: str) -> None:
    if not variables.has_value(name):
        variables.report("", f"{name} comes from the in-cluster ChaosExperiment; assuming {assumed_value}")


def _consume_choice(variables: ForeignFields, engine: ForeignFields | None) -> TargetChoice:
    """Return the pods that the environment variables and the ChaosEngine select.

    If pods are listed by name, all of them are targets, as in Litmus. Otherwise `PODS_AFFECTED_PERC` sets the amount.
    """
    conditions = _parse_name_conditions(variables, "TARGET_PODS")
    if engine is not None:
        selectors = engine.open_fields("selectors")
        pods = selectors.open_list("pods")
        workloads = selectors.open_list("workloads")
        for other_choice in (*pods, *workloads)[1:]:
            other_choice.leave_out("only the first entry of `selectors` chooses the target")
        if pods:
            conditions += _parse_name_conditions(pods[0], "names")
        elif workloads:
            conditions += _parse_name_conditions(workloads[0], "names", "workload")
            conditions += parse_label_selector(workloads[0], "labels")
        else:
            conditions += parse_label_selector(engine.open_fields("appinfo"), "applabel")
    if variables.data.get("TARGET_CONTAINER") in ("tikv", "pd"):
        conditions += _parse_name_conditions(variables, "TARGET_CONTAINER", "container")
    choice = choose_targets(conditions)
    if choice.pods:
        choice = replace(choice, count=ALL_PODS)
    else:
        choice = replace(choice, percent=max(0.0, variables.consume_number("PODS_AFFECTED_PERC", "%", 0)))
    if not choice.percent and len(choice.pods) < 2:
        variables.ignore("SEQUENCE")
    return choice


def _parse_name_conditions(fields: ForeignFields, name: str, key: str = POD_NAME_KEY) -> list[PodCondition]:
    """Convert a field with comma-separated names to one condition on `key`, or to none if it is empty."""
    names = [part.strip() for part in str(fields.consume_value(name) or "").split(",") if part.strip()]
    return [PodCondition(fields, name, key, names)] if names else []


def _repeat_kill(fault: ForeignFault, grace_s: float) -> None:
    """Add a kill at the start of each `CHAOS_INTERVAL`."""
    _report_assumed(fault.fields, "CHAOS_INTERVAL", f"{DEFAULT_INTERVAL_S}s")
    every_s = fault.fields.consume_number("CHAOS_INTERVAL", "s", DEFAULT_INTERVAL_S)
    if every_s < 1:
        fault.fields.report("CHAOS_INTERVAL", f"{every_s:g}s is too short; using 1s")
        every_s = 1
    replace(fault, every_s=every_s, times=math.ceil((fault.duration_s or 0) / every_s)).convert_kill(grace_s)


def _convert_pod_delete(fault: ForeignFault) -> None:
    _report_assumed(fault.fields, "FORCE", "true")
    is_forced = fault.fields.consume_word("FORCE", (*_TRUE_WORDS, *_FALSE_WORDS), "true") in _TRUE_WORDS
    fault.fields.report("", "the process is restarted; its pod is not deleted")
    _repeat_kill(fault, 0.0 if is_forced else STOP_GRACE_S)


def _convert_container_kill(fault: ForeignFault) -> None:
    signal = fault.fields.consume_word("SIGNAL", ("sigkill", "sigterm"), "sigkill")
    _repeat_kill(fault, 0.0 if signal == "sigkill" else STOP_GRACE_S)


def _convert_latency(fault: ForeignFault) -> None:
    delay = fault.fields.consume_number("NETWORK_LATENCY", "ms", 2000)
    fault.convert_to(FaultType.LATENCY, delay=delay, jitter=fault.fields.consume_number("JITTER", "ms", 0))


def _convert_share(kind: FaultType, variable: str, fault: ForeignFault) -> None:
    fault.convert_to(kind, percent=fault.fields.consume_number(variable, "%", 100), direction=_OUTBOUND)


def _convert_rate_limit(fault: ForeignFault) -> None:
    fault.convert_to(FaultType.BANDWIDTH, rate=fault.fields.consume_rate("NETWORK_BANDWIDTH", "1mbit"))


def _convert_cpu_hog(fault: ForeignFault) -> None:
    _report_assumed(fault.fields, "CPU_CORES", "1")
    fault.convert_to(FaultType.CPU_STRESS, workers=fault.fields.consume_number("CPU_CORES", "", 1))


def _convert_memory_hog(fault: ForeignFault) -> None:
    fault.fields.report("", "lowers the container memory limit instead of allocating memory")
    fault.convert_to(FaultType.MEMORY)


def _convert_io_stress(fault: ForeignFault) -> None:
    fault.fields.report("", "throttles writes instead of generating disk load")
    fault.convert_to(FaultType.DISK_SLOW)


def _convert_disk_fill(fault: ForeignFault) -> None:
    if fault.fields.has_value("EPHEMERAL_STORAGE_MEBIBYTES") and not fault.fields.has_value("FILL_PERCENTAGE"):
        fault.convert_to(
            FaultType.DISK_FULL, megabytes=fault.fields.consume_number("EPHEMERAL_STORAGE_MEBIBYTES", "MB", 0)
        )
        return
    share = fault.fields.consume_text("FILL_PERCENTAGE", "80")
    fault.fields.report(
        "FILL_PERCENTAGE", f"writes a fixed-size file instead of filling {share}%; set the size with `megabytes`"
    )
    fault.convert_to(FaultType.DISK_FULL)


def _convert_plainly(kind: FaultType, fault: ForeignFault) -> None:
    fault.convert_to(kind)


_CONVERTER_BY_NAME: dict[str, Callable[[ForeignFault], None]] = {
    "pod-delete": _convert_pod_delete,
    "container-kill": _convert_container_kill,
    "pod-network-latency": _convert_latency,
    "pod-network-loss": partial(_convert_share, FaultType.LOSS, "NETWORK_PACKET_LOSS_PERCENTAGE"),
    "pod-network-duplication": partial(_convert_share, FaultType.DUPLICATE, "NETWORK_PACKET_DUPLICATION_PERCENTAGE"),
    "pod-network-corruption": partial(_convert_share, FaultType.CORRUPT, "NETWORK_PACKET_CORRUPTION_PERCENTAGE"),
    "pod-network-rate-limit": _convert_rate_limit,
    "pod-network-partition": partial(_convert_plainly, FaultType.PARTITION),
    "pod-cpu-hog": _convert_cpu_hog,
    "pod-cpu-hog-exec": _convert_cpu_hog,
    "pod-memory-hog": _convert_memory_hog,
    "pod-memory-hog-exec": _convert_memory_hog,
    "pod-io-stress": _convert_io_stress,
    "disk-fill": _convert_disk_fill,
    "pod-dns-error": partial(_convert_plainly, FaultType.DNS),
}
