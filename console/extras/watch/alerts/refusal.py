"""Says in a line why a service did not take a message, from the lines that apprise logs.

The summary names the status; the answer itself, or the error of the connection, stands in a line for debugging. Such a
line also holds the address, which is a secret, so only known parts of it are passed on.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Sequence

from console.model.text import clean_line

MAX_ANSWER_LENGTH = 120  # characters: services begin with the reason, and pages of HTML hold none
_ANSWER_LINE = re.compile(r"\s*Response Details:\s*(.*)", re.DOTALL)
_CONNECTION_ERROR = re.compile(
    r"\[Errno -?\d+\] ([\w ,-]+)|((?:Read|Connect\w*) timed out)|(certificate verify failed[\w :-]*)|"
    r"\[SSL: \w+\] ([\w ]+)|((?:Remote end c|C)losed connection[\w ]*)|(Connection (?:to \S+ )?timed out)"
)


def describe_refusal(logged: Sequence[tuple[str, str]]) -> str:
    """Return the summary with the first words of the answer. `logged`: level and text of each line."""
    summary = next((text for level, text in reversed(logged) if level in ("WARNING", "ERROR")), "it gave no reason")
    details = [found for level, text in logged if level == "DEBUG" and (found := _read_detail(text))]
    return clean_line(": ".join([summary.rstrip(". "), *details[-1:]]), 250)


def _read_detail(text: str) -> str:
    if answer := _ANSWER_LINE.fullmatch(text):
        said = " ".join(_decode_answer(answer[1]).split())
        return "" if said.startswith("<") else said[:MAX_ANSWER_LENGTH]
    error = _CONNECTION_ERROR.search(text) if "Exception" in text else None
    return next(filter(None, error.groups()), "").strip().lower() if error else ""


def _decode_answer(text: str) -> str:
    """Return the text of an answer that was logged as Python writes bytes."""
    try:
        raw = ast.literal_eval(text)
    except (ValueError, SyntaxError, MemoryError, RecursionError):
        return text
    return raw.decode(errors="replace") if isinstance(raw, bytes) else text
