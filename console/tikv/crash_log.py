"""Finds the cause of a crash in a server's output (docs/internals/detection.md, "Crashes").

TiKV logs a panic as a single FATAL line that includes the backtrace. PD and TiDB also log FATAL lines, but the Go
runtime writes panics to stderr, as the Rust and C++ runtimes do when they abort. A *fatal line* is either
a FATAL log line or such a *runtime message*. A `LoggedEnd` is how a process exited: a crash or a graceful shutdown.
"""

import asyncio
import contextlib
import json
import logging
import re
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime

from console.model.crash import CrashLog, LoggedEnd, Shutdown
from console.model.platform import PlatformError
from console.util.input import caps
from console.util.safe_output import clean_line, clean_lines

LOG = logging.getLogger(__name__)
START_MARK = "Welcome to"  # logged by every server at startup
SHUTDOWN_PATTERN = re.compile(r"receive signal|got signal to exit", re.IGNORECASE)  # TiKV, and PD or TiDB
DUMP_WITHOUT_REASON = "its output ends in a goroutine dump"
MAX_MESSAGE_LENGTH = 200
MAX_EXCERPT_WIDTH = 500
LINES_BEFORE = 3
MAX_TRACE_LINES = 16
_MAX_SEARCHED_TRACE_LINES = 4 * MAX_TRACE_LINES  # the failing frame may be below the quoted lines
MAX_REASON_LINES = 4  # maximum distance between two runtime messages from the same crash
MAX_DYING_S = 3.0  # other threads keep logging briefly; logging for longer means that the process survived

# Servers log in one of two formats:
#   [2025/01/02 03:04:05.678 +00:00] [FATAL] [lib.rs:480] ["disk is full"] [location=store.rs:12]
#   {"level":"FATAL","time":"2025/01/02 03:04:05.678 +00:00","caller":"lib.rs:480","message":"disk is full"}
_TIMESTAMP = re.compile(r'(?:\[|\{.*?"time":")(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d+ [+-]\d\d:\d\d)')
_FATAL_TEXT = re.compile(
    r"(?:\[[^]]{0,40}\])? ?"  # the timestamp, if any
    r"\[(?:FATAL|PANIC|Fatal)\] "
    r"\[(?P<caller>[^]]*)\] "
    r"(?P<rest>.*)"  # the message and the other fields
)
_FATAL_JSON = re.compile(r'\{.{0,80}?"level":"(?:FATAL|PANIC)"')
# A string with escapes. The closing quote, like the closing bracket below, is missing if the line was truncated.
_QUOTED = r'"(?>[^"\\]|\\.)*+"?'
# `[name=value]`, or `[value]` for the message. The value may be quoted.
_TEXT_FIELD = re.compile(rf"\[(?:(?P<name>[\w-]+)=)?(?P<value>{_QUOTED}|[^]]*+)\]?")
_JSON_FIELD = re.compile(rf'"(?P<name>[\w-]+)":(?P<value>{_QUOTED})')  # `"name":"value"`
_RUNTIME_MESSAGE = re.compile(
    # A Go panic, or a fatal error of the Go or Rust runtime
    r"(?:panic|fatal error|fatal runtime error): (?P<message>.+)"
    # A Rust panic with its message on the next line
    r"|thread '[^']*'(?: \(\d+\))? panicked at (?P<place>\S+:\d+):\d+:$"
    # A Rust panic in the older, single-line format
    r"|thread '[^']*' panicked at '(?P<old_message>.*)', (?P<old_place>\S+:\d+):\d+$"
    # A failed Rust allocation, or a C++ abort
    r"|memory allocation of \d+ bytes failed|terminate called .+|pure virtual method called"
    # A fatal signal reported by Go, or a failed C assertion
    r"|SIG(?:SEGV|ABRT|BUS|ILL|FPE|QUIT): .+|.{0,500}: Assertion .+ failed\.$"
)
# Logged by a second TiKV started with the same data directory or address, often into the same log file.
_SECOND_START = re.compile(r"maybe another instance is (?:using|binding)")
_GOROUTINE = re.compile(r"goroutine \d+ .*\[(?P<state>.+)\]:$")
_FIRST_RUST_PANIC = "note: run with `RUST_BACKTRACE"  # printed only for the first panic in a process
_GO_FRAME = re.compile(r"\s+(\S+\.go:\d+)")
# Runtime and logger frames, which appear above the failing frame in every trace.
_GO_INTERNAL_FRAME = re.compile(r"(?:^|/)runtime/|/zap@|/pingcap/log@|/logutil/")
# Any line that can be part of a stack trace, a register dump or the exit message that follows them.
_TRACE_LINE = re.compile(
    r"\s|$"  # an indented or empty line
    r"|goroutine \d|runtime[ :]|created by |\[(?:signal|originating) "  # Go: `goroutine 1 [running]:`
    r"|\S+\(.*\)$|\.\.\."  # Go: a call such as `main.run(0x1)`, or `...additional frames elided...`
    r"|exit status "
    r"|PC=0x|\w{2,6} +0x[\da-f]+$"  # registers: `rax    0xca`
    r"|note: |stack backtrace:"  # Rust
    r"|Aborted|Segmentation fault"  # the shell that started the server
    r"|-----$|non-Go function"  # Go: the separator between threads, and a C frame
)
# TiKV wraps an error message in its error types, and prefixes it with the source location.
_WRAPPED_ERROR = re.compile(r'\("\[[^]\s]+:\d+\]: ((?:[^"\\]|\\.)+)"')


def find_crash_log(lines: Sequence[str], *, has_served: bool = False) -> CrashLog | None:
    """Return the first crash in one process's output, or None.

    Args:
        has_served: Whether the process is known to have started successfully. If so, errors from a failed second
            instance in the same file are ignored.
    """
    for index, line in enumerate(lines):
        if not _is_fatal(line):
            continue
        is_from_second_instance = has_served and _SECOND_START.search(line)
        if not is_from_second_instance and not _has_survived(lines, index):
            return _read_crash(lines, index)
    return _find_dump_without_reason(lines)


def find_final_crash(lines: Sequence[str]) -> CrashLog | None:
    """Return the crash that ends a log, or None. Use this if the file may also hold output of earlier processes."""
    lines = select_last_run(lines)
    fatal_indexes = [index for index, line in enumerate(lines) if _is_fatal(line) and not _has_survived(lines, index)]
    if not fatal_indexes:
        return _find_dump_without_reason(lines)
    for index in fatal_indexes:
        if not is_runtime_end(lines[index]):  # a FATAL log line
            return _read_crash(lines, index)
    return _find_final_runtime_crash(lines, fatal_indexes)


def _find_final_runtime_crash(lines: Sequence[str], message_indexes: Sequence[int]) -> CrashLog | None:
    """Return the crash that the last runtime message reports, or None if more than a stack trace follows it.

    Runtime messages have no timestamp, so one in the middle of the log may be from an earlier process.
    """
    *earlier_indexes, last_index = message_indexes
    trace_start = last_index + 2  # Rust prints the panic text, which can be anything, on the line after the message
    if not all(_TRACE_LINE.match(line) for line in lines[trace_start:]):
        return None

    # One crash can print several runtime messages, and the first one gives the cause.
    first_index = last_index
    for index in reversed(earlier_indexes):
        if not _is_same_crash(lines, index, first_index):
            break
        first_index = index
    return _read_crash(lines, first_index)


def find_shutdown(lines: Sequence[str]) -> Shutdown | None:
    """Return the first shutdown signal logged in one process's output, or None."""
    for line in lines:
        if SHUTDOWN_PATTERN.search(line):
            return Shutdown(_read_time(line))
    return None


def find_logged_end(lines: Sequence[str]) -> LoggedEnd | None:
    """Return the crash in one process's output, or else its shutdown, or None."""
    return find_crash_log(lines) or find_shutdown(lines)


async def read_logged_end(
    read_lines: Callable[[caps.Cap], Awaitable[Sequence[str]]],
    find: Callable[[Sequence[str]], LoggedEnd | None] = find_logged_end,
) -> LoggedEnd | None:
    """Apply `find` to the tail of a process's output. Raises PlatformError.

    Go prints the cause of a crash before the goroutine dump, which can be long. If the tail starts inside that dump,
    progressively larger tails are read to find the cause.
    """
    logged_end = await asyncio.to_thread(find, await read_lines(caps.LAST_OUTPUT))
    for cap in caps.LONG_DUMPS:
        if not isinstance(logged_end, CrashLog) or logged_end.message != DUMP_WITHOUT_REASON:
            break
        try:
            logged_end = await asyncio.to_thread(find, await read_lines(cap))
        except PlatformError as error:
            LOG.warning("failed to read the start of a goroutine dump: %s", error)
            break
    return logged_end


def select_last_run(lines: Sequence[str]) -> Sequence[str]:
    """Return the lines since the server's last start, or all lines if no start is logged."""
    starts = (index for index, line in enumerate(lines) if START_MARK in line)
    return lines[max(starts, default=0) :]


def select_logged_since(lines: Sequence[str], since: float) -> list[str]:
    """Return the log lines with a timestamp at or after `since`, in Unix seconds.

    If the log has no timestamps, return the lines since the last start.
    """
    times = [_read_time(line) for line in lines]
    if not any(times):
        return list(select_last_run(lines))
    return [line for line, time in zip(lines, times, strict=True) if (time or 0.0) >= since]


def is_runtime_end(line: str) -> bool:
    """Return whether a line is a panic or abort message from the Go, Rust or C++ runtime."""
    return _RUNTIME_MESSAGE.match(line) is not None


def _is_fatal(line: str) -> bool:
    return any(pattern.match(line) for pattern in (_FATAL_TEXT, _FATAL_JSON, _RUNTIME_MESSAGE))


def _find_dump_without_reason(lines: Sequence[str]) -> CrashLog | None:
    """Return a crash if the lines contain only part of a goroutine dump, without the panic message before it.

    The first and last lines may be truncated. A dump of only the running goroutine is ignored, because a recovered
    panic prints that too.
    """
    if not all(_TRACE_LINE.match(line) for line in lines[1:-1]):
        return None
    for index, line in enumerate(lines):
        header = _GOROUTINE.match(line)
        if header and not header["state"].startswith("running"):
            return _read_crash(lines, index)
    return None


def _is_same_crash(lines: Sequence[str], earlier: int, later: int) -> bool:
    """Return whether two runtime messages belong to the same crash. If so, the earlier one gives the cause."""
    if later - earlier > MAX_REASON_LINES or any(map(_GOROUTINE.match, lines[earlier:later])):
        return False
    return not any(line.startswith(_FIRST_RUST_PANIC) for line in lines[later : later + MAX_REASON_LINES])


def _has_survived(lines: Sequence[str], index: int) -> bool:
    """Return whether the process kept running after the fatal line at `index`.

    It did if, before any restart, it logged a shutdown signal or kept logging for more than `MAX_DYING_S`.
    """
    later_lines = lines[index + 1 :]
    if _SECOND_START.search(lines[index]) and any(map(_SECOND_START.search, later_lines)):
        return True  # a supervisor is retrying the start, so only the last attempt counts
    fatal_at = _read_time(lines[index])
    for line in later_lines:
        if START_MARK in line:
            return False
        if SHUTDOWN_PATTERN.search(line) and not _is_fatal(line):
            return True
        logged_at = _read_time(line)
        fatal_at = fatal_at or logged_at  # a runtime message has no timestamp, so use the next one
        if logged_at and fatal_at and logged_at - fatal_at > MAX_DYING_S:
            return True
    return False


def _read_time(line: str) -> float | None:
    if stamp := _TIMESTAMP.match(line):
        with contextlib.suppress(ValueError):
            return datetime.strptime(stamp[1], "%Y/%m/%d %H:%M:%S.%f %z").timestamp()
    return None


def _read_crash(lines: Sequence[str], index: int) -> CrashLog:
    line = lines[index]
    before = list(lines[max(0, index - LINES_BEFORE) : index])
    if fields := _read_fields(line):
        trace = (fields.get("backtrace") or fields.get("stack", "")).splitlines()
        trace = [frame for frame in trace if not frame.endswith("<unknown>")]
        message = _join_message(fields)
        place = fields.get("location") or fields.get("caller", "")
        if fields.get("recover"):  # `caller` is then just the panic handler
            place = _find_go_frame(trace) or place
    else:
        trace = list(lines[index + 1 : index + 1 + _MAX_SEARCHED_TRACE_LINES])
        message, place = _read_runtime_message(line, trace)

    excerpt_lines = [*before, line, *trace[:MAX_TRACE_LINES]]
    excerpt = [text[: caps.MAX_LINE_LENGTH].expandtabs(4) for text in excerpt_lines]
    return CrashLog(
        message=clean_line(message.strip(), MAX_MESSAGE_LENGTH),
        place=clean_line(place.rpartition("/")[2], MAX_MESSAGE_LENGTH),
        excerpt=tuple(text for text in clean_lines(excerpt, MAX_EXCERPT_WIDTH) if text.strip()),
    )


def _read_fields(line: str) -> dict[str, str]:
    """Parse a text or JSON FATAL line into fields, including `message` and `caller`. Other lines give no fields."""
    if _FATAL_JSON.match(line):
        return {field["name"]: _unquote(field["value"]) for field in _JSON_FIELD.finditer(line)}
    entry = _FATAL_TEXT.match(line)
    if entry is None:
        return {}
    fields = {"caller": entry["caller"]}
    for field in _TEXT_FIELD.finditer(entry["rest"]):
        fields.setdefault(field["name"] or "message", _unquote(field["value"]))
    return fields


def _unquote(value: str) -> str:
    if not value.startswith('"'):
        return value
    try:
        return str(json.loads(value, strict=False))
    except ValueError:  # the line was truncated
        return value.strip('"')


def _join_message(fields: dict[str, str]) -> str:
    message = fields.get("message") or "it logged a fatal error"
    if wrapped_match := _WRAPPED_ERROR.search(message[: caps.MAX_TEXT_LENGTH]):
        return wrapped_match[1]
    cause = fields.get("error") or fields.get("err") or fields.get("recover")
    return f"{message}: {cause}" if cause else message


def _read_runtime_message(line: str, trace: Sequence[str]) -> tuple[str, str]:
    """Return the message and source location of a runtime panic or abort."""
    match = _RUNTIME_MESSAGE.match(line)
    next_line = trace[0].strip() if trace else ""
    if match is None:
        return DUMP_WITHOUT_REASON, ""
    if match["place"]:
        return next_line or "it panicked", match["place"]
    if match["old_place"]:
        return match["old_message"], match["old_place"]
    if next_line.startswith("what():"):
        return next_line.removeprefix("what():"), ""
    message = (match["message"] or line).removesuffix(" [recovered]")
    return message, _find_go_frame(trace)


def _find_go_frame(trace: Sequence[str]) -> str:
    """Return the source location of the innermost frame outside the runtime and the logger."""
    for line in trace:
        frame = _GO_FRAME.match(line)
        if frame and not _GO_INTERNAL_FRAME.search(frame[1]):
            return frame[1]
    return ""
