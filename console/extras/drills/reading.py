"""A post-mortem with mistakes: the seed selects the wrong sections, and the learner names them."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from . import drill_score

# Section: its correct text, and the one with a mistake.
SECTION_TEXTS = {
    "impact": (
        "For 42 s no write was served; 126,000 operations were not done, 4 % of the day's error budget.",
        "Some users had a bad experience.",
    ),
    "timeline": (
        "- 10:02:11 tikv1 stops answering\n- 10:02:13 the console's probe notices, an alert goes out\n"
        "- 10:02:30 PD calls it Disconnected\n- 10:02:41 its container is resumed\n- 10:02:53 throughput is "
        "what it was",
        "- 10:02:11 tikv1 stops answering\n- 10:02:30 PD calls it Disconnected\n"
        "- 10:02:13 the console's probe notices, an alert goes out\n- 10:02:41 its container is resumed",
    ),
    "cause": (
        "A backup script froze the container to copy its volume. Nothing told the script that the store was in use.",
        "Human error: the operator on duty should have known that the script was running.",
    ),
    "actions": (
        "- owner: storage team, until 2026-02-01: the script asks PD for the store's leaders and waits until "
        "they have left\n"
        "- owner: on-call lead, until 2026-01-20: alert on a store that accepts and does not answer",
        "- be more careful when scripts run\n- try to react sooner in future",
    ),
}
MISTAKE_COUNT = 2


@dataclass(frozen=True, slots=True)
class FlawedText:
    """The text, and the names of its sections with a mistake."""

    text: str
    wrong: frozenset[str]


def build_text(seed: int) -> FlawedText:
    """Build the text; the same seed gives the same mistakes."""
    wrong = frozenset(Random(f"post-mortem/{seed}").sample(sorted(SECTION_TEXTS), MISTAKE_COUNT))
    parts = [f"## {name.capitalize()}\n\n{texts[name in wrong]}" for name, texts in SECTION_TEXTS.items()]
    return FlawedText("\n\n".join(["# Post-mortem: no writes on Monday morning", *parts]), wrong)


def judge_sections(flawed: FlawedText, answer: str) -> drill_score.DeedResult | str:
    """Judge the named sections; return one line if a word is not a section."""
    named_sections = set(answer.lower().replace(",", " ").split())
    if not named_sections or (unknown := named_sections - SECTION_TEXTS.keys()):
        complaint = f"{min(unknown)} is not a section; " if named_sections else ""
        return f"{complaint}name the sections that are wrong: {', '.join(SECTION_TEXTS)}"
    share = max(0.0, (len(named_sections & flawed.wrong) - len(named_sections - flawed.wrong)) / len(flawed.wrong))
    truth = ", ".join(sorted(flawed.wrong))
    return drill_score.DeedResult(share, "every mistake found" if share == 1 else f"the mistakes were in {truth}")
