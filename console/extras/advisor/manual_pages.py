"""Loads the manual and splits its pages into sections and lines."""

import re
import textwrap
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from msgspec import Struct

PACKAGE_ROOT = Path(__file__).resolve().parents[2]
PAGE_PATTERNS = ("*.md", "reference/*.md", "internals/*.md", "facts/*.md")  # relative to the docs directory
MAX_LINE_LENGTH = 230  # longer paragraphs are split at sentence boundaries
FENCE = "```"
_HEADING_OR_CODE = re.compile(r"^```.*?^```|^#{1,4} +([^\n]+?) *$", re.MULTILINE | re.DOTALL)
_BLOCK_BOUNDARY = re.compile(r"\n\s*\n|\n(?= *(?:[-*]|\d+\.) )")
# Matches indentation (except a continued comment), a heredoc, or a block that starts with a TOML array of tables.
_INDIVISIBLE_CODE = re.compile(r"^ +[^#\s]|<<|\A\[\[", re.MULTILINE)
_LIST_MARK = re.compile(r"^(?:[-*]|\d+\.) ")
_SENTENCE_END = re.compile(r"(?<=[.?!]) (?=[A-Z`*])")
_LINK_PATTERN = re.compile(r"!\[[^\]]*\]\([^)]*\)|\[([^\]]*)\]\([^)]*\)")  # images are removed entirely
_CELL_BORDER = re.compile(r"(?<!\\)\|")
_WORD_PATTERN = re.compile(r"\w")


class ManualSection(Struct, frozen=True):
    """The text under one heading."""

    page: str  # such as `docs/reference/faults.md`
    page_title: str
    heading: str
    text: str

    @property
    def source(self) -> str:
        """The page and heading, for citing this section."""
        return f"{self.page}: {self.heading}"


def find_manual_root() -> Path | None:
    """Return the docs directory, which is next to the package in a checkout and inside it in a wheel."""
    for root in (PACKAGE_ROOT / "docs", PACKAGE_ROOT.parent / "docs"):
        if (root / "index.md").is_file():
            return root
    return None


@cache
def load_pages() -> dict[str, str]:
    """Return each page's text by path, such as `docs/safety.md`, or an empty dict if the manual is missing."""
    root = find_manual_root()
    if root is None:
        return {}
    paths = [root.parent / "README.md"]
    for pattern in PAGE_PATTERNS:
        paths += sorted(root.glob(pattern))
    return {p.relative_to(root.parent).as_posix(): p.read_text(encoding="utf-8") for p in paths if p.is_file()}


def read_whole_sections(page: str) -> dict[str, str]:
    """Return the text of each section of a page by its heading."""
    return {section.heading: section.text for section in split_sections(page, load_pages().get(page, ""))}


def split_sections(page: str, text: str) -> list[ManualSection]:
    """Split a page at its headings, ignoring `#` comments in code blocks."""
    headings = [match for match in _HEADING_OR_CODE.finditer(text) if match[1]]
    if not headings:
        return []

    page_title = headings[0][1]
    section_ends = [*(heading.start() for heading in headings[1:]), len(text)]
    return [
        ManualSection(page, page_title, heading[1].replace("`", ""), text[heading.end() : end].strip())
        for heading, end in zip(headings, section_ends, strict=True)
    ]


def split_lines(text: str) -> list[str]:
    """Split a section into self-contained lines: short paragraphs, list items, table rows and lines of code.

    A code block that is meaningful only as a whole, such as YAML or a heredoc, stays one item, with its fences.
    """
    lines: list[str] = []
    for number, part in enumerate(text.split(FENCE)):
        is_code_block = number % 2 == 1
        if is_code_block:
            lines += _split_code(part)
            continue
        for block in _BLOCK_BOUNDARY.split(_LINK_PATTERN.sub(r"\1", part).strip()):
            lines += _split_table(block) if block.startswith("|") else _split_paragraph(block)
    return [line for line in lines if _WORD_PATTERN.search(line)]


def _split_code(block: str) -> Iterator[str]:
    """Yield an indivisible block whole, or else each line as inline code followed by its comment.

    TOML settings are prefixed with their table.
    """
    _language, _, body = block.partition("\n")
    body = textwrap.dedent(body).strip("\n")  # a block in a list item is indented as a whole
    if _INDIVISIBLE_CODE.search(body):
        yield f"{FENCE}\n{body}\n{FENCE}"
        return

    table = ""
    for line in body.splitlines():
        code, _, comment = " ".join(line.split()).partition(" # ")
        is_table = re.fullmatch(r"\[+[\w.-]+\]+", code) is not None
        if is_table:
            table = f"{code} "
        if not code:
            continue

        prefix = "" if is_table else table
        inline_code = f"`{prefix}{code.replace('`', '')}`"
        if comment:
            yield f"{inline_code}: {comment}"
        elif not is_table:
            yield inline_code


def _split_table(block: str) -> Iterator[str]:
    """Yield each table row as `first cell: other cells`, labeling the third and later cells by column."""
    header, *rows = (_split_cells(row) for row in block.splitlines())
    labels = [""]  # the second column has no label
    for title in header[2:]:
        is_unique = bool(title) and header.count(title) == 1
        labels.append(f"{title}: " if is_unique else "")

    for first_cell, *cells in rows[1:]:  # the first row is the `---` separator
        labeled_cells = [label + cell for label, cell in zip(labels, cells, strict=False) if cell]
        yield f"{first_cell}: {'; '.join(labeled_cells)}"


def _split_cells(row: str) -> list[str]:
    return [cell.strip() for cell in _CELL_BORDER.split(row.strip("| "))]


def _split_paragraph(block: str) -> Iterator[str]:
    line = ""
    for sentence in _SENTENCE_END.split(_LIST_MARK.sub("", " ".join(block.split()))):
        if line and len(line) + len(sentence) >= MAX_LINE_LENGTH:
            yield line
            line = ""
        line = f"{line} {sentence}".strip()
    yield line
