"""Builds Markdown from t-strings, in which literal text is markup and every interpolated value is text.

    >>> title, command = "# <b>", "echo `date` <in"
    >>> print(render(t"- {title}: `{command}`"))
    - \\# &lt;b>: ``echo `date` <in``

A value is redacted, truncated, and escaped for the place where the literal text puts it: prose, a table cell, a code
span or a code block. Only characters that could act as markup are escaped, because people also read the source. Code
spans within a value stay code spans, so that messages can quote commands.

Templates nest. Format specs work as in f-strings, and `{name:.100}` truncates after redaction. `Template(text)` marks
a string as markup, so use it only for our own Markdown.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from string.templatelib import Interpolation, Template, convert

from .safe_output import clean_line, clean_verbatim

MAX_TEXT_CHARS = 2000
MAX_CODE_CHARS = 20_000  # generous, because a truncated command cannot be run

# An outline is the literal text with this character in place of each value. Cleaning removes it from the values.
_SLOT = "\ue000"
_INDENT = "    "
_PUNCTUATION = r"[!-/:-@\[-`{-~]"
_LINE_BREAK = re.compile(r"\r\n?|\n")
_CODE_SPAN = re.compile(r"(?<!`)(?P<ticks>`++)(?P<code>.+?)(?<!`)(?P=ticks)(?!`)")
_FENCED_BLOCK = r"^(?P<fence>```+)(?P<language>\w*)\n(?P<fenced>(?s:.*?))\n(?P=fence)$"
_OUTLINE_PART = re.compile(rf"{_FENCED_BLOCK}|(?P<indented>(?<=\n\n)(?:{_INDENT}{_SLOT}$\n?)+)|.+", re.MULTILINE)
_INLINE_PART = re.compile(rf"{_CODE_SPAN.pattern}|(?P<prose>{_SLOT}+)|[^`{_SLOT}]+|`+")
_CONTAINER_MARKERS = re.compile(r"(?: *(?:[-+*>]|\d+[.)]) )* *")
# Each match ends where a backslash must go.
_BLOCK_SYNTAX = re.compile(
    r"""^\d+(?=[.)](?:[ ]|$))         # numbered list
      | ^(?= (?:\#+|[-+*])(?:[ ]|$)   # heading or list
           | [>|] | ~~~               # quote, table row or fence
           | [-=*_|: ]+$              # rule, heading underline or table delimiter
           | \[(?![^][\\]*\](?!:))    # link definition, whose label may continue on the next line
         )""",
    re.VERBOSE,
)
# Each match is one character.
_INLINE_SYNTAX = re.compile(
    rf"""\\(?={_PUNCTUATION}|[ ]*$) | `
      | <(?=[A-Za-z/!?]|[^\s<>]*@) | &(?=\#?\w+;)                     # tag, autolink or entity
      | \](?=\() | (?<=\])\(                                          # link or image
      | (?P<star>(?<=[^\W_])\*(?=[ '",.)]|$) | (?<=[ ])\*(?=[ ]))     # cannot start emphasis, as in `tikv*`
      | \* | (?<![^\W_])_(?=\S)                                       # emphasis
      | (?P<tilde>(?<=\S)~)                                           # end of strikethrough
      | (?<=[ ])\#(?=\#*[ ]*$)                                        # closing mark of a heading
    """,
    re.VERBOSE,
)
# Python-Markdown, which converts reports for email routes, does not accept a backslash before these characters.
_ENTITIES = {"<": "&lt;", "&": "&amp;"}
_CHARACTER_BY_ENTITY = {entity: character for character, entity in _ENTITIES.items()}
_ESCAPE_OR_CODE = re.compile(
    rf"{_FENCED_BLOCK}|^{_INDENT}.*|{_CODE_SPAN.pattern}|(?P<escape>\\{_PUNCTUATION}|&lt;|&amp;)|(?P<bold>\*\*)",
    re.MULTILINE,
)


def render(template: Template) -> str:
    values: list[Interpolation[object]] = []
    outline = _flatten(template, values)
    pending_values = iter(values)
    return _OUTLINE_PART.sub(lambda part: _render_part(part, pending_values), outline)


def render_page(*blocks: Template) -> str:
    """Render headings, paragraphs, lists and tables as the text of a file."""
    return render(join_blocks(*blocks)) + "\n"


def join_blocks(*blocks: Template) -> Template:
    """Separate the blocks with blank lines, skipping empty ones."""
    return _join("\n\n", [block for block in blocks if any(block)])


def join_lines(*lines: Template) -> Template:
    return _join("\n", lines)


def build_list(items: Iterable[Template | str]) -> Template:
    return join_lines(*(t"- {item}" for item in items))


def build_numbered_list(items: Iterable[Template | str]) -> Template:
    return join_lines(*(Template(f"{number}. ") + t"{item}" for number, item in enumerate(items, 1)))


def build_table(titles: Sequence[str], rows: Iterable[Iterable[object]]) -> Template:
    """Build a table. Each cell is a value or a template."""
    head = _join("|", [t"", *(t" {title} " if title else t" " for title in titles), t""])
    delimiter = Template("|" + " --- |" * len(titles))
    return join_lines(head, delimiter, *(t"| {_join(' | ', row)} |" for row in rows))


def build_indented_code(lines: Iterable[str]) -> Template:
    """Build a code block without fences. It must follow a paragraph or heading, because a list would absorb it."""
    return join_lines(*(t"    {line}" for line in lines))


def unescape(markdown: str, *, keeps_bold: bool = True) -> str:
    """Undo the escaping of `render`, for text that will not be parsed as Markdown. Code is left unchanged."""

    def restore(match: re.Match[str]) -> str:
        if escape := match["escape"]:
            return escape[1] if escape.startswith("\\") else _CHARACTER_BY_ENTITY[escape]
        return "" if match["bold"] and not keeps_bold else match[0]

    return _ESCAPE_OR_CODE.sub(restore, markdown)


def _join(separator: str, items: Iterable[object]) -> Template:
    parts: list[str | Interpolation[object]] = []
    for item in items:
        parts += [separator, Interpolation(item)]
    return Template(*parts[1:])


def _flatten(template: Template, values: list[Interpolation[object]]) -> str:
    """Return the outline of a template and its nested templates, and append their values to `values`."""
    outline = ""
    for part in template:
        if isinstance(part, str):
            outline += part
        elif isinstance(part.value, Template):
            outline += _flatten(part.value, values)
        else:
            outline += _SLOT
            values.append(part)
    return outline


def _fill(outline: str, values: Iterator[Interpolation[object]], *, is_code: bool) -> str:
    """Put the next values into the slots, cleaned but not yet escaped."""

    def format_value(_: re.Match[str]) -> str:
        slot = next(values)
        value = convert(slot.value, slot.conversion)
        clean, limit = (clean_verbatim, MAX_CODE_CHARS) if is_code else (clean_line, MAX_TEXT_CHARS)
        if isinstance(value, str) and slot.format_spec.startswith("."):  # `format` could cut a secret in half
            return clean(value, int(slot.format_spec[1:]))
        return clean(format(value, slot.format_spec), limit)

    return re.sub(_SLOT, format_value, outline)


def _render_part(part: re.Match[str], values: Iterator[Interpolation[object]]) -> str:
    """Render a code block, or one line outside code blocks."""
    outline = part[0]
    if _SLOT not in outline:
        return outline
    if part["fence"]:
        code = _fill(part["fenced"], values, is_code=True)
        fence = _choose_delimiter(code, part["fence"])
        return f"{fence}{part['language']}\n{code}\n{fence}"
    if part["indented"]:
        return re.sub(_SLOT, lambda _: _LINE_BREAK.sub(f"\n{_INDENT}", _fill(_SLOT, values, is_code=True)), outline)
    if outline.startswith("|"):  # Tables are split into cells first, so a pipe needs a backslash even in a code span.
        return "|".join(_render_inline(cell, values).replace("|", r"\|") for cell in outline.split("|"))

    content = _CONTAINER_MARKERS.sub("", outline, count=1)
    text = _render_inline(content, values).strip(" ")  # Outer spaces could start a code block or force a line break.
    if content.startswith(_SLOT):
        text = _BLOCK_SYNTAX.sub(r"\g<0>\\", text, count=1)
    return outline.removesuffix(content) + text


def _render_inline(outline: str, values: Iterator[Interpolation[object]]) -> str:
    """Render the text of a line or cell. It is escaped as a whole, because markup can span neighboring parts."""
    text = ""
    prose_indexes = set[int]()  # the characters that come from values and are not in a code span
    for part in _INLINE_PART.finditer(outline):
        if part["prose"]:
            value = _fill(part[0], values, is_code=False)
            prose_indexes.update(range(len(text), len(text) + len(value)))
            touches_code = text.endswith("`") or outline.startswith("`", part.end())  # The backticks would merge.
            for span in () if touches_code else _CODE_SPAN.finditer(value):
                prose_indexes.difference_update(range(len(text) + span.start(), len(text) + span.end()))
            text += value
        elif _SLOT in part[0]:
            text += _format_code_span(_fill(part["code"], values, is_code=True))
        else:
            text += part[0]

    has_emphasis = "*" in outline
    has_tilde_pair = text.count("~") > 1

    def escape(match: re.Match[str]) -> str:
        is_unpaired = (match["star"] and not has_emphasis) or (match["tilde"] and not has_tilde_pair)
        if is_unpaired or match.start() not in prose_indexes:
            return match[0]
        return _ENTITIES.get(match[0], f"\\{match[0]}")

    return _INLINE_SYNTAX.sub(escape, text)


def _format_code_span(code: str) -> str:
    """Wrap code in backticks. A span cannot be empty or contain a line break, so those become a space."""
    code = _LINE_BREAK.sub(" ", code) or " "
    edges = code[0] + code[-1]
    padding = " " if "`" in edges or (edges == "  " and code.strip()) else ""  # Parsers remove one space per side.
    delimiter = _choose_delimiter(code, "`")
    return f"{delimiter}{padding}{code}{padding}{delimiter}"


def _choose_delimiter(code: str, shortest: str) -> str:
    return max([shortest, *(f"{run}`" for run in re.findall("`+", code))], key=len)
