"""Reproduces go-ycsb's keys, and computes split keys that divide them evenly."""

_FNV_OFFSET = 0xCBF29CE484222325
_FNV_PRIME = 0x100000001B3
_UINT64_MASK = (1 << 64) - 1
MAX_SAMPLED_KEYS = 2_000
DEFAULT_PREFIX = "usertable:user"  # from the `table` and `keyprefix` properties


def hash_number(number: int) -> int:
    """Return the FNV-1a hash of a number's eight big-endian bytes, as go-ycsb does (docs/facts/tikv.md 4.5).

    The result is the absolute value of the hash as a signed 64-bit integer.
    """
    value = _FNV_OFFSET
    for byte in number.to_bytes(8, "big"):
        value = ((value ^ byte) * _FNV_PRIME) & _UINT64_MASK
    return abs(value - (1 << 64) if value >= 1 << 63 else value)


def build_key(number: int, prefix: str = DEFAULT_PREFIX, *, is_ordered: bool = False) -> str:
    """Return the key of record `number`. It is hashed unless the workload has `insertorder=ordered`."""
    return f"{prefix}{number if is_ordered else hash_number(number)}"


def find_split_keys(
    records: int, regions: int, prefix: str = DEFAULT_PREFIX, *, is_ordered: bool = False
) -> list[bytes]:
    """Return `regions - 1` split keys at the quantiles of the record keys, each shortened as much as possible."""
    if regions <= 1:
        return []
    count = max(1, min(records, MAX_SAMPLED_KEYS))
    step = max(1, records // count)
    keys = sorted(build_key(i, prefix, is_ordered=is_ordered) for i in range(0, step * count, step))
    if len(keys) < regions:  # more regions than sampled keys: split the number range evenly instead
        return [f"{prefix}{i * 10**18 // regions:018d}".encode() for i in range(1, regions)]
    cuts = []
    for i in range(1, regions):
        at = i * len(keys) // regions
        cuts.append(_shorten_split_key(keys[at - 1], keys[at]).encode())
    return cuts


def _shorten_split_key(left_key: str, right_key: str) -> str:
    """Return the shortest prefix of `right_key` that is greater than `left_key`."""
    for length in range(1, len(right_key) + 1):
        if right_key[:length] > left_key:
            return right_key[:length]
    return right_key
