"""The last words of a bare process, from its log file and from the file behind its standard error.

Every process of a server appends to the same files. Their sizes are therefore noted when a process is first seen, and
only what follows is its own.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from shlex import quote

from console.boundary import caps
from console.model.crash import LastWords
from console.model.finite_number import parse_whole
from console.model.platform import PlatformError
from console.observe.container_facts import ContainerFacts
from console.tikv.last_words import find_closing_words, find_last_words

from .discovery import Instance

_PRINT_SIZE = "if [ -f {file} -a -r {file} ]; then wc -c <{file}; else echo 0; fi"
# Prints when the file was last written, and its end from an offset on. A file that is shorter has been rotated.
_PRINT_END = """[ -e {file} ] || exit 0
[ -f {file} -a -r {file} ] || {{ printf '%s cannot be read\\n' {file} >&2; exit 1; }}
size=$(wc -c <{file}); offset={offset:d}; [ $size -ge $offset ] || offset=0
[ $((size - offset)) -le {most:d} ] || offset=$((size - {most:d}))
date -r {file} +%s.%N; tail -c +$((offset + 1)) {file} | head -c {most:d}"""

ScriptRunner = Callable[[Instance, str], Awaitable[str]]


@dataclass(slots=True)
class _Mark:
    """The place in the files of a server at which the output of one process begins."""

    started_at: str
    sizes: Sequence[int]
    is_confirmed: bool = False  # the process still ran afterwards, so its last words lie behind the mark


class LogFiles:
    """The files of a cluster's servers. `run`: runs a script on the host of a server."""

    def __init__(self, run: ScriptRunner, get_instance: Callable[[str], Instance]) -> None:
        self._run = run
        self._get_instance = get_instance
        self._marks: dict[str, list[_Mark]] = {}  # by server: of its present process, and of the one before

    async def mark_processes(self, listed: Iterable[ContainerFacts]) -> None:
        """Note where the output of each new process begins."""
        new = []
        for facts in listed:
            if not facts.pid:
                continue
            if mark := self._find_mark(facts):
                mark.is_confirmed = True
            else:
                new.append(facts)
        if new:
            await asyncio.gather(*map(self._mark_process, new))

    async def _mark_process(self, facts: ContainerFacts) -> None:
        instance = self._get_instance(facts.id)
        script = "\n".join(_PRINT_SIZE.format(file=quote(file)) for file in instance.files)
        sizes = []
        with contextlib.suppress(PlatformError):  # without sizes, only the very end of the files counts
            sizes = [parse_whole(word) or 0 for word in (await self._run(instance, f":\n{script}")).split()]
        self._marks[facts.id] = [_Mark(facts.started_at, sizes), *self._marks.get(facts.id, ())[:1]]

    def _find_mark(self, facts: ContainerFacts) -> _Mark | None:
        return next((mark for mark in self._marks.get(facts.id, ()) if mark.started_at == facts.started_at), None)

    async def read_last_words(self, ended: ContainerFacts, started_s: float) -> LastWords | None:
        """Return the last words of a process that began at this time of its host. Raises PlatformError if there are
        none and a file cannot be read."""
        instance = self._get_instance(ended.id)
        mark = self._find_mark(ended)
        offsets: Sequence[int | None] = [None] * len(instance.files)
        if mark is not None and mark.is_confirmed and len(mark.sizes) == len(instance.files):
            offsets = mark.sizes
        failure = None
        for file, offset in zip(instance.files, offsets, strict=True):
            try:
                if words := await self._read_file(instance, file, offset, started_s):
                    return words
            except PlatformError as error:
                failure = error
        if failure is not None:
            raise failure
        return None

    async def _read_file(self, instance: Instance, file: str, offset: int | None, started_s: float) -> LastWords | None:
        script = _PRINT_END.format(file=quote(file), offset=offset or 0, most=caps.LAST_OUTPUT.most_bytes)
        written, *lines = (await self._run(instance, script)).split("\n")
        if offset is not None:
            return await asyncio.to_thread(find_last_words, lines)
        if _parse_seconds(written) < started_s:
            return None
        return await asyncio.to_thread(find_closing_words, lines)


def _parse_seconds(text: str) -> float:
    """Return the time that `date` has printed, which on macOS knows no fraction; 0 for anything else."""
    try:
        return float(text.removesuffix(".N"))
    except ValueError:
        return 0.0
