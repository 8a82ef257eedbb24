"""Facts about an operator's drills: passed ones, lost points, and a method for finding faults."""

from __future__ import annotations

from collections import Counter

from console.model.text import pluralize
from console.storage import StorageError, drill_attempts
from console.storage.login import read_login

from .fact import AdviceRequest, Fact


async def describe_progress(request: AdviceRequest) -> list[Fact]:
    """Return the progress of the operator who asks."""
    db = request.sources.db
    start = "`chaos-console drill run` starts the first."
    if db is None:
        return [Fact(f"There are no records of your drills here. {start}", "drills")]
    try:
        tried = await drill_attempts.list_attempts(db, read_login()["user"])
    except StorageError as error:
        return [Fact(f"Your drills cannot be read: {error}.", "drills")]
    if not tried:
        return [Fact(f"You have tried no drill yet. {start}", "drills")]
    passed = {a.drill for a in tried if a.passed}
    failed = Counter(a.drill for a in tried if not a.passed and a.drill not in passed)
    slow = [a for a in tried if a.passed and a.seconds > 120]
    said = [f"{pluralize(len(tried), 'try')}, {pluralize(len(passed), 'drill')} passed.".replace("trys", "tries")]
    said += [f"- not passed yet: {name}, tried {n} times" for name, n in failed.most_common(3)]
    said += (
        [f"- hints cost you {sum(a.hints for a in tried) * 10} points so far"] if any(a.hints for a in tried) else []
    )
    said += (
        ["- your answers are right but slow: look first for the column that differs, then for the cause"]
        if len(slow) > 2
        else []
    )
    return [Fact("\n".join(said), "your drills")]


def describe_method(request: AdviceRequest) -> list[Fact]:  # noqa: ARG001 - the same for every question
    """Return a general method for finding a fault."""
    return [
        Fact(
            "1. Who suffers: throughput, errors, latency. Nobody? Then it can wait.\n"
            "2. Who differs: compare the rows of the stores; one that is unlike the others is where to look.\n"
            "3. How it fails: refused is dead, silent is frozen or cut off, late is starved or lossy.\n"
            "4. Who says so: engine, own probe, PD, clients. PD is the last to know.\n"
            "5. What would prove you wrong: look at that before you act.",
            "how to look",
        )
    ]
