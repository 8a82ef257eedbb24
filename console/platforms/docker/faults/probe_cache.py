"""Stores the output of kernel probes in the data directory, because each probe has to start a container."""

import asyncio
import hashlib
import logging
from pathlib import Path

from console.util.data_folder import refuse_link
from console.util.input import caps, text_file

from ..lab import DockerLab

_ENGINE_KEYS = ("Name", "DockerRootDir", "ServerVersion", "KernelVersion", "CgroupVersion", "SecurityOptions")
_log = logging.getLogger(__name__)


async def read_output(lab: DockerLab, question: str) -> str:
    """Return the output stored for this engine and kernel, or an empty string. Raises EngineError."""
    if (path := await _find_path(lab, question)) is None:
        return ""
    try:
        return (await asyncio.to_thread(text_file.read_file, path, caps.COMMAND_OUTPUT)).decode()
    except OSError, ValueError:
        return ""


async def write_output(lab: DockerLab, question: str, output: str) -> None:
    """Store a probe's output if the lab has a data directory. Raises EngineError."""
    if (path := await _find_path(lab, question)) is None:
        return
    try:
        await asyncio.to_thread(lambda: refuse_link(path).write_bytes(output.encode()))
    except OSError as error:
        _log.warning("failed to store the kernel probe, so the next command repeats it: %s", error)


async def _find_path(lab: DockerLab, question: str) -> Path | None:
    if lab.folder is None:
        return None
    info = await lab.engine.read_info()
    key = repr([question, *map(info.get, _ENGINE_KEYS)])
    return lab.folder / f".probe-{hashlib.sha256(key.encode()).hexdigest()[:12]}"
