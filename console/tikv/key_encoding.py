"""The memcomparable key encoding that TiKV applies to transactional keys. Raw keys are stored unencoded."""

import re
from typing import NamedTuple

_GROUP_BYTES = 8
_FULL_GROUP_MARKER = 0xFF  # each byte of padding lowers the marker by one
# The table ID, `r` with an integer row handle or `i` with an index ID, and then any column values.
_TABLE_KEY_PATTERN = re.compile(rb"t(\x80.{7})(?:_([ri])([\x7f-\xff].{7})?)?(.*)", re.DOTALL)
_STRING_FLAG = b"\x01"


class KeyRange(NamedTuple):
    """Stored keys from `start` up to, but excluding, `end`. An empty `end` is the end of the key space."""

    start: bytes
    end: bytes


ALL_KEYS = KeyRange(b"", b"")


def encode_table_range(table_id: int) -> KeyRange:
    """Return the range of a TiDB table's rows and indexes, whose keys start with `t` and the sign-flipped ID."""
    start, end = (b"t" + ((1 << 63) + number).to_bytes(8, "big") for number in (table_id, table_id + 1))
    return KeyRange(encode_key(start), encode_key(end))


def encode_key(key: bytes) -> bytes:
    """Return the encoded key. Transactional clients fail on a region boundary in any other form."""
    encoded_key = b""
    for start in range(0, len(key) + 1, _GROUP_BYTES):
        group = key[start : start + _GROUP_BYTES]
        padding = _GROUP_BYTES - len(group)
        encoded_key += group + bytes(padding) + bytes([_FULL_GROUP_MARKER - padding])
    return encoded_key


def decode_key(encoded_key: bytes) -> bytes:
    """Decode as much of a key as is encoded, and keep the rest."""
    key = b""
    while len(encoded_key) > _GROUP_BYTES and encoded_key[_GROUP_BYTES] == _FULL_GROUP_MARKER:
        key += encoded_key[:_GROUP_BYTES]
        encoded_key = encoded_key[_GROUP_BYTES + 1 :]
    if last_group := find_encoded_prefix(encoded_key):
        padding = _FULL_GROUP_MARKER - last_group[-1]
        return key + last_group[: _GROUP_BYTES - padding] + encoded_key[len(last_group) :]
    return key + encoded_key


def abbreviate_table_key(stored_key: bytes) -> bytes:
    """Return a TiDB key in a form like that of `SHOW TABLE REGIONS`: `t_75_r_1000`. Other keys are unchanged."""
    key = decode_key(stored_key)
    match = _TABLE_KEY_PATTERN.fullmatch(key)
    if match is None or key == stored_key:
        return stored_key
    table, kind, number, rest = match.groups(b"")
    if rest.startswith(_STRING_FLAG):
        rest = decode_key(rest.removeprefix(_STRING_FLAG))
    return b"_".join(filter(None, (b"t", _format_id(table), kind, _format_id(number), rest)))


def find_table_id(hex_key: str) -> int | None:
    """Return the ID of the TiDB table or partition that a region boundary belongs to, or None for other keys."""
    try:
        stored_key = bytes.fromhex(hex_key)
    except ValueError:
        return None
    key = decode_key(stored_key)
    match = _TABLE_KEY_PATTERN.fullmatch(key)
    return int(_format_id(match[1])) if match and key != stored_key else None


def _format_id(encoded_id: bytes) -> bytes:
    return b"%d" % (int.from_bytes(encoded_id) - (1 << 63)) if encoded_id else b""


def find_encoded_prefix(stored_key: bytes) -> bytes | None:
    """Return the encoded key at the start of a stored key, without the MVCC timestamp. Returns None if it has none."""
    for marker_at in range(_GROUP_BYTES, len(stored_key), _GROUP_BYTES + 1):
        if padding := _FULL_GROUP_MARKER - stored_key[marker_at]:
            is_valid = padding <= _GROUP_BYTES and not any(stored_key[marker_at - padding : marker_at])
            return stored_key[: marker_at + 1] if is_valid else None
    return None
