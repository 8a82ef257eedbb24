"""Facts about fault types: effects, symptoms, remediation and how to distinguish similar ones."""

from __future__ import annotations

import re

from console.diagnose.signatures import TYPICAL_CLUES, load_signatures
from console.model.component import Role
from console.model.correct_diagnosis import find_answer_word, is_usually_invisible
from console.model.diagnosis import SuggestedAction
from console.model.fault import Fault
from console.model.fault_catalogue import FAULTS
from console.sim.scenarios import Scenario, load_scenarios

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
    named_kinds = [k for k in request.question.faults if k in FAULTS]
    apart = _compare_faults(named_kinds[0], named_kinds[1]) if len(named_kinds) > 1 else []
    return [*apart, *(_describe_fault(FAULTS[k], request) for k in named_kinds[:2])]


def _describe_fault(spec: Fault, request: AdviceRequest) -> Fact:
    # A fault that is usually undetectable shares another fault type's diagnosis, but not its remediation.
    advice = None if is_usually_invisible(spec.kind) else load_signatures().get(find_answer_word(spec.kind))
    repair = (
        f"\n\nRemediation: {advice.adapt_to(TYPICAL_CLUES).action.format(c='the target')}" if advice is not None else ""
    )
    felt = _find_client_effect(spec.kind, request)
    clients = f" Client impact: {felt}." if felt else ""
    text = f"**{spec.kind}**: {spec.title}. {spec.help} Symptoms: {spec.signature}.{clients}{repair}"
    return Fact(text, f"docs/faults.md: {spec.kind}", propose_injection(spec, request))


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
    is_request = matches(_REQUEST) or matches(rf"^\W*{_DAMAGE}")
    return matches(_INJECTION_VERB) or (is_request and matches(_DAMAGE) and matches(_CLUSTER_PART))


def propose_injection(spec: Fault, request: AdviceRequest) -> tuple[SuggestedAction, ...]:
    """Propose the fault if the user asked for one, but never in a drill or a read-only session."""
    if not _asks_for_fault(request):
        return ()
    if request.cluster_view is None or request.cluster_view.read_only or request.sources.in_drill:
        return ()
    fitting_components = [c for c in request.question.components if _can_inject(spec, c, request)]
    if Role.PD in spec.targets and Role.STORE in spec.targets and request.question.has_match(_PD_AS_TARGET):
        fitting_components.append("pd-follower" if request.question.has_match(r"\bfollower") else "pd-leader")
    target = (
        fitting_components[0] if fitting_components else next((_DEFAULT_TARGETS[t] for t in spec.targets), "random")
    )
    match = _DURATION_PATTERN.search(request.question.text)
    seconds = PROPOSED_DURATION_S
    if match:
        unit_s = 60 if match[2].lower().startswith("m") else 1
        seconds = int(match[1]) * unit_s
    return (SuggestedAction(f"inject {spec.kind} {target} {seconds}", "shows a preview first; reverts automatically"),)


def _can_inject(spec: Fault, name: str, request: AdviceRequest) -> bool:
    cluster = request.view.cluster
    is_pd = name in cluster.members
    is_store = name in cluster.stores
    return (is_pd and Role.PD in spec.targets) or (is_store and Role.STORE in spec.targets)


def _compare_faults(first_kind: str, second_kind: str) -> list[Fact]:
    """Explain how to distinguish two fault types, using their signatures and failure scenarios."""
    lines = []
    for kind in (first_kind, second_kind):
        signature = load_signatures().get(find_answer_word(kind))
        if signature is not None:
            lines.append(f"- to confirm **{kind}**: {signature.confirm}")
    for first, second in ((first_kind, second_kind), (second_kind, first_kind)):
        texts = (text for s in _list_scenarios(first) for i, text in s.look_alikes.items() if _has_kind(i, second))
        lines += [f"- with **{second}**: {text}" for text in texts]
    head = f"{first_kind} and {second_kind} look alike. How to distinguish them:"
    return [Fact("\n".join([head, "", *dict.fromkeys(lines)]), "signatures and failure scenarios")] if lines else []


def _list_scenarios(kind: str) -> list[Scenario]:
    return [s for s in load_scenarios().values() if kind in s.kinds]


def _has_kind(scenario: str, kind: str) -> bool:
    definition = load_scenarios().get(scenario)
    return definition is not None and kind in definition.kinds
