"""Recognises which kind of change a wish describes, by the nearest example wishes."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache, lru_cache
from pathlib import Path

from console.boundary import caps, toml_text

from .example_index import Example, ExampleIndex

KINDS_FILE = Path(__file__).parent / "change_kinds.toml"
CLUSTER_KIND = "cluster"
MIN_KIND_SCORE = 0.5  # of the nearest examples together


@dataclass(frozen=True, slots=True)
class ChangeKind:
    """`name`: its heading in the manual, if it has steps there; `without_code`: the other way, and what that lacks."""

    name: str
    without_code: str = ""


@lru_cache(maxsize=1)  # each section of an answer asks
def find_change_kind(wish: str) -> ChangeKind:
    """Return the kind of the nearest examples, or one without a name if none is near."""
    index, kinds = load_change_kinds()
    return next((kinds[m.topic] for m in index.rank_topics(wish)[:1] if m.score >= MIN_KIND_SCORE), ChangeKind(""))


@cache
def load_change_kinds() -> tuple[ExampleIndex, dict[str, ChangeKind]]:
    """Load the examples, and the kinds by their names."""
    data = toml_text.decode_toml(KINDS_FILE.read_bytes(), caps.SETTINGS_FILE)
    examples = [Example(text, name) for name, kind in data["kinds"].items() for text in kind["examples"]]
    index = ExampleIndex(examples, {w: (group,) for group, words in data["word_groups"].items() for w in words.split()})
    return index, {name: ChangeKind(name, kind.get("without_code", "")) for name, kind in data["kinds"].items()}
