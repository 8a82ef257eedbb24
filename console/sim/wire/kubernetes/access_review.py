"""The question of `kubectl auth can-i`, which newer versions send as protobuf."""

from __future__ import annotations

import io
from typing import Any

PROTOBUF_PREFIX = b"k8s\0"
_ATTRIBUTES_PATH = (2, 2, 1)  # field numbers: the envelope's object, its spec, and the resourceAttributes there
_FIELD_BY_ATTRIBUTE = {"verb": 2, "resource": 5, "subresource": 6}
_WITH_LENGTH = 2  # wire type


def decode_review(body: bytes) -> dict[str, Any]:
    """Return a SelfSubjectAccessReview as JSON would have it. A damaged one asks for nothing."""
    message = body.removeprefix(PROTOBUF_PREFIX)
    for number in _ATTRIBUTES_PATH:
        message = _read_field(message, number)
    asked = {name: _read_field(message, n).decode(errors="replace") for name, n in _FIELD_BY_ATTRIBUTE.items()}
    kind = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview"}
    return {**kind, "spec": {"resourceAttributes": asked}}


def _read_field(message: bytes, number: int) -> bytes:
    stream = io.BytesIO(message)
    while tag := _read_varint(stream):
        size = min(_read_varint(stream), len(message))
        value = stream.read(size) if tag & 7 == _WITH_LENGTH else b""
        if tag >> 3 == number:
            return value
    return b""


def _read_varint(stream: io.BytesIO) -> int:
    value = 0
    for shift in range(0, 64, 7):
        byte = int.from_bytes(stream.read(1))
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    return value
