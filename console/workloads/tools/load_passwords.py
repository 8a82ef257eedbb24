"""Finds the passwords in a load command by argument position, and redacts them from the command and its output."""

import re
import shlex
from urllib.parse import unquote

from console.util.redaction import REDACTED_TEXT
from console.util.secret_names import is_secret_name
from console.workloads.app.command_line import join_continued_lines

_SHELL_WORD = re.compile(r"""(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^ \t\r\n])+""", re.DOTALL)
_SCRIPT_OPTION = re.compile(r"-[eilux]*c")  # as in `sh -ec SCRIPT`
_OPTION = re.compile(r"-(?!p)[\w.-]+|-p(?:w|wd|ass|asswd|assword)")  # any other `-pX` has its value attached
_ASSIGNMENT = re.compile(r"(?<![\w.-])([\w.-]++)=")
_URL_PASSWORD = re.compile(r"://[^:/\s]*:(.+)@")
_GO_DSN_PASSWORD = re.compile(r"^[^:\s]*:(.+)@(?:tcp|unix)?[(/]")
_YCSB_PROPERTY = re.compile(
    r"(?:(?:mysql|tikv)\.[\w.]+|[a-z]+(?:count|proportion|distribution|length)|workload|target|silence)=[^=]"
)
# Text that ends with a `-p` that is a port, a project or a flag. Only options may come between it and the program.
_HARMLESS_P_OPTION = re.compile(
    r"(?<![\w.-])(?:ssh|docker[ -]compose|tiup cluster [\w-]+)(?: +-\S+(?: +[^\s-]\S*)?)* +-p *$"
)
_PIPED_PASSWORD = re.compile(r"\s*\|\s*sudo\s+(?:-\w+\s+)*(?:-[a-z]*S|--stdin)")  # what follows it
_SQL_PASSWORD = re.compile(r"""(?i:\bSET PASSWORD\b[^=]*=|\bIDENTIFIED (?:WITH \S+ )?BY)\s*['"](.+)['"]""")
_SEPARATOR = re.compile(r"[;&|<>)]")
_DOUBLE_QUOTED_ESCAPE = re.compile(r"\\([$`])")  # A shell removes these backslashes, but `shlex` keeps them.


class LoadPasswords:
    """The passwords of one command, including those in nested commands such as `sh -c '...'`.

    A wrapper or a renamed binary can hide the tool, so the value of `-p` counts as a password unless it is a go-ycsb
    property or belongs to ssh, Compose or `tiup cluster`. Passwords are not registered as process-wide secrets, because
    a benchmark password is often a word like `tidb`, which would then be redacted from every component name.

    Attributes:
        masked_command: The command with a marker at the position of each password.
    """

    def __init__(self, command: str, tool: str) -> None:
        self._tool = tool
        self._is_ipmitool = "ipmitool" in command  # For other tools, `-P` is a port or a file.
        self._values = set[str]()
        self.masked_command = self._mask_command(command)
        longest_first = sorted(self._values - {""}, key=len, reverse=True)  # One may be a prefix of another.
        alternatives = "|".join(map(re.escape, longest_first))
        self._pattern = re.compile(rf"(?:(?<!\w)|(?<=-p))(?:{alternatives})(?!\w)") if alternatives else None

    def redact(self, text: str) -> str:
        """Redact each password that occurs as a whole word or after `-p`."""
        return text if self._pattern is None else self._pattern.sub(REDACTED_TEXT, text)

    def _mask_command(self, command: str) -> str:
        previous = ""

        def mask_word(match: re.Match[str]) -> str:
            nonlocal previous
            word = _remove_quotes(match[0])
            is_quoted = word != match[0]
            if _PIPED_PASSWORD.match(match.string, match.end()):
                self._values.update(_list_spellings(word))
                masked = REDACTED_TEXT
            elif previous == "-p" and _HARMLESS_P_OPTION.search(match.string, 0, match.start()):
                masked = self._mask_argument("", word, is_quoted=is_quoted)
            else:
                masked = self._mask_argument(previous, word, is_quoted=is_quoted)
            previous = word
            if masked == word:
                return match[0]
            return shlex.quote(masked) if is_quoted else masked

        return _SHELL_WORD.sub(mask_word, join_continued_lines(command))

    def _mask_argument(self, previous: str, word: str, *, is_quoted: bool) -> str:
        parts = word.split()
        if is_quoted and len(parts) > 1:
            # This is a nested command or a password with spaces. If it can be either, collect the passwords of both.
            masked_command = self._mask_command(word)
            is_command = masked_command != word and not self._locate_passwords(previous, parts[0])
            if is_command or _SCRIPT_OPTION.fullmatch(previous):
                return masked_command

        spans = [(start, end) for start, end in self._locate_passwords(previous, word) if start < end]
        if not spans:
            return word
        for start, end in spans:
            self._values.update(_list_spellings(word[start:end]))
        return word[: min(start for start, _ in spans)] + REDACTED_TEXT + word[max(end for _, end in spans) :]

    def _locate_passwords(self, previous: str, word: str) -> list[tuple[int, int]]:
        """Return the start and end index of each password in an argument, given the argument before it."""
        starts = [match.end() for match in _ASSIGNMENT.finditer(word) if is_secret_name(match[1])]
        if _OPTION.fullmatch(previous) and is_secret_name(previous):
            starts.append(0)
        if previous == "-p" and not self._is_property(word):
            starts.append(0)
        if previous == "-P" and self._is_ipmitool:
            starts.append(0)
        if word.startswith("-P") and self._is_ipmitool:
            starts.append(len("-P"))
        if previous in ("-u", "--user") and re.match(r"[A-Za-z][^:]*:", word):  # as in curl
            starts.append(word.index(":") + 1)
        attached = word.removeprefix("-p").removeprefix("=")
        if word.startswith("-p") and not self._is_property(attached):
            starts.append(len(word) - len(attached))

        spans = [(start, len(word)) for start in starts]
        if match := _URL_PASSWORD.search(word) or _GO_DSN_PASSWORD.search(word) or _SQL_PASSWORD.search(word):
            spans.append(match.span(1))
        return spans

    def _is_property(self, value: str) -> bool:
        if self._tool == "go-ycsb":
            return "=" in value.rstrip("=")
        return self._tool != "go-tpc" and _YCSB_PROPERTY.match(value) is not None


def _remove_quotes(word: str) -> str:
    try:
        return "".join(shlex.split(word))
    except ValueError:  # An unbalanced quote is an ordinary character in an argument that is not a script.
        return word


def _list_spellings(password: str) -> list[str]:
    """Return the forms in which a tool or a shell may print a password."""
    return [
        password,
        _SEPARATOR.split(password)[0],  # as in `-p secret; echo done` or `password=secret&tls=true`
        _DOUBLE_QUOTED_ESCAPE.sub(r"\1", password),
        unquote(password),
        password.replace("'", r"'\''"),  # traced by `bash -x`
        password.replace("\\", "\\\\").replace('"', '\\"'),  # formatted by Go's %q
    ]
