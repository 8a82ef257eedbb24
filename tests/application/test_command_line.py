"""Test placeholders in commands, and the detection of shell syntax."""

from __future__ import annotations

import pytest

from console.application.command_line import fill_placeholders, find_program_mistake, find_shell_mistake


@pytest.mark.parametrize(
    ("text", "filled"),
    [
        ("--pd={pd}", "--pd=a:1,b:2"),
        ("tikv://$PD_ENDPOINTS/jfs ${PD_ENDPOINTS}", "tikv://a:1,b:2/jfs a:1,b:2"),
        ('{"id":{id},"n":{"id":"{id}"}}', '{"id":7,"n":{"id":"7"}}'),
        ("$PD_ENDPOINTS_FILE $HOME ${id} {probes} {other}", "$PD_ENDPOINTS_FILE $HOME ${id} {probes} {other}"),
    ],
)
def test_only_known_placeholders_are_filled(text: str, filled: str) -> None:
    assert fill_placeholders(text, {"PD_ENDPOINTS": "a:1,b:2", "PROBE_ID": "7"}) == filled


@pytest.mark.parametrize(
    "command",
    [
        "a | b",
        "a|b",
        "a\nb",
        "a && b",
        "a || true",
        "a; b",
        "a &",
        "a >log",
        "a 2>&1",
        "a <in",
        "a `b`",
        "a $(b)",
        "a $HOME",
        "A=1 b",
        "~/a",
        "cd a",
    ],
)
def test_shell_syntax_is_refused(command: str) -> None:
    assert "use sh -" in find_shell_mistake(command)


@pytest.mark.parametrize(
    "command",
    [
        "sh -c 'a | b; c'",
        'sh -c "a > $OUT"',
        "curl http://h/?a=1&b={id}",
        "touch $PROBE_ID",
        r"find . -exec a {} \;",
        "java -cp lib/* A",
        "\naudit\n",
    ],
)
def test_quoted_and_ordinary_text_is_accepted(command: str) -> None:
    assert not find_shell_mistake(command)


@pytest.mark.parametrize(
    ("words", "hint"),
    [
        (["python3 shop.py"], "separate words"),
        (["PORT=1", "shop"], "sh -c"),
        (["cd app && shop"], "sh -c"),
        (["shop", "--port=$PORT"], "sh -c"),
        (["shop", "--pd=$PD_ENDPOINTS"], ""),
        (["python3", "-c", "print(1 > 0)"], ""),
        (["/bin/sh", "-c", "a|b"], ""),
    ],
)
def test_a_program_that_needs_a_shell_gets_a_hint(words: list[str], hint: str) -> None:
    mistake = find_program_mistake(words)
    assert hint in mistake
    assert bool(hint) == bool(mistake)
