"""Facts about why the console injects nothing, or why a key does nothing: from the state of the session."""

from __future__ import annotations

import re

from console.model.diagnosis import Proposal
from console.model.text import pluralize
from console.model.view import Level, View

from . import manual_lookup
from .fact import AdviceRequest, Fact, format_live_source
from .live_facts import propose_reverts

_REFUSAL_START = "refused "  # of a line of the timeline
FAULT_KEYS = {"f", "enter", "ctrl+r", "A"}  # a question that names one of them is about injecting
_INJECTION_WORDS = re.compile(r"\b(?:inject|experiments?)\b", re.IGNORECASE)
REASONS_PAGE = "Why was my injection refused"


def describe_block(request: AdviceRequest) -> list[Fact]:
    """Return what blocks injections now, with its remedy; otherwise the last refusal, and where the key works."""
    named = manual_lookup.find_named_keys(request.question.text)
    found = [] if FAULT_KEYS.intersection(named) else [fact for key in named[:1] for fact in _describe_key(key)]
    if request.picture is None:
        page = manual_lookup.find_answer(REASONS_PAGE)
        return found or ([Fact(page.text, page.where)] if page is not None else [])
    reasons = _list_blocks(request.view, is_secret=request.sources.has_secret or request.sources.in_drill)
    is_view_only = request.view.read_only or request.view.playback is not None
    if found and not is_view_only and not _INJECTION_WORDS.search(found[0].text):
        return found  # the guard's reasons concern only keys that inject
    if reasons or found:
        return [*(Fact(text, format_live_source("console"), proposals) for text, proposals in reasons), *found]
    refusals = [e.text for e in request.view.timeline if e.text.startswith(_REFUSAL_START)]
    last = f" The last refusal: {refusals[-1].removeprefix(_REFUSAL_START)}." if refusals else ""
    text = (
        f"Nothing blocks injections now: the console is armed.{last} `f` works on the dashboard; `esc` leads back "
        "there from any other screen."
    )
    return [Fact(text, format_live_source("console"))]


def _describe_key(name: str) -> list[Fact]:
    """Return where a key works and what it does there."""
    found = manual_lookup.describe_key(name)
    lines = (
        [f"`{name}` works only here:", "", *(f"- {text}" for text in found)] if found else [f"`{name}` does nothing."]
    )
    return [Fact("\n".join(lines), manual_lookup.KEYS_PAGE)]


def _list_blocks(view: View, *, is_secret: bool) -> list[tuple[str, tuple[Proposal, ...]]]:
    """Return what keeps the console from injecting, in the order in which its guard checks. `is_secret`: the active
    faults are to be found out."""
    if view.playback is not None:
        return [("This is a record, so nothing can be injected.", ())]
    if view.read_only:
        why = f" {view.read_only_reason}" if view.read_only_reason else ""
        return [(f"The console is read-only, so `f` and all other keys that change the cluster are off.{why}", ())]
    if view.disarmed:
        text = (
            f"The console is disarmed, so it injects nothing: {view.disarmed}. The kill switch `ctrl+r` does that "
            "after it has reverted every fault. Press `A` and give a reason; then `f` works again."
        )
        return [(text, (Proposal("arm", "allows faults again, with a reason"),))]
    if view.journal:
        return [(f"No fault can be injected, because the journal cannot be written: {view.journal}.", ())]
    targets = {t.service for i in view.active for t in i.targets}
    if len(targets) >= view.limit > 0 and targets:
        busy = "A secret fault" if is_secret else ", ".join(f"{i.kind} on {i.component}" for i in view.active)
        text = (
            f"Still active: {busy}. Only {pluralize(view.limit, 'target')} may have a fault at a time: revert it, or "
            "raise `limit` under `[safety]` in the settings."
        )
        return [(text, () if is_secret else propose_reverts(view))]
    if view.level is Level.BLIND:
        return [("The console cannot observe the cluster now, and it injects only into a cluster that it sees.", ())]
    return []
