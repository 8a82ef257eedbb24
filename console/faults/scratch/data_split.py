"""Splits an app's data across the regions of a scratch lab, so that its transactions span regions and stores."""

from bisect import bisect_left
from collections.abc import Sequence

from msgspec import Struct

from console.model.consistency import KEY_PREFIX, OperationOutcome
from console.model.platform import PlatformError
from console.tikv.key_encoding import ALL_KEYS, KeyRange, encode_key, find_encoded_prefix
from console.tikv.raw_client import RawClient
from console.tikv.region_route import RegionRoute

TARGET_REGIONS = 9
MAX_SAMPLED_KEYS = 20_000  # per column family
_TIMESTAMP_BYTES = 8
# Prefixes of the console's own keys: unencoded (up to version 0.6.0), and the first two groups of the encoded form.
_OWN_KEY_PREFIXES = (KEY_PREFIX.encode(), encode_key(KEY_PREFIX.encode())[:18])


class KeySample(Struct, frozen=True):
    """A sample of the app's keys as TiKV stores them, which is the form that region boundaries are compared with."""

    transactional: Sequence[bytes]  # encoded, and repeated for each MVCC version, so that hot keys weigh more
    raw: Sequence[bytes]
    is_truncated: bool = False

    @property
    def keys(self) -> list[bytes]:
        """All keys, sorted."""
        return sorted([*self.transactional, *self.raw])


async def sample_keys(client: RawClient, ranges: Sequence[KeyRange] = (ALL_KEYS,)) -> KeySample:
    """Read keys from the write and default column families. A raw scan takes no locks. Raises PlatformError."""
    versions = await _scan_column_family(client, "write", ranges)
    values = await _scan_column_family(client, "default", ranges)
    prefixes = [find_encoded_prefix(version) for version in versions]
    return KeySample(
        transactional=[prefix for prefix in prefixes if prefix],
        raw=[key for key in values if not _is_transactional_value(key) and not key.startswith(_OWN_KEY_PREFIXES)],
        is_truncated=max(len(versions), len(values)) >= MAX_SAMPLED_KEYS,
    )


async def _scan_column_family(client: RawClient, name: str, ranges: Sequence[KeyRange]) -> Sequence[bytes]:
    keys: list[bytes] = []
    for start, end in ranges:
        result = await client.scan_range(start, end, MAX_SAMPLED_KEYS // len(ranges), column_family=name)
        if result.outcome is not OperationOutcome.DONE:
            raise PlatformError(f"key scan failed: {result.error}")
        keys += result.found[0]
    return keys


def _is_transactional_value(key: bytes) -> bool:
    prefix = find_encoded_prefix(key)
    return prefix is not None and len(key) == len(prefix) + _TIMESTAMP_BYTES


def choose_split_keys(sample: KeySample) -> list[bytes]:
    """Return region boundaries at the quantiles of the sample. Every resulting region holds a sampled key.

    Boundaries always use the transactional key encoding, because a transactional client may connect at any time and
    fails on an unencoded boundary. As a result, raw keys that share their first eight bytes cannot be separated.
    """
    keys = sample.keys
    if not keys:
        return []
    boundary_by_position: dict[int, bytes] = {}
    for number in range(1, TARGET_REGIONS):
        key = keys[number * len(keys) // TARGET_REGIONS]
        # TiKV drops anything after an encoded prefix from a split key.
        boundary = find_encoded_prefix(key) or encode_key(key)
        position = bisect_left(keys, boundary)
        if 0 < position < len(keys):
            boundary_by_position.setdefault(position, boundary)
    return sorted(boundary_by_position.values())


def list_covered_regions(sample: KeySample, regions: Sequence[RegionRoute]) -> list[RegionRoute]:
    """Return the regions that hold a sampled key."""
    keys = sample.keys
    covered = []
    for region in regions:
        position = bisect_left(keys, region.start)  # the first key at or after the region's start
        if position < len(keys) and region.holds(keys[position]):
            covered.append(region)
    return covered
