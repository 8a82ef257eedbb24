"""Test parsing untrusted YAML. Alias bombs, cycles and deep nesting are rejected without being expanded."""

import pytest

from console.util.input.caps import EXPERIMENT_FILE, ExcessError
from console.util.input.yaml_text import YamlError, decode_yaml

# Each of 11 levels refers to the previous one nine times. The EXPERIMENT_FILE limit is 100,000 expanded items.
ALIAS_BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 12))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param(ALIAS_BOMB, "more than 100,000 items", id="aliases"),
        pytest.param("- " * 250_000, "nested deeper", id="block"),
        pytest.param("{a: " * 250_000, "nested deeper", id="mappings"),
        pytest.param("a: &a [*a]", "a recursive structure", id="cycle"),
        pytest.param("[" + "a: b, " * 100_000 + "]", "more than 100,000 items", id="many"),
        pytest.param("a: .inf", "a number that exceeds 64 bits", id="infinity"),
        pytest.param("a: 0x" + "f" * 500, "a number that exceeds 64 bits", id="hexadecimal"),
    ],
)
def test_yaml_beyond_the_limits_is_a_one_line_error(text: str, message: str) -> None:
    with pytest.raises(ExcessError, match=message):
        decode_yaml(text, EXPERIMENT_FILE)


def test_deeply_nested_flow_sequence_is_a_one_line_error() -> None:
    # The scanner of newer PyYAML versions refuses this input before the first event.
    with pytest.raises((ExcessError, YamlError), match=r"^[^\n]*(nested deeper|nesting depth)[^\n]*\Z"):
        decode_yaml("[" * 250_000, EXPERIMENT_FILE)


@pytest.mark.parametrize(
    "text",
    [
        "a: [", "a: *b", "a: b\n---\nc: d",  # unclosed list, undefined alias, two documents
        "!!python/object:os.system x",  # unsafe tag
        "? [a]\n: b", "<<: 1",  # list as a key, merge of a scalar
        "a: \x07", '"\\ud800"',  # invalid characters
        # Values that cannot be converted to their explicit or implied type.
        "!!int x", "!!int ''", "!!bool x", "!!float x", "!!timestamp x", "!!binary é", "!!omap x",
        "2001-99-99", "a: " + "9" * 5000,
    ],
)  # fmt: skip
def test_invalid_yaml_is_a_one_line_error(text: str) -> None:
    with pytest.raises(YamlError) as reported:
        decode_yaml(text, EXPERIMENT_FILE)
    assert "\n" not in str(reported.value)
    assert str(reported.value)


def test_yaml_keeps_line_numbers_aliases_and_merges() -> None:
    value, node = decode_yaml("a: &a {b: 1}\nc:\n  <<: *a\n  d: 2\n", EXPERIMENT_FILE)
    assert value == {"a": {"b": 1}, "c": {"b": 1, "d": 2}}
    key_c, _ = node.value[1]
    assert key_c.start_mark.line == 1  # zero-based


def test_empty_yaml_has_no_value_or_node() -> None:
    assert decode_yaml("", EXPERIMENT_FILE) == (None, None)
