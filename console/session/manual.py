"""The console's own texts, fault kinds and failure scenarios, for the full-text search."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

from console.faults.platform import load_platform
from console.model.listed_rows import FoundIn, SearchResult
from console.sim.scenarios import BadScenario, load_scenarios
from console.storage.search import split_words

SNIPPET_MARGIN = 60  # characters on either side of the first word


@cache
def load_texts() -> dict[tuple[FoundIn, str], tuple[str, str]]:
    """Return title and text, by kind and name."""
    return dict(_iterate_texts())


def _iterate_texts() -> Iterator[tuple[tuple[FoundIn, str], tuple[str, str]]]:
    for name, kind in load_platform().kinds.items():
        spec = kind.spec
        parts = (spec.help, f"How: {spec.mechanism}", f"Looks like: {spec.signature}")
        yield (FoundIn.FAULT, str(name)), (spec.title, "\n".join(parts))
    try:
        catalogue = load_scenarios()
    except BadScenario:
        return  # `chaos-console catalogue` reports the error
    for name, s in catalogue.items():
        signs = [f"{where}: {text}" for where, text in s.signature.items()]
        look_alikes = [f"Not {other}: {text}" for other, text in s.look_alikes.items()]
        yield (FoundIn.SCENARIO, name), (s.name, "\n".join((s.action, *signs, *look_alikes)))


def search_manual(question: str) -> list[SearchResult]:
    """Return the texts in which every word of the question begins some word."""
    question_words = [w.lower() for w in split_words(question)]
    found = []
    for (where, name), (title, text) in load_texts().items():
        text_words = [w.lower() for w in split_words(f"{name} {title} {text}")]
        if question_words and all(any(t.startswith(w) for t in text_words) for w in question_words):
            found.append(SearchResult(where, name, title, _cut_snippet(text, question_words[0])))
    return found


def _cut_snippet(text: str, word: str) -> str:
    """Return the text around the first occurrence of the word, or its beginning."""
    flat = " ".join(text.split())
    at = max(0, flat.lower().find(word))
    first, last = max(0, at - SNIPPET_MARGIN), at + len(word) + SNIPPET_MARGIN
    return ("…" if first else "") + flat[first:last] + ("…" if last < len(flat) else "")
