"""Checks that a post-mortem is blameless and covers impact, timeline, causes and action items."""

import re
from collections.abc import Iterator

from . import CRITICAL, NOTE, WARNING, Weakness

CHECKED_POINTS = "quantified impact, a chronological timeline, detection, blameless causes, action items with owners"
_TIME_PATTERN = re.compile(r"\b([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?\b")
_BLAME_PATTERN = re.compile(
    r"\b(human error|operator error|careless|should have known|forgot to|(his|her|their) (fault|mistake)|to blame)\b",
    re.I,
)
_ACTION_LINE = re.compile(r"^\s*[-*] (\[.\] )?(?P<text>.+)$", re.MULTILINE)
_OWNER_PATTERN = re.compile(r"\b(owner|by|until|due|@\w+|\d{4}-\d\d-\d\d|week|sprint)\b", re.I)
_VAGUE_PATTERN = re.compile(r"\b(be more careful|pay attention|remind|remember to|try to|in (the )?future)\b", re.I)


def is_postmortem(text: str) -> bool:
    """Return whether a text is a post-mortem, or a draft of one."""
    return re.search(r"post-?mortem", text[:400], re.I) is not None


def find_weaknesses(text: str) -> list[Weakness]:
    """Return the issues in the impact, timeline, cause and action sections."""
    return [*_check_impact(text), *_check_timeline(text), *_check_cause(text), *_check_actions(text)]


def find_section(text: str, *names: str) -> str:
    """Return the body of the first section whose heading contains one of the words."""
    match = re.search(rf"^#+ [^\n]*\b({'|'.join(names)})\b[^\n]*\n(.*?)(?=^#|\Z)", text, re.I | re.M | re.S)
    return match[2] if match else ""


def _check_impact(text: str) -> Iterator[Weakness]:
    body = find_section(text, "impact")
    if not body.strip():
        yield Weakness(WARNING, "impact", "this section is missing", "Who was affected, how much and for how long?")
    elif not re.search(r"\d", body):
        yield Weakness(
            WARNING, "impact", "not quantified", ("Add failed requests, downtime, or the percentage of users affected.")
        )


def _check_timeline(text: str) -> Iterator[Weakness]:
    body = find_section(text, "timeline", "course")
    times = [int(h) * 3600 + int(m) * 60 + int(s or 0) for h, m, s in _TIME_PATTERN.findall(body)]
    if len(times) < 3:
        yield Weakness(WARNING, "timeline", "fewer than three timestamps", "Add onset, detection, action and end.")
    for index in range(1, len(times)):
        if times[index] < times[index - 1]:
            yield Weakness(
                CRITICAL,
                "timeline",
                f"entry {index + 1} is earlier than the one before it",
                "An effect cannot come before its cause: check the clocks.",
            )
            break
    if body and not re.search(r"detect|notic|alert|page|saw", body, re.I):
        yield Weakness(WARNING, "timeline", "it does not mention the detection", "When was it detected, and by what?")


def _check_cause(text: str) -> Iterator[Weakness]:
    if (blame := _BLAME_PATTERN.search(text)) is not None:
        yield Weakness(
            CRITICAL, "cause", f"`{blame[0]}` blames a person instead of a cause", "What made this mistake easy?"
        )
    if not find_section(text, "cause", "causes", "explanation", "why").strip():
        yield Weakness(WARNING, "cause", "this section is missing")


def _check_actions(text: str) -> Iterator[Weakness]:
    actions = [m["text"] for m in _ACTION_LINE.finditer(find_section(text, "actions?", "change", "next", "follow"))]
    if not actions:
        yield Weakness(WARNING, "actions", "no action items, so the incident can recur")
    for action in actions:
        if _VAGUE_PATTERN.search(action):
            yield Weakness(
                WARNING, "actions", f"`{action[:80]}` cannot be verified", "Change the tools or the process instead."
            )
        elif not _OWNER_PATTERN.search(action):
            yield Weakness(NOTE, "actions", f"`{action[:80]}` has neither owner nor date")
