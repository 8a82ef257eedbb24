"""`doctor` checks for Docker: the engines, the fault helper image, and Compose."""

from typing import Any

from console.faults.platform import DoctorCheck
from console.model.labs.lab_sizing import estimate_lab_memory
from console.model.platform import PlatformError
from console.model.scratch import DEFAULT_STORES
from console.settings import Settings

from . import preflight
from .engine import Engine, EngineEndpoint
from .engine.compose import ComposeError, find_compose_command
from .engine.project import ComposeProject
from .faults import helper
from .lab import DockerLab
from .search import find_engines

MAX_CLOCK_LEAD_S = 2.0


async def check_engines(address: str, settings: Settings) -> list[DoctorCheck]:
    """Check every engine in the address, and Compose."""
    lines = []
    try:
        for endpoint in find_engines(address, settings):
            lines += await _check_engine(endpoint)
    except PlatformError as error:
        lines.append(DoctorCheck("docker engine", ok=False, message=str(error)))
    try:
        lines.append(DoctorCheck("compose", ok=True, message=" ".join(await find_compose_command())))
    except ComposeError as error:
        lines.append(DoctorCheck("compose", ok=False, message=str(error), remedy="needed for `up` and `down` only"))
    return lines


async def _check_engine(endpoint: EngineEndpoint) -> list[DoctorCheck]:

    name = f"engine {endpoint.host}" if endpoint.host else "docker engine"
    engine = Engine(endpoint)
    lab = DockerLab("doctor", ComposeProject("", [engine]))
    try:
        version: dict[str, Any] = await engine.read_version()
        info = await engine.read_info()
        lead = await lab.read_clock_lead(endpoint.host)
        helpers = await _check_helper(lab)
    except PlatformError as error:
        return [DoctorCheck(name, ok=False, message=str(error), remedy="the console falls back to a simulated cluster")]
    finally:
        await lab.disconnect()
    text = f"{version.get('Version')} (API {version.get('ApiVersion')}) at {endpoint.url}, from {endpoint.source}"
    lines = [
        DoctorCheck(name, ok=True, message=text),
        DoctorCheck("containers", None, f"{info.get('ContainersRunning')} running of {info.get('Containers')}"),
        *_check_memory(info),
        *helpers,
    ]
    if abs(lead) > MAX_CLOCK_LEAD_S:
        lines.append(DoctorCheck("clock", None, f"engine clock offset from this host is {lead:+.0f}s"))
    if endpoint.remote:
        lines.append(DoctorCheck("remote engine", None, "ports published on its loopback are unreachable from here"))
    return lines


def _check_memory(info: dict[str, Any]) -> list[DoctorCheck]:
    budget = preflight.build_budget(info)
    if not budget.host_bytes:
        return []
    need_bytes = estimate_lab_memory(DEFAULT_STORES)
    text = preflight.describe_memory_need(budget, need_bytes)
    if budget.host_bytes >= need_bytes:
        return [DoctorCheck("lab memory", ok=True, message=text)]
    return [DoctorCheck("lab memory", ok=False, message=text, remedy=f"for `up`, {preflight.MEMORY_REMEDY}")]


async def _check_helper(lab: DockerLab) -> list[DoctorCheck]:
    """Check the helper image used by network, disk and stress faults, and the kernel features it needs."""

    try:
        features = await helper.read_kernel_features(lab)
    except PlatformError as error:
        return [DoctorCheck("fault helper", ok=False, message=str(error))]
    if features is None:
        effects = "no network, disk or stress faults, and behind a proxy no diagnosis of latency or packet loss"
        reason = f"{helper.IMAGE_MISSING.reason}: {effects}"
        return [DoctorCheck("fault helper", None, reason, helper.IMAGE_MISSING.remedy)]
    usable = ", ".join(features.supported)
    lines = [DoctorCheck("fault helper", ok=True, message=f"{helper.HELPER_IMAGE} can use {usable or 'nothing'}")]
    return lines + [
        DoctorCheck(name, None, f"not in the engine's kernel: {reason}") for name, reason in features.errors.items()
    ]
