"""Helper containers, which apply a fault in the target's namespaces and revert it automatically on expiry.

Each injection has one labeled helper, which runs `chx` (nettools/chx). The helper image is never pulled. If it is
missing from the engine, the faults that need it are reported as unavailable.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Sequence
from typing import Any, NotRequired

from msgspec import Struct

from console.faults.kind import InstanceUndo, MarkedUndo, finish_despite_cancel
from console.faults.other_users import helper_owner
from console.model.fault import Availability
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError

from ..lab import LAB_LABEL, DockerLab
from . import probe_cache

HELPER_IMAGE = "chaos-console/nettools:2"  # an engine rebuilds the image only if the tag changes
BUILD_IMAGE_HINT = "`chaos-console dev nettools` builds it on the engine"
READY_TIMEOUT_S = 12.0
EXTRA_LIFETIME_S = 8.0  # the helper exits this long after its injection expires
ONE_SHOT_TIMEOUT_S = 8.0
REMOVAL_GRACE_S = 20.0  # time for the owner to remove a finished helper before it counts as abandoned
_MEMORY_BYTES = 96 << 20
IMAGE_MISSING = Availability(
    ok=False, reason=f"the helper image {HELPER_IMAGE} is not on this engine", remedy=BUILD_IMAGE_HINT
)
_log = logging.getLogger(__name__)


class HelperUndo(MarkedUndo):
    """The revert plan of a fault that a helper container keeps active."""

    seconds: int  # the helper reverts the fault automatically after this time
    seen_clean: NotRequired[bool]  # set during a revert, and never stored


def build_helper_name(injection: str, role: str = "hold") -> str:
    return f"chaos-console-{role}-{injection}"


def is_one_shot(container: str) -> bool:
    """Return whether this is a single-command helper, whose creator may still be reading its output."""
    return container.startswith(build_helper_name("", "once"))


class HelperSpec(Struct, frozen=True):
    """A helper container's access to the target and the host."""

    network_of: str = ""  # the container whose network namespace to join; empty for no network
    capabilities: tuple[str, ...] = ("NET_ADMIN",)
    volumes_from: str = ""
    binds: tuple[str, ...] = ()
    cgroup_parent: str = ""
    sees_control_groups: bool = False  # use the host's cgroup namespace, required to move processes on cgroup v2
    sees_processes_of: str = ""  # the container whose PID namespace to join
    shell_image: str = ""  # if set, run the command in this image's shell instead of the helper image
    is_script: bool = False  # the command is Python source and its arguments; the container is removed when it exits
    memory_bytes: int = _MEMORY_BYTES


def build_labels(lab: DockerLab, injection: str, seconds: float, *, held: bool = True) -> dict[str, str]:
    """Return the labels of a helper that is needed for `seconds`.

    Args:
        held: True if the helper belongs to an injection in the journal, and False for a one-shot helper.
    """
    owner = helper_owner.build_owner_labels(
        lab.folder if held else None, seconds + REMOVAL_GRACE_S * lab.timeout_factor
    )
    return {HELPER_LABEL: injection, LAB_LABEL: lab.id, **owner}


def _build_container_config(spec: HelperSpec, labels: dict[str, str]) -> dict[str, Any]:
    host_config: dict[str, Any] = {
        "NetworkMode": f"container:{spec.network_of}" if spec.network_of else "none",
        "CapAdd": list(spec.capabilities),
        "Memory": spec.memory_bytes,
        "MemorySwap": spec.memory_bytes,
        "PidsLimit": 128,
        "RestartPolicy": {"Name": "no"},
        "LogConfig": {"Type": "json-file", "Config": {"max-size": "64k", "max-file": "1"}},
    }
    if spec.volumes_from:
        host_config["VolumesFrom"] = [spec.volumes_from]
    if spec.binds:
        host_config["Binds"] = list(spec.binds)
    if spec.cgroup_parent:
        host_config["CgroupParent"] = spec.cgroup_parent
    if spec.sees_control_groups:
        host_config["CgroupnsMode"] = "host"
    if spec.sees_processes_of:
        host_config["PidMode"] = f"container:{spec.sees_processes_of}"

    config: dict[str, Any] = {"HostConfig": host_config, "Labels": labels, "StopSignal": "SIGTERM"}
    if spec.shell_image:
        config["Entrypoint"] = ["/bin/sh", "-c"]
    if spec.is_script:
        config["Entrypoint"] = ["python3", "-c"]
        host_config["AutoRemove"] = True
        host_config["LogConfig"]["Config"]["max-size"] = "1m"  # a followed log loses lines when it is rotated
    return config


async def start_helper(lab: DockerLab, undo: HelperUndo, fault_arguments: Sequence[str], spec: HelperSpec) -> None:
    """Start the helper and wait until it has applied its fault. Raises EngineError with the last line of its log.

    Args:
        fault_arguments: The `FAULT ARGS..` of `chx hold ID SECONDS FAULT ARGS..`, as listed in nettools/chx.
    """
    engine = lab.engine
    name = build_helper_name(undo["id"])
    labels = build_labels(lab, undo["id"], float(undo["seconds"]))
    command = ["hold", undo["id"], str(undo["seconds"]), *fault_arguments]
    await engine.create(name, HELPER_IMAGE, command, _build_container_config(spec, labels))
    await engine.start(name)
    timeout_s = READY_TIMEOUT_S * lab.timeout_factor
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        log_lines = (await engine.read_log_tail(name, 20)).strip().splitlines()
        if "applied" in log_lines:
            return
        state = (await engine.inspect(name, urgent=True)).get("State", {})
        if not state.get("Running"):
            last_line = log_lines[-1] if log_lines else "no output"
            raise EngineError(f"the helper could not apply the fault: {last_line}")
        await asyncio.sleep(0.1)
    raise EngineError(f"the helper did not apply the fault within {timeout_s:g}s{lab.timeout_hint}")


async def run_once(lab: DockerLab, injection: str, command: tuple[str, ...], spec: HelperSpec) -> str:
    """Run one `chx` command in a short-lived helper and return its output.

    Args:
        injection: The ID to label the helper with.
    """
    name = build_helper_name(injection, f"once-{time.monotonic_ns() % 10**9}")
    labels = build_labels(lab, injection, ONE_SHOT_TIMEOUT_S * lab.timeout_factor, held=False)
    async with run_container(lab, name, command, spec, labels):
        return await _wait_for_output(lab, name)


@contextlib.asynccontextmanager
async def run_container(
    lab: DockerLab, name: str, command: Sequence[str], spec: HelperSpec, labels: dict[str, str]
) -> AsyncIterator[None]:
    """Start a helper, and remove it when the block ends, even on cancellation."""
    engine = lab.engine
    image = spec.shell_image or HELPER_IMAGE
    create_task = asyncio.create_task(engine.create(name, image, list(command), _build_container_config(spec, labels)))
    try:
        await asyncio.shield(create_task)  # on cancellation, the cleanup below waits for this task
        await engine.start(name)
        yield
    finally:
        await finish_despite_cancel(lab.start_cleanup(_remove_container(lab, name, create_task)))


class _HelperTimeoutError(EngineError):
    """A one-shot helper did not exit in time. Only its caller knows whether it is safe to run again."""


async def _wait_for_output(lab: DockerLab, name: str) -> str:
    """Wait for a one-shot helper to exit, and return its output. Raises EngineError if it fails or times out."""
    engine = lab.engine
    deadline = time.monotonic() + ONE_SHOT_TIMEOUT_S * lab.timeout_factor
    while time.monotonic() < deadline:
        state = (await engine.inspect(name, urgent=True)).get("State", {})
        has_exited = not state.get("Running") and state.get("Status") != "created"
        if has_exited:
            output = await engine.read_log_tail(name, 400)
            if state.get("ExitCode"):
                lines = output.strip().splitlines()
                last_line = lines[-1] if lines else "?"
                raise EngineError(f"the helper failed: {last_line}")
            return output
        await asyncio.sleep(0.05)
    raise _HelperTimeoutError(f"the helper timed out{lab.timeout_hint}")


async def _remove_container(lab: DockerLab, name: str, create_task: asyncio.Task[str]) -> None:
    await asyncio.wait({create_task})  # a canceled call still creates the container, so wait before removing it
    if not create_task.cancelled() and (error := create_task.exception()) is not None:
        _log.info("%s: %s; if it is created later, the orphan sweep will find it", name, error)
    deadline = time.monotonic() + ONE_SHOT_TIMEOUT_S * lab.timeout_factor
    while True:
        try:
            return await lab.engine.remove(name)
        except EngineError as error:  # "device or resource busy" while the container is starting or stopping
            if error.retryable or time.monotonic() > deadline:
                raise
        await asyncio.sleep(0.2)


async def is_process_alive(lab: DockerLab, undo: InstanceUndo) -> bool:
    """Return whether the target's original process is running.

    When it exits, its namespace and cgroup are removed, along with any fault rules and limits.
    """
    facts = await lab.inspect_instance(str(undo["container"]))
    return facts is not None and facts.running and facts.started_at == undo["started_at"]


async def require_private_pid_namespace(lab: DockerLab, target: InstanceFacts) -> None:
    """Raise EngineError if the target shares its PID namespace, since a helper would affect other processes."""
    host_config = (await lab.engine.inspect(target.id)).get("HostConfig") or {}
    mode = str(host_config.get("PidMode") or "")
    if mode not in ("", "private"):
        raise EngineError(
            f"{target.service} shares its PID namespace (pid: {mode}), so other processes would be affected"
        )


async def find_data_volume(lab: DockerLab, target: InstanceFacts) -> str | None:
    """Return the target's data volume, or None if its data is in the container's writable layer."""
    mounts = (await lab.engine.inspect(target.id)).get("Mounts") or []
    volumes = [mount for mount in mounts if mount.get("Type") == "volume" and mount.get("RW")]
    if not volumes:
        return None
    for volume in volumes:
        if "data" in str(volume.get("Destination", "")):
            return str(volume["Name"])
    return str(volumes[0]["Name"])


class KernelFeatures(Struct, frozen=True):
    """What a helper can use on one engine, as reported by `chx probe`."""

    supported: list[str]
    errors: dict[str, str]  # why each of the other features is unavailable


def any_of(*features: str) -> tuple[str, ...]:
    """Return a requirement for `check_kernel_support` that any one of these features meets."""
    return features


async def check_kernel_support(lab: DockerLab, *needs: tuple[str, ...]) -> Availability:
    """Check that the helper image is present and that the engine's kernel meets every `any_of` requirement."""
    features = await read_kernel_features(lab, *needs)
    if features is None:
        return IMAGE_MISSING
    for alternatives in needs:
        if not any(feature in features.supported for feature in alternatives):
            preferred = alternatives[0]
            error = features.errors.get(preferred, "not probed")
            return Availability(ok=False, reason=f"the engine's kernel has no {preferred}: {error}")
    return Availability(ok=True)


async def read_kernel_features(
    lab: DockerLab, *needs: tuple[str, ...], command: str = "probe", spec: HelperSpec | None = None
) -> KernelFeatures | None:
    """Return what a `chx` command reports about the engine's kernel, or None if the helper image is missing.

    A stored result is used only if it meets `needs`, because a missing module may have been installed since.
    """
    image = await lab.engine.find_image(HELPER_IMAGE)
    if image is None:
        return None
    question = f"{command} with {image.get('Id')} on {lab.host}"
    output = await lab.request_once(f"stored {question}", lambda: probe_cache.read_output(lab, question))
    stored = _parse_features(output)
    if stored.supported and all(set(alternatives) & set(stored.supported) for alternatives in needs):
        return stored

    async def probe() -> KernelFeatures:
        try:
            output = await run_once(lab, f"probe{time.monotonic_ns() % 10**6}", (command,), spec or HelperSpec())
        except _HelperTimeoutError as error:
            raise EngineError(str(error), retryable=True) from error
        await probe_cache.write_output(lab, question, output)
        return _parse_features(output)

    return await lab.request_once(question, probe)


def _parse_features(output: str) -> KernelFeatures:
    """Parse one line of `FEATURE ok` or `FEATURE no REASON` for each feature."""
    supported = []
    errors = {}
    for line in output.splitlines():
        feature, _, rest = line.partition(" ")
        verdict, _, reason = rest.partition(" ")
        if verdict == "ok":
            supported.append(feature)
        elif verdict == "no":
            errors[feature] = reason or "refused"
    return KernelFeatures(supported, errors)
