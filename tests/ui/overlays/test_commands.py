"""Test the command prompt: parsing, completion and error messages."""

import pytest

from console.ui.commands import Command, Problem, find_common_start, parse_command, suggest_completions
from console.ui.keys import list_command_keys
from console.util.structs import replace
from tests.ui import fakes

# The cluster has pd0 to pd2 and tikv0 to tikv2. Of its fault types, kill has no parameters, latency has delay=100 and
# jitter=10, eviction targets only stores, and a few, such as loss, are unavailable.
SAMPLE_VIEW = fakes.build_view()


def list_completions(text: str) -> list[str]:
    return [suggestion.word for suggestion in suggest_completions(text, SAMPLE_VIEW)]


def test_inject_command_parses_all_arguments() -> None:
    parsed = parse_command("inject latency tikv1 60 delay=250", SAMPLE_VIEW)
    assert parsed == Command(
        "inject", "latency tikv1 60 delay=250", kind="latency", target="tikv1", number=60.0, params={"delay": 250.0}
    )


def test_roles_are_targets() -> None:
    paused = parse_command("inject pause pd-leader 60", SAMPLE_VIEW)
    assert paused == Command("inject", "pause pd-leader 60", kind="pause", target="pd-leader", number=60.0)
    killed = parse_command("inject kill random", SAMPLE_VIEW)
    assert killed == Command("inject", "kill random", kind="kill", target="random")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "no command entered"),
        ("injct kill tikv1", "did you mean inject?"),
        ("inject", "requires a fault type and target"),
        ("inject kil tikv1", "did you mean kill?"),
        ("inject kill tikv7", "unknown target tikv7"),
        ("inject eviction pd0", "cannot target pd0; valid targets: store"),
        ("inject kill tikv1 --exceed-limit", "omit it, and press o in the preview"),
        ("inject kill tikv1 soon", "must be a duration in seconds or NAME=VALUE"),
        ("inject kill tikv1 duration=soon", "duration: "),
        ("inject kill tikv1 grace=5s", "no parameter grace"),
        ("inject kill tikv1 delay=3", "kill has no parameter delay; available: none"),
        ("inject latency tikv1 speed=3", "available: delay, jitter"),
        ("theme pink", "invalid theme argument pink; use chaos"),
        ("seek soon", "is not a number"),
        ("speed 0", "speed must be greater than 0"),
        ("details", "missing component"),
        ("details nobody", "unknown component nobody"),
        ("load now", "now is not a workload"),
        ("note", "missing text"),
        ("ask", "missing question"),
        ("ask @revew x", "did you mean @review?"),
    ],
)
def test_parse_errors_are_one_line(text: str, message: str) -> None:
    parsed = parse_command(text, SAMPLE_VIEW)
    assert isinstance(parsed, Problem)
    assert message in parsed.reason
    assert "\n" not in parsed.reason


def test_cut_given_as_two_words_gets_a_usage_hint() -> None:
    entry = SAMPLE_VIEW.faults[0]  # The sample has no cut-between fault, so rename any entry.
    view = replace(SAMPLE_VIEW, faults=(replace(entry, fault=replace(entry.fault, kind="cut-between")),))
    assert parse_command("inject cut-between tikv0 tikv1", view) == Problem(
        "cut-between takes both sides as one argument: tikv0~tikv1"
    )


def test_every_verb_parses_with_what_its_usage_says() -> None:
    arguments = {
        "inject": "kill tikv1", "arm": "all clear", "note": "x", "details": "tikv1", "theme": "ansi", "seek": "12.5",
        "speed": "2", "filter": "tikv", "revert": "tikv1", "search": "x", "ask": "why?", "logs": "tikv1",
    }  # fmt: skip
    for key in list_command_keys():
        parsed = parse_command(f"{key.verb} {arguments.get(key.verb, '')}".strip(), SAMPLE_VIEW)
        assert isinstance(parsed, Command), key.verb


def test_completion_offers_verbs_and_fault_types() -> None:
    assert list_completions("inj") == ["inject"]
    assert {"kill", "pause"} <= set(list_completions("inject "))
    assert list_completions("inject kil") == ["kill"]


def test_completion_offers_valid_targets() -> None:
    assert list_completions("inject kill ti") == ["tikv0", "tikv1", "tikv2"]
    assert list_completions("inject eviction ") == [
        "tikv0",
        "tikv1",
        "tikv2",
        "store-with-most-leaders",
        "hottest-store",
        "random",
        "n-1",
        "n-2",
    ]


def test_completion_offers_unused_parameters() -> None:
    assert list_completions("inject latency tikv1 60 ") == ["delay=100", "jitter=10"]
    assert list_completions("inject latency tikv1 60 delay=5 ") == ["jitter=10"]


def test_completion_depends_on_the_verb() -> None:
    assert list_completions("theme ") == ["chaos", "projector", "colour-blind", "ansi", "mono", "dark", "light"]
    assert list_completions("details pd") == ["pd0", "pd1", "pd2"]
    assert list_completions("nonsense ") == []


def test_unavailable_kinds_come_last_with_their_reason() -> None:
    from console.ui.commands import _list_inject_arguments

    order = _list_inject_arguments(before=[], view=SAMPLE_VIEW)  # The first argument is the fault type.
    is_unavailable = [hint.startswith("unavailable") for _, hint in order]
    assert is_unavailable == sorted(is_unavailable)
    assert is_unavailable[-1]


def test_tab_completes_the_common_prefix() -> None:
    assert find_common_start(["inject kill tikv0", "inject kill tikv1"]) == "inject kill tikv"
    assert find_common_start([]) == ""


@pytest.mark.parametrize(
    ("typed", "command"),
    [
        ("/status", Command("ask", "how does the cluster stand")),
        ("stats", Command("kpi")),
        ("docs", Command("ask", "/docs")),
        ("docs pause", Command("ask", "explain pause")),
        ("/invite", Command("ask", "how is the bot invited to a chat")),
        ("/capacity", Command("ask", "@capacity")),
        ("review change.diff", Command("ask", "@review change.diff")),
        ("/optimize", Command("ask", "@optimise")),
        ("/resolve_privacy of the logs", Command("ask", "@tension privacy of the logs")),
        ("/search tikv1", Command("search", "tikv1")),
    ],
)
def test_chat_commands_parse_in_the_command_line(typed: str, command: Command) -> None:
    """The chat bot's commands are aliases. Most become a question for the advisor, where `@name` selects its mode."""
    assert parse_command(typed, fakes.build_view()) == command
