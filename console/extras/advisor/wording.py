"""Parses a natural-language question to find the components, fault types and tickets that it mentions."""

import re
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from msgspec import Struct

from console.model.view import View
from console.model.vocabulary import FaultType
from console.util.input import caps, toml_text
from console.util.safe_output import clean_line

MAX_QUESTION_LENGTH = 2000  # characters
WORD_GROUPS_FILE = Path(__file__).parent / "word_groups.toml"
_WORD_PATTERN = re.compile(r"[\w-]+")
_TICKET_PATTERN = re.compile(r"\bT\d+\b")
# Stop words, which do not indicate a topic.
STOP_WORDS = frozenset((
    "a", "an", "and", "any", "are", "as", "at", "be", "been", "by", "can", "could", "did", "do", "does", "for",
    "from", "get", "has", "have", "how", "i", "if", "in", "into", "is", "it", "its", "me", "my", "no", "not",
    "of", "on", "one", "or", "our", "please", "should", "show", "so", "tell", "than", "that", "the", "their",
    "them", "then", "there", "these", "they", "this", "to", "up", "us", "was", "we", "were", "what", "when",
    "where", "which", "who", "whose", "why", "will", "with", "would", "you", "your", "about", "explain",
    "happens", "happen", "mean", "means", "way", "want", "need", "possible", "thing", "many", "much",
    "whats", "am", "im", "like", "just", "now", "here", "also", "out", "go", "going", "got", "or", "but", "because",
    "some", "more", "very", "really", "pls", "ok", "omg", "hey", "still", "yet", "at", "least", "damn",
    "smth", "sth", "something", "somehow", "anything", "maybe", "guys", "hello", "hi", "kindly",
))  # fmt: skip
# Synonyms for the fault types.
_SYNONYMS_BY_KIND = {
    "pause": "freeze, frozen, freezing, paused",
    "kill": "killed, crash, crashes",
    "partition": "partitioned, cut off",
    "memory": "oom, out of memory",
    "eviction": "evicted",
    "loss": "packet",
    "latency": "lag, delay, slow network, network slow, network is slow",
    "cpu": "throttled",
    "disk-full": "full disk, disk is full, no space, out of disk, out of space",
    "restart": "rebooted",
    "disk-slow": "slow disk, disk is slow, disk failure, disk problem, disk problems, disks are slow",
    "hot-keys": "hot region",
}


class Question(Struct, frozen=True):
    """A question, with the components, faults and tickets that it names."""

    text: str
    words: tuple[str, ...]  # lowercase, without stop words
    components: tuple[str, ...] = ()
    faults: tuple[str, ...] = ()
    tickets: tuple[str, ...] = ()

    def has_match(self, pattern: str) -> bool:
        """Return whether a regular expression matches the question, ignoring case."""
        return re.search(pattern, self.text, re.IGNORECASE) is not None


def parse_question(text: str, view: View | None) -> Question:
    """Parse a question. Only components that exist in `view` are recognized."""
    text = clean_line(text, MAX_QUESTION_LENGTH)
    all_words = [w.lower() for w in _WORD_PATTERN.findall(text)]
    known_components = _list_components(view) if view is not None else ()
    return Question(
        text,
        tuple(dict.fromkeys(w for w in all_words if w not in STOP_WORDS)),
        tuple(n for n in known_components if n.lower() in all_words),
        _find_faults(all_words),
        tuple(dict.fromkeys(_TICKET_PATTERN.findall(text))),
    )


@cache
def load_word_groups() -> dict[str, tuple[str, ...]]:
    """Return the synonym groups by name."""
    groups = toml_text.decode_toml(WORD_GROUPS_FILE.read_bytes(), caps.SETTINGS_FILE)
    return {name: tuple(words.split()) for name, words in groups.items()}


def _list_components(view: View) -> Iterable[str]:
    cluster = view.cluster
    return sorted({*cluster.stores, *cluster.members, *cluster.instances})


def _find_faults(words: list[str]) -> tuple[str, ...]:
    """Return the fault types that the words mention, with or without hyphens."""
    flat = f" {' '.join(words).replace('-', ' ')} "
    named_kinds = []
    for kind in sorted((f.value for f in FaultType), key=len, reverse=True):  # so `quorum-loss` does not match `loss`
        if (phrase := f" {kind.replace('-', ' ')} ") in flat:
            named_kinds.append(kind)
            flat = flat.replace(phrase, "  ")
    # The words of a compound name can appear in any order, as in "make the disk hang".
    named_kinds += [kind.value for kind in FaultType if "-" in kind and set(kind.split("-")) <= set(flat.split())]
    for kind, synonyms in _SYNONYMS_BY_KIND.items():
        if any(f" {synonym} " in flat for synonym in synonyms.split(", ")):
            named_kinds.append(kind)
    return tuple(dict.fromkeys(named_kinds))
