"""Drafts an experiment file from a request written in Markdown, such as a brief from `brief.py`.

The draft uses what the text states and lists missing fields instead of guessing them. `prompt_fields.py` splits the
text into fields, and this module interprets them. Fields that no `consume_*` call reads are copied to the description,
so that nothing is lost. "Extension" is the console's own block in the Chaos Toolkit file.
"""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from msgspec import Struct

from console.model.experiment import ENVIRONMENTS, EXPERIMENT_TYPES
from console.model.fault_types import FAULTS
from console.model.injections import abort_conditions
from console.tikv.names import ROLES_BY_SELECTOR
from console.util.safe_output import clean_line, strip_unprintable

from . import criteria
from .brief import DEFAULT_ABORT, NOBODY_ON_CALL, NOTHING_KNOWN
from .file_format import EXTENSION_NAME, FILL_IN, REQUIRED_FIELDS, RESTORE_PHASE, build_action
from .prompt_fields import MAX_LINES, PromptFields

MAX_TEXT_LENGTH = 20_000
_MAX_FULL_TEXT_LENGTH = 50_000  # For searches across the whole request.
_MAX_TASK_LENGTH = 500
_DEFAULT_DURATION_S = 60

# Field names. Each is a regular expression for a whole heading or label, in lowercase.
_INJECTION_FIELD = r".*injection.*"
_CONTEXT_FIELD = r".*(context|background).*"
_OBJECTIVE_FIELD = r".*objective.*"
_ENVIRONMENT_FIELD = r"(\w+ )?environment"
_TYPE_FIELD = "(experiment )?type"
_ROLLBACK_FIELD = r"rollback( \w+)?"
_ON_CALL_FIELD = "on call( contact)?"
_ABORT_FIELD = r"abort( \w+)?"
_DURATION_FIELD = r"(\w+ )?duration"
_TARGET_FIELD = "target|(target )?component"

_SENTENCE_END = re.compile(r"(?<=[.!?])\s+|\n")
# Sentences that state a field without a label. Group 1 is the field's value.
_SENTENCE_PATTERN_BY_FIELD = {
    # "I want to kill tikv1". "Stop" counts unless it starts an abort condition, as in "stop the test if ...".
    "injection": r"^(?:please |let's |(?:i|we)(?: want| would like|'d like) to )?"
    r"((?:inject|add|kill|crash|pause|freeze|restart|partition|disconnect|delay|simulate|give|drop"
    r"|stop(?! (?:\w+ ){0,2}(?:if|when)\b))\b.+)",
    # "Stop the test if errors exceed 5%"
    "abort": r"^(?:please )?(?:stop|abort|bail out|give up|roll back)(?: \w+){0,2}? (?:if|when|as soon as) (.+)",
    # "We expect that ...", or all of "The error rate must stay below 1%"
    "expectation": r"^(?:(?:i|we) expect (?:that )?|(?=(?:the )?\w+(?: \w+)? must (?:stay|remain) ))(.+)",
    # "Run it on our staging cluster", but no sentence with a negation, such as "Never run it in production"
    "environment": r"^(?!.*(?:\bnot\b|n't|\bnever\b))"
    r".*?\b((?:on|in|against) (?:the |our )?(?:staging|production|test)\b.*)",
}
# "When tikv1 is killed, clients should recover in 2.5s". A decimal point does not end the sentence.
_HYPOTHESIS_PATTERN = re.compile(r"\bwhen\b[^.]{0,500}\bshould\b(?:[^.]|\.\d)*", re.IGNORECASE)
# "30s", "1.5 minutes", "10-second"
_SECONDS_PATTERN = re.compile(r"\b(\d{1,4}(?:\.\d+)?)[\s-]*(s|sec|seconds?|min|minutes?)\b", re.IGNORECASE)
# "at most 2 stores", "maximum of 1 target"
_TARGETS_PATTERN = re.compile(
    r"(?:at most|max(?:imum)?(?: of)?)\s*(\d{1,3})\s*(?:target|store|member|node|component)", re.IGNORECASE
)
# "tikv1", "PD-0"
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
# The "five" in "five seconds", but not in "twenty-five seconds".
_SPELLED_OUT_TIME = re.compile(rf"(?i)(?<!ty[ -])\b({'|'.join(_COUNT_BY_WORD)})(?= (?:second|minute))")
# "only a single store", "at most 2", but not "30%"
_COUNT_PATTERN = re.compile(rf"(?i)(?:at most |only |an? )*({'|'.join(_COUNT_BY_WORD)}|\d{{1,3}})\b(?!\s*%)")
# " after the restore", " once tikv1 is restored"
_AFTER_RESTORE = re.compile(r"(?i)\s+(?:after|once) (?:the )?(?:\w+ (?:is |was )?)?(?:restor\w+|revert|rollback)")
# Patterns for plain-English phrases in a condition, and their replacements in criterion syntax.
_CRITERION_SYNTAX_BY_PHRASE = (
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
# A comparison, or a number that is not part of a name like "tikv1". Other expected outputs are not criteria.
_NUMERIC_CONDITION = re.compile(r"[<>=]|(?<![\w-])\d")
# "for 30 seconds", "lasts 2 minutes", "60s of fault"
_DURATION_PHRASE = re.compile(r"(?i)\b(?:for|lasts) \d.{0,20}|\d+ ?s of fault")
# The "test PD failover" in "As an SRE, test PD failover by killing the leader."
_TASK_PATTERN = re.compile(r"(?i)\s*(?:as [\w -]{1,40}, )?((?:test|validate|verify) .+?)(?: by |\.\s|\.?$)")
# "busiest", "most loaded", "highest-utilized"
_BUSIEST_PATTERN = re.compile(r"(?i)\b(?:busiest|(?:highest|most)[ -](?:utili[sz]ed|loaded))\b")
_INFRASTRUCTURE_FAMILIES = ("process", "network", "resource")


def find_in_sentences(field: str, text: str) -> list[str]:
    """Return the sentence fragments that state a field: injection, abort, expectation or environment."""
    sentences = (s.strip(" -*.!") for s in _SENTENCE_END.split(text[:MAX_TEXT_LENGTH]))
    matches = (re.match(_SENTENCE_PATTERN_BY_FIELD[field], sentence, re.IGNORECASE) for sentence in sentences)
    return [match[1] for match in matches if match]


class ExperimentDraft(Struct, frozen=True):
    """A drafted experiment file, with a list of missing fields and notes for the author."""

    data: dict[str, Any]
    gaps: tuple[str, ...]  # One line per field that is missing or was not understood.
    # One line per inferred field, and per part of the request that was moved to the description.
    notes: tuple[str, ...] = ()


class _Conditions(NamedTuple):
    """Abort conditions or success criteria, translated from plain English."""

    parsed: list[Any]  # Entries for the experiment file.
    gaps: list[str]  # One line per condition that was not understood.


def draft_experiment(text: str) -> ExperimentDraft:
    text = strip_unprintable(text).replace("\N{NO-BREAK SPACE}", " ")  # Common in text pasted from a terminal or chat.
    request = PromptFields(text)
    full_text = " ".join(text[:_MAX_FULL_TEXT_LENGTH].split())
    stated_fields = _read_required_fields(request, full_text)
    kind = _find_kind(request)
    inferred_fields = _infer_missing_fields(stated_fields, kind)
    abort_if = _read_abort_conditions(request)
    success_criteria = _read_success_criteria(request)
    optional_fields = _read_optional_fields(request, abort_if.parsed, success_criteria.parsed)
    extension = stated_fields | inferred_fields | optional_fields

    gaps = [f"{name}: {REQUIRED_FIELDS[name]}" for name in REQUIRED_FIELDS if extension[name] == FILL_IN]
    gaps += abort_if.gaps + success_criteria.gaps
    if kind is None:
        gaps.append(f"method: no fault specified; use one of {', '.join(FAULTS)}")
    if request.is_cut:
        gaps.append(f"only the first {MAX_LINES} lines were read")

    arguments = _build_injection_arguments(request, extension, kind)
    title = _choose_title(request, arguments)
    stated_texts = [request.consume_text(name) for name in (_CONTEXT_FIELD, _OBJECTIVE_FIELD, _INJECTION_FIELD)]
    unused_texts = _list_unused_texts(request)  # Must come after every other `consume_*` call.
    description = "\n".join(clean_line(part, 2000) for part in (*stated_texts, *unused_texts) if part)
    data = {
        "title": clean_line(title, 200) or FILL_IN,
        "description": description or FILL_IN,
        "configuration": {},
        "method": [build_action(f"inject-{kind or 'fault'}", "inject", arguments)],
        "rollbacks": [build_action("revert-all", "revert_all")],
        "runtime": {"rollbacks": {"strategy": "always"}},
        "extensions": [extension],
    }

    gaps += [f"{name}: missing: a string" for name in ("title", "description") if data[name] == FILL_IN]
    description_notes = [
        f"kept in the description, enforced only if the file has a matching field: {clean_line(part, 100)}"
        for part in unused_texts
    ]
    inference_notes = [f"{name}: not specified; inferred from the fault and its target" for name in inferred_fields]
    return ExperimentDraft(data, tuple(gaps), (*description_notes, *inference_notes))


def _build_injection_arguments(request: PromptFields, extension: dict[str, Any], kind: str | None) -> dict[str, Any]:
    duration = _DEFAULT_DURATION_S if extension["duration"] == FILL_IN else extension["duration"]
    arguments = {"kind": kind or FILL_IN, "target": extension["target_component"], "duration": duration}
    if kind is not None:
        params = _find_params(kind, f"{request.consume_text('fault')} {_find_injection(request)}")
        if params:
            arguments["params"] = params
    return arguments


def _choose_title(request: PromptFields, injection_arguments: dict[str, Any]) -> str:
    """Return the request's own title, or else the task in its first line, or else the fault and its target."""
    if request.title:
        return request.title
    first_line = request.text[:_MAX_TASK_LENGTH].strip().partition("\n")[0]
    if match := _TASK_PATTERN.match(first_line):
        task = match[1]
        return task[:1].upper() + task[1:]
    if FILL_IN in injection_arguments.values():
        return ""
    return f"{injection_arguments['kind']} on {injection_arguments['target']}"


def _list_unused_texts(request: PromptFields) -> list[str]:
    """Return the parts of the request that no field of the draft represents."""
    outputs = [entry for entry in request.consume_entries("expected output") if not _NUMERIC_CONDITION.search(entry)]
    unused_texts = request.list_unused()
    if outputs:
        unused_texts.append(f"Expected output: {'; '.join(outputs)}")
    return unused_texts


def _infer_missing_fields(stated_fields: dict[str, Any], kind: str | None) -> dict[str, Any]:
    """Return defaults for the experiment type and blast radius, if the request omits them and they can be inferred."""
    candidates: dict[str, Any] = {}
    if kind is not None and FAULTS[kind].family in _INFRASTRUCTURE_FAMILIES:
        candidates["experiment_type"] = "Infrastructure"
    if stated_fields["target_component"] not in (FILL_IN, "n-2"):
        candidates["blast_radius"] = {"max_targets": 1}
    return {name: value for name, value in candidates.items() if stated_fields[name] == FILL_IN}


def _read_required_fields(request: PromptFields, full_text: str) -> dict[str, Any]:
    """Return the required extension fields, with FILL IN for those that the request does not specify."""
    hypothesis = _find_hypothesis(request, full_text)
    environment = request.consume_text(_ENVIRONMENT_FIELD) or " ".join(find_in_sentences("environment", request.text))
    max_targets = _find_target_count(request, full_text)
    stated_fields = {
        "experiment_type": _find_choice(request.consume_text(_TYPE_FIELD), EXPERIMENT_TYPES),
        "target_component": _find_target(request),
        "hypothesis": hypothesis,
        "environment": _find_choice(environment, ENVIRONMENTS),
        "blast_radius": {"max_targets": max_targets} if max_targets else None,
        "duration": _find_duration(request, full_text),
        "rollback_plan": request.consume_entries(_ROLLBACK_FIELD),
    }
    return {"name": EXTENSION_NAME, "version": 1, **{name: value or FILL_IN for name, value in stated_fields.items()}}


def _read_optional_fields(request: PromptFields, abort_if: list[Any], success_criteria: list[Any]) -> dict[str, Any]:
    """Return the optional extension fields that have a value."""
    on_call = request.consume_text(_ON_CALL_FIELD).strip(" .")
    fields = {
        "abort_if": abort_if,
        "success_criteria": success_criteria,
        "on_call": "" if on_call == NOBODY_ON_CALL else clean_line(on_call, 300),
    }
    for name in ("known_issues", "recent_changes", "monitoring"):
        entries = request.consume_entries(name.replace("_", " "))
        fields[name] = [entry for entry in entries if entry != NOTHING_KNOWN]
    return {name: value for name, value in fields.items() if value}


def _read_abort_conditions(request: PromptFields) -> _Conditions:
    """Return the `abort_if` entries: first those for the fault phase, then those for after the restore."""
    entries = [entry for entry in request.consume_entries(_ABORT_FIELD) if entry != DEFAULT_ABORT]
    if not entries:
        entries = find_in_sentences("abort", request.text)

    fault_entries = []
    restore_entries = []
    for entry in entries:
        if _AFTER_RESTORE.search(entry):
            restore_entries.append(_AFTER_RESTORE.sub("", entry))
        else:
            fault_entries.append(entry)
    restore_entries += request.consume_entries("abort after the restore if")

    during_fault = _translate_entries("abort_if", fault_entries, abort_conditions.parse_condition)
    after_restore = _translate_entries("abort_if", restore_entries, abort_conditions.parse_condition)
    restore_conditions = [{"if": condition, "phase": RESTORE_PHASE} for condition in after_restore.parsed]
    return _Conditions(during_fault.parsed + restore_conditions, during_fault.gaps + after_restore.gaps)


def _read_success_criteria(request: PromptFields) -> _Conditions:
    outputs = [entry for entry in request.consume_entries("expected output") if _NUMERIC_CONDITION.search(entry)]
    entries = request.consume_entries("success criteria") or outputs or find_in_sentences("expectation", request.text)
    return _translate_entries("success_criteria", entries, criteria.parse_criterion)


def _translate_entries(name: str, entries: list[str], parse: Callable[[str], object]) -> _Conditions:
    """Translate the plain-English entries of the field `name` to conditions.

    An entry that `parse` rejects is returned in `gaps`, as an error message for the author.
    """
    # Any abort condition stops a run, and all criteria must pass, so each part is an independent condition.
    separator = r",? or " if name == "abort_if" else r",? and "
    conditions = []
    gaps = []
    for entry in entries:
        for part in _split_conditions(entry, separator):
            condition = _translate_condition(part)
            try:
                parse(condition)
            except ValueError as error:
                message = str(error).replace(condition, part)  # Quote the author's wording.
                gaps.append(f"{name}: {clean_line(message, 300)}")
            else:
                conditions.append(condition)
    return _Conditions(conditions, gaps)


def _split_conditions(text: str, separator: str) -> list[str]:
    """Split text into separate conditions, but only if every part contains a number."""
    parts = re.split(separator, text)
    if all(re.search(r"\d", _write_times_in_digits(part)) for part in parts):
        return parts
    return [text]


def _find_hypothesis(request: PromptFields, full_text: str) -> str:
    """Return the hypothesis field, or else the first "when ... should ..." sentence, or an empty string."""
    match = _HYPOTHESIS_PATTERN.search(full_text)
    hypothesis = request.consume_text("hypothesis").strip('"')
    if not hypothesis and match:
        hypothesis = match[0]
    if not hypothesis:
        return ""
    return clean_line(hypothesis, 1000).strip(" .") + "."


def _find_injection(request: PromptFields) -> str:
    if text := request.consume_text(_INJECTION_FIELD):
        return text
    sentences = find_in_sentences("injection", request.text)
    return sentences[0] if sentences else ""


def _find_params(kind: str, text: str) -> dict[str, int]:
    """Return the fault's first parameter if the text contains exactly one number with that parameter's unit."""
    if not FAULTS[kind].params:
        return {}
    param = FAULTS[kind].params[0]
    unit = re.escape(param.unit.partition(" ")[0])
    if unit in ("", "s"):  # A bare number could be anything, and a time could be the duration.
        return {}
    numbers = set(re.findall(rf"(?<![\w.,])(\d{{1,6}}) ?{unit}(?!\w)", text))
    if len(numbers) != 1:
        return {}
    return {param.name: int(numbers.pop())}


def _translate_condition(text: str) -> str:
    """Translate a condition to criterion syntax, so `Recovery time < 2 minutes` becomes `recovery < 120s`."""
    text = _write_times_in_digits(text)
    for phrase, syntax in _CRITERION_SYNTAX_BY_PHRASE:
        text = re.sub(rf"(?i)\b(?:{phrase})\b", syntax, text)
    return _SECONDS_PATTERN.sub(lambda time: f"{_to_seconds(time)}s", text[:1].lower() + text[1:])


def _write_times_in_digits(text: str) -> str:
    return _SPELLED_OUT_TIME.sub(lambda word: str(_COUNT_BY_WORD.get(word[1].lower(), word[1])), text)


def _to_seconds(time: re.Match[str]) -> float:
    seconds = float(time[1])
    if time[2].lower().startswith("m"):
        seconds *= 60
    return int(seconds) if seconds.is_integer() else seconds


def _find_choice(text: str, choices: tuple[str, ...]) -> str:
    """Return the choice that the text starts with, or the only one that it mentions."""
    mentioned = []
    for choice in choices:
        position = _find_word(choice.lower(), text.lower())
        if position == 0:
            return choice
        if position is not None:
            mentioned.append(choice)
    return mentioned[0] if len(mentioned) == 1 else ""


def _find_duration(request: PromptFields, full_text: str) -> float | None:
    """Return the fault duration in seconds. A duration field takes precedence over any other time in the text."""
    duration_match = _DURATION_PHRASE.search(_write_times_in_digits(full_text))
    stated_duration = request.consume_text(_DURATION_FIELD)
    if stated_duration:
        texts = [stated_duration]
    else:
        duration_phrase = duration_match[0] if duration_match else ""
        texts = [request.consume_text(_INJECTION_FIELD), duration_phrase]
    for text in texts:
        if time := _SECONDS_PATTERN.search(_write_times_in_digits(text)):
            return _to_seconds(time)
    return None


def _find_target_count(request: PromptFields, full_text: str) -> int | None:
    count = _COUNT_PATTERN.match(request.peek_text("blast radius")) or _TARGETS_PATTERN.search(full_text)
    if count is None:
        return None
    return _COUNT_BY_WORD.get(count[1].lower()) or int(count[1])


def _find_kind(request: PromptFields) -> str | None:
    """Return the first fault type mentioned in the fault field, injection section, title or objective."""
    kind_by_name = {**{name: name for name in FAULTS}, **_KIND_BY_SYNONYM}
    # The failure types `latency` and `crash` are broad categories, so prefer any more specific term.
    injection = _find_injection(request)
    without_class = re.sub(r"(?i)failure type: (latency|crash)\b", "", injection)
    for text in (
        request.consume_text("fault"),
        without_class,
        injection,
        request.title,
        request.consume_text("objective"),
    ):
        mentions = []
        for name, kind in kind_by_name.items():
            position = _find_word(name, text.lower())
            if position is not None:
                mentions.append((position, kind))
        if mentions:
            _, first_kind = min(mentions)
            return str(first_kind)  # A plain str, because it is written to a file.
    return None


def _find_target(request: PromptFields) -> str:
    """Return the target selector or component from the target field, or else from the injection section."""
    text = request.peek_text(_TARGET_FIELD) or _find_injection(request)
    component = _COMPONENT_PATTERN.search(text)
    # Also match natural phrasing, such as `the store with the most leaders`.
    phrase = _BUSIEST_PATTERN.sub("hottest store", text.lower()).replace(" the ", " ")
    selectors = [name for name in ROLES_BY_SELECTOR if _find_word(name, phrase) is not None]
    if not selectors and not component:
        selectors = [name for name in ROLES_BY_SELECTOR if _find_word(name.replace("-", " "), phrase) is not None]
    if selectors:
        return max(selectors, key=len)
    return component[0].lower().replace("-", "") if component else ""


def _find_word(word: str, text: str) -> int | None:
    """Return the position of a whole word in the text, or None if it does not occur."""
    match = re.search(rf"(?<![\w-]){re.escape(word)}(?![\w-])", text)
    return match.start() if match else None
