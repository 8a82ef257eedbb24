"""Caches that avoid processing the whole history again for each new sample."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Any, Generic, ParamSpec, TypeVar

from console.model.cluster import TrafficSample
from console.model.reads import ReadRound

CHUNK_SAMPLES = 32
MAX_CACHED_CHUNKS = 256  # enough for the full history of the traffic and the probes
P = ParamSpec("P")
T = TypeVar("T")
SampleT = TypeVar("SampleT", TrafficSample, ReadRound)


class Memoized(Generic[P, T]):
    """Caches the most recent results of a pure function whose arguments are too large to hash but fast to compare.

    Callers must not modify the arguments or the results.
    """

    SIZE = 4  # detection, the fault records, the status and trials pass different fault times

    def __init__(self, function: Callable[P, T]) -> None:
        self._function = function
        self._results = list[tuple[object, T]]()

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> T:
        for key, result in self._results:
            if key == (args, kwargs):
                return result
        result = self._function(*args, **kwargs)
        entry = ((args, kwargs), result)
        self._results = [entry, *self._results[: self.SIZE - 1]]  # newest first
        return result


@lru_cache(maxsize=MAX_CACHED_CHUNKS)
def _get_chunk_cache(function: Callable[..., Any], _series: Hashable, _until: float) -> Memoized[..., Any]:
    return Memoized(function)


def memoize_by_chunk(
    function: Callable[P, T], samples: Sequence[SampleT], series: Hashable = None
) -> Iterator[tuple[Callable[P, T], Sequence[SampleT]]]:
    """Split the samples into chunks, and yield each with its own memoized version of a pure function.

    Chunks end at fixed times, so only the first and the last one change as samples arrive and expire.

    Args:
        series: Keeps different series of samples from evicting each other's results.
    """
    if not samples:
        return
    chunk_s = CHUNK_SAMPLES * max(1, round((samples[-1].t - samples[0].t) / len(samples)))
    start = 0
    while start < len(samples):
        until = (samples[start].t // chunk_s + 1) * chunk_s
        stop = bisect_left(samples, until, start + 1, key=attrgetter("t"))
        yield _get_chunk_cache(function, series, until), samples[start:stop]
        start = stop
