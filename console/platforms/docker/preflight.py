"""Checks that an engine can run a lab before anything is downloaded, and explains a memory shortage."""

import os
import re
import sys
from collections.abc import Mapping
from typing import Any

from console.faults.scratch.start_failure import ServerExit
from console.model.component import Role
from console.model.labs.lab_sizing import STORE_LIMIT_BYTES, TIDB_LIMIT_BYTES, MemoryBudget
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list
from console.util.quantity import format_size, parse_size
from console.util.safe_output import clean_line

from .engine import EngineError

MEMORY_VARIABLE = "TIKV_MEMORY"
TIDB_MEMORY_VARIABLE = "TIDB_MEMORY"
MIN_STORE_BYTES = 256 << 20
MAX_STORE_BYTES = 1 << 40
MEMORY_REMEDY = "give Docker more memory, or use a stripped TiKV image (docs/reference/platforms.md#memory)"
_LIMIT_VARIABLES = {Role.STORE: MEMORY_VARIABLE, Role.TIDB: TIDB_MEMORY_VARIABLE}
_OFFICIAL_IMAGE = re.compile(r"(?:^|/)pingcap/tikv(?:[:@]|$)")


def read_store_limit() -> int:
    """Return the memory limit of a store container. Raises EngineError."""
    return _read_limit(MEMORY_VARIABLE, STORE_LIMIT_BYTES)


def read_tidb_limit() -> int:
    """Return the memory limit of a TiDB container. Raises EngineError."""
    return _read_limit(TIDB_MEMORY_VARIABLE, TIDB_LIMIT_BYTES)


def _read_limit(variable: str, default_bytes: int) -> int:
    text = os.environ.get(variable)
    size = parse_size(text) if text else default_bytes
    if size is None or not MIN_STORE_BYTES <= size <= MAX_STORE_BYTES:
        raise EngineError(f"invalid {variable}={clean_line(text, 40)}: expected a size from 256m to 1024g")
    return int(size)


def build_budget(info: Mapping[str, Any], store_bytes: int = STORE_LIMIT_BYTES) -> MemoryBudget:
    """Return the memory budget on the engine that returned this `/info`."""
    return MemoryBudget(store_bytes=store_bytes, host_bytes=parse_int(info.get("MemTotal")) or 0)


def describe_memory_need(budget: MemoryBudget, need_bytes: int) -> str:
    """Return a message that compares the lab's memory requirement with the engine's memory."""
    need = f"the lab needs about {format_size(need_bytes)} of memory with official TiKV images"
    return f"{need}, and the Docker engine has {format_size(budget.host_bytes)}"


def check_memory(budget: MemoryBudget, need_bytes: int, image: str) -> str:
    """Check that the engine has enough memory for the lab, and return a warning or an empty string.

    A shortage raises EngineError if the official TiKV image runs with at least the default memory limit. Otherwise, it
    only produces a warning, because a custom image or a lower limit may need less memory.
    """
    if not 0 < budget.host_bytes < need_bytes:
        return ""
    shortage = describe_memory_need(budget, need_bytes)
    if _OFFICIAL_IMAGE.search(image) and budget.store_bytes >= STORE_LIMIT_BYTES:
        raise EngineError(f"{shortage}; {MEMORY_REMEDY}")
    return f"warning: {shortage}; continuing with the custom image or memory limit"


def check_host_access(info: Mapping[str, Any]) -> None:
    """Raise EngineError if a program on this host has no route to container IP addresses."""
    system = str(info.get("OperatingSystem"))
    if "Docker Desktop" in system:
        engine = "Docker Desktop"
    elif "name=rootless" in read_list(info.get("SecurityOptions")):
        engine = "a rootless engine"
    elif sys.platform != "linux" and "OrbStack" not in system:
        engine = "an engine in a virtual machine"
    else:
        return
    raise EngineError(
        f"an app on this host cannot reach the lab, because {engine} does not route to container addresses; "
        "run the test on a Linux host or VM, with --programs or a rootful Docker Engine"
    )


def read_exit(server: str, container: InstanceFacts | None) -> ServerExit:
    """Return how a container exited, with a suggested fix in case it was OOM-killed.

    The fix covers both the container limit and host memory, because Docker does not report which was exhausted.
    """
    if container is None:
        return ServerExit(server)
    variable = _LIMIT_VARIABLES.get(container.role)
    remedy = f"raise {variable}, {MEMORY_REMEDY}" if variable else MEMORY_REMEDY
    if limit_bytes := container.limits.get("Memory"):
        remedy = f"its memory limit is {format_size(limit_bytes)}: {remedy}"
    return ServerExit(server, container.exit_code, is_oom=container.oom, memory_remedy=remedy)
