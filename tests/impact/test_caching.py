"""Chunk caches must save work without changing any result."""

from __future__ import annotations

import math
import random

import pytest

from console.impact import baseline
from console.impact.caching import CHUNK_SAMPLES, memoize_by_chunk
from console.model.application import Period
from console.model.cluster import TrafficSample
from console.model.impact_periods import Source
from tests.support.builders import build_traffic


def generate_samples(rng: random.Random, count: int) -> list[TrafficSample]:
    """Return noisy samples with stalls, slowdowns, bursts, errors and missing data."""
    samples = []
    t = 0.0
    level = 100
    seconds = rng.choice([1.0, 1.0, 5.0])
    for _ in range(count):
        t += seconds * (8 if rng.random() < 0.01 else rng.uniform(0.95, 1.05))
        if rng.random() < 0.15:
            level = rng.choice([0, 0, 20, 60, 100, 100, 100, 100, 200])
        ops = level * rng.uniform(0.9, 1.1)
        samples.append(
            build_traffic(
                t=t,
                seconds=seconds,
                count=round(ops),
                ops=ops,
                mean_us=rng.choice([None, 1e3, 9e3]),
                errors=int(ops < 19),
            )
        )
    return samples


@pytest.mark.parametrize("seed", range(8))
def test_sliding_window_is_rated_as_in_one_uncached_pass(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    samples = generate_samples(rng, 200)
    source = rng.choice([Source.CLIENT, Source.TIDB])
    began, ended, restart, second_fault_began = sorted(rng.uniform(0, samples[-1].t) for _ in range(4))

    def rate_windows() -> list:
        """Compare samples with their baseline in a sliding window of 120, both with and without faults."""
        return [
            baseline.rate_samples(samples[:stop][-120:], source, faults, restarts=[restart], is_truncated=stop >= 120)
            for stop in range(0, len(samples), 7)
            for faults in ([], [Period(began, ended), Period(second_fault_began, math.inf)])
        ]

    cached = rate_windows()
    # Disable the cache: process all samples as one chunk.
    monkeypatch.setattr(baseline, "memoize_by_chunk", lambda function, samples, series: [(function, samples)])

    assert cached == rate_windows()


def test_only_the_edges_of_a_sliding_window_are_processed_again() -> None:
    """Chunks end at fixed times, so moving the window by one sample changes only the first and the last chunk."""
    samples = [build_traffic(t=t, ops=1.0) for t in range(901)]
    processed = []
    for window in (samples[:-1], samples[1:]):
        processed.clear()  # Count only the second pass.
        for process, chunk in memoize_by_chunk(processed.extend, window):
            process(chunk)

    assert 0 < len(processed) <= 2 * CHUNK_SAMPLES
