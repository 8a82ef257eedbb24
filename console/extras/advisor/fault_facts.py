"""Facts about fault types: effects, symptoms, remediation and how to distinguish similar ones."""

import re

from console.model.component import Role
from console.model.fault import Fault
from console.model.fault_types import FAULTS
from console.model.incidents.correct_diagnosis import find_answer_word, is_usually_invisible
from console.model.incidents.diagnosis import SuggestedAction
from console.monitor.diagnose.signatures import TYPICAL_CLUES, load_signatures
from console.sim.scenarios import Scenario, load_scenarios
from console.util.markdown import build_list, join_blocks

from .fact import AdviceRequest, Fact

_DEFAULT_TARGETS = {Role.STORE: "random", Role.PD: "pd-leader", Role.LOAD: "load"}
PROPOSED_DURATION_S = 60
_PD_AS_TARGET = r"\bpd(?:'s)?[ -](?:leader|follower|member|node)"
_INJECTION_VERB = r"\b(?:inject|simulate|emulate)\b"
_REQUEST = r"\bhow (?:to|(?:do|can|would) (?:i|we))\b|\b(?:want|need|please|make|cause|what to use)\b"
_DAMAGE = (
    r"\b(?:kill|crash|dead|stop|restart|pause|freeze|hang|break|partition|isolate|slow|delay|latency|loss|drop|fill"
    r"|throttle|corrupt)"
)
_CLUSTER_PART = r"\b(?:store|node|server|process|leader|pd|tikv|tidb|disk|network|connection|packet|client)"
_OTHER_INTENT = (
    r"\b(?:why|revert|undo|roll ?back|cancel|prevent|forbid|avoid|fix|repair|recover|detect|diagnose|tell|know|find"
    r"|who|never|don'?t|from \w+ing)\b"
)
_DURATION_PATTERN = re.compile(r"(?i)\bfor (\d{1,4}) ?(s|secs?|seconds?|m|mins?|minutes?)\b")


def describe_faults(request: AdviceRequest) -> list[Fact]:
    """Describe up to two named fault types. If there are two, first explain how to distinguish them."""
    named_kinds = [kind for kind in request.question.faults if kind in FAULTS][:2]
    comparison = _compare_faults(*named_kinds) if len(named_kinds) == 2 else []
    return [*comparison, *(_describe_fault(FAULTS[kind], request) for kind in named_kinds)]


def _describe_fault(spec: Fault, request: AdviceRequest) -> Fact:
    # A fault that is usually undetectable shares another fault type's diagnosis, but not its remediation.
    advice = None if is_usually_invisible(spec.kind) else load_signatures().get(find_answer_word(spec.kind))
    text = t"**{spec.kind}**: {spec.title}. {spec.help} Symptoms: {spec.signature}."
    if client_impact := _find_client_effect(spec.kind, request):
        text += t" Client impact: {client_impact}."
    if advice is not None:
        remediation = advice.adapt_to(TYPICAL_CLUES).action.format(c="the target")
        text += t"\n\nRemediation: {remediation}"
    return Fact(text, f"docs/reference/faults.md: {spec.kind}", propose_injection(spec, request))


def _find_client_effect(kind: str, request: AdviceRequest) -> str:
    """Return a fault's client impact, taken from the failure scenario for that fault type and role."""
    scenarios = _list_scenarios(kind)
    on_pd = request.question.has_match(r"\bpd\b")
    fitting_scenarios = [s for s in scenarios if s.stage.target.startswith("pd") == on_pd] or scenarios
    return fitting_scenarios[0].signature.get("workload", "") if fitting_scenarios else ""


def _asks_for_fault(request: AdviceRequest) -> bool:
    """Return whether the user wants to inject a fault. Sharing a word with a fault's name is not enough."""
    matches = request.question.has_match
    if matches(_OTHER_INTENT):
        return False
    if matches(_INJECTION_VERB):
        return True
    is_request = matches(_REQUEST) or matches(rf"^\W*{_DAMAGE}")
    return is_request and matches(_DAMAGE) and matches(_CLUSTER_PART)


def propose_injection(spec: Fault, request: AdviceRequest) -> tuple[SuggestedAction, ...]:
    """Propose the fault if the user asked for one, but never in a drill or a read-only session."""
    if not _asks_for_fault(request):
        return ()
    if request.cluster_view is None or request.cluster_view.read_only or request.sources.in_drill:
        return ()

    command = f"inject {spec.kind} {choose_target(spec, request)} {_parse_duration_s(request.question.text)}"
    return (SuggestedAction(command, "shows a preview first; reverts automatically"),)


def choose_target(spec: Fault, request: AdviceRequest) -> str:
    """Return the component or PD role that the question names, or else the fault's default target."""
    question = request.question
    for name in question.components:
        if _can_inject(spec, name, request):
            return name
    if Role.PD in spec.targets and Role.STORE in spec.targets and question.has_match(_PD_AS_TARGET):
        return "pd-follower" if question.has_match(r"\bfollower") else "pd-leader"
    if not spec.targets:
        return "random"
    return _DEFAULT_TARGETS[spec.targets[0]]


def _parse_duration_s(text: str) -> int:
    match = _DURATION_PATTERN.search(text)
    if match is None:
        return PROPOSED_DURATION_S
    unit_s = 60 if match[2].lower().startswith("m") else 1
    return int(match[1]) * unit_s


def _can_inject(spec: Fault, name: str, request: AdviceRequest) -> bool:
    cluster = request.view.cluster
    if name in cluster.members and Role.PD in spec.targets:
        return True
    return name in cluster.stores and Role.STORE in spec.targets


def _compare_faults(first_kind: str, second_kind: str) -> list[Fact]:
    """Explain how to distinguish two fault types, using their signatures and failure scenarios."""
    clues = []
    for kind in (first_kind, second_kind):
        signature = load_signatures().get(find_answer_word(kind))
        if signature is not None:
            clues.append(("to confirm", kind, signature.confirm))

    for kind, other_kind in ((first_kind, second_kind), (second_kind, first_kind)):
        for scenario in _list_scenarios(kind):
            for look_alike_id, difference in scenario.look_alikes.items():
                if _has_kind(look_alike_id, other_kind):
                    clues.append(("with", other_kind, difference))

    head = t"{first_kind} and {second_kind} look alike. How to distinguish them:"
    items = build_list(t"{relation} **{kind}**: {clue}" for relation, kind, clue in dict.fromkeys(clues))
    return [Fact(join_blocks(head, items), "signatures and failure scenarios")] if clues else []


def _list_scenarios(kind: str) -> list[Scenario]:
    return [s for s in load_scenarios().values() if kind in s.kinds]


def _has_kind(scenario: str, kind: str) -> bool:
    definition = load_scenarios().get(scenario)
    return definition is not None and kind in definition.kinds
