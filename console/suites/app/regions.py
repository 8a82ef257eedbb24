"""Spreads the app's data across regions and stores for `app test`. It changes nothing outside a scratch lab."""

import asyncio
from collections.abc import Sequence

from msgspec import Struct

from console.experiments.runs.harness import POLL_S, RunHarness
from console.faults.safety.write_consent import Writer, wait_for_consent
from console.faults.scratch.data_split import KeySample, choose_split_keys, list_covered_regions, sample_keys
from console.faults.scratch.readiness import advance_layout, list_regions
from console.model.platform import PlatformError
from console.tikv.key_encoding import ALL_KEYS, KeyRange
from console.util.formatting import pluralize

SAMPLE_TIMEOUT_S = 30.0
SPREAD_TIMEOUT_S = 20.0  # PD may refuse to move leaders, for example to a store that it considers slow.


class RegionCoverage(Struct, frozen=True):
    """How the app's data was distributed before the first fault. Counts are None if not measured."""

    regions: int | None = None
    leader_stores: int | None = None
    note: str = ""  # Why the data was not split, or a caveat about the counts.

    def describe(self) -> str:
        """Return one line for the progress log and the summary."""
        if not self.regions:
            return self.note
        counts = f"{pluralize(self.regions, 'region')}, with leaders on {pluralize(self.leader_stores or 0, 'store')}"
        description = f"app data spans {counts}"
        if self.regions == 1:
            description += "; cross-region transactions were not tested"
        if self.note:
            description += f" ({self.note})"
        return description


class RegionSpreader:
    """Splits the app's data into regions before the first fault, and rebalances their leaders between faults."""

    def __init__(self, harness: RunHarness) -> None:
        self._harness = harness
        self._split_keys: list[bytes] = []

    @property
    def has_split(self) -> bool:
        """Whether any split has been requested."""
        return bool(self._split_keys)

    async def split_regions(self, ranges: Sequence[KeyRange] = (ALL_KEYS,)) -> RegionCoverage:
        """Sample the app's keys in these ranges, split at their quantiles, and spread the leaders."""
        scratch = await self._harness.find_scratch()
        if scratch is None:
            return RegionCoverage(note="not measured; regions are split only in a scratch lab")
        lab = self._harness.actor.lab
        try:
            consent = await wait_for_consent(lab, Writer.SPLIT)
            if consent.refusal:
                return RegionCoverage(note=f"not split: {consent.refusal}")
            sample = await self._sample_keys(ranges)
            if not sample.keys:
                return RegionCoverage(regions=0, leader_stores=0, note="the app wrote no data during warm-up")
            self._split_keys = choose_split_keys(sample)
            await self._harness.actor.record_action("split regions", boundaries=len(self._split_keys))
            problem = await self.spread_leaders()
            covered = list_covered_regions(sample, await list_regions(lab.pd))
        except (PlatformError, TimeoutError) as error:
            return RegionCoverage(note=f"not split: {str(error) or 'the key scan timed out'}")

        notes = []
        if problem:
            notes.append(problem)
        if not scratch.is_temporary:
            notes.append("may include data from other clients in this lab")
        if sample.is_truncated:
            notes.append("only the first keys were sampled")
        leader_stores = {region.leader for region in covered}
        return RegionCoverage(len(covered), len(leader_stores), "; ".join(notes))

    async def _sample_keys(self, ranges: Sequence[KeyRange]) -> KeySample:
        client = self._harness.session.reading.create_client()
        try:
            async with asyncio.timeout(SAMPLE_TIMEOUT_S):
                client.set_routes(await list_regions(self._harness.actor.lab.pd))  # PD cannot look up the empty key.
                return await sample_keys(client, ranges)
        finally:
            await client.close()

    async def spread_leaders(self) -> str:
        """Finish any pending splits and balance leaders across stores. Return a problem, or an empty string."""
        if not self._split_keys:
            return ""
        pd = self._harness.actor.lab.pd
        clock = self._harness.clock
        deadline = clock.now() + SPREAD_TIMEOUT_S
        try:
            while (step := await advance_layout(pd, self._split_keys)) is not None:
                if clock.now() > deadline:
                    return f"timed out {step[0].lower()}{step[1:]}"
                await clock.sleep(POLL_S)
        except PlatformError as error:
            return str(error)
        return ""
