"""Finds the reason of a crash in the output of a server (docs/detection.md, "Crashes").

TiKV logs a panic as one FATAL line with its backtrace. PD and TiDB log FATAL lines too, but Go's runtime writes a panic
to the standard error, as the runtimes of Rust and C++ do when they abort.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Sequence
from datetime import datetime

from console.boundary import caps
from console.model.crash import LastWords
from console.model.text import clean_line, clean_lines

START_MARK = "Welcome to"  # every server logs it when it starts
MAX_MESSAGE_LENGTH = 200
MAX_EXCERPT_WIDTH = 500
LINES_BEFORE = 3
MAX_TRACE_LINES = 16
MAX_DYING_S = 3.0  # other threads log on for a moment; a process that logs for longer has survived the line

_STAMP = re.compile(r'(?:\[|\{.{0,40}?"time":")(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d+ [+-]\d\d:\d\d)')
_FATAL_TEXT = re.compile(r"\[[^]]{0,40}\] \[(?:FATAL|PANIC|Fatal)\] \[(?P<caller>[^]]*)\] (?P<rest>.*)")
_FATAL_JSON = re.compile(r'\{.{0,80}?"level":"(?:FATAL|PANIC)"')
_QUOTED = r'"(?:[^"\\]|\\.)*+"?'
_TEXT_FIELD = re.compile(rf"\[(?:(?P<name>[\w-]+)=)?(?P<value>{_QUOTED}|[^]]*+)\]?")
_JSON_FIELD = re.compile(rf'"(?P<name>[\w-]+)":(?P<value>{_QUOTED})')
_RUNTIME_END = re.compile(
    r"(?:panic|fatal error|fatal runtime error): (?P<message>.+)"
    r"|thread '[^']*'(?: \(\d+\))? panicked at (?P<place>\S+:\d+):\d+:$"
    r"|thread '[^']*' panicked at '(?P<old_message>.*)', (?P<old_place>\S+:\d+):\d+$"
    r"|memory allocation of \d+ bytes failed|terminate called .+|pure virtual method called"
    r"|SIG(?:SEGV|ABRT|BUS|ILL|FPE|QUIT): .+|.{0,500}: Assertion .+ failed\.$"
)
_GOROUTINE = re.compile(r"goroutine \d+ .*\[.+\]:$")
_GO_FRAME = re.compile(r"\s+(\S+\.go:\d+)")
# The frames of the runtime and of the logger are in every trace, above the one that failed.
_GO_MACHINERY = re.compile(r"(?:^|/)runtime/|/zap@|/pingcap/log@|/logutil/")
_TRACE_LINE = re.compile(
    r"\s|$|goroutine \d|runtime[ :]|created by |\[(?:signal|originating) |\S+\(.*\)$|\.\.\.|exit status |PC=0x"
    r"|\w{2,6} +0x[\da-f]+$|note: |stack backtrace:|Aborted|Segmentation fault"
)
# TiKV wraps the text of an error in the types that it has passed, and begins it with the place that made it.
_WRAPPED_ERROR = re.compile(r'\("\[[^]\s]+:\d+\]: ((?:[^"\\]|\\.)+)"')


def find_last_words(lines: Sequence[str]) -> LastWords | None:
    """Return the first crash in the output of one process; None if it tells of none."""
    number = _find_fatal_line(lines)
    return None if number is None else _read_crash(lines, number)


def find_closing_words(lines: Sequence[str]) -> LastWords | None:
    """Return the crash with which a file ends, where it is not known which of its lines the last process wrote."""
    starts = [number for number, line in enumerate(lines) if START_MARK in line]
    lines = lines[max(starts, default=0) :]
    found = None
    for number, line in enumerate(lines):
        if _is_fatal(line) and not _is_survived(lines, number):
            found = number
    if found is None:
        return None
    # A line of the runtime has no time. The line after its first may be the message.
    is_followed = not all(_TRACE_LINE.match(line) for line in lines[found + 2 :])
    if is_followed and _RUNTIME_END.match(lines[found]):
        return None
    return _read_crash(lines, found)


def select_logged_since(lines: Sequence[str], since: float) -> list[str]:
    """Return the lines of a log whose own time is not before `since`, in Unix seconds."""
    return [line for line in lines if (_read_time(line) or 0.0) >= since]


def _is_fatal(line: str) -> bool:
    return any(pattern.match(line) for pattern in (_FATAL_TEXT, _FATAL_JSON, _RUNTIME_END))


def _find_fatal_line(lines: Sequence[str]) -> int | None:
    for number, line in enumerate(lines):
        if _is_fatal(line) and not _is_survived(lines, number):
            return number
    # A dump of all goroutines may be longer than what was read.
    if lines and all(_TRACE_LINE.match(line) for line in lines[1:]):
        return next((number for number, line in enumerate(lines) if _GOROUTINE.match(line)), None)
    return None


def _is_survived(lines: Sequence[str], number: int) -> bool:
    """Return whether the log went on after a line, without a start.

    A second process that found the data locked has written such a line too.
    """
    written_at = _read_time(lines[number])
    if written_at is None:
        return False
    for later in range(number + 1, len(lines)):
        if START_MARK in lines[later]:
            return False
        if (_read_time(lines[later]) or written_at) - written_at > MAX_DYING_S:
            return True
    return False


def _read_time(line: str) -> float | None:
    if stamp := _STAMP.match(line):
        with contextlib.suppress(ValueError):
            return datetime.strptime(stamp[1], "%Y/%m/%d %H:%M:%S.%f %z").timestamp()
    return None


def _read_crash(lines: Sequence[str], number: int) -> LastWords:
    line = lines[number]
    before = list(lines[max(0, number - LINES_BEFORE) : number])
    if fields := _read_fields(line):
        trace = (fields.get("backtrace") or fields.get("stack", "")).splitlines()
        trace = [frame for frame in trace if not frame.endswith("<unknown>")]
        message = _join_message(fields)
        place = fields.get("location") or fields.get("caller", "")
        if fields.get("recover"):  # the caller is then the function that logs every panic
            place = _find_go_frame(trace) or place
    else:
        trace = list(lines[number + 1 : number + 1 + 4 * MAX_TRACE_LINES])
        message, place = _read_runtime_end(line, trace)
    excerpt = [text[: caps.MAX_LINE_LENGTH].expandtabs(4) for text in (*before, line, *trace[:MAX_TRACE_LINES])]
    return LastWords(
        message=clean_line(message.strip(), MAX_MESSAGE_LENGTH),
        place=clean_line(place.rpartition("/")[2], MAX_MESSAGE_LENGTH),
        excerpt=tuple(text for text in clean_lines(excerpt, MAX_EXCERPT_WIDTH) if text.strip()),
    )


def _read_fields(line: str) -> dict[str, str]:
    """Return the fields of a FATAL line in either format of the log, with `message` and `caller`; none of another."""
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
    except ValueError:  # the line was cut
        return value.strip('"')


def _join_message(fields: dict[str, str]) -> str:
    message = fields.get("message") or "it logged a fatal error"
    if wrapped := _WRAPPED_ERROR.search(message[: caps.MAX_TEXT_LENGTH]):
        return wrapped[1]
    cause = fields.get("error") or fields.get("err") or fields.get("recover")
    return f"{message}: {cause}" if cause else message


def _read_runtime_end(line: str, trace: Sequence[str]) -> tuple[str, str]:
    """Return the message and the place of an end that a runtime has written."""
    found = _RUNTIME_END.match(line)
    following = trace[0].strip() if trace else ""
    if found is None:
        return "its output ends in a dump of its goroutines", ""
    if found["place"]:
        return following or "it panicked", found["place"]
    if found["old_place"]:
        return found["old_message"], found["old_place"]
    if following.startswith("what():"):
        return following.removeprefix("what():"), ""
    message = (found["message"] or line).removesuffix(" [recovered]")
    return message, _find_go_frame(trace)


def _find_go_frame(trace: Sequence[str]) -> str:
    """Return the place of the innermost frame that belongs to the program itself."""
    places = (frame[1] for frame in map(_GO_FRAME.match, trace) if frame)
    return next((place for place in places if not _GO_MACHINERY.search(place)), "")
