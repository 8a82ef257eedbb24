"""Test placeholders in commands, and the detection of shell syntax."""

import pytest

from console.workloads.app.command_line import fill_placeholders, find_program_mistake, find_shell_mistake


@pytest.mark.parametrize(
    ("text", "filled"),
    [
        pytest.param("--pd={pd}", "--pd=a:1,b:2", id="placeholder"),
        pytest.param(
            "tikv://$PD_ENDPOINTS/jfs ${PD_ENDPOINTS}", "tikv://a:1,b:2/jfs a:1,b:2", id="equivalent variable"
        ),
        pytest.param('{"id":{id},"n":{"id":"{id}"}}', '{"id":7,"n":{"id":"7"}}', id="inside JSON"),
        # `${id}` is a shell variable, `{probes}` has no value here, and the other names are unknown.
        ("$PD_ENDPOINTS_FILE $HOME ${id} {probes} {other}", "$PD_ENDPOINTS_FILE $HOME ${id} {probes} {other}"),
    ],
)
def test_only_known_placeholders_are_filled(text: str, filled: str) -> None:
    variables = {"PD_ENDPOINTS": "a:1,b:2", "PROBE_ID": "7"}  # the values of `{pd}` and `{id}`
    assert fill_placeholders(text, variables) == filled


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
    """Commands run without a shell, so the program would get this syntax as literal arguments."""
    assert "use sh -" in find_shell_mistake(command)


@pytest.mark.parametrize(
    "command",
    [
        "sh -c 'a | b; c'",
        'sh -c "a > $OUT"',
        "curl http://h/?a=1&b={id}",  # `&` inside a word is common in URLs.
        "touch $PROBE_ID",  # The console expands its own variables.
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
    ],
)
def test_a_program_that_needs_a_shell_gets_a_hint(words: list[str], hint: str) -> None:
    assert hint in find_program_mistake(words)


@pytest.mark.parametrize(
    "words",
    [["shop", "--pd=$PD_ENDPOINTS"], ["python3", "-c", "print(1 > 0)"], ["/bin/sh", "-c", "a|b"]],
    ids=["variable that the console expands", "inline script", "already a shell"],
)
def test_a_program_that_needs_no_shell_gets_no_hint(words: list[str]) -> None:
    assert not find_program_mistake(words)
