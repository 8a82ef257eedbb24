"""Reads a bare process's crash log from its log file and its stderr file.

Successive processes of a server append to the same files. File sizes are therefore recorded when a process is first
seen, and only later output is attributed to it. Those sizes are its *mark*. Without a confirmed mark, only a crash at
the very end of a file counts, and only if the file was written after the process started.
"""

import asyncio
import contextlib
import math
import os
from collections.abc import Callable, Iterable, Sequence
from shlex import quote
from typing import NamedTuple, Protocol

from msgspec import Struct

from console.model.crash import CrashLog, LoggedEnd, Shutdown
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.crash_log import (
    MAX_DYING_S,
    find_crash_log,
    find_final_crash,
    find_shutdown,
    read_logged_end,
    select_last_run,
)
from console.util.finite_number import parse_int
from console.util.input import caps
from console.util.safe_output import clean_line

from .local.discovery import ServerSpec
from .shell import Shell
from .users import User, open_as


class FileTail(NamedTuple):
    """The tail of a file, with the file's size and modification time."""

    size: int
    written_s: float  # modification time, on the host's clock
    text: str


# Prints a file's size, its modification time, and at most `max_bytes` of its tail, but nothing before `offset`.
# It prints nothing for a missing file. A file shorter than `offset` was rotated, and is read from its start. The
# arithmetic around `wc` strips the padding that it prints on macOS.
_PRINT_TAIL = """[ -e {file} ] || exit 0
[ -f {file} -a -r {file} ] || {{ printf '%s cannot be read\\n' {file} >&2; exit 1; }}
size=$(($(wc -c <{file})))
offset={offset:d}
if [ $size -lt $offset ]; then offset=0; fi
if [ $((size - offset)) -gt {max_bytes:d} ]; then offset=$((size - {max_bytes:d})); fi
echo $size
date -r {file} +%s.%N
if [ {max_bytes:d} != 0 ]; then tail -c +$((offset + 1)) {file} | head -c {max_bytes:d}; fi"""
_PRINT_PAGE = "tail -c +{first:d} {file} | head -c {max_bytes:d}"
PAGE_BYTES = caps.LAST_OUTPUT.most_bytes  # script output is limited, so larger tails are read in pages


class TailReader(Protocol):
    """Reads one of a server's files with `read_local_tail` or `read_remote_tail`."""

    async def __call__(self, instance: ServerSpec, path: str, *, offset: int, max_bytes: int) -> FileTail | None: ...


async def read_remote_tail(shell: Shell, path: str, offset: int, max_bytes: int) -> FileTail | None:
    """Read up to the last `max_bytes` of a file, but nothing before `offset`, as the shell's user.

    Returns None if the file does not exist. A file shorter than `offset` is treated as rotated. Raises PlatformError.
    """
    output = await shell.run(_PRINT_TAIL.format(file=quote(path), offset=offset, max_bytes=min(max_bytes, PAGE_BYTES)))
    if not output:
        return None
    size, _, rest = output.partition("\n")
    written, _, text = rest.partition("\n")
    tail = FileTail(parse_int(size) or 0, _parse_seconds(written), text)

    # `text` is only the last page, so read the pages before it.
    is_rotated = tail.size < offset
    start = max(0 if is_rotated else offset, tail.size - max_bytes)
    last_page_start = tail.size - PAGE_BYTES
    pages = []
    for page_start in range(start, last_page_start, PAGE_BYTES):
        script = _PRINT_PAGE.format(
            file=quote(path), first=page_start + 1, max_bytes=min(PAGE_BYTES, last_page_start - page_start)
        )
        pages.append(await shell.run(script))
    return tail._replace(text="".join([*pages, text]))


def read_local_tail(user: User, path: str, offset: int, max_bytes: int) -> FileTail | None:
    """Like `read_remote_tail`, but read a local file as the given user. This call blocks."""
    try:
        with open(open_as(user, path), "rb") as file:
            status = os.fstat(file.fileno())
            is_rotated = status.st_size < offset
            start = 0 if is_rotated else offset
            file.seek(max(start, status.st_size - max_bytes))
            return FileTail(status.st_size, status.st_mtime, file.read(max_bytes).decode(errors="replace"))
    except FileNotFoundError:
        return None
    except OSError as error:
        raise PlatformError(clean_line(f"{path} cannot be read as {user.name}: {error.strerror}", 300)) from error


class _Mark(Struct):
    """The offsets in a server's files at which the output of one process begins."""

    started_at: str
    sizes: Sequence[int]
    is_confirmed: bool = False  # the process was seen running afterward, so any crash log follows the mark


class LogFiles:
    """Tracks and reads the log files of a cluster's servers."""

    def __init__(self, read_tail: TailReader, get_instance: Callable[[str], ServerSpec]) -> None:
        self._read_tail = read_tail
        self._get_instance = get_instance
        self._marks: dict[str, list[_Mark]] = {}  # by server, for its current and previous process

    async def mark_processes(self, listed_instances: Iterable[InstanceFacts]) -> None:
        """Record the file offsets at which each new process's output begins."""
        unmarked = []
        for facts in listed_instances:
            if not facts.pid:
                continue
            if mark := self._find_mark(facts):
                mark.is_confirmed = True
            else:
                unmarked.append(facts)
        if unmarked:
            await asyncio.gather(*map(self._mark_process, unmarked))

    async def _mark_process(self, facts: InstanceFacts) -> None:
        instance = self._get_instance(facts.id)
        sizes = []
        with contextlib.suppress(PlatformError):  # without offsets, only the last lines are considered
            sizes = [await self._read_size(instance, file) for file in instance.files]
        marks = [_Mark(facts.started_at, sizes)]
        if earlier_marks := self._marks.get(facts.id):
            marks.append(earlier_marks[0])  # the previous process's crash log may still be unread
        self._marks[facts.id] = marks

    async def _read_size(self, instance: ServerSpec, file: str) -> int:
        tail = await self._read_tail(instance, file, offset=0, max_bytes=0)
        return tail.size if tail else 0

    def _find_mark(self, facts: InstanceFacts) -> _Mark | None:
        for mark in self._marks.get(facts.id, ()):
            if mark.started_at == facts.started_at:
                return mark
        return None

    async def read_crash_log(self, ended: InstanceFacts, started_s: float) -> LoggedEnd | None:
        """Return the crash or shutdown logged by a process that started at `started_s` on its host's clock.

        Raises PlatformError if neither is found and a file could not be read.
        """
        instance = self._get_instance(ended.id)
        offsets = self._get_confirmed_offsets(ended, instance)
        failure = None
        shutdown: Shutdown | None = None
        for index, file in enumerate(instance.files):
            # A crash takes precedence over a shutdown in an earlier file, unless it was written well before it.
            not_before_s = -math.inf
            if shutdown is not None and shutdown.logged_s is not None:
                not_before_s = shutdown.logged_s - MAX_DYING_S
            try:
                if offsets is None:
                    logged_end = await self._search(instance, file, _find_without_mark, 0, max(started_s, not_before_s))
                else:
                    logged_end = await self._search(instance, file, _find_after_mark, offsets[index], not_before_s)
            except PlatformError as error:
                failure = error
                continue
            if isinstance(logged_end, CrashLog):
                return logged_end
            shutdown = shutdown or logged_end
        if failure is not None and shutdown is None:
            raise failure
        return shutdown

    def _get_confirmed_offsets(self, facts: InstanceFacts, instance: ServerSpec) -> Sequence[int] | None:
        """Return where a process's output begins in each of `instance.files`, or None if that is not certain."""
        mark = self._find_mark(facts)
        if mark is not None and mark.is_confirmed and len(mark.sizes) == len(instance.files):
            return mark.sizes
        return None

    async def _search(
        self,
        instance: ServerSpec,
        file: str,
        find: Callable[[Sequence[str]], LoggedEnd | None],
        offset: int,
        not_before_s: float,
    ) -> LoggedEnd | None:
        """Apply `find` to a file's tail after `offset`. A file last written before `not_before_s` is ignored."""

        async def read_lines(cap: caps.Cap) -> list[str]:
            tail = await self._read_tail(instance, file, offset=offset, max_bytes=cap.most_bytes)
            if tail is None or tail.written_s < not_before_s:
                return []
            return tail.text.split("\n")

        return await read_logged_end(read_lines, find)


def _find_after_mark(lines: Sequence[str]) -> LoggedEnd | None:
    return find_crash_log(lines, has_served=True) or find_shutdown(lines)


def _find_without_mark(lines: Sequence[str]) -> LoggedEnd | None:
    return find_final_crash(lines) or find_shutdown(select_last_run(lines))


def _parse_seconds(text: str) -> float:
    """Parse a timestamp from `date`, which prints no fraction on macOS. Returns 0 if it is invalid."""
    try:
        return float(text.removesuffix(".N"))
    except ValueError:
        return 0.0
