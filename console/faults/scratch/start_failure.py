"""Extracts the cause of a startup failure from a server's output."""

import re
from collections.abc import Sequence
from itertools import chain
from typing import NamedTuple

from console.model.crash import CrashLog
from console.tikv.crash_log import find_crash_log, select_last_run
from console.util.input import caps
from console.util.safe_output import clean_line

MAX_REASON_LENGTH = 500
SIGKILL_EXIT_CODE = 137
_LEVEL = re.compile(r'(?:^\s*|^\[[^]]{0,40}\] |"level":")\[?(TRACE|DEBUG|INFO|WARN|WARNING|ERROR)[]"]')
_ERROR_WORDS = re.compile(r"error|invalid|fail|cannot|can't|unable|not found|denied|illegal|killed", re.IGNORECASE)
_NOTICE = re.compile(r"deprecated configuration|override |note: |<jemalloc>|\s*$")
# TiKV prints this prefix for any config file that it cannot parse, even one that it did not generate.
_PREAMBLE = re.compile(r"invalid auto generated configuration file .*?\.toml, err ")


class ServerExit(NamedTuple):
    """How a server exited during startup."""

    server: str
    code: int | None = None  # None if unknown
    is_oom: bool = False
    memory_remedy: str = ""  # the fix if it ran out of memory


def describe_start_failure(ended: ServerExit, outputs: Sequence[str]) -> str:
    """Return one line with the exit code, the OOM status, and the fix or the server's own error."""
    if ended.code is None:
        return f"{ended.server} failed to start (exit code unknown): {explain_end(outputs)}"
    status = "OOM-killed" if ended.is_oom else "no OOM kill reported"
    headline = f"{ended.server} failed to start (exit code {ended.code}, {status})"
    if ended.is_oom:
        return f"{headline}; {ended.memory_remedy}"
    if ended.code == SIGKILL_EXIT_CODE:  # Docker does not always report a host-wide OOM kill.
        return f"{headline}: it received SIGKILL, often a sign that the host is out of memory; {ended.memory_remedy}"
    return f"{headline}: {explain_end(outputs)}"


def explain_end(outputs: Sequence[str]) -> str:
    """Return why a server exited.

    In order of preference, this is a crash message, an error printed outside the log, the last logged error, or the
    last line.

    Args:
        outputs: The server's log, and its stderr if that is stored separately.
    """
    streams = [_select_last_start(output) for output in outputs]
    for stream in streams:
        if crash := find_crash_log(stream):
            return _quote_crash(crash)

    lines = [line for line in chain.from_iterable(streams) if not _NOTICE.match(line)]
    printed_lines = [line for line in lines if _read_level(line) is None]
    # Use the first error, because usage text or a list of causes may follow it.
    for line in printed_lines:
        if _ERROR_WORDS.search(line):
            return clean_line(line.strip(), MAX_REASON_LENGTH)
    if logged_error := find_last_error(outputs):
        return clean_line(logged_error.strip(), MAX_REASON_LENGTH)
    if printed_lines:
        return clean_line(printed_lines[-1].strip(), MAX_REASON_LENGTH)
    if lines:
        return f"it logged no error; its last line is {clean_line(lines[-1], MAX_REASON_LENGTH)}"
    return "no output"


def has_logged_crash(outputs: Sequence[str]) -> bool:
    """Return whether a server's output has a panic or a fatal error since its last start."""
    return any(find_crash_log(_select_last_start(output)) for output in outputs)


def find_last_error(outputs: Sequence[str]) -> str | None:
    """Return the last ERROR line since the server's most recent start."""
    errors = []
    for output in outputs:
        errors += [line for line in _select_last_start(output) if _read_level(line) == "ERROR"]
    return clean_line(errors[-1], MAX_REASON_LENGTH) if errors else None


def _select_last_start(output: str) -> Sequence[str]:
    """Return the log lines since the last start. A rebuilt lab appends to its old logs."""
    lines = [_PREAMBLE.sub("", line[: caps.MAX_LINE_LENGTH]) for line in output.splitlines()]
    return select_last_run(lines)


def _read_level(line: str) -> str | None:
    match = _LEVEL.search(line)
    return match[1] if match else None


def _quote_crash(crash: CrashLog) -> str:
    """Return the full line if the crash message was truncated, because TiKV names the invalid key at the end."""
    if not crash.message.endswith("…"):
        return crash.message
    start = crash.message.removesuffix("…")
    for line in crash.excerpt:
        if start in line:
            return line[line.index(start) :]
    return crash.message
