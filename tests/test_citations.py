"""Test that citations in the source, tests and docs resolve.

A citation names a document, a recording in tests/records, or a numbered section or table row of a page in docs/facts,
such as "docs/facts/tikv.md 5.1 row 2". The checker comes first, and the tests at the end show what it accepts.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
CITING_PATHS = (
    "console/**/*.py",
    "console/**/*.toml",
    "console/**/*.yaml",
    "tests/**/*.py",
    "tests/**/*.md",
    "docs/**/*.md",
    "README.md",
)
THIS_FILE = Path(__file__).name  # excluded, because its examples are broken on purpose

_NEXT_LINE = re.compile(r"\n[ \t]*(?:#+[ \t]?)?(?=\S)")  # a line wrap, including the "#" of a continued comment
_SECTION = r"\d+(?:\.\d+)+"
_ROW_NUMBER = r"\d+(?![\d.]*\d)"  # not the start of a section number
_ROWS = rf"{_ROW_NUMBER}(?:(?:,\s*|\s+and\s+|-){_ROW_NUMBER})*"  # "1, 3 and 5-7"
_ITEM = rf"{_SECTION}(?:[-\u2013]{_SECTION})?(?:\s+rows?\s+{_ROWS})?"  # "5.1-5.3" or "5.1 row 2"
# "docs/facts/tikv.md 5.1 row 2, 5.2-5.4 and 7.6"; a whole chapter, "docs/facts/diagnosis.md 2", stands alone.
_FACTS = re.compile(
    rf"docs/facts/(?P<name>[\w-]+)\.md(?:`?\s+(?P<items>{_ITEM}(?:(?:,\s*|\s+and\s+){_ITEM})*|\d+(?![\w.]*\w)))?"
)
_ITEM_PARTS = re.compile(
    rf"(?P<first>\d+(?:\.\d+)*)(?:[-\u2013](?P<last>{_SECTION}))?(?:\s+rows?\s+(?P<rows>{_ROWS}))?"
)
_DOCUMENT = re.compile(r"(?<![\w/.-])docs/[\w/-]+\.md")
_RECORD = re.compile(r"(?<![\w/.-])tests/records(?:/[\w.-]*\w)*/?")
# Paths of material outside this repository, which readers cannot open.
_EXTERNAL_PATH = re.compile(r"(?<![\w/-])guides[/:]|(?<![\w/-])recordings/|(?<![\w/(-])flight-record\.md")

_HEADING = re.compile(r"^#{1,6} +(?P<number>\d+(?:\.\d+)*)\.?(?= |$)", re.MULTILINE)
_ROW = re.compile(r"^\| *(?P<number>\d+) *\|", re.MULTILINE)


@dataclass
class Repository:
    """A tree of files and what can be cited in it."""

    root: Path
    _sections: dict[str, dict[str, set[int]] | None] = field(default_factory=dict)

    def read_sections(self, name: str) -> dict[str, set[int]] | None:
        """Return the row numbers in each section of a facts file, or None if the file is missing."""
        if name not in self._sections:
            path = self.root / "docs" / "facts" / f"{name}.md"
            self._sections[name] = _parse_sections(path.read_text()) if path.is_file() else None
        return self._sections[name]

    def has_file(self, beginning: str) -> bool:
        """Return whether any file's path has this prefix."""
        path = self.root / beginning
        return path.exists() or any(path.parent.glob(f"{path.name}*"))

    def read_citing_files(self) -> Iterator[tuple[str, str]]:
        """Path and text of every file that may cite."""
        for pattern in CITING_PATHS:
            for path in sorted(self.root.glob(pattern)):
                if path.name != THIS_FILE:
                    yield path.relative_to(self.root).as_posix(), path.read_text()


def _parse_sections(text: str) -> dict[str, set[int]]:
    rows_by_section: dict[str, set[int]] = {}
    headings = list(_HEADING.finditer(text))
    ends = [m.start() for m in headings[1:]] + [len(text)]
    for heading, end in zip(headings, ends, strict=True):
        rows_by_section[heading["number"]] = {int(match["number"]) for match in _ROW.finditer(text, heading.end(), end)}
    return rows_by_section


def list_unresolved(repository: Repository, path: str, text: str) -> list[str]:
    """One line for every citation in `text` that leads nowhere: file, line, citation, and what is missing."""
    flat = _NEXT_LINE.sub(lambda m: " " * len(m[0]), text)  # same length, so that offsets still give line numbers
    problems: list[tuple[int, str]] = []
    for match in _FACTS.finditer(flat):
        problems += [(match.start(), why) for why in _check_facts(repository, match["name"], match["items"] or "")]
    for pattern in (_DOCUMENT, _RECORD):
        for match in pattern.finditer(flat):
            if not match[0].startswith("docs/facts/") and not repository.has_file(match[0]):
                problems.append((match.start(), f"{match[0]}: no such file"))
    for match in _EXTERNAL_PATH.finditer(flat):
        problems.append(
            (match.start(), f"{flat[match.start() : match.start() + 30].split()[0]}: not in this repository")
        )
    return [f"{path}:{text.count(chr(10), 0, offset) + 1}: {why}" for offset, why in sorted(problems)]


def _check_facts(repository: Repository, name: str, items: str) -> Iterator[str]:
    known = repository.read_sections(name)
    if known is None:
        yield f"docs/facts/{name}.md: no such file"
        return
    for item in _ITEM_PARTS.finditer(items):
        for section in _expand_range(item["first"], item["last"]):
            if section not in known:
                yield f"docs/facts/{name}.md {section}: no such section"
                continue
            missing = set(_expand_numbers(item["rows"] or "")) - known[section]
            yield from (f"docs/facts/{name}.md {section} row {row}: no such row" for row in sorted(missing))


def _expand_range(first: str, last: str | None) -> list[str]:
    """Expand 5.1-5.3 to 5.1, 5.2 and 5.3. For a range across chapters, return only its two ends."""
    if last is None:
        return [first]
    (chapter, _, low), (other, _, high) = first.rpartition("."), last.rpartition(".")
    return [f"{chapter}.{n}" for n in range(int(low), int(high) + 1)] if chapter == other else [first, last]


def _expand_numbers(rows: str) -> Iterator[int]:
    for m in re.finditer(r"(\d+)(?:-(\d+))?", rows):
        yield from range(int(m[1]), int(m[2] or m[1]) + 1)


@pytest.mark.longest
def test_every_citation_resolves() -> None:
    repository = Repository(ROOT)
    unresolved = [
        line for path, text in repository.read_citing_files() for line in list_unresolved(repository, path, text)
    ]
    assert not unresolved, "\n".join(["citations that lead nowhere:", *unresolved])


@pytest.mark.thorough
def test_citation_patterns_match_real_citations() -> None:
    """A pattern that matched nothing would make the citation check pass vacuously."""
    texts = [_NEXT_LINE.sub(" ", text) for _, text in Repository(ROOT).read_citing_files()]
    for pattern, min_matches in ((_FACTS, 50), (_DOCUMENT, 5), (_RECORD, 10)):
        assert sum(len(pattern.findall(text)) for text in texts) >= min_matches, pattern.pattern


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    """A repository with the sections 5.1 (rows 1 and 2) and 5.2 (row 31), one other page and one recording."""
    facts = tmp_path / "docs" / "facts"
    facts.mkdir(parents=True)
    (facts / "tikv.md").write_text(
        "# TiKV\n\n# 5. Faults\n## 5.1 Stores\n| # | fault |\n| --- | --- |\n| 1 | killed |\n| 2 | crash |\n\n"
        "## 5.2 PD\n| # | fault |\n| --- | --- |\n| 31 | killed |\n"
    )
    (tmp_path / "docs" / "flight-record.md").write_text("")
    (tmp_path / "tests" / "records").mkdir(parents=True)
    (tmp_path / "tests" / "records" / "steady.jsonl.gz").write_text("")
    return Repository(tmp_path)


@pytest.mark.parametrize(
    "text",
    [
        "# docs/facts/tikv.md 5.1: killed at +0.3 s",
        "(docs/facts/tikv.md 5.1 row 2)",
        "see `docs/facts/tikv.md` 5.1 rows 1 and 2, 5.2 row 31.",
        "docs/facts/tikv.md 5.1-5.2, the rest",
        "docs/facts/tikv.md 5. The rest",
        "docs/facts/tikv.md 5.1,\n    # 5.2: two lines of a comment",
        "from docs/facts/tikv.md\n5.2 row 31",
        "docs/flight-record.md, tests/records/steady, tests/records/ and tests/records: all here",
        "a link to the [flight record](flight-record.md) beside this page",
        "the recordings wander; a guide; our flight-record",
    ],
)
def test_valid_citation_resolves(repository: Repository, text: str) -> None:
    assert list_unresolved(repository, "a.py", text) == []


@pytest.mark.parametrize(
    ("text", "errors"),
    [
        ("# docs/facts/tikv.md 5.3", ["a.py:1: docs/facts/tikv.md 5.3: no such section"]),
        ("\ndocs/facts/tikv.md 6", ["a.py:2: docs/facts/tikv.md 6: no such section"]),
        ("docs/facts/tikv.md 5.1 row 14: one way", ["a.py:1: docs/facts/tikv.md 5.1 row 14: no such row"]),
        ("docs/facts/tikv.md 5.1 row 31", ["a.py:1: docs/facts/tikv.md 5.1 row 31: no such row"]),
        ("docs/facts/tikv.md 5.1 rows 1, 3", ["a.py:1: docs/facts/tikv.md 5.1 row 3: no such row"]),
        ("x\n# docs/facts/tikv.md 5.1,\n# 5.4", ["a.py:2: docs/facts/tikv.md 5.4: no such section"]),
        ("docs/facts/tikv.md 5.1-5.3", ["a.py:1: docs/facts/tikv.md 5.3: no such section"]),
        ("docs/facts/tikv.md 5.1 and 0.4", ["a.py:1: docs/facts/tikv.md 0.4: no such section"]),
        ("docs/facts/chaos.md 1.1", ["a.py:1: docs/facts/chaos.md: no such file"]),
        ("docs/simulator.md", ["a.py:1: docs/simulator.md: no such file"]),
        ("tests/records/kill_store_leader:", ["a.py:1: tests/records/kill_store_leader: no such file"]),
        ("tests/records/go-ycsb/kill.", ["a.py:1: tests/records/go-ycsb/kill: no such file"]),
        ("# guides/tikv.md 5.1", ["a.py:1: guides/tikv.md: not in this repository"]),
        ("# recordings/steady", ["a.py:1: recordings/steady: not in this repository"]),
        ("flight-record.md", ["a.py:1: flight-record.md: not in this repository"]),
    ],
)
def test_broken_citation_is_named(repository: Repository, text: str, errors: list[str]) -> None:
    assert list_unresolved(repository, "a.py", text) == errors
