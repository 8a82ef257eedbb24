"""Reads a container's crash log from its output or from its `--log-file`."""

import asyncio
import math
from datetime import datetime

from console.model.crash import CrashLog, LoggedEnd
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.command_line import read_flags
from console.tikv.crash_log import find_logged_end, read_logged_end, select_logged_since
from console.util.input import caps

from .engine import Engine, EngineError, parse_container

# The engine records the start time slightly after the process begins logging. Restarts are never faster than this.
START_MARGIN_S = 0.1


async def read_crash_log(engine: Engine, ended_instance: InstanceFacts) -> LoggedEnd | None:
    """Return the crash or shutdown that a process logged, or None if there is none or the container is gone.

    Raises EngineError.
    """
    since = (ended_instance.started_s or 0.0) - START_MARGIN_S

    async def read_output(cap: caps.Cap) -> list[str]:
        output = await engine.read_log_tail(ended_instance.id, cap.most_items, with_times=True)
        present = parse_container(await engine.inspect(ended_instance.id), engine.where)
        until = math.inf if present.started_at == ended_instance.started_at else present.started_s or math.inf
        return await asyncio.to_thread(_select_lines, output, since, until)

    try:
        logged_end = await read_logged_end(read_output)
        if isinstance(logged_end, CrashLog):
            return logged_end
        return await _read_log_file(engine, ended_instance, since) or logged_end
    except EngineError as error:
        if error.missing:
            return None
        raise


def _select_lines(output: str, since: float, until: float) -> list[str]:
    """Return the lines written between two engine timestamps, with the timestamps removed."""
    selected = []
    for line in output.split("\n"):
        stamp, _, text = line.partition(" ")
        try:
            written_at = datetime.fromisoformat(stamp).timestamp()
        except ValueError:
            continue
        if since <= written_at < until:
            selected.append(_join_pieces(text.removesuffix("\r"), stamp))
    return selected


def _join_pieces(text: str, stamp: str) -> str:
    """Remove the repeated timestamps from a long line, which the engine stores in 16 kB chunks."""
    return text.replace(f"{stamp} ", "")


async def _read_log_file(engine: Engine, ended_instance: InstanceFacts, since: float) -> LoggedEnd | None:
    path = read_flags(ended_instance.command).get("--log-file", "")
    if not path.startswith("/"):
        return None
    text = await engine.read_file_end(ended_instance.id, path, caps.LAST_OUTPUT.most_bytes)
    return await asyncio.to_thread(lambda: find_logged_end(select_logged_since(text.split("\n"), since)))
