"""Hides the arguments of programs whose syntax is unknown, because any of them could be a password."""

import os
import re
import shlex
from collections.abc import Callable, Sequence
from itertools import groupby, pairwise

from console.util.redaction import REDACTED_TEXT
from console.util.secrets import MIN_SECRET_LENGTH

_SHELL_OPERATORS = frozenset({";", "&", "&&", "|", "||"})
_PRINTING_COMMANDS = frozenset({"echo", "printf"})  # Their arguments are the messages of a script.
_OPTION_OR_VARIABLE = re.compile(r"(?:--?[A-Za-z][\w.-]*|[A-Za-z_]\w*)=(?=[^=])")
_OPTION = re.compile(r"--[a-z][a-z-]*|-[A-Za-z]{1,3}")
_PLACEHOLDER = re.compile(r"\{\w+\}")
_SCRIPT_OPTION = re.compile(r"-[eilux]*c")  # as in `sh -ec SCRIPT`


class UnknownArguments:
    """The arguments of a command that must not be stored, including those in scripts such as `sh -c '...'`.

    Program names, option names, placeholders, existing files and values too short for a secret are kept.

    Args:
        is_known: Whether the syntax of a simple command is known, so that its passwords are already redacted.

    Attributes:
        masked_words: The command with a marker in place of each hidden value.
    """

    def __init__(self, words: Sequence[str], is_known: Callable[[Sequence[str]], bool]) -> None:
        self._is_known = is_known
        self._values = set[str]()
        self.masked_words = self._mask_command(words)
        # A number is left in the output, where it could also be an error code.
        values = sorted((value for value in self._values if not value.isdecimal()), key=len, reverse=True)
        self._pattern = re.compile(rf"(?<!\w)(?:{'|'.join(map(re.escape, values))})(?!\w)") if values else None

    def redact(self, text: str) -> str:
        """Redact each hidden value that occurs as a whole word."""
        return text if self._pattern is None else self._pattern.sub(REDACTED_TEXT, text)

    def _mask_command(self, words: Sequence[str]) -> list[str]:
        is_known = self._is_known(words)
        is_printed = not _PRINTING_COMMANDS.isdisjoint(words)
        masked = [words[0] if "=" not in words[0] else self._mask_argument(words[0])]
        for previous, word in pairwise(words):
            if _SCRIPT_OPTION.fullmatch(previous) and " " in word:
                masked.append(self._mask_script(word))
            else:
                masked.append(word if is_known else self._mask_argument(word, is_printed=is_printed))
        return masked

    def _mask_script(self, script: str) -> str:
        lexer = shlex.shlex(script.replace("\n", " ; "), posix=True, punctuation_chars=";&|")
        lexer.whitespace_split = True
        try:
            words = list(lexer)
        except ValueError:
            return self._mask_argument(script)
        masked = list[str]()
        for is_operator, group in groupby(words, _SHELL_OPERATORS.__contains__):
            part = list(group)
            masked += part if is_operator else self._mask_command(part)
        return script if masked == words else " ".join(masked)

    def _mask_argument(self, word: str, *, is_printed: bool = False) -> str:
        name = match[0] if (match := _OPTION_OR_VARIABLE.match(word)) else ""
        value = word.removeprefix(name)
        is_short = len(_PLACEHOLDER.sub("", value.replace(REDACTED_TEXT, ""))) < MIN_SECRET_LENGTH
        if is_short or _OPTION.fullmatch(word) or os.path.isfile(value):
            return word
        if not is_printed:
            self._values.add(value)
        return name + REDACTED_TEXT
