"""Repeats a request after a transient failure, with bounded exponential backoff."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from .platform import PlatformError

RETRY_TIMEOUT_S = 60.0  # outlasts a PD election, and several SSH timeouts
FIRST_DELAY_S = 0.5
MAX_DELAY_S = 8.0


@dataclass(kw_only=True)
class Backoff:
    """A retry policy for requests that are safe to repeat. `Lab.wait_for` creates one that reports its waits::

        instances = await lab.wait_for("the server list").retry(lab.list_instances)

    Attributes:
        timeout_s: A failure this long after the first attempt began is final.
        subject: Completes "waiting for ...".
        report: Receives one line for each distinct failure.
        stop: Makes the latest failure final as soon as it is set.
    """

    timeout_s: float = RETRY_TIMEOUT_S
    max_delay_s: float = MAX_DELAY_S
    subject: str = ""
    report: Callable[[str], None] | None = None
    stop: asyncio.Event = field(default_factory=asyncio.Event)

    async def retry[T](
        self,
        request: Callable[[], Awaitable[T]],
        find_failure: Callable[[T], str] = lambda _: "",
        *,
        after: PlatformError | None = None,
    ) -> T:
        """Repeat a request while it raises a retryable PlatformError. Return or raise the outcome of the last attempt.

        Args:
            find_failure: For a request that returns its failures: describes a transient one, or returns "".
            after: The failure of an attempt that the caller has already made.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + self.timeout_s
        delay_s = FIRST_DELAY_S
        reported = set[str]()

        async def wait_to_retry(failure: str) -> bool:
            if loop.time() >= deadline or self.stop.is_set():
                return False
            pattern = re.sub(r"\d+", "", failure)  # Durations and IDs differ between attempts.
            if self.report is not None and pattern not in reported:
                reported.add(pattern)
                self.report(f"waiting for {self.subject}: {failure}")
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(delay_s, self.max_delay_s)):
                    await self.stop.wait()
            return not self.stop.is_set()

        if after is not None and not await wait_to_retry(str(after)):
            raise after
        while True:
            try:
                result = await request()
            except PlatformError as error:
                if not error.retryable or not await wait_to_retry(str(error)):
                    raise
            else:
                failure = find_failure(result)
                if not failure or not await wait_to_retry(failure):
                    return result
            delay_s = min(2 * delay_s, self.max_delay_s)
