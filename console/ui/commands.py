"""Parsing, completion and error messages for the `:` prompt. This module needs no widgets and no session."""

from collections.abc import Mapping, Sequence

from msgspec import Struct, field

from console.extras import load_extra
from console.model.clients.builtin_load import parse_load_request
from console.model.component import natural_sort_key
from console.model.fault import Fault, suggest_parameter, suggest_target_list
from console.model.health.membership import list_plain_servers
from console.model.session.theme_names import THEME_NAMES
from console.model.view import View
from console.tikv.names import is_open_selector
from console.ui.overlays.inject import list_targets
from console.util.finite_number import parse_decimal
from console.util.formatting import find_nearest
from console.util.quantity import parse_quantity

from .keys import Key, list_command_keys

MAX_SUGGESTIONS = 8
WORDS_BY_VERB = {
    "theme": THEME_NAMES,
    "reads": ("on", "off"),
    "check": ("start", "raw", "stale", "fresh", "stop"),
    "cluster": ("test",),
    "app": ("test",),
}
LOAD_WORDS = {
    "a": "50% reads",
    "b": "95% reads",
    "c": "100% reads",
    "raw": "the cluster is RawKV-only",
    "stop": "",
}


class Suggestion(Struct, frozen=True):
    """A completion, consisting of the full completed line, the word to display and a hint."""

    line: str
    word: str
    hint: str


class Command(Struct, frozen=True):
    """A parsed command. `text` is everything after the verb."""

    verb: str
    text: str = ""
    kind: str = ""
    target: str = ""
    number: float | None = None
    params: Mapping[str, float] = field(default_factory=dict)


class Problem(Struct, frozen=True):
    """A parse error with a one-sentence reason."""

    reason: str


def find_command_key(word: str) -> Key | None:
    """Return the key whose command verb is `word`, or None."""
    for key in list_command_keys():
        if key.verb == word:
            return key
    return None


def find_fault(view: View, kind: str) -> Fault | None:
    """Return the fault type named `kind`, or None."""
    for entry in view.faults:
        if entry.fault.kind == kind:
            return entry.fault
    return None


def _suggest_correction(word: str, choices: Sequence[str]) -> str:
    nearest_name = find_nearest(word, choices)
    return f" — did you mean {nearest_name}?" if nearest_name else ""


# Parsing


def parse_command(text: str, view: View) -> Command | Problem:
    """Parse a line into a `Command`, or return a `Problem` if it is invalid."""
    words = text.split()
    if not words:
        return Problem("no command entered")
    verb = words[0]
    arguments = words[1:]
    key = find_command_key(verb)
    is_logs_question = verb == "logs" and len(arguments) > 1
    if key is None or is_logs_question:
        translated_command = _translate_chat_command(verb, " ".join(arguments))
        if translated_command:
            return parse_command(translated_command, view)
    if key is None:
        verbs = [command_key.verb for command_key in list_command_keys()]
        return Problem(f"unknown command {verb}{_suggest_correction(verb, verbs)}")
    argument_text = text.strip().removeprefix(verb).strip()
    return _parse_arguments(key, argument_text, view)


def _parse_arguments(key: Key, argument_text: str, view: View) -> Command | Problem:
    """Parse the text after a known verb."""
    verb = key.verb
    arguments = argument_text.split()
    if verb == "inject":
        return _parse_injection(arguments, view)
    if verb in ("seek", "speed"):
        return _parse_number(verb, argument_text, key)
    if argument_text and verb in WORDS_BY_VERB and argument_text not in WORDS_BY_VERB[verb]:
        return Problem(f"invalid {verb} argument {argument_text}; use {', '.join(WORDS_BY_VERB[verb])}")
    if verb in ("details", "logs"):
        return _parse_component(verb, argument_text, view)
    if verb == "arm" and not argument_text:
        return Command(verb)
    if verb == "note" and not argument_text:
        return Problem("missing text; usage: note TEXT")
    if verb == "search" and not argument_text:
        return Problem("missing query; usage: search WORDS")
    if verb == "ask":
        return _parse_question(argument_text)
    if verb == "load":
        return _parse_load(argument_text)
    if arguments and not key.usage:
        return Problem(f"{verb} takes no argument")
    return Command(verb, argument_text)


def _translate_chat_command(word: str, text: str) -> str:
    """Translate a Discord or Slack command, with or without its slash. Return an empty string if it is unknown."""
    name = word.removeprefix("/")
    verb = "kpi" if name == "stats" else name
    if verb != "logs" and find_command_key(verb) is not None:  # In chat, `logs` is an advisor question.
        return f"{verb} {text}"
    translated_command = load_extra("translate_command")(name, text)
    if translated_command is None:
        return ""
    mode, question = translated_command
    return f"ask @{mode} {question}" if mode else f"ask {question}"


def _parse_question(text: str) -> Command | Problem:
    """Parse `[@MODE] QUESTION`."""
    if not text:
        return Problem("missing question; usage: ask QUESTION or ask @MODE")
    mode = text.split()[0]
    if mode.startswith("@"):
        names = [name for name, _ in _list_advisor_modes()]
        if mode not in names:
            return Problem(f"unknown mode {mode}{_suggest_correction(mode, names)}")
    return Command("ask", text)


def _parse_load(text: str) -> Command | Problem:
    """Parse `stop`, or `[WORKLOAD] [RATE] [raw]`."""
    try:
        parse_load_request("" if text == "stop" else text)
    except ValueError as error:
        return Problem(f"load: {error}")
    return Command("load", text)


def _parse_number(verb: str, text: str, key: Key) -> Command | Problem:
    try:
        value = parse_decimal(text)
    except ValueError:
        return Problem(f"{verb} {key.usage}: {text or 'nothing'} is not a number")
    if verb == "speed" and value <= 0:
        return Problem("speed must be greater than 0")
    return Command(verb, text, number=value)


def _parse_component(verb: str, name: str, view: View) -> Command | Problem:
    components = _list_component_targets(view)
    if not name:
        return Problem(f"missing component; usage: {verb} COMPONENT")
    if name not in components:
        return Problem(f"unknown component {name}{_suggest_correction(name, components)}")
    return Command(verb, name, target=name)


def _list_component_targets(view: View) -> list[str]:
    """Return the targets that name a single component."""
    components = {*view.cluster.instances, *_list_components(view)}
    return [name for name in list_targets(view) if name in components]


def _list_components(view: View) -> list[str]:
    return sorted(
        {*view.cluster.stores, *view.cluster.members, *list_plain_servers(view.cluster)}, key=natural_sort_key
    )


def _parse_injection(words: Sequence[str], view: View) -> Command | Problem:
    """Parse `KIND TARGET [SECONDS] [NAME=VALUE]`."""
    if len(words) < 2:
        return Problem("inject KIND TARGET [SECONDS] [NAME=VALUE]: requires a fault type and target")
    kind, target, *options = words
    fault = find_fault(view, kind)
    if fault is None:
        kinds = [entry.fault.kind for entry in view.faults]
        return Problem(f"unknown fault type {kind}{_suggest_correction(kind, kinds)}")

    valid_targets = list_targets(view, fault)
    if target not in valid_targets and not is_open_selector(target):
        if target in list_targets(view):
            return Problem(f"{kind} cannot target {target}; valid targets: {', '.join(fault.target_words)}")
        return Problem(f"unknown target {target}{_suggest_correction(target, valid_targets)}")

    params = _parse_injection_options(options, fault, target, valid_targets)
    if isinstance(params, Problem):
        return params
    duration = params.pop("duration", None)
    return Command("inject", text=" ".join(words), kind=kind, target=target, number=duration, params=params)


def _parse_injection_options(
    options: Sequence[str], fault: Fault, target: str, valid_targets: Sequence[str]
) -> dict[str, float] | Problem:
    """Parse `NAME=VALUE` options. A value without a name is the duration."""
    units = {param.name: param.unit for param in fault.params}
    units["duration"] = "s"
    params: dict[str, float] = {}
    for option in options:
        name, equals, value = option.partition("=")
        if not equals:
            name = "duration"
            value = option
        if option.startswith("--"):
            confirmation = "press o" if option == "--exceed-limit" else "confirm"
            return Problem(f"{option} is a shell option; omit it, and {confirmation} in the preview")
        if option in valid_targets:
            return Problem(suggest_target_list(fault, [target, option]))
        if hint := suggest_parameter(fault, option):
            return Problem(hint)
        if name not in units:
            names = ", ".join(p.name for p in fault.params) or "none"
            return Problem(f"{fault.kind} has no parameter {name}; available: {names}")
        try:
            params[name] = parse_quantity(value, units[name])
        except ValueError as error:
            return Problem(f"{name}: {error}" if equals else f"{option} must be a duration in seconds or NAME=VALUE")
    return params


# Completion


def suggest_completions(text: str, view: View) -> list[Suggestion]:
    """Return the possible completions of a line, best first."""
    words = text.split(" ")
    if len(words) == 1:
        verbs = [(key.verb, f"{key.usage}  {key.help}".strip()) for key in list_command_keys()]
        return _match_choices(words[0], "", verbs)
    verb = words[0]
    head = " ".join(words[:-1]) + " "
    return _match_choices(words[-1], head, _list_arguments(verb, words[1:-1], view))[:MAX_SUGGESTIONS]


def _list_arguments(verb: str, before: Sequence[str], view: View) -> list[tuple[str, str]]:
    """Return (word, hint) pairs for the next argument."""
    if verb == "inject":
        return _list_inject_arguments(before, view)
    if verb == "load":
        return [(word, hint) for word, hint in LOAD_WORDS.items() if word not in before]
    if before:
        return []
    if verb == "ask":
        return _list_advisor_modes()
    if verb in ("details", "logs"):
        return [(name, "") for name in _list_component_targets(view)]
    if verb in WORDS_BY_VERB:
        return [(word, "") for word in WORDS_BY_VERB[verb]]
    if verb == "revert":
        hint_by_target = {}
        for injection in view.active:
            hint_by_target[injection.domain or injection.component] = f"{injection.kind}, {injection.state.label}"
        return list(hint_by_target.items())
    return []


def _list_advisor_modes() -> list[tuple[str, str]]:
    """Return the advisor modes and their titles. They are loaded from disk on first use."""
    choices = []
    for mode in load_extra("load_modes")().values():
        suffix = " (FILE)" if mode.takes == "file" else ""
        choices.append((f"@{mode.name}", f"{mode.title}{suffix}"))
    return choices


def _list_fault_types(view: View) -> list[tuple[str, str]]:
    """Return (fault type, hint) pairs, with the available types first."""
    available = []
    unavailable = []
    for entry in view.faults:
        if entry.availability.ok:
            available.append((entry.fault.kind, entry.fault.summary))
        else:
            unavailable.append((entry.fault.kind, f"unavailable: {entry.availability.reason}"))
    return available + unavailable


def _list_inject_arguments(before: Sequence[str], view: View) -> list[tuple[str, str]]:
    if not before:
        return _list_fault_types(view)
    fault = find_fault(view, before[0])
    if len(before) == 1:
        return [(n, "") for n in list_targets(view, fault)]
    if fault is None:
        return []
    options = before[2:]  # They follow the fault type and the target.
    given_names = {option.partition("=")[0] for option in options}
    choices = []
    if not options:
        choices += [("60", "fault duration in seconds"), ("300", "")]
    for param in fault.params:
        if param.name not in given_names:
            hint = f"{param.unit}  {param.low:.10g} to {param.high:.10g}  {param.help}"
            choices.append((f"{param.name}={param.default:g}", hint))
    return choices


def _match_choices(word: str, head: str, choices: Sequence[tuple[str, str]]) -> list[Suggestion]:
    """Return the choices that match `word`, with prefix matches before substring matches."""
    typed = word.lower()
    prefix_matches = []
    substring_matches = []
    for name, hint in choices:
        if name.lower().startswith(typed):
            prefix_matches.append(Suggestion(head + name, name, hint))
        elif typed in name.lower():
            substring_matches.append(Suggestion(head + name, name, hint))
    return prefix_matches + substring_matches


def find_common_start(lines: Sequence[str]) -> str:
    """Return the longest common prefix of the lines, for tab completion."""
    if not lines:
        return ""
    # A common prefix of the first and last lines in sort order is a prefix of every line between them.
    first = min(lines)
    last = max(lines)
    for index, character in enumerate(first):
        if character != last[index]:
            return first[:index]
    return first
