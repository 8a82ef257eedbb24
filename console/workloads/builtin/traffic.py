"""Generates the built-in workload's requests, and counts their throughput, errors and latency.

As in a real client, each thread has one request in flight and retries it until it succeeds. An unavailable range
therefore soon blocks all threads, and the stall appears as a gap in throughput. Unlike go-ycsb, the threads do not
catch up afterward.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from itertools import accumulate
from random import Random
from typing import Protocol

from console.model.clients.builtin_load import READ_SHARE_BY_WORKLOAD, RECORD_BYTES, LoadTick
from console.model.consistency import OperationOutcome
from console.model.platform import PlatformError
from console.tikv.raw_client import RawResult
from console.workloads.consistency.keys import RETRY_S, format_prefix

from .config import LoadConfig

ZIPF_EXPONENT = 0.99  # the YCSB default
FIRST_RETRY_S = 0.002
GIVE_UP_S = 20.0  # Like TiKV's Go client, it retries before it reports an error.
LOADING_THREADS = 8
LOADING_TIMEOUT_S = 3 * GIVE_UP_S  # Per record. The request timeout can be much longer.


class RecordClient(Protocol):
    """The `RawClient` and `SqlClient` methods that the workload uses."""

    async def get(self, key: bytes, /) -> RawResult: ...
    async def put(self, key: bytes, value: bytes, /) -> RawResult: ...


class Traffic:
    """Sends one client's requests and collects their metrics.

    Args:
        now: The session clock, which may run faster in a simulation.
    """

    def __init__(self, client: RecordClient, config: LoadConfig, now: Callable[[], float]) -> None:
        self._client = client
        self._config = config
        self._now = now
        self._random = Random(f"{config.seed or config.run} {config.is_second}")
        # Assign records to ranges round-robin, so that every range has popular ones.
        prefixes = [format_prefix(part, config.run, is_encoded=not config.through_sql) for part in range(config.parts)]
        self._keys = [prefixes[n % config.parts] + b"user%d" % n for n in range(config.records)]
        self._weights = list(accumulate(1 / rank**ZIPF_EXPONENT for rank in range(1, config.records + 1)))
        self._may_send = asyncio.Event()
        self._may_send.set()
        self._resumed_at = now()
        self._counted_since = now()
        self._count = 0
        self._errors = 0
        self._error_codes = Counter[str]()
        self._sent_at: list[float] = []  # one entry for each pending request
        self._spent_s = 0.0

    @property
    def is_paused(self) -> bool:
        return not self._may_send.is_set()

    @property
    def counted_s(self) -> float:
        """The number of seconds since the metrics were last reset."""
        return self._now() - self._counted_since

    def pause(self) -> None:
        """Stop sending requests until `resume` is called."""
        self._may_send.clear()

    def resume(self) -> None:
        """Resume sending requests. The pause is excluded from ticks and latencies."""
        if self.is_paused:
            self._resumed_at = self._now()
            self.take_tick()
            self._may_send.set()

    def take_tick(self) -> LoadTick:
        """Return the metrics since the last call, and reset them."""
        now = self._now()
        seconds = round(now - self._counted_since, 4)
        idle_threads = self._config.threads - len(self._sent_at)
        waits_s = tuple(round(now - sent_at, 1) for sent_at in self._sent_at) + (0.0,) * idle_threads
        tick = LoadTick(
            seconds=seconds,
            count=self._count,
            errors=self._errors,
            spent_us=round(self._spent_s * 1e6),
            error_codes=dict(self._error_codes),
            waits_s=waits_s if self._config.through_sql else (),
        )
        self._error_codes.clear()
        self._counted_since = now
        self._count = 0
        self._errors = 0
        self._spent_s = 0.0
        return tick

    async def write_records(self) -> None:
        """Write every record once. Raises PlatformError if a write times out."""
        remaining_keys = list(self._keys)

        async def write_some() -> None:
            while remaining_keys:
                try:
                    async with asyncio.timeout(LOADING_TIMEOUT_S):
                        await self._serve(remaining_keys.pop(), is_read=False, may_give_up=True)
                except TimeoutError as error:
                    raise PlatformError("failed to write records (no response)") from error

        try:
            async with asyncio.TaskGroup() as group:
                for _ in range(LOADING_THREADS):
                    group.create_task(write_some())
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from errors

    async def run(self) -> None:
        """Send requests until canceled."""
        async with asyncio.TaskGroup() as group:
            for thread in range(self._config.threads):
                group.create_task(self._run_thread(thread))

    async def _run_thread(self, thread: int) -> None:
        config = self._config
        # The threads share the rate equally, and start evenly spread over one period. A rate of 0 means unthrottled.
        period_s = config.threads / config.rate if config.rate else 0.0
        due = self._now() + period_s * thread / config.threads
        while True:
            await asyncio.sleep(max(0.0, due - self._now()) / config.speed)
            (key,) = self._random.choices(self._keys, cum_weights=self._weights)
            await self._serve(key, is_read=self._random.random() < READ_SHARE_BY_WORKLOAD[config.workload])
            due += period_s
            late_s = self._now() - due
            if period_s and late_s > period_s:  # Skip missed requests instead of catching up.
                due += period_s * (late_s // period_s)

    async def _serve(self, key: bytes, *, is_read: bool, may_give_up: bool = False) -> None:
        """Retry one request until it succeeds.

        Every SQL error is counted, because an app would see it. TiKV clients retry internally, so for RawKV one error
        is counted per `GIVE_UP_S` of waiting.
        """
        began = self._now()
        counted_timeouts = 0
        pause_s = FIRST_RETRY_S
        value = b"" if is_read else self._random.randbytes(RECORD_BYTES // 2).hex().encode()
        while True:
            await self._may_send.wait()
            sent_at = self._now()
            self._sent_at.append(sent_at)
            try:
                result = await (self._client.get(key) if is_read else self._client.put(key, value))
            finally:
                self._sent_at.remove(sent_at)
            waited_s = self._now() - max(began, self._resumed_at)
            if result.outcome is OperationOutcome.DONE:
                self._count += 1
                self._spent_s += waited_s
                return
            if may_give_up and waited_s / self._config.speed >= GIVE_UP_S:
                raise PlatformError(f"failed to write records ({result.error})")
            if result.code:
                self._error_codes[result.code] += 1
                self._errors += 1
            elif waited_s >= GIVE_UP_S * (counted_timeouts + 1):
                counted_timeouts += 1
                self._errors += 1
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, RETRY_S)
