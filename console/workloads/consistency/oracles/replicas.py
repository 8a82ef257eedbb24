"""The replica oracle: at the end of a run, all voters of a region must hold the same data.

Each replica computes its checksum in a follower read, which waits until all committed writes are applied. *Ballast*
keys are written before the faults and never modified, because a snapshot can lose old rows while new ones still arrive
(tikv 17258). TiKV's built-in consistency check is not used, because it skips raw data and panics on a mismatch.
"""

import asyncio
from collections import defaultdict

from msgspec import Struct, field

from console.faults.lab import Lab, read_loop_time
from console.faults.pd import admin as pd_admin
from console.model.consistency import OperationOutcome
from console.model.oracles import Oracle, OracleResult
from console.model.platform import PlatformError
from console.tikv.raw_client import Checksum
from console.tikv.region_route import RegionRoute, parse_region
from console.util.formatting import join_words, pluralize
from console.util.input.shapes import read_list, read_mapping
from console.workloads.consistency.config import CheckConfig
from console.workloads.consistency.keys import RETRY_S, format_prefix

from .checker import Checker, OracleClients

BALLAST_KEYS = 50  # per range
BALLAST_BYTES = 200  # per value
WRITE_TIMEOUT_S = 30.0
MAX_REGIONS = 1000
COMPARE_TIMEOUT_S = 120.0  # for all regions
MAX_READINGS = 8  # per range
CONFIRMING_READINGS = 3


class _Comparison(Struct):
    equal_count: int = 0
    differences: list[str] = field(default_factory=list)
    left_out_count: int = 0  # regions that were constantly written, did not respond, or were not reached in time


class ReplicaChecker(Checker):
    """Compares the replicas of every region with each other, and the ballast with its original checksum."""

    oracle = Oracle.REPLICAS

    def __init__(self, config: CheckConfig, lab: Lab, clients: OracleClients) -> None:
        super().__init__(config, lab, clients)
        self._ballast: dict[bytes, Checksum] = {}  # by prefix

    async def prepare(self) -> None:
        prefixes = [format_prefix(part, self._config.run) + b"ballast." for part in range(self._config.parts)]
        if not all(await asyncio.gather(*map(self._write_ballast, prefixes))):
            raise PlatformError(f"timed out writing ballast data after {WRITE_TIMEOUT_S:g}s")
        for prefix in prefixes:
            checksums = await self._read_agreed(prefix, prefix + b"\xff")
            if checksums is None or len(set(checksums.values())) > 1:
                raise PlatformError("ballast data differed between replicas before injection")
            self._ballast[prefix] = next(iter(checksums.values()))
        # A preexisting difference would otherwise be blamed on this run and all later ones.
        if differences := (await self._compare_regions()).differences:
            raise PlatformError(f"before any fault, {differences[0]}")

    async def _write_ballast(self, prefix: bytes) -> bool:
        """Write the ballast keys, and return whether that succeeded. The writes are idempotent, so they are retried."""
        deadline = read_loop_time() + WRITE_TIMEOUT_S
        for number in range(BALLAST_KEYS):
            key = prefix + b"%03d" % number
            while (await self._clients.raw.put(key, key.ljust(BALLAST_BYTES))).outcome is not OperationOutcome.DONE:
                if read_loop_time() > deadline:
                    return False
                await asyncio.sleep(RETRY_S)
        return True

    async def conclude(self) -> OracleResult:
        regions = await self._compare_regions()
        differences = [*await self._compare_ballast(), *regions.differences]
        if differences:
            return OracleResult(self.oracle, len(differences), differences[0])
        old_keys = sum(checksum.keys for checksum in self._ballast.values())
        summary = f"replicas match for {pluralize(regions.equal_count, 'region')} and {old_keys} preloaded keys"
        if regions.left_out_count:
            summary += f"; skipped {pluralize(regions.left_out_count, 'busy or unresponsive region')}"
        return OracleResult(self.oracle, 0, summary)

    async def _compare_ballast(self) -> list[str]:
        """Return a message for each range in which the keys written before the faults have changed.

        Raises PlatformError if no change was found but some range could not be checked.
        """
        differences = []
        is_complete = True
        for prefix, written_records in self._ballast.items():
            checksums = await self._read_agreed(prefix, prefix + b"\xff")
            if checksums is None:
                is_complete = False
            elif set(checksums.values()) != {written_records}:
                differences.append(f"of {written_records.keys} keys written before the faults, {_describe(checksums)}")
        if not is_complete and not differences:
            raise PlatformError("some ballast replicas returned no checksum")
        return differences

    async def _compare_regions(self) -> _Comparison:
        """Compare the replica checksums of up to `MAX_REGIONS` regions. Raises PlatformError."""
        total = read_mapping(await pd_admin.request_pd(self._lab, "GET", "/regions/count")).get("count")
        region_page = read_mapping(
            await pd_admin.request_pd(self._lab, "GET", f"/regions/key?key=&limit={MAX_REGIONS}")
        )
        regions = [
            region for region in map(parse_region, read_list(region_page.get("regions"))[:MAX_REGIONS]) if region
        ]
        comparison = _Comparison()
        deadline = read_loop_time() + COMPARE_TIMEOUT_S
        for region in regions:
            checksums = await self._read_agreed(region.start, region.end) if read_loop_time() < deadline else None
            if checksums is not None and len(set(checksums.values())) == 1:
                comparison.equal_count += 1
            elif checksums is not None:
                comparison.differences.append(f"the replicas of region {region.id} differ: {_describe(checksums)}")
        region_count = max(total, len(regions)) if isinstance(total, int) else len(regions)
        comparison.left_out_count = region_count - comparison.equal_count - len(comparison.differences)
        return comparison

    async def _read_agreed(self, start: bytes, end: bytes) -> dict[str, Checksum] | None:
        """Return each store's checksum of a key range, or None if there is no stable result within `MAX_READINGS`.

        Equal checksums are accepted immediately. A concurrent write can make them differ, but it also changes the next
        reading. A difference is therefore accepted only if `CONFIRMING_READINGS` consecutive readings are identical.
        """
        readings: list[dict[str, Checksum] | None] = []
        for _ in range(MAX_READINGS):
            reading = await self._read_checksums(start, end)
            readings.append(reading)
            if reading is not None:
                stores_agree = len(set(reading.values())) == 1
                is_repeated = readings[-CONFIRMING_READINGS:].count(reading) == CONFIRMING_READINGS
                if stores_agree or is_repeated:
                    return reading
            await asyncio.sleep(RETRY_S)
        return None

    async def _read_checksums(self, start: bytes, end: bytes) -> dict[str, Checksum] | None:
        """Query all voters concurrently. Returns None unless all respond and one region holds the whole range."""
        client = self._clients.raw
        region = await client.read_region(start or b"\0")  # PD's API cannot look up the empty key.
        if region is None or not _covers(region, end):
            return None
        results = await asyncio.gather(*(client.read_checksum(region, store, start, end) for store in region.peers))
        if any(result.outcome is not OperationOutcome.DONE for result in results):
            return None
        return {result.store: result.found[0] for result in results}


def _covers(region: RegionRoute, end: bytes) -> bool:
    """Return whether a region extends to `end`. An empty `end` is the end of the key space."""
    return not region.end or b"" < end <= region.end


def _describe(checksums: dict[str, Checksum]) -> str:
    """Describe the checksums, as in `tikv0 and tikv1 hold 50 keys with the checksum 1f0a…; tikv2 holds 49 …`."""
    stores_by_checksum = defaultdict[Checksum, list[str]](list)
    for store, checksum in sorted(checksums.items()):
        stores_by_checksum[checksum].append(store)
    clauses = []
    for checksum, stores in stores_by_checksum.items():
        verb = "holds" if len(stores) == 1 else "hold"
        clauses.append(
            f"{join_words(stores)} {verb} {pluralize(checksum.keys, 'key')} with the checksum {checksum.crc:x}"
        )
    return "; ".join(clauses)
