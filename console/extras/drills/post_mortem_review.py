"""The post-mortem review, a drill in which the learner finds the flawed sections of a post-mortem."""

from random import Random

from msgspec import Struct

from .drill_score import DrillAnswerError, TaskResult

# Section name -> (correct text, flawed text).
SECTION_TEXTS = {
    "impact": (
        "Writes stalled for 42s; 126,000 operations were lost, 4% of the daily error budget.",
        "Some users had a bad experience.",
    ),
    "timeline": (
        "- 10:02:11 tikv1 stops responding\n- 10:02:13 a probe detects it and an alert fires\n- 10:02:30 PD reports "
        "it as Disconnected\n- 10:02:41 its container is resumed\n- 10:02:53 throughput recovers",
        "- 10:02:11 tikv1 stops responding\n- 10:02:30 PD reports it as Disconnected\n- 10:02:13 a probe detects it "
        "and an alert fires\n- 10:02:41 its container is resumed",
    ),
    "cause": (
        "A backup script paused the container to copy its volume. It had no check for whether the store was in use.",
        "Human error: the operator on duty should have known that the script was running.",
    ),
    "actions": (
        "- owner: storage team, due 2026-02-01: make the script wait until PD reports no leaders on the store\n- "
        "owner: on-call lead, due 2026-01-20: alert on running but unresponsive stores",
        "- be more careful when scripts run\n- try to react sooner in future",
    ),
}
MISTAKE_COUNT = 2


class PostMortem(Struct, frozen=True):
    """A post-mortem to review, and the names of its flawed sections."""

    text: str
    flawed_sections: frozenset[str]


def build_post_mortem(seed: int) -> PostMortem:
    """Build a post-mortem with flawed sections chosen by the seed."""
    flawed_sections = frozenset(Random(f"post-mortem/{seed}").sample(sorted(SECTION_TEXTS), MISTAKE_COUNT))
    parts = []
    for name, (correct_text, flawed_text) in SECTION_TEXTS.items():
        text = flawed_text if name in flawed_sections else correct_text
        parts.append(f"## {name.capitalize()}\n\n{text}")
    return PostMortem("\n\n".join(["# Post-mortem: no writes on Monday morning", *parts]), flawed_sections)


def evaluate_sections(post_mortem: PostMortem, answer: str) -> TaskResult:
    """Score the sections that the learner named as flawed. Raises `DrillAnswerError` for an unknown section."""
    named_sections = set(answer.lower().replace(",", " ").split())
    instruction = f"name the incorrect sections: {', '.join(SECTION_TEXTS)}"
    if not named_sections:
        raise DrillAnswerError(instruction)
    if unknown := named_sections - SECTION_TEXTS.keys():
        raise DrillAnswerError(f"{min(unknown)} is not a section; {instruction}")

    correct_count = len(named_sections & post_mortem.flawed_sections)
    incorrect_count = len(named_sections - post_mortem.flawed_sections)
    share = max(0.0, (correct_count - incorrect_count) / len(post_mortem.flawed_sections))
    if share == 1:
        return TaskResult(share, "all mistakes found")
    return TaskResult(share, f"the mistakes were in {', '.join(sorted(post_mortem.flawed_sections))}")
