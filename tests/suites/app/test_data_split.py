"""Test the choice of region boundaries for an app's keys, and that only a scratch lab (disposable cluster) is split.

Boundaries are the quantiles of a key sample, for TARGET_REGIONS (9) regions. They use TiKV's memcomparable encoding:
groups of 8 zero-padded bytes, each followed by 255 minus the padding length.
"""

from bisect import bisect_right
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.harness import RunHarness
from console.faults.scratch.data_split import TARGET_REGIONS, KeySample, choose_split_keys, sample_keys
from console.model.consistency import OperationOutcome
from console.suites.app.regions import RegionSpreader
from console.tikv.key_encoding import encode_key, find_encoded_prefix
from console.tikv.raw_client import RawResult
from console.workloads.consistency.keys import format_prefix

TIMESTAMP = bytes.fromhex("f99c5a3b2c7fffff")
KEYS = st.lists(st.binary(min_size=1, max_size=20) | st.binary(max_size=3).map(b"bank/account/".__add__), max_size=40)


def test_the_encoding_matches_the_examples_in_the_tikv_source() -> None:
    assert encode_key(b"") == bytes([0, 0, 0, 0, 0, 0, 0, 0, 247])
    assert encode_key(b"\1\2\3") == bytes([1, 2, 3, 0, 0, 0, 0, 0, 250])
    assert encode_key(bytes(range(1, 9))) == bytes([1, 2, 3, 4, 5, 6, 7, 8, 255, 0, 0, 0, 0, 0, 0, 0, 0, 247])


def test_raw_or_badly_padded_key_has_no_encoded_prefix() -> None:
    assert find_encoded_prefix(b"bank/account/12") is None
    assert find_encoded_prefix(bytes([1, 2, 3, 0, 0, 0, 0, 9, 250])) is None  # The 9 is in the padding.


@given(st.binary(max_size=30))
def test_encoded_prefix_strips_only_timestamp(key: bytes) -> None:
    assert find_encoded_prefix(encode_key(key) + TIMESTAMP) == encode_key(key)


@pytest.mark.thorough
@given(KEYS, KEYS)
def test_boundaries_are_encoded_keys_and_leave_no_region_empty(transactional, raw) -> None:
    sample = KeySample([encode_key(key) for key in transactional], raw)
    boundaries = choose_split_keys(sample)
    assert [find_encoded_prefix(boundary) for boundary in boundaries] == boundaries

    used_regions = {bisect_right(boundaries, key) for key in sample.keys}
    assert not boundaries or used_regions == set(range(len(boundaries) + 1))


def test_split_separates_hot_keys() -> None:
    accounts = [encode_key(b"bank/account/%d" % number) for number in range(16)]
    ledger = [encode_key(b"bank/ledger/%d" % number) for number in range(80)]

    boundaries = choose_split_keys(KeySample(transactional=accounts * 10 + ledger, raw=[]))

    assert len(boundaries) == TARGET_REGIONS - 1
    assert len(set(boundaries) & set(accounts)) == 5  # Two thirds of the sample fill 6 regions, with 5 splits between.


def test_short_raw_keys_are_split() -> None:
    sample = KeySample(transactional=[], raw=[b"user%d" % number for number in range(100)])
    assert len(choose_split_keys(sample)) == TARGET_REGIONS - 1


def test_raw_keys_with_a_long_common_prefix_are_not_split() -> None:
    """An encoded boundary has 255 as its ninth byte, so it cannot separate raw keys that share their first eight."""
    sample = KeySample(transactional=[], raw=[b"usertable:user%d" % number for number in range(100)])
    assert not choose_split_keys(sample)


async def test_sample_distinguishes_raw_from_transactional_keys() -> None:
    """Each version in the write CF counts. In the default CF, MVCC values and the console's own keys are ignored."""
    stored = encode_key(b"a") + TIMESTAMP

    class Client:
        async def scan_range(self, *_: object, column_family: str) -> RawResult:
            own_keys = [format_prefix(0, "run"), format_prefix(0, "run", is_encoded=False)]
            keys = [stored, stored] if column_family == "write" else [stored, b"raw", *own_keys]
            return RawResult(OperationOutcome.DONE, found=(keys,))

    assert await sample_keys(Client()) == KeySample(transactional=[encode_key(b"a")] * 2, raw=[b"raw"])


def test_non_scratch_cluster_is_not_scanned_or_split(tmp_path: Path) -> None:
    async def split() -> tuple[int | None, bool]:
        async with open_virtual_session(seed=1) as session:
            session.reading.create_client = None  # A scan would now raise TypeError.
            spreader = RegionSpreader(RunHarness(session, tmp_path))
            return (await spreader.split_regions()).regions, spreader.has_split

    regions, has_split = run_in_virtual_time(split())
    assert regions is None  # not measured
    assert has_split is False
