"""A full-text index of the manual and of the modules' docstrings, with SQLite in memory."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from math import log
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

_PACKAGE_ROOT = Path(__file__).resolve().parents[2]
_HEADING_PATTERN = re.compile(r"^#{1,4} +(.+?)\s*$", re.MULTILINE)
_PART_BOUNDARY = re.compile(r"```.*?```|\n\n|\n(?=[|-] )", re.DOTALL)
_TABLE_RULE = re.compile(r"[|\s:-]*")  # an empty line, or the rule between head and rows of a table
_CELL_BORDER = re.compile(r"(?<!\\)\|")
_WORD_PATTERN = re.compile(r"\w{2}")
_MODULE_DOCSTRING = re.compile(r'"""(.+?)"""', re.DOTALL)
_SKIPPED_PAGES = ("CHANGELOG.md",)  # history does not describe the present state
_DESIGN_PAGES = re.compile(
    r"docs/(facts/|architecture|extending|evaluation|simulator|flight-record|performance|reliability)"
)
DESIGN_PAGE_WEIGHT = 0.7  # pages about the design rank lower, because most questions are about the use
MIN_STEM_LENGTH = 4  # characters; shorter words must match whole
MAX_CANDIDATES = 60
MIN_RELATIVE_SCORE = 0.75  # share of the best score
HALVING_LENGTH = 2000  # characters that halve the score of a part
COMMAND_PREFIX = "chaos-console "
MAX_EXCERPT_LINES = 4  # lines
MAX_PART_LENGTH = 900  # characters of a part
MAX_UNSPLIT_LENGTH = 500  # characters up to which a section is not split


class Section(Struct, frozen=True):
    """A part of a page, or a module with its docstring."""

    where: str  # `docs/faults.md: pause`, `console/faults/guard.py`
    title: str
    text: str


def find_manual_root() -> Path | None:
    """Return the folder of the manual: beside the package in a checkout, inside it in an installed wheel."""
    return next((r for r in (_PACKAGE_ROOT / "docs", _PACKAGE_ROOT.parent / "docs") if (r / "keys.md").is_file()), None)


def find_sections(words: Sequence[str], *, code: bool = False, limit: int = 3) -> list[Section]:
    """Return the best matching parts, best first.

    Args:
        code: Search modules instead of pages.
    """
    stems = _weigh_stems(words, code=code)
    if not stems:
        return []
    query = " OR ".join(_build_search_term(s) for s in stems)
    sql = (
        "SELECT place, title, text FROM manual WHERE manual MATCH ? AND code = ? ORDER BY bm25(manual, 0, 2.0) LIMIT ?"
    )
    sections = [Section(*row) for row in _build_index().execute(sql, (query, code, MAX_CANDIDATES))]
    worth = {s: _score_section(s, stems) for s in sections}
    best = sorted(worth, key=lambda s: -worth[s])[:limit]  # stable: among equals, rarer words come first
    return [
        replace(s, text=_cut_excerpt(s.text, stems)) for s in best if worth[s] >= MIN_RELATIVE_SCORE * worth[best[0]]
    ]


def measure_coverage(section: Section, words: Sequence[str]) -> float:
    """Return the share of the question that a section covers, 0 to 1."""
    stems = _weigh_stems(words)
    return _sum_covered_weights(f"{section.where} {section.text}", stems) / sum(stems.values()) if stems else 0.0


@cache
def list_sections(page: str, *, code: bool = False) -> tuple[Section, ...]:
    """Return all parts of a page, in its order.

    Args:
        code: The modules of a folder instead.
    """
    sql = "SELECT place, title, text FROM manual WHERE place LIKE ? AND code = ?"
    return tuple(Section(*row) for row in _build_index().execute(sql, (f"{page}%", code)))


@cache
def read_whole_sections(page: str) -> dict[str, str]:
    """Return the whole text of each section of a page by its heading."""
    root = find_manual_root()
    if root is None:
        return {}
    _, *parts = _HEADING_PATTERN.split((root.parent / page).read_text(encoding="utf-8"))
    return {title: text.strip() for title, text in zip(parts[::2], parts[1::2], strict=True)}


def _strip_ending(word: str) -> str:
    """Remove an ending that the question may have and the manual has not."""
    return re.sub(r"(ing|ed|es|s)$", "", word) if len(word) > MIN_STEM_LENGTH + 1 else word


def _weigh_stems(words: Sequence[str], *, code: bool = False) -> dict[str, float]:
    """Return the stems to search for, each with its weight."""
    return {(stem := _strip_ending(w)): _weigh_stem(stem, code=code) for w in words if re.search(r"\w", w)}


@cache
def _weigh_stem(stem: str, *, code: bool) -> float:
    """Return the weight of a stem: the more parts contain it, the lower."""
    (every,) = _build_index().execute("SELECT count(*) FROM manual WHERE code = ?", (code,)).fetchone()
    sql = "SELECT count(*) FROM manual WHERE manual MATCH ? AND code = ?"
    (having,) = _build_index().execute(sql, (_build_search_term(stem), code)).fetchone()
    return log(1 + every / (1 + having))


def _build_search_term(stem: str) -> str:
    return f'"{stem}"*' if len(stem) >= MIN_STEM_LENGTH else f'"{stem}"'


def _sum_covered_weights(text: str, stems: Mapping[str, float]) -> float:
    """Return the sum of the weights of the stems that occur in the text."""
    ends = {s: "" if len(s) >= MIN_STEM_LENGTH else r"\b" for s in stems}
    return sum(tells for s, tells in stems.items() if re.search(rf"\b{re.escape(s)}{ends[s]}", text, re.IGNORECASE))


def _score_section(section: Section, stems: Mapping[str, float]) -> float:
    """Return the score of a section by the words it contains; a long text contains some of them by chance."""
    inner = DESIGN_PAGE_WEIGHT if _DESIGN_PAGES.match(section.where) else 1.0
    covered_weight = (
        _sum_covered_weights(f"{section.where} {section.text}", stems)
        + _sum_covered_weights(section.where.replace("_", " "), stems) / 4
    )
    return inner * covered_weight / (1 + len(section.text) / HALVING_LENGTH)


def _cut_excerpt(text: str, stems: Mapping[str, float]) -> str:
    """Shorten a long block of commands or settings to the matching lines, each with the next one."""
    before, fence, rest = text.partition("```")
    lines = rest.splitlines()[1:-1]
    if len(lines) <= MAX_EXCERPT_LINES * 2:
        return text
    best = max(_sum_covered_weights(line, stems) for line in lines)
    matching_numbers = [n for n, line in enumerate(lines) if best and _sum_covered_weights(line, stems) >= best / 2][
        :MAX_EXCERPT_LINES
    ]
    kept_numbers = sorted({m for n in matching_numbers for m in (n, n + 1) if m < len(lines)})
    return "\n".join([f"{before}{fence}", *(lines[n] for n in kept_numbers), fence]) if kept_numbers else before


@cache
def _build_index() -> sqlite3.Connection:
    index = sqlite3.connect(":memory:", check_same_thread=False)
    index.execute("CREATE VIRTUAL TABLE manual USING fts5(place UNINDEXED, title, text, code UNINDEXED)")
    rows = [(s.where, s.title, s.text, 0) for s in _read_pages()] + [
        (s.where, s.title, s.text, 1) for s in _read_modules()
    ]
    index.executemany("INSERT INTO manual VALUES (?, ?, ?, ?)", rows)
    return index


def _read_pages() -> Iterator[Section]:
    root = find_manual_root()
    if root is None:
        return
    for path in (root.parent / "README.md", *sorted(root.rglob("*.md"))):
        if path.name not in _SKIPPED_PAGES and path.is_file():
            yield from _split_page(path.relative_to(root.parent).as_posix(), path.read_text(encoding="utf-8"))


def _split_page(page: str, text: str) -> Iterator[Section]:
    """Split a page by its headings, and further into paragraphs, table rows and list items."""
    marks = [*_HEADING_PATTERN.finditer(text)]
    ends = [m.start() for m in marks[1:]] + [len(text)]
    for mark, end in zip(marks, ends, strict=True):
        title = mark[1].replace("`", "")
        section_text = text[mark.end() : end].strip()
        parts = (
            [section_text]
            if len(section_text) <= MAX_UNSPLIT_LENGTH and "\n| " not in section_text
            else _convert_table_rows(_split_parts(section_text))
        )
        for part in parts:
            if _WORD_PATTERN.search(part) and not part.startswith("!["):
                yield Section(f"{page}: {title}", title, part)


def _convert_table_rows(parts: Iterator[str]) -> Iterator[str]:
    """Turn each row of a table into a message with the names of its columns."""
    head: list[str] = []
    for part in parts:
        if not part.startswith("| "):
            head = []
            yield part
            continue
        first, *cells = (c.strip() for c in _CELL_BORDER.split(part.strip("| ")))
        if not head:
            head = ["", "", *(c if cells.count(c) == 1 else "" for c in cells[1:])]
        elif not _TABLE_RULE.fullmatch(part):
            cell_texts = [f"{h}: {c}" if h else c for h, c in zip(head[1:], cells, strict=False) if c]
            yield f"{first}: {'; '.join(cell_texts)}"


def _split_parts(text: str) -> Iterator[str]:
    """Split a text into parts; a block of commands stays together with the paragraph before it."""
    held_text = ""
    at = 0
    for mark in _PART_BOUNDARY.finditer(text):
        passage = text[at : mark.start()].strip()
        at = mark.end()
        if mark[0].startswith("```"):
            yield f"{passage or held_text}\n\n{mark[0]}".strip()
            yield from (f"    {line}" for line in mark[0].splitlines() if line.startswith(COMMAND_PREFIX))
            held_text = ""
            continue
        if held_text:
            yield held_text
        held_text = passage[:MAX_PART_LENGTH]
    yield from (p for p in (held_text, text[at:].strip()[:MAX_PART_LENGTH]) if p)


def _read_modules() -> Iterator[Section]:
    for path in sorted(_PACKAGE_ROOT.rglob("*.py")):
        location = f"console/{path.relative_to(_PACKAGE_ROOT).as_posix()}"
        if (docstring := _MODULE_DOCSTRING.match(path.read_text(encoding="utf-8"))) is not None:
            yield Section(location, location.replace("/", " ").replace("_", " ").removesuffix(".py"), docstring[1])
