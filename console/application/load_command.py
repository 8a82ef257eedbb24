"""Parses the `--load` command line to identify the tool, find passwords and check for required flags."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import PurePath

from console.util.redaction import REDACTED_TEXT
from console.util.safe_output import clean_line
from console.util.secret_names import is_secret_name
from console.util.secrets import redact_secrets

from .command_line import find_shell_mistake

MAX_COMMAND_LENGTH = 8000
MAX_NAME_LENGTH = 24
_REPORT_FLAGS_BY_TOOL = {
    "sysbench": "--report-interval=1",
    "go-tpc": "--interval 1s --output plain",
    "go-ycsb": "--interval 1",
}
_ASSIGNMENT = re.compile(r"(?<![\w.-])([\w.-]++)=")


class LoadCommand:
    """A parsed load command, which runs without a shell.

    An invalid command raises `ValueError` with a suggested fix and no passwords. Passwords are redacted locally rather
    than registered as process-wide secrets, because a benchmark password is often a word like `tidb`, which would then
    be redacted from every component name.
    """

    def __init__(self, text: str) -> None:
        if len(text) > MAX_COMMAND_LENGTH:
            raise ValueError(f"the command is longer than {MAX_COMMAND_LENGTH} characters; use a script")
        self.words = shlex.split(text)
        if not self.words:
            raise ValueError("it must contain a command")
        self._all_words = list(_flatten(self.words))
        self._tool = _find_tool(self._all_words)
        self._passwords = _compile_passwords(self._all_words, self._tool)
        self.name = self._tool or clean_line(self.redact(PurePath(self.words[0]).name), MAX_NAME_LENGTH)

        if find_shell_mistake(text):
            # The message quotes the command, so build it from the redacted text.
            raise ValueError(find_shell_mistake(self.redact(text)) or "it contains shell syntax; quote the password")
        if self._lacks_sysbench_reports():
            raise ValueError(f"sysbench prints no throughput by default; {self.suggest_flags()}")

    @property
    def redacted(self) -> str:
        """The command with secrets redacted, for logs and reports."""
        return shlex.join(redact_secrets(self.redact(word)) for word in self.words)

    def redact(self, text: str) -> str:
        """Return the text without the command's passwords."""
        return text if self._passwords is None else self._passwords.sub(REDACTED_TEXT, text)

    def suggest_flags(self) -> str:
        """Suggest the flags that make the tool print reports that the console can parse."""
        if self._tool:
            return f"use its `run` command with `{_REPORT_FLAGS_BY_TOOL[self._tool]}`"
        choices = ", ".join(f"{tool} with `{flags}`" for tool, flags in _REPORT_FLAGS_BY_TOOL.items())
        return f"use one of: {choices}"

    def _lacks_sysbench_reports(self) -> bool:
        options = {word.partition("=")[0].replace("_", "-") for word in self.words}
        is_sysbench = PurePath(self.words[0]).name == "sysbench"
        return is_sysbench and options.isdisjoint({"--report-interval", "--config-file"})


def _flatten(words: Sequence[str]) -> Iterator[str]:
    """Yield the arguments, and then any arguments nested in them, as in `sh -c 'sysbench ...'`."""
    yield from words
    for word in words:
        with contextlib.suppress(ValueError):
            if len(inner_words := shlex.split(word)) > 1:
                yield from _flatten(inner_words)


def _find_tool(words: Sequence[str]) -> str:
    """Return the first known load tool among the arguments, or an empty string."""
    for word in words:
        name = PurePath(word).name
        if name in _REPORT_FLAGS_BY_TOOL:
            return name
    return ""


def _compile_passwords(words: Sequence[str], tool: str) -> re.Pattern[str] | None:
    """Return a pattern that matches the command's passwords as whole words or after `-p`. None if it has none."""
    passwords = set[str]()
    for previous, word in pairwise(["", *words]):
        passwords.update(_find_passwords(previous, word, tool))
    passwords.discard("")
    if not passwords:
        return None
    longest_first = sorted(passwords, key=len, reverse=True)  # One password may be a prefix of another.
    alternatives = "|".join(map(re.escape, longest_first))
    return re.compile(rf"(?:(?<!\w)|(?<=-p))(?:{alternatives})(?!\w)")


def _find_passwords(previous: str, word: str, tool: str) -> Iterator[str]:
    """Yield the passwords in one argument, given the argument before it."""
    follows_long_option = previous.startswith("--")
    if follows_long_option and "=" not in previous and is_secret_name(previous):
        yield word

    # `-p` is a password for go-tpc, and a `name=value` property for go-ycsb.
    is_property = tool != "go-tpc" and "=" in word
    if previous == "-p" and not is_property:
        yield word
    if tool == "go-tpc" and word.startswith("-p"):
        yield word.removeprefix("-p").removeprefix("=")

    follows_short_option = previous.startswith("-") and not follows_long_option
    if follows_short_option and previous.endswith("c"):
        return  # This is a shell script, as in `sh -ec '...'`, whose arguments are checked separately.
    for match in _ASSIGNMENT.finditer(word):
        if is_secret_name(match[1]):
            yield word[match.end() :]
