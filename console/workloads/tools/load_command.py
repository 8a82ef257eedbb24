"""Parses the `--load` command line to identify the tool, find passwords and check for required flags."""

import contextlib
import copy
import re
import shlex
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import takewhile
from pathlib import PurePath

from console.util.formatting import pluralize
from console.util.safe_output import clean_line
from console.util.secrets import redact_secrets
from console.workloads.app.command_line import clean_pasted_command, find_shell_mistake

from .load_passwords import LoadPasswords
from .unknown_arguments import UnknownArguments

MAX_COMMAND_LENGTH = 8000
MAX_NAME_LENGTH = 24
_REPORT_FLAGS_BY_TOOL = {
    "sysbench": "--report-interval=1",
    "go-tpc": "--interval 1s --output plain",
    "go-ycsb": "--interval 1",
}
# The last occurrence of an option wins, also over a config file. sysbench stops after 10s by default.
_UNLIMITED_TIME_BY_TOOL = {"sysbench": "--time=0", "go-tpc": "--time=8760h"}
# The tool is a child process of these, so it ends with the console. `kubectl exec` or `ssh` would leave it running.
_LOCAL_WRAPPERS = {"env", "nice", "ionice", "chrt", "taskset", "numactl", "stdbuf", "timeout", "time", "nohup", "exec"}
_REMOTE_LAUNCHERS = {"kubectl", "docker", "podman", "ssh", "sudo"}
_SHELLS = {"sh", "bash", "dash", "zsh"}
_PROGRAM_NAME = re.compile(r"[A-Za-z./~][^=]*")
_VARIABLE_ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")
_PLACEHOLDER = re.compile(r"\{(\w+)\}")


class LoadCommand:
    """A parsed load command, which runs without a shell.

    An invalid command raises `ValueError` with a suggested fix and no passwords.
    """

    def __init__(self, text: str) -> None:
        if len(text) > MAX_COMMAND_LENGTH:
            raise ValueError(f"the command is longer than {MAX_COMMAND_LENGTH} characters; use a script")
        text = clean_pasted_command(text)
        self.executable = _find_executable(shlex.split(text))
        self._program = PurePath(self.executable).name
        if _VARIABLE_ASSIGNMENT.match(text):
            text = f"env {text}"
        self.words = shlex.split(text)
        self._tool = _find_tool(list(_flatten(self.words)))
        self._passwords = LoadPasswords(text, self._tool)
        self.name = self._tool or clean_line(self.redact(self._program), MAX_NAME_LENGTH)

        if find_shell_mistake(text):
            # The message quotes the command, so build it from the redacted text.
            mistake = find_shell_mistake(self.redact(self._passwords.masked_command))
            raise ValueError(mistake or "it contains shell syntax; quote the password, or use sh -c '...' to expand it")
        if len(self.words) == 1 and self._passwords.masked_command != text:
            raise ValueError("the whole command is one argument; remove the inner quotes")
        if self._lacks_sysbench_reports():
            raise ValueError(f"sysbench prints no throughput by default; {self.suggest_flags()}")

    @property
    def redacted(self) -> str:
        """The command with recognized secrets redacted. Only the syntax of the load tools is fully known."""
        words = shlex.split(self._passwords.masked_command)
        return " ".join(_quote_word(redact_secrets(self.redact(word))) for word in words)

    @property
    def shareable(self) -> str:
        """Like `redacted`, but also without the arguments of unknown programs. Use it for whatever is stored."""
        return " ".join(map(_quote_word, _find_unknown_arguments(shlex.split(self.redacted)).masked_words))

    @cached_property
    def _unknown_arguments(self) -> UnknownArguments:
        return _find_unknown_arguments(self.words)

    def redact_output(self, line: str) -> str:
        """Return a line of the tool's output without the values that `shareable` omits."""
        return self._unknown_arguments.redact(self.redact(line))

    @property
    def summary(self) -> str:
        """The program without its arguments, for storing a command in which any argument could be a secret."""
        count = len(self.words) - self.words.index(self.executable) - 1
        program = clean_line(self._program, MAX_NAME_LENGTH)
        return f"{program} ({pluralize(count, 'argument')} not recorded)" if count else program

    def redact(self, text: str) -> str:
        """Return the text without the command's passwords."""
        return self._passwords.redact(text)

    @property
    def warning(self) -> str:
        """Say that the tool can outlive the console, if a program such as `kubectl exec` starts it. Otherwise empty."""
        if not self._tool:
            return ""
        words = _flatten(self.words[2:]) if self._program in _SHELLS else self.words
        wrappers = takewhile(
            lambda word: PurePath(word).name != self._tool, (word for word in words if " " not in word)
        )
        names = (PurePath(word).name for word in wrappers if _PROGRAM_NAME.fullmatch(word))
        launcher = next((name for name in names if name not in _LOCAL_WRAPPERS), "")
        if not launcher:
            return ""
        launcher = clean_line(self.redact(launcher), MAX_NAME_LENGTH)
        return f"{self._tool} cannot be stopped through {launcher}, so it keeps running until its own time limit"

    @property
    def is_local(self) -> bool:
        """Whether this is a known tool that ends when the console stops it. A script could start one anywhere."""
        return bool(self._tool) and not self.warning

    def without_time_limit(self) -> LoadCommand:
        """Return a command that runs until it is stopped. A script, or a tool that cannot be stopped, is unchanged."""
        tool = "go-tpc" if self._program == "tiup" and "bench" in self.words else _find_tool(self.words)
        option = _UNLIMITED_TIME_BY_TOOL.get(tool) if "run" in self.words else None
        limits = [word for word in self.words if word.partition("=")[0] == "--time"]
        is_unlimited = limits[-1] == option if limits else tool != "sysbench"
        if option is None or is_unlimited or self.warning:
            return self
        unlimited = copy.copy(self)
        unlimited.words = [*self.words, option]
        unlimited._passwords = LoadPasswords(shlex.join(unlimited.words), self._tool)
        return unlimited

    def suggest_flags(self) -> str:
        """Suggest the flags that make the tool print reports that the console can parse."""
        if self._tool:
            return f"use its `run` command with `{_REPORT_FLAGS_BY_TOOL[self._tool]}`"
        choices = ", ".join(f"{tool} with `{flags}`" for tool, flags in _REPORT_FLAGS_BY_TOOL.items())
        return f"use one of: {choices}"

    def _lacks_sysbench_reports(self) -> bool:
        options = {word.partition("=")[0].replace("_", "-") for word in self.words}
        is_sysbench = self._program == "sysbench"
        lacks_interval = options.isdisjoint({"--report-interval", "--config-file"})
        is_setup = "prepare" in self.words or "cleanup" in self.words
        return is_sysbench and (lacks_interval or is_setup or "--report-interval=0" in self.words)


def _find_unknown_arguments(words: Sequence[str]) -> UnknownArguments:
    return UnknownArguments(words, _has_known_syntax)


def _has_known_syntax(words: Sequence[str]) -> bool:
    """Return whether a simple command runs a known load tool, directly or through a known launcher."""
    names = [PurePath(word).name for word in words if not _VARIABLE_ASSIGNMENT.match(word)]
    if names[:2] == ["tiup", "bench"]:
        return True
    known_programs = {*_REPORT_FLAGS_BY_TOOL, *_LOCAL_WRAPPERS, *_REMOTE_LAUNCHERS}
    return bool(_find_tool(list(_flatten(words)))) and not known_programs.isdisjoint(names[:1])


def _quote_word(word: str) -> str:
    """Quote a word for a shell. A placeholder such as `{sql_host}` needs no quotes."""
    plain = _PLACEHOLDER.sub(r"\1", word)
    return word if shlex.quote(plain) == plain else shlex.quote(word)


def _find_executable(words: Sequence[str]) -> str:
    """Return the program as written, which follows any variable assignments. Raises ValueError if there is none."""
    for word in words:
        if not _VARIABLE_ASSIGNMENT.match(word):
            return word
    raise ValueError("it must contain a command")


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
