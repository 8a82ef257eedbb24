"""Splits an experiment request written in Markdown into named fields.

Fields may appear in any order, as a heading, as `**Name:** value`, as `- Name: value`, or as a name followed by a list.
"""

import re
from dataclasses import dataclass, field

from console.util.markdown import unescape
from console.util.safe_output import clean_line

MAX_LINES = 500
MAX_LINE_LENGTH = 2000
_HEADING = re.compile(r"\s{0,3}#{1,6}\s+(.+)")
_ITEM_MARK = re.compile(r"(\s*)(?:[-*+]|\d+[.)])\s+(?:\[[ xX]\]\s+)?")
_LABEL = re.compile(r"([A-Za-z][\w-]*(?: [\w-]+){0,4}):(?:\s+|$)")
_NEXT_LABEL = re.compile(r"(?<=\.)\s+(?=[A-Z][a-z]+(?: [a-z]+)?: )")  # Splits `Type: Data. Scope: load.`
_SECTION_NAME = re.compile(
    r"(?i)context|background|objective|hypothesis|failure injection|safety(?: constraints)?|files|expected output"
    r"|success criteria|rollback(?: plan)?|abort(?: if| conditions)|blast radius|duration|environment|monitoring"
)
_ONE_LINE_LABEL = re.compile(r"(?i)on[ _-]call(?: contact)?")  # These labels never continue on the next line.
_TITLE_PREFIX = re.compile(r"(?i)^(brief|task|(chaos )?experiment)\s*:\s*")
_NOT_IN_LIST = -1  # The depth of a line that is not a list item. The depth of a list item is its indentation.


@dataclass
class PromptField:
    """A heading or label in a request, with the text under it."""

    name: str
    heading: PromptField | None = None  # For a label, the heading above it.
    # `lines` holds all of the field's text, and `items` only the list entries.
    lines: list[str] = field(default_factory=list)
    items: list[str] = field(default_factory=list)
    used: bool = False  # Whether the draft has consumed this field.

    @property
    def text(self) -> str:
        """All lines joined into one string."""
        return " ".join(self.lines)


class PromptFields:
    """Parses a request into its title and fields.

    Each line belongs to the current heading, and also to the current label if one is open. The `consume_*` methods
    mark the fields that they match as used, so that `list_unused` can return the rest. A field can be consumed again.
    """

    def __init__(self, text: str) -> None:
        self.title = ""
        self.text = text
        self._heading = PromptField("")
        self._fields = [self._heading]
        self._label: PromptField | None = None  # The label that the next lines may continue.
        self._label_depth = _NOT_IN_LIST
        lines = text.splitlines()
        self.is_cut = len(lines) > MAX_LINES
        for line in lines[:MAX_LINES]:
            self._add_line(line[:MAX_LINE_LENGTH])

    def _add_line(self, source: str) -> None:
        # Markers are matched before unescaping, because `\#` does not start a heading.
        markup, line = (text.replace("**", "").replace("`", "") for text in (source, unescape(source)))
        if heading := _HEADING.match(markup):
            self._start_heading(line[heading.start(1) :].strip(" #"))
            return

        if mark := _ITEM_MARK.match(markup):
            text = line[mark.end() :].strip()
            depth = len(mark[1])
        else:
            text = line.strip()
            depth = _NOT_IN_LIST
        if self._ends_label(text, depth):
            self._label = None
        if not text:
            return

        for owner in (self._heading, self._label):
            if owner is not None:
                owner.lines.append(text)
                if mark:
                    owner.items.append(text)
        self._add_labels(text, depth)

    def _start_heading(self, text: str) -> None:
        if not self.title and not _SECTION_NAME.fullmatch(text):
            self.title = _TITLE_PREFIX.sub("", text)
        name, _, value = text.partition(":")
        is_title = len(self._fields) == 1
        self._heading = PromptField(name)
        if value and not is_title:
            self._heading.lines.append(value.strip())
        self._label = None
        self._fields.append(self._heading)

    def _ends_label(self, text: str, depth: int) -> bool:
        """Return whether this line ends the open label instead of continuing it."""
        if self._label is None:
            return False
        has_value = bool(self._label.lines)
        if not text:  # A blank line may separate a label from its list.
            return has_value
        is_item = depth != _NOT_IN_LIST
        if is_item:
            return depth <= self._label_depth
        if _LABEL.match(text):
            return True
        return has_value and _ONE_LINE_LABEL.fullmatch(self._label.name) is not None

    def _add_labels(self, text: str, depth: int) -> None:
        """Add a field for each `Name: value` in a line.

        Subsequent lines continue the last of these fields, unless this line is itself nested under an earlier label.
        """
        is_nested = self._label is not None
        for part in _NEXT_LABEL.split(text):
            match = _LABEL.match(part)
            if not match:
                continue
            value = part[match.end() :]
            label = PromptField(match[1], self._heading, lines=[value] if value else [])
            self._fields.append(label)
            if not is_nested:
                self._label = label
                self._label_depth = depth

    def _find_fields(self, pattern: str) -> list[PromptField]:
        """Return the fields whose full name matches the pattern, ignoring case."""
        matching_fields = []
        for prompt_field in self._fields:
            name = re.sub("[_-]", " ", prompt_field.name.lower())
            if prompt_field.lines and re.fullmatch(pattern, name):
                matching_fields.append(prompt_field)
        return matching_fields

    def _consume_fields(self, pattern: str) -> list[PromptField]:
        matching_fields = self._find_fields(pattern)
        for prompt_field in matching_fields:
            prompt_field.used = True
        return matching_fields

    def consume_text(self, pattern: str) -> str:
        """Return the text of the fields whose name matches the pattern."""
        return " ".join(prompt_field.text for prompt_field in self._consume_fields(pattern))

    def peek_text(self, pattern: str) -> str:
        """Like `consume_text`, but leave the fields unused, for callers that represent only part of the text."""
        return " ".join(prompt_field.text for prompt_field in self._find_fields(pattern))

    def consume_entries(self, pattern: str) -> list[str]:
        """Return the list items of the matching fields. A field without a list is split at semicolons."""
        entries = []
        for prompt_field in self._consume_fields(pattern):
            for raw_entry in prompt_field.items or prompt_field.text.split(";"):
                entry = clean_line(raw_entry, 300).strip(" .")
                if entry:
                    entries.append(entry)
        return list(dict.fromkeys(entries))

    def list_unused(self) -> list[str]:
        """Return the text that no lookup has consumed, prefixed with its heading."""
        used_lines = self._collect_used_lines()
        unused_headings = [f for f in self._fields if f.heading is None and not f.used]
        unused_texts = []
        for heading in unused_headings:
            parts = []
            for line in heading.lines:
                if line not in used_lines:
                    parts += _NEXT_LABEL.split(line)
            text = "; ".join(part for part in parts if part not in used_lines)
            if text:
                unused_texts.append(f"{heading.name}: {text}" if heading.name else text)
        return unused_texts

    def _collect_used_lines(self) -> set[str]:
        """Return the lines of all used fields, including the label lines as they appear under their heading."""
        used_lines: set[str] = set()
        for prompt_field in self._fields:
            if prompt_field.used:
                used_lines.update(prompt_field.lines)
                used_lines.add(f"{prompt_field.name}:")
                used_lines.add(f"{prompt_field.name}: {prompt_field.lines[0]}")
        return used_lines
