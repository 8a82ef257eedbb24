"""Test the cleaning of untrusted text: no escape sequence, control or bidi character, and no secret survives."""

import io
import json
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.util.safe_output import CleanStream, clean_block, clean_line, clean_structure, strip_unprintable
from console.util.secrets import redact_known_secrets, redact_known_secrets_in, redact_secrets, register_secret


@pytest.mark.thorough
@given(st.text())
def test_invisible_characters_are_removed(text: str) -> None:
    """The categories are control, format, surrogate, private use, and line and paragraph separators."""
    assert not [c for c in clean_line(text) if unicodedata.category(c) in ("Cc", "Cf", "Cs", "Co", "Zl", "Zp")]


def test_terminal_escapes_are_removed_whole() -> None:
    colored = "\x1b[31mred\x1b[0m"
    window_title = "\x1b]0;title\x07"
    hyperlink = "\x1b]8;;http://x\x1b\\link"
    device_control = "\x1bPq\x1b\\"
    right_to_left = "\u202etxt"
    eight_bit_color = "\x9b31m"  # Without its control character, "31m" is harmless text.
    hostile = f"a{colored}{window_title}b{hyperlink}{device_control}c{right_to_left}{eight_bit_color}"
    assert clean_line(hostile) == "aredblinkctxt31m"


def test_command_output_has_no_escape() -> None:
    """All command output passes through this stream, including untrusted names and errors."""
    sink = io.StringIO()
    # A clipboard write, a screen clear, two control characters and a lone surrogate are removed. Whitespace stays.
    CleanStream(sink).write("lab\x1b]52;c;eA==\x07 \x1b[2J\x9b\u202e half \ud800\tone\r\n")
    assert sink.getvalue() == "lab  half \tone\r\n"


def test_line_is_cut_to_the_limit() -> None:
    assert clean_line("x" * 50, limit=10) == "x" * 9 + "…"


@pytest.mark.thorough
@given(st.text(), st.text())
def test_lines_can_be_cleaned_independently(a: str, b: str) -> None:
    assert "\n" not in clean_line(a + b)
    assert clean_block(a + "\n" + b) == clean_block(a) + "\n" + clean_block(b)


def test_secrets_are_redacted() -> None:
    text = (
        "key sk-ant-api03-abcdefghijkl, Authorization: Bearer abc.def.ghi-jkl, password=hunter22, "
        'ANTHROPIC_API_KEY="topsecretvalue" https://bob:pa55word@host/x'
    )
    out = redact_secrets(text)
    for secret in ("abcdefghijkl", "abc.def.ghi", "hunter22", "topsecretvalue", "pa55word"):
        assert secret not in out
    assert "host/x" in out


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        ({"password": "short"}, {"password": "[redacted]"}),
        ({"password": "", "n": 3, "ok": True}, {"password": "", "n": 3, "ok": True}),
        ([{"api_key": ["abc"]}], [{"api_key": ["[redacted]"]}]),
        ({"name": "tikv1", "url": "http://me:secret1@host/x"}, {"name": "tikv1", "url": "http://[redacted]@host/x"}),
        ({"name": "DB_PASS", "value": "abc"}, {"name": "DB_PASS", "value": "[redacted]"}),
        (["redis-server", "--requirepass", "abc", "x"], ["redis-server", "--requirepass", "[redacted]", "x"]),
        ({"Env": ["PWD=/", "DB_PASS=abc"]}, {"Env": ["PWD=/", "DB_PASS=[redacted]"]}),
    ],
)
def test_clean_structure_preserves_shape(data: object, expected: object) -> None:
    assert clean_structure(data) == expected


def test_ordinary_text_is_left_alone() -> None:
    text = "TOTAL  - Takes(s): 37.9, Count: 335763, OPS: 8855.5 [store=tikv2:20160]"
    assert redact_secrets(text) == text


def test_registered_secret_does_not_break_pattern_redaction(monkeypatch: pytest.MonkeyPatch) -> None:
    """Redacting "secret" first would hide the key from the pattern. The pattern alone would stop after "two"."""
    monkeypatch.setattr("console.util.secrets._KNOWN_SECRETS", set())
    register_secret("secret", "two otters")
    assert redact_secrets("client-secret: hunter2") == "client-secret: [redacted]"
    assert redact_secrets("password=two otters") == "password=[redacted]"


def test_numeric_secret_is_redacted_only_in_strings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("console.util.secrets._KNOWN_SECRETS", {"20261"})
    data = {"pin": "is 20261", "list": ["20261", 20261, None], "20261": 1.5}
    assert redact_known_secrets_in(data) == {
        "pin": "is [redacted]",
        "list": ["[redacted]", 20261, None],
        "[redacted]": 1.5,
    }


def test_numeric_secret_redaction_keeps_json_valid(monkeypatch: pytest.MonkeyPatch) -> None:
    """JSON numbers are kept, and strings that contain the secret are redacted."""
    monkeypatch.setattr("console.util.secrets._KNOWN_SECRETS", set())
    register_secret("5432")
    line = '{"t": 5432, "n": 95432.5, "m":5432, "said": "pin 5432 was given, port: 5432"}'
    reported = redact_known_secrets(line)

    assert json.loads(reported) == {
        "t": 5432, "n": 95432.5, "m": 5432, "said": "pin [redacted] was given, port: [redacted]",
    }  # fmt: skip


@pytest.mark.parametrize("hidden", ["", "\u202e", "\ud800", "\x85", "\u2028", "\x1b[31m", "\x00"])
def test_lines_with_non_ascii_text_lose_only_unprintable_characters(hidden: str) -> None:
    assert strip_unprintable(f"10–20s →{hidden} 2s\n\t日本") == "10–20s → 2s\n\t日本"
