"""Parses EDN, the format of Jepsen's `history.edn`, into JSON-like values.

Keywords, symbols, characters and map keys become strings. Lists, vectors and sets become lists. Tags are dropped, so a
record becomes a plain map. Nothing is evaluated.
"""

import json
import re
from typing import Any

from console.util.input.caps import MAX_DEPTH, ExcessError

_TOKEN = re.compile(
    r"""(?>[\s,]|;[^\n]*+)*+(?:
        (?P<keyword>:[^\s,;"()\[\]{}]++)
      | (?P<whole>[+-]?\d{1,400}+(?![^\s,;"()\[\]{}]))
      | (?P<opening>[(\[{]|\#\{)
      | (?P<closing>[)\]}])
      | \#?(?P<text>"(?>[^"\\]++|\\.)*+")
      | (?P<discard>\#_|\^)
      | (?P<tag>\#(?![\#'"])[^\s,;"()\[\]{}]++)
      | (?P<word>\\.\w*+|[^\s,;"()\[\]{}]++)
    )""",
    re.VERBOSE | re.DOTALL,
)
_NUMBER = re.compile(r"(?P<digits>[+-]?\d{1,400}(?P<fraction>(?:\.\d*)?(?:[eE][+-]?\d{1,2})?))[NM]?")
_CLOSING_BY_OPENING = {"(": ")", "[": "]", "{": "}", "#{": "}"}
_VALUE_BY_WORD = {"nil": None, "true": True, "false": False}


class EdnError(json.JSONDecodeError):
    """The text is not valid EDN. If it is truncated, `pos` is its length."""


def decode_edn(text: str, start: int) -> tuple[Any, int]:
    """Parse the value at `start`, and return it with its end position. Raises EdnError or ExcessError."""
    return _read_value(_find_token(text, start), 0)


def _find_token(text: str, position: int) -> re.Match[str]:
    token = _TOKEN.match(text, position)
    if token is None:
        raise EdnError("unterminated value", text, len(text))
    return token


def _read_value(token: re.Match[str], depth: int) -> tuple[Any, int]:
    kind = token.lastgroup or ""
    if kind == "keyword":
        return token[kind][1:], token.end()
    if kind == "whole":
        return int(token[kind]), token.end()
    if kind == "word":
        return _read_word(token[kind]), token.end()
    if kind == "text":
        return _read_text(token[kind]), token.end()
    if kind == "closing":
        raise EdnError("unmatched closing bracket", token.string, token.start(kind))
    if depth > MAX_DEPTH:
        raise ExcessError(f"nested deeper than {MAX_DEPTH} levels")
    if kind == "opening":
        return _read_collection(token, depth + 1)
    value, end = _read_value(_find_token(token.string, token.end()), depth + 1)
    if kind == "discard":
        return _read_value(_find_token(token.string, end), depth + 1)
    return value, end


def _read_collection(opening_token: re.Match[str], depth: int) -> tuple[Any, int]:
    text = opening_token.string
    bracket = opening_token["opening"]
    items = []
    token = _find_token(text, opening_token.end())
    while token.lastgroup != "closing":
        if token.lastgroup == "discard":
            end = _read_value(_find_token(text, token.end()), depth)[1]
        else:
            item, end = _read_value(token, depth)
            items.append(item)
        token = _find_token(text, end)
    if token["closing"] != _CLOSING_BY_OPENING[bracket]:
        raise EdnError(f"mismatched closing bracket for {bracket}", text, token.start("closing"))
    if bracket == "#{":
        items.sort(key=repr)  # Equal sets may be printed in different orders.
    if bracket != "{":
        return items, token.end()
    if len(items) % 2:
        raise EdnError("a key has no value", text, token.start("closing"))
    return dict(zip(map(str, items[::2]), items[1::2], strict=True)), token.end()


def _read_word(word: str) -> Any:
    number = _NUMBER.fullmatch(word)
    if number is None:
        return _VALUE_BY_WORD.get(word, word)
    return float(number["digits"]) if number["fraction"] else int(number["digits"])


def _read_text(quoted_text: str) -> str:
    try:
        return str(json.loads(quoted_text, strict=False))
    except ValueError:  # Regex literals contain escapes that are invalid in JSON.
        return quoted_text[1:-1]
