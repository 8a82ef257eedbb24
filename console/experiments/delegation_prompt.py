"""Drafts an experiment file from a request written in Markdown, such as a brief from `brief.py`.

The draft uses what the text states and lists missing fields instead of guessing them. Fields may appear in any order,
as a heading, as `**Name:** value`, as `- Name: value`, or as a name followed by a list.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from msgspec import Struct

from console.model import abort_conditions
from console.model.experiment import ENVIRONMENTS, EXPERIMENT_TYPES
from console.model.fault_catalogue import FAULTS
from console.tikv.names import ROLES_BY_SELECTOR
from console.util.safe_output import clean_line, strip_unprintable

from . import criteria
from .brief import DEFAULT_ABORT, NOBODY_ON_CALL, NOTHING_KNOWN
from .file_format import EXTENSION_NAME, FILL_IN, REQUIRED_FIELDS, RESTORE_PHASE, build_action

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
_HYPOTHESIS_PATTERN = re.compile(r"\bwhen\b[^.]{0,500}\bshould\b(?:[^.]|\.\d)*", re.IGNORECASE)
_SECONDS_PATTERN = re.compile(r"\b(\d{1,4}(?:\.\d+)?)[\s-]*(s|sec|seconds?|min|minutes?)\b", re.IGNORECASE)
_TARGETS_PATTERN = re.compile(
    r"(?:at most|max(?:imum)?(?: of)?)\s*(\d{1,3})\s*(?:target|store|member|node|component)", re.IGNORECASE
)
_COMPONENT_PATTERN = re.compile(r"\b(?:tikv|pd)-?\d+\b", re.IGNORECASE)
_KIND_BY_SYNONYM = {
    "crash": "kill",
    "sigkill": "kill",
    "freeze": "pause",
    "network partition": "partition",
    "packet loss": "loss",
    "of packets": "loss",
    "of the packets": "loss",
    "delay": "latency",
    "cpu starvation": "cpu",
    "removal": "kill",
    "connection loss": "partition",
    "connection timeout": "partition",
    "disconnect": "partition",
}
_COUNT_BY_WORD = {"single": 1, "one": 1, "two": 2, "three": 3, "four": 4, "five": 5, "ten": 10}
_SPELT_TIME = re.compile(rf"(?i)(?<!ty[ -])\b({'|'.join(_COUNT_BY_WORD)})(?= (?:second|minute))")
_COUNT_PATTERN = re.compile(rf"(?i)(?:at most |only |an? )*({'|'.join(_COUNT_BY_WORD)}|\d{{1,3}})\b(?!\s*%)")
_AFTER_RESTORE = re.compile(r"(?i)\s+(?:after|once) (?:the )?(?:\w+ (?:is |was )?)?(?:restor\w+|revert|rollback)")
# Patterns for plain-English phrases in a condition, and their replacements in criterion syntax.
_PLAIN_WORDS = (
    (r"^the ", ""),
    (r"error rate", "errors"),
    (r"response time", "latency"),
    (r"recovery time|time to recover|(?:system |clients |cluster )?(?:to |should )?recovers?", "recovery"),
    (r"detection time|(?:\w+ )?detected", "detection"),
    (r"rebalancing(?: time)?", "moving"),
    (r"(?:cpu )?utili[sz]ation", "cpu"),
    (r"(?:to |should |must )?(?:(?:stay|remain|take|drop|fall|go|goe)s? |is |are )?(?:below|under|less than)", "<"),
    (
        r"(?:to |should |must )?(?:(?:stay|remain|take|last|rise|go|goe)s? |is |are )?"
        r"(?:above|over|exceeds?|more than|longer than)",
        ">",
    ),
    (r"within|at most", "<="),
    (r"at least", ">="),
)
_INJECTION_FIELD = r".*injection.*"
_FIGURE_PATTERN = re.compile(r"[<>=]|(?<![\w-])\d")  # Expected outputs that do not match are not criteria.
_TASK_PATTERN = re.compile(r"(?i)\s*(?:as [\w -]{1,40}, )?((?:test|validate|verify) .+?)(?: by |\.\s|\.?$)")
_BUSIEST_PATTERN = re.compile(r"(?i)\b(?:busiest|(?:highest|most)[ -](?:utili[sz]ed|loaded))\b")
_INFRASTRUCTURE_FAMILIES = ("process", "network", "resource")


def find_in_sentences(field: str, text: str) -> list[str]:
    """Return the sentence fragments that state a field: injection, abort, expectation or environment."""
    sentences = (s.strip(" -*.!") for s in _SENTENCE_END.split(text[:MAX_TEXT_LENGTH]))
    matches = (re.match(_PATTERN_BY_FIELD[field], message, re.IGNORECASE) for message in sentences)
    return [match[1] for match in matches if match]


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
    """Parses a request into its title and fields."""

    def __init__(self, text: str) -> None:
        self.title = ""
        self.text = text
        self._heading = PromptField("")
        self._fields = [self._heading]
        self._label: PromptField | None = None  # The label that the next lines may continue.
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
            if mark:
                owner.items.append(text)
        is_nested = self._label is not None
        for part in _NEXT_LABEL.split(text):
            if label := _LABEL.match(part):
                self._fields.append(PromptField(label[1], self._heading, list(filter(None, [part[label.end() :]]))))
                if not is_nested:
                    self._label = self._fields[-1]
                    self._label_depth = depth

    def _find_fields(self, pattern: str, keep: bool = False) -> list[PromptField]:
        """Return the fields whose full name matches the pattern, ignoring case."""
        matching_fields = [
            f for f in self._fields if f.lines and re.fullmatch(pattern, re.sub("[_-]", " ", f.name.lower()))
        ]
        for prompt_field in matching_fields:
            prompt_field.used = prompt_field.used or not keep
        return matching_fields

    def find_text(self, pattern: str, *, keep: bool = False) -> str:
        """Return the text of the fields whose name matches the pattern.

        Args:
            keep: Leave the fields marked as unused, because the caller needs only part of the text.
        """
        return " ".join(f.text for f in self._find_fields(pattern, keep))

    def list_entries(self, pattern: str) -> list[str]:
        """Return the list items of the matching fields. A field without a list is split at semicolons."""
        entries = (entry for f in self._find_fields(pattern) for entry in f.items or f.text.split(";"))
        return list(dict.fromkeys(filter(None, (clean_line(entry, 300).strip(" .") for entry in entries))))

    def list_unused(self) -> list[str]:
        """Return the text that no lookup has consumed, prefixed with its heading."""
        used_fields = [f for f in self._fields if f.used]
        taken_lines = {line for f in used_fields for line in (*f.lines, f"{f.name}:", f"{f.name}: {f.lines[0]}")}
        unused_fields = []
        for heading in (f for f in self._fields if f.heading is None and not f.used):
            parts = (part for line in heading.lines if line not in taken_lines for part in _NEXT_LABEL.split(line))
            if remaining_text := "; ".join(part for part in parts if part not in taken_lines):
                unused_fields.append(f"{heading.name}: {remaining_text}" if heading.name else remaining_text)
        return unused_fields


class ExperimentDraft(Struct, frozen=True):
    """A drafted experiment file, with a list of missing fields and notes for the author."""

    data: dict[str, Any]
    gaps: tuple[str, ...]  # One line per field that is missing or was not understood.
    # One line per inferred field, and per part of the request that was moved to the description.
    notes: tuple[str, ...] = ()


def draft_experiment(text: str) -> ExperimentDraft:
    """Draft an experiment from the text of a request."""
    text = strip_unprintable(text).replace("\N{NO-BREAK SPACE}", " ")  # Common in text pasted from a terminal or chat.
    prompt = PromptFields(text)
    own_block = _read_required_fields(prompt, " ".join(text[:50_000].split()))
    kind = _find_kind(prompt)
    derived_fields = {
        name: value for name, value in _derive_fields(own_block, kind).items() if own_block[name] == FILL_IN
    }
    own_block |= derived_fields
    gaps = [f"{name}: {REQUIRED_FIELDS[name]}" for name in REQUIRED_FIELDS if own_block[name] == FILL_IN]
    own_block |= {name: value for name, value in _read_optional_fields(prompt, gaps).items() if value}
    if kind is None:
        gaps.append(f"method: no fault specified; use one of {', '.join(FAULTS)}")
    if prompt.is_cut:
        gaps.append(f"only the first {MAX_LINES} lines were read")
    duration = 60 if own_block["duration"] == FILL_IN else own_block["duration"]
    arguments = {"kind": kind or FILL_IN, "target": own_block["target_component"], "duration": duration}
    if kind is not None and (params := _find_params(kind, f"{prompt.find_text('fault')} {_find_injection(prompt)}")):
        arguments["params"] = params
    task = _TASK_PATTERN.match(text[:500].strip().partition("\n")[0])
    task_text = task[1] if task else ""
    title = prompt.title or task_text[:1].upper() + task_text[1:]
    title = title or (f"{kind} on {arguments['target']}" if FILL_IN not in arguments.values() else "")
    stated_texts = [
        prompt.find_text(name) for name in (r".*(context|background).*", r".*objective.*", _INJECTION_FIELD)
    ]
    outputs = [entry for entry in prompt.list_entries("expected output") if not _FIGURE_PATTERN.search(entry)]
    unused_fields = list(prompt.list_unused())
    if outputs:
        unused_fields.append(f"Expected output: {'; '.join(outputs)}")
    data = {
        "title": clean_line(title, 200) or FILL_IN,
        "description": "\n".join(clean_line(part, 2000) for part in (*stated_texts, *unused_fields) if part) or FILL_IN,
        "configuration": {},
        "method": [build_action(f"inject-{kind or 'fault'}", "inject", arguments)],
        "rollbacks": [build_action("revert-all", "revert_all")],
        "runtime": {"rollbacks": {"strategy": "always"}},
        "extensions": [own_block],
    }
    gaps += [f"{name}: missing: a string" for name in ("title", "description") if data[name] == FILL_IN]
    notes = tuple(
        f"kept in the description, enforced only if the file has a matching field: {clean_line(part, 100)}"
        for part in unused_fields
    )
    notes += tuple(f"{name}: not specified; inferred from the fault and its target" for name in derived_fields)
    return ExperimentDraft(data, tuple(gaps), notes)


def _derive_fields(own_block: dict[str, Any], kind: str | None) -> dict[str, Any]:
    """Infer the experiment type for faults that change no data, and the minimum blast radius."""
    derived_fields: dict[str, Any] = {}
    if kind is not None and FAULTS[kind].family in _INFRASTRUCTURE_FAMILIES:
        derived_fields["experiment_type"] = "Infrastructure"
    if own_block["target_component"] not in (FILL_IN, "n-2"):
        derived_fields["blast_radius"] = {"max_targets": 1}
    return derived_fields


def _read_required_fields(prompt: PromptFields, full_text: str) -> dict[str, Any]:
    """Return the required extension fields, with FILL IN for those that the request does not specify."""
    match = _HYPOTHESIS_PATTERN.search(full_text)
    hypothesis = prompt.find_text("hypothesis").strip('"') or (match[0] if match else "")
    environment = prompt.find_text(r"(\w+ )?environment") or " ".join(find_in_sentences("environment", prompt.text))
    limit = _find_target_count(prompt, full_text)
    stated_fields = {
        "experiment_type": _find_choice(prompt.find_text("(experiment )?type"), EXPERIMENT_TYPES),
        "target_component": _find_target(prompt),
        "hypothesis": hypothesis and f"{clean_line(hypothesis, 1000).strip(' .')}.",
        "environment": _find_choice(environment, ENVIRONMENTS),
        "blast_radius": limit and {"max_targets": limit},
        "duration": _find_duration(prompt, full_text),
        "rollback_plan": prompt.list_entries(r"rollback( \w+)?"),
    }
    return {"name": EXTENSION_NAME, "version": 1, **{name: value or FILL_IN for name, value in stated_fields.items()}}


def _read_optional_fields(prompt: PromptFields, gaps: list[str]) -> dict[str, Any]:
    """Return the optional fields. Each condition that cannot be parsed is added to `gaps`."""

    def parse_all(name: str, entries: list[str], parse: Callable[[str], object]) -> list[str]:
        understood = []
        joint = r",? or " if name == "abort_if" else r",? and "  # Each part is then an independent condition.
        for entry in (part for entry_text in entries for part in _split_conditions(entry_text, joint)):
            condition = _translate_condition(entry)
            try:
                parse(condition)
            except ValueError as error:
                gaps.append(f"{name}: {clean_line(str(error).replace(condition, entry), 300)}")
            else:
                understood.append(condition)
        return understood

    aborts = [entry for entry in prompt.list_entries(r"abort( \w+)?") if entry != DEFAULT_ABORT]
    aborts = aborts or find_in_sentences("abort", prompt.text)
    early_aborts = [entry for entry in aborts if not _AFTER_RESTORE.search(entry)]
    late_aborts = [_AFTER_RESTORE.sub("", entry) for entry in aborts if entry not in early_aborts]
    late_aborts += prompt.list_entries("abort after the restore if")
    outputs = [entry for entry in prompt.list_entries("expected output") if _FIGURE_PATTERN.search(entry)]
    expected = prompt.list_entries("success criteria") or outputs
    expected = expected or find_in_sentences("expectation", prompt.text)
    on_call = prompt.find_text("on call( contact)?").strip(" .")
    return {
        "abort_if": [
            *parse_all("abort_if", early_aborts, abort_conditions.parse_condition),
            *(
                {"if": c, "phase": RESTORE_PHASE}
                for c in parse_all("abort_if", late_aborts, abort_conditions.parse_condition)
            ),
        ],
        "success_criteria": parse_all("success_criteria", expected, criteria.parse_criterion),
        "on_call": "" if on_call == NOBODY_ON_CALL else clean_line(on_call, 300),
        **{
            name: [entry for entry in prompt.list_entries(name.replace("_", " ")) if entry != NOTHING_KNOWN]
            for name in ("known_issues", "recent_changes", "monitoring")
        },
    }


def _split_conditions(text: str, joint: str) -> list[str]:
    """Split text into separate conditions, but only if every part contains a number."""
    parts = re.split(joint, text)
    return parts if all(re.search(r"\d", _write_times_in_digits(part)) for part in parts) else [text]


def _find_injection(prompt: PromptFields) -> str:
    return prompt.find_text(_INJECTION_FIELD) or " ".join(find_in_sentences("injection", prompt.text)[:1])


def _find_params(kind: str, text: str) -> dict[str, int]:
    """Return the fault's first parameter if the text contains exactly one number with that parameter's unit."""
    for param in FAULTS[kind].params[:1]:
        unit = re.escape(param.unit.partition(" ")[0])
        if (
            unit not in ("", "s")
            and len(numbers := set(re.findall(rf"(?<![\w.,])(\d{{1,6}}) ?{unit}(?!\w)", text))) == 1
        ):
            return {param.name: int(numbers.pop())}
    return {}


def _translate_condition(text: str) -> str:
    """Translate a condition to criterion syntax, so `Recovery time < 2 minutes` becomes `recovery < 120s`."""
    text = _write_times_in_digits(text)
    for plain_word, console_word in _PLAIN_WORDS:
        text = re.sub(rf"(?i)\b(?:{plain_word})\b", console_word, text)
    return _SECONDS_PATTERN.sub(lambda time: f"{_to_seconds(time)}s", text[:1].lower() + text[1:])


def _write_times_in_digits(text: str) -> str:
    return _SPELT_TIME.sub(lambda word: str(_COUNT_BY_WORD.get(word[1].lower(), word[1])), text)


def _to_seconds(time: re.Match[str]) -> float:
    seconds = float(time[1]) * (60 if time[2].lower().startswith("m") else 1)
    return int(seconds) if seconds.is_integer() else seconds


def _find_choice(text: str, choices: tuple[str, ...]) -> str:
    """Return the choice that the text starts with, or the only one that it mentions."""
    places = {choice: at for choice in choices if (at := _find_word(choice.lower(), text.lower())) >= 0}
    return next((choice for choice, position in places.items() if position == 0 or len(places) == 1), "")


def _find_duration(prompt: PromptFields, full_text: str) -> float | None:
    """Return the fault duration in seconds. A duration field takes precedence over any other time in the text."""
    duration_match = re.search(r"(?i)\b(?:for|lasts) \d.{0,20}|\d+ ?s of fault", _write_times_in_digits(full_text))
    stated_duration = prompt.find_text(r"(\w+ )?duration")
    first_lasting = duration_match[0] if duration_match else ""
    texts = [stated_duration] if stated_duration else [prompt.find_text(_INJECTION_FIELD), first_lasting]
    times = (_SECONDS_PATTERN.search(_write_times_in_digits(text)) for text in texts)
    return next((_to_seconds(time) for time in times if time), None)


def _find_target_count(prompt: PromptFields, full_text: str) -> int | None:
    count = _COUNT_PATTERN.match(prompt.find_text("blast radius", keep=True)) or _TARGETS_PATTERN.search(full_text)
    if count is None:
        return None
    return _COUNT_BY_WORD.get(count[1].lower()) or int(count[1])


def _find_kind(prompt: PromptFields) -> str | None:
    """Return the first fault type mentioned in the fault field, injection section, title or objective."""
    names = {**{name: name for name in FAULTS}, **_KIND_BY_SYNONYM}
    # The failure types `latency` and `crash` are broad categories, so prefer any more specific term.
    injection = _find_injection(prompt)
    without_class = re.sub(r"(?i)failure type: (latency|crash)\b", "", injection)
    for text in (prompt.find_text("fault"), without_class, injection, prompt.title, prompt.find_text("objective")):
        if places := [(at, kind) for name, kind in names.items() if (at := _find_word(name, text.lower())) >= 0]:
            return str(min(places)[1])  # A plain str, because it is written to a file.
    return None


def _find_target(prompt: PromptFields) -> str:
    """Return the target selector or component from the target field, or else from the injection section."""
    text = prompt.find_text("target|(target )?component", keep=True) or _find_injection(prompt)
    component = _COMPONENT_PATTERN.search(text)
    # Also match natural phrasing, such as `the store with the most leaders`.
    spoken = _BUSIEST_PATTERN.sub("hottest store", text.lower()).replace(" the ", " ")
    named_roles = [r for r in ROLES_BY_SELECTOR if _find_word(r, spoken) >= 0]
    if not named_roles and not component:
        named_roles = [r for r in ROLES_BY_SELECTOR if _find_word(r.replace("-", " "), spoken) >= 0]
    if named_roles:
        return max(named_roles, key=len)
    return component[0].lower().replace("-", "") if component else ""


def _find_word(word: str, text: str) -> int:
    match = re.search(rf"(?<![\w-]){re.escape(word)}(?![\w-])", text)
    return match.start() if match else -1
