"""Finds network settings that a container would lose if it were reconnected or restarted.

A reconnect creates a new interface, possibly under another name, and allocates dynamic host ports again. A restart
creates a new network namespace.
"""

import re
from collections.abc import Mapping
from typing import Any

from console.monitor.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list, read_mapping

from ..engine import EngineError
from ..lab import DockerLab
from . import helper

# This is not a `chx` command, so that it also works with a helper image that an older version built.
_SHOW_NAMESPACE = "iptables-save; ip route; tc qdisc show; true"
_PATTERN_BY_SETTING = {
    "qdisc": re.compile(r"^qdisc \S+ (?!0:)\S+ dev (?!lo )", re.MULTILINE),  # default qdiscs have the handle 0
    "firewall rule for an interface": re.compile(r"^-A .* -[io] (?!lo\b)", re.MULTILINE),
    "static route": re.compile(r"^[\d./]+ (?!.* src )", re.MULTILINE),  # subnet routes have a source address
}
# The engine sets up its own rules and routes again, and a fault's qdisc and rules end with the fault.
_PATTERN_BY_UNSAVED_SETTING = {
    "qdisc": re.compile(r"^qdisc \S+ (?!0:|c4a5:)", re.MULTILINE),
    "firewall rule": re.compile(r"^-A (?!.*(?:DOCKER_|CHX-))", re.MULTILINE),
    "static route": re.compile(r"^[\d./]+ (?!.*\b(?:src|proto) )", re.MULTILINE),
}


async def require_plain_namespace(lab: DockerLab, target: InstanceFacts, injection: str) -> None:
    """Raise EngineError if the target's network namespace has a setting that its exit would destroy."""
    if target.network_mode == "host" or target.network_mode.startswith("container:"):  # The namespace outlives it.
        return
    if setting := await _search_namespace(lab, target, injection, _PATTERN_BY_UNSAVED_SETTING):
        raise EngineError(f"{target.service} would lose its own {setting} when it exits; remove that, or use pause")


async def find_fragile_setting(lab: DockerLab, target: InstanceFacts, injection: str) -> str:
    """Name a setting that a reconnect would lose, or return an empty string. Raises EngineError.

    Settings inside the network namespace are found only if the engine has the helper image.
    """
    if _has_dynamic_port(read_mapping((await lab.engine.inspect(target.id)).get("HostConfig"))):
        return "dynamic host port"
    for endpoint in target.networks.values():
        if read_mapping(endpoint.get("IPAMConfig")).get("LinkLocalIPs"):
            return "link-local address"
        if endpoint.get("GwPriority"):
            return "gateway priority"
    return await _search_namespace(lab, target, injection, _PATTERN_BY_SETTING)


async def _search_namespace(
    lab: DockerLab, target: InstanceFacts, injection: str, pattern_by_setting: Mapping[str, re.Pattern[str]]
) -> str:
    if await lab.engine.find_image(helper.HELPER_IMAGE) is None:
        return ""
    spec = helper.HelperSpec(network_of=target.id, shell_image=helper.HELPER_IMAGE)
    output = await helper.run_once(lab, injection, (_SHOW_NAMESPACE,), spec)
    for setting, pattern in pattern_by_setting.items():
        if pattern.search(output):
            return setting
    return ""


def _has_dynamic_port(host_config: Mapping[str, Any]) -> bool:
    for bindings in read_mapping(host_config.get("PortBindings")).values():
        for binding in map(read_mapping, read_list(bindings)):
            if not parse_int(str(binding.get("HostPort"))):  # empty, 0 or a range
                return True
    return bool(host_config.get("PublishAllPorts"))
