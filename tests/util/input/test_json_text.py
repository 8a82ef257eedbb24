"""Test parsing untrusted JSON. Valid values are unchanged, and anything else raises a one-line error."""

import pytest

from console.util.input.caps import Cap, ExcessError
from console.util.input.json_text import decode_json
from console.util.input.toml_text import decode_toml

SMALL_CAP = Cap(most_bytes=1_000_000, most_items=1000)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param("[" * 990 + "]" * 990, "nested deeper", id="near the recursion limit"),
        pytest.param("[" * 60 + "]" * 60, "nested deeper", id="deep arrays"),
        pytest.param('{"a":' * 60 + "1" + "}" * 60, "nested deeper", id="deep objects"),
        pytest.param("[" + "{}," * 1000 + "1]", "more than 1,000 items", id="many items"),
        pytest.param("[1" + "0" * 400 + "]", "a number that exceeds 64 bits", id="huge integer"),
        pytest.param('{"a": [1e300]}', "a number that exceeds 64 bits", id="huge float"),
        pytest.param('"' + "x" * 1_000_001 + '"', "more than 1 MB", id="long string"),
    ],
)
def test_json_beyond_the_limits_is_a_one_line_error(text: str, message: str) -> None:
    with pytest.raises(ExcessError, match=message):
        decode_json(text, SMALL_CAP)


@pytest.mark.parametrize(
    "text",
    ["", "NaN", "[Infinity]", "1e400", '"\\ud800"', "\udc80", '{"a":1', "9" * 5000],
    ids=[
        "empty",
        "NaN",
        "infinity",
        "float overflow",
        "escaped surrogate",
        "raw surrogate",
        "truncated",
        "5000 digits",
    ],
)
def test_invalid_json_raises_value_error(text: str) -> None:
    with pytest.raises(ValueError, match=r"not JSON: .+"):
        decode_json(text, SMALL_CAP)


def test_cluster_json_is_decoded_unchanged() -> None:
    """The largest 64-bit ID and a nanosecond timestamp are within the limits, and keep their precision."""
    expected = {"id": 18446744073709551615, "t": 1_760_000_000_000_000_000, "x": [1.5, -3, None, True, {"a": "ü"}]}
    text = '{"id":18446744073709551615,"t":1760000000000000000,"x":[1.5,-3,null,true,{"a":"ü"}]}'
    assert decode_json(text, SMALL_CAP) == expected


def test_a_byte_order_mark_is_skipped() -> None:
    assert decode_json(b'\xef\xbb\xbf{"a": 1}', SMALL_CAP) == {"a": 1}
    assert decode_toml(b"\xef\xbb\xbfa = 1", SMALL_CAP) == {"a": 1}
