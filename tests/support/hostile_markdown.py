"""Generates text full of Markdown syntax, and reads rendered Markdown back with a CommonMark parser."""

import re
from random import Random

from markdown_it import MarkdownIt
from markdown_it.token import Token

PARSER = MarkdownIt("commonmark").enable(["table", "strikethrough"])
PIECES = (
    *"![]()<>\\`#:@-+*_~|&=.'\"1a \t\n\r",
    *("``", "```", "~~~", "**", "__", "---", "    ", "1. ", "- ", "# ", "> ", "\n\n", "\\|", "&lt;", "&#60;"),
    *("[a](b)", "![a](b)", "[a]: b", "[a]", "<b>", "<!--", "<1@x.org>", "<http://x/y>", "`<b>`", "`a|b`", "| - |"),
)


def generate_text(random: Random) -> str:
    """Return text that is not blank."""
    text = "".join(random.choices(PIECES, k=random.randint(1, 8)))
    return text if text.strip() else generate_text(random)


def list_tokens(markdown: str) -> list[Token]:
    """Return the block and inline tokens in document order."""
    return [each for token in PARSER.parse(markdown) for each in (token, *(token.children or ()))]


def list_structure(markdown: str) -> list[str]:
    """Return everything but the text: blocks, links, images, HTML, line breaks and the number of cells in each row.

    Cells are counted in the source, because the parser drops those that the header has no column for.
    """
    ignored_types = ("text", "code_inline", "strong_open", "strong_close")
    lines = markdown.split("\n")
    structure = []
    for token in list_tokens(markdown):
        if token.type == "tr_open":
            structure.append(f"{len(re.findall(r'(?<!\\)\|', lines[token.map[0]])) - 1} cells")
        elif token.type not in ignored_types:
            structure.append(token.type)
    return structure


def list_code(markdown: str) -> list[str]:
    """Return the content of each code span and code block."""
    tokens = list_tokens(markdown)
    return [token.content for token in tokens if token.type in ("code_inline", "fence", "code_block")]
