"""Test searching the manual: ranking on a sample manual, and results for real questions."""

import tomllib

import pytest
import yaml

from console.extras.advisor.manual_facts import wrap_sections
from console.extras.advisor.manual_pages import load_pages, split_lines, split_sections
from console.extras.advisor.manual_search import MANUAL_NEEDS_FILE, MANUAL_WORDS_FILE, ManualIndex
from console.extras.advisor.wording import parse_question

from .grounds import ask_advisor

FOLDER = "docs"  # a constant, so that the fake page paths are not checked as citations
ROWS = "\n".join(f"| `valve{n}` | opens pipe {n} |" for n in range(60))
PAGES = {
    "docs/index.md": "# Manual\n## Use\n- [Garden](garden.md): horticulture.\n## Develop\n- [More](internals/index.md)",
    "docs/internals/index.md": (
        "# Developer guide\n| To | Read |\n| --- | --- |\n| Study landscaping | [Design](design.md) |\n"
        "| Study geology | [Loam](../facts/soil.md), [granite](../facts/rock.md) |"
    ),
    f"{FOLDER}/internals/design.md": "# Design\n## Compost\nTurn the heap weekly.",
    f"{FOLDER}/internals/unlisted.md": "# Unlisted\n## Compost\nTurn the heap weekly.",
    f"{FOLDER}/facts/soil.md": "# Soil\n## Compost\nTurn the heap weekly.",
    f"{FOLDER}/facts/rock.md": "# Rock\nIt is heavy.",
    f"{FOLDER}/garden.md": (
        "# Garden\n## Compost\nTurn the heap weekly.\n## Pruning\nCut in March.\n\nBurn the twigs.\n"
        "## Tools\nA saw helps with pruning.\n## Pond\nThe pump has a config.\n"
        f"## Valves\n| name | effect |\n| --- | --- |\n{ROWS}\n| `drain` | empties the barrel |"
    ),
    "docs/reference/keybindings.md": (
        "# Keys\n## Lists\n- `k`: up\n## Screens\n- `K`: figures\n- `/`: filter\n"
        "## Others\n- Shed: `s` (`sweep`), `]` (`widen`)"
    ),
}
# Extra phrases that lead to a section but are never shown. The real ones are in MANUAL_NEEDS_FILE.
SEARCH_PHRASES = {f"{FOLDER}/garden.md": {"Pruning": "trim an overgrown hedge; shorten branches"}}
INDEX = ManualIndex(PAGES, SEARCH_PHRASES)


def find_sources(question: str) -> list[str]:
    return [found.section.source for found in INDEX.search(parse_question(question, None))]


@pytest.mark.parametrize(
    ("question", "source"),
    [
        ("when do I prune", f"{FOLDER}/garden.md: Pruning"),
        ("compost", f"{FOLDER}/garden.md: Compost"),
        ("where are the preferences", f"{FOLDER}/garden.md: Pond"),
        ("the barrrel", f"{FOLDER}/garden.md: Valves"),
        ("what does K do?", "docs/reference/keybindings.md: Screens"),
        ("what does k do?", "docs/reference/keybindings.md: Lists"),
        ("what does / do?", "docs/reference/keybindings.md: Screens"),
        ("what does ] do?", "docs/reference/keybindings.md: Others"),
    ],
    ids=[
        "heading outranks body text",
        "user page outranks developer page",
        "preferences is a synonym of config",
        "misspelled",
        "uppercase key",
        "lowercase key",
        "punctuation key",
        "one of several keys on a line",
    ],
)
def test_the_best_section_comes_first(question: str, source: str) -> None:
    assert find_sources(question)[0] == source


def test_a_page_is_found_by_its_description_with_three_sections_at_most() -> None:
    assert [source.partition(":")[0] for source in find_sources("horticulture")] == [f"{FOLDER}/garden.md"] * 3


@pytest.mark.parametrize(
    ("question", "sources"),
    [
        ("landscaping", {f"{FOLDER}/internals/design.md: Compost"}),
        ("geology", {f"{FOLDER}/facts/soil.md: Compost", f"{FOLDER}/facts/rock.md: Rock"}),
        ("granite", {f"{FOLDER}/facts/rock.md: Rock"}),
    ],
)
def test_developer_index_describes_pages_but_is_not_a_result(question: str, sources: set[str]) -> None:
    assert set(find_sources(question)) == sources


def test_only_the_matching_row_of_a_long_table_is_shown() -> None:
    (found,) = INDEX.search(parse_question("how do I empty the barrel", None))
    assert found.choose_lines(max_length=200) == ["`drain`: empties the barrel"]


@pytest.mark.parametrize(
    "question", ['"twigs', "twigs NOT twigs", "NEAR(twigs", "heading:twigs*", "^twigs \x00 -\ud800"]
)
def test_search_syntax_in_question_is_treated_as_text(question: str) -> None:
    """The index uses SQLite full-text search, where these characters and words are operators."""
    assert find_sources(question)[0] == f"{FOLDER}/garden.md: Pruning"


def test_nothing_is_found_if_most_keywords_are_unknown() -> None:
    assert find_sources("zebra twigs")  # Only half of the keywords are unknown.
    assert not find_sources("zebra giraffe twigs okapi")
    assert not find_sources("with zebra")  # "with" is not a keyword.
    assert not find_sources("zebra ???")


def test_empty_manual_has_no_results() -> None:
    assert not ManualIndex({}, {}).search(parse_question("twigs", None))


def test_section_is_found_by_hidden_search_phrases() -> None:
    question = parse_question("my hedge is overgrown", None)
    (found,) = INDEX.search(question)
    assert found.choose_lines(max_length=1000) == ["Cut in March.", "Burn the twigs."]
    assert not ManualIndex(PAGES, {}).search(question)


def test_search_phrases_do_not_match_off_topic_question() -> None:
    """Search phrases count only if they supply every keyword that the manual lacks, and "fund" is in neither."""
    assert not find_sources("hedge fund branches")


def test_search_phrases_refer_to_existing_sections() -> None:
    sections = set()
    for page, text in load_pages().items():
        sections.update((page, section.heading) for section in split_sections(page, text) if section.text)

    for page, phrases_by_heading in tomllib.loads(MANUAL_NEEDS_FILE.read_text()).items():
        for heading, phrases in phrases_by_heading.items():
            assert (page, heading) in sections, f"update {MANUAL_NEEDS_FILE.name}: {page} has no section {heading!r}"
            assert 3 <= len(phrases.split("; ")) <= 5, (page, heading)


def test_an_indented_code_block_stays_whole() -> None:
    text = "1. Write:\n\n   ```yaml\n   beds:\n     - rose  # red\n   ```\n2. Water."
    assert split_lines(text) == ["Write:", "```\nbeds:\n  - rose  # red\n```", "Water."]


@pytest.mark.parametrize("code", ["cat <<'EOF'\nrose\nEOF", '[[beds]]\nplant = "rose"'])
def test_a_heredoc_or_an_array_of_tables_stays_whole(code: str) -> None:
    block = f"```\n{code}\n```"
    assert split_lines(block) == [block]


def test_a_code_block_is_not_wrapped() -> None:
    block = f"### a.md: A\n```\npaths:\n  - {'src/** ' * 20}\n```\n"
    assert wrap_sections(f"{block}- **bold**", 80) == f"{block}- bold"


async def test_printed_yaml_keeps_its_structure() -> None:
    answer = await ask_advisor(None, "how do I run experiments in GitHub Actions")
    _, workflow, *_ = wrap_sections(answer.text, 80).split("```")
    assert yaml.safe_load(workflow)["jobs"]["chaos"]["steps"]


def test_code_comment_is_not_a_heading_and_settings_include_table_name() -> None:
    (section,) = split_sections("a.md", "# A\n```toml\n[pond]\ndepth = 2   # metres\n# fish = 3\n```")
    assert split_lines(section.text) == ["`[pond] depth = 2`: metres", "`[pond] # fish = 3`"]


def test_only_the_sections_are_wrapped() -> None:
    """An answer has cluster state first, then manual sections that start with `###`."""
    state = "word " * 30
    first, *rest = wrap_sections(f"{state}\n\n### a.md: A\n- {state}", 80).splitlines()
    assert first == state
    assert max(map(len, rest)) <= 80


@pytest.mark.parametrize(
    ("question", "page"),
    [
        ("how do I uninstall", "getting-started"),
        ("how do I write an asciicast", "demo"),
        ("which fault for a slow network", "reference/faults"),
        ("what does exit code 4 mean?", "reference/commands"),
        ("what is a region?", "reference/glossary"),
        ("what happens when I press q?", "reference/keybindings"),
        ("how do I send alerts to PagerDuty?", "reference/alerts"),
        ("can I use Chaos Mesh", "connect"),
        ("is there a chaos monkey mode", "experiments"),
        ("can I get JUnit output", "experiments"),
    ],
)
async def test_a_real_question_finds_its_page(question: str, page: str) -> None:
    answer = await ask_advisor(None, question)
    assert any(source.startswith(f"docs/{page}.md: ") for source in answer.sources), answer.sources


def test_every_synonym_leads_to_a_term_of_the_manual() -> None:
    manual = " ".join(load_pages().values()).lower().replace("-", " ")
    terms = tomllib.loads(MANUAL_WORDS_FILE.read_text())
    assert [term for term in terms if term not in manual] == []


async def test_short_introduction_is_followed_by_the_procedure() -> None:
    answer = await ask_advisor(None, "how do I test my app")
    assert answer.sources[:2] == ("docs/app-test.md: App test", "docs/app-test.md: Run it")
    assert "chaos-console app test --only" in answer.text


async def test_fault_section_has_a_command_for_the_named_target() -> None:
    answer = await ask_advisor(None, "what does disk-slow do to a pd follower")
    assert "chaos-console inject disk-slow pd-follower --dry-run" in answer.text
