"""Wraps text to the terminal width."""

import shutil
import textwrap

from console.model.result_summary import INLINE_COMMAND
from console.util.safe_output import clean_line

MAX_TEXT_COLUMNS = 100
MAX_TEXT_LENGTH = 2000
_UNBREAKABLE_SPACE = "\0"  # cannot occur in a cleaned line


def wrap_text(text: str, label: str = "") -> str:
    """Wrap text after a label, with a hanging indent.

    Without a label, continuation lines are indented by two spaces. A command in backticks is never split, so that it
    can be pasted.
    """
    later_indent = " " * len(label) + ("" if label.strip() else "  ")
    lines = textwrap.wrap(
        INLINE_COMMAND.sub(lambda match: match[0].replace(" ", _UNBREAKABLE_SPACE), clean_line(text, MAX_TEXT_LENGTH)),
        min(shutil.get_terminal_size().columns, MAX_TEXT_COLUMNS),
        initial_indent=label,
        subsequent_indent=later_indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "\n".join(lines).replace(_UNBREAKABLE_SPACE, " ")
