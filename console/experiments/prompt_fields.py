"""Splits a written request (Markdown) into its fields.

People write a field as a heading, as `**Name:** value`, as `- Name: value`, or as a name with a list below it.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from console.model.text import clean_line

MAX_TEXT_LENGTH = 20_000
_SENTENCE_END = re.compile(r"(?<=[.!?])\s+|\n")
_PATTERN_BY_FIELD = {
    "injection": r"^(?:please |let's |(?:i|we)(?: want| would like|'d like) to )?((?:inject|add|kill|crash|pause|freeze"
    r"|restart|partition|disconnect|delay|simulate|give|drop|stop(?! (?:\w+ ){0,2}(?:if|when)\b))\b.+)",
    "abort": r"^(?:please )?(?:stop|abort|bail out|give up|roll back)(?: \w+){0,2}? (?:if|when|as soon as) (.+)",
    "expectation": r"^(?:(?:i|we) expect (?:that )?|(?=(?:the )?\w+(?: \w+)? must (?:stay|remain) ))(.+)",
    "environment": r"^(?!.*(?:\bnot\b|n't|\bnever\b))"
    r".*?\b((?:on|in|against) (?:the |our )?(?:staging|production|test)\b.*)",
}
MAX_LINES, MAX_LINE_LENGTH = 500, 2000
_HEADING = re.compile(r"\s{0,3}#{1,6}\s+(.+)")
_ITEM_MARK = re.compile(r"(\s*)(?:[-*+]|\d+[.)])\s+(?:\[[ xX]\]\s+)?")
_LABEL = re.compile(r"([A-Za-z][\w-]*(?: [\w-]+){0,4}):(?:\s+|$)")
_NEXT_LABEL = re.compile(r"(?<=\.)\s+(?=[A-Z][a-z]+(?: [a-z]+)?: )")  # in `Type: Data. Scope: load.`
_SECTION_NAME = re.compile(
    r"(?i)context|background|objective|hypothesis|failure injection|safety(?: constraints)?|files|expected output"
    r"|success criteria|rollback(?: plan)?|abort(?: if| conditions)|blast radius|duration|environment|monitoring"
)
_ONE_LINE_LABEL = re.compile(r"(?i)on[ _-]call(?: contact)?")  # a line below it is no part of the name
_TITLE_PREFIX = re.compile(r"(?i)^(brief|task|(chaos )?experiment)\s*:\s*")


def find_in_sentences(field: str, text: str) -> list[str]:
    """Return the part of each sentence that states a field: injection, abort, expectation or environment."""
    sentences = (s.strip(" -*.!") for s in _SENTENCE_END.split(text[:MAX_TEXT_LENGTH]))
    return [found[1] for s in sentences if (found := re.match(_PATTERN_BY_FIELD[field], s, re.IGNORECASE))]


@dataclass
class PromptField:
    """A heading or a label. `lines`: all text that belongs to it, `items`: those lines that are entries of a list;
    `heading`: of a label, the heading above it; `used`: whether anybody has asked for it."""

    name: str
    heading: PromptField | None = None
    lines: list[str] = field(default_factory=list)
    items: list[str] = field(default_factory=list)
    used: bool = False

    @property
    def text(self) -> str:
        """All of its lines as one."""
        return " ".join(self.lines)


class PromptFields:
    """The title and the fields of a request."""

    def __init__(self, text: str) -> None:
        self.title, self.text = "", text
        self._heading = PromptField("")
        self._fields = [self._heading]
        self._label: PromptField | None = None  # the label that the next lines may continue
        self._label_depth = -1
        lines = text.splitlines()
        self.is_cut = len(lines) > MAX_LINES
        for line in lines[:MAX_LINES]:
            self._add_line(line[:MAX_LINE_LENGTH].replace("**", "").replace("`", ""))

    def _add_line(self, line: str) -> None:
        if heading := _HEADING.match(line):
            name = heading[1].strip(" #")
            self.title = self.title or ("" if _SECTION_NAME.fullmatch(name) else _TITLE_PREFIX.sub("", name))
            name, _, value = name.partition(":")
            is_title = len(self._fields) == 1
            self._heading = PromptField(name, lines=[value.strip()] if value and not is_title else [])
            self._label = None
            self._fields.append(self._heading)
            return
        mark = _ITEM_MARK.match(line)
        text, depth = (line[mark.end() :].strip(), len(mark[1])) if mark else (line.strip(), -1)
        if not text:
            self._label = self._label if self._label and not self._label.lines else None
            return
        if self._label and depth <= self._label_depth and (mark or _LABEL.match(text)):
            self._label = None
        if self._label and self._label.lines and not mark and _ONE_LINE_LABEL.fullmatch(self._label.name):
            self._label = None
        for owner in filter(None, (self._heading, self._label)):
            owner.lines.append(text)
            owner.items += [text] if mark else []
        is_nested = self._label is not None
        for part in _NEXT_LABEL.split(text):
            if label := _LABEL.match(part):
                self._fields.append(PromptField(label[1], self._heading, list(filter(None, [part[label.end() :]]))))
                if not is_nested:
                    self._label, self._label_depth = self._fields[-1], depth

    def _find_fields(self, pattern: str, keep: bool = False) -> list[PromptField]:
        """Return the fields whose whole name matches, in any letter case."""
        found = [f for f in self._fields if f.lines and re.fullmatch(pattern, re.sub("[_-]", " ", f.name.lower()))]
        for one in found:
            one.used = one.used or not keep
        return found

    def find_text(self, pattern: str, *, keep: bool = False) -> str:
        """Return the text of the fields of such a name. `keep`: only a word is taken, so they still count as unused."""
        return " ".join(f.text for f in self._find_fields(pattern, keep))

    def list_entries(self, pattern: str) -> list[str]:
        """Return the lists in the fields of such a name, or else their parts between semicolons."""
        entries = (entry for f in self._find_fields(pattern) for entry in f.items or f.text.split(";"))
        return list(dict.fromkeys(filter(None, (clean_line(entry, 300).strip(" .") for entry in entries))))

    def list_unused(self) -> list[str]:
        """Return the lines that belong to no field that was asked for, each after the name of its heading."""
        used = [f for f in self._fields if f.used]
        taken = {line for f in used for line in (*f.lines, f"{f.name}:", f"{f.name}: {f.lines[0]}")}
        unused = []
        for heading in (f for f in self._fields if f.heading is None and not f.used):
            parts = (part for line in heading.lines if line not in taken for part in _NEXT_LABEL.split(line))
            if rest := "; ".join(part for part in parts if part not in taken):
                unused.append(f"{heading.name}: {rest}" if heading.name else rest)
        return unused
