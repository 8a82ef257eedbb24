"""The captions of a demo, which report only what has really happened, and the guess of its audience."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from console.faults.fault_catalogue import FAULTS
from console.model.fault_outcome import FaultOutcome
from console.model.incident import Vantage
from console.model.text import clean_line, find_nearest
from console.model.view import Timer

if TYPE_CHECKING:
    from console.session.live import Session

ANSWER_FORM = ":answer KIND COMPONENT, as in :answer pause tikv1"


class AudienceGuess:
    """The guess of the audience."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.requested = False  # whether the demo asks for one
        self.text = ""  # `KIND COMPONENT`

    def record_guess(self, text: str) -> str:
        """Record a guess if its kind and component exist, and return a reply."""
        kind, _, component = " ".join(text.split()).partition(" ")
        if not component:
            return ANSWER_FORM
        cluster = self._session.view().cluster
        for word, known, category in (
            (kind, FAULTS, "kind of fault"),
            (component, {*cluster.stores, *cluster.members, *cluster.instances}, "component"),
        ):
            if word not in known:
                suggestion = find_nearest(word, known)
                return f"there is no {category} called {clean_line(word, 40)}{f'; {suggestion}?' if suggestion else ''}"
        self.text = f"{kind} {component}"
        return f"{self.text}: recorded"

    def compare_with_truth(self, kind: str, component: str) -> str:
        """Return the truth, and whether the guess was correct."""
        guess = "There was no guess" if not self.text else f"The audience said {self.text}"
        if not self.text:
            verdict = ""
        elif self.text == f"{kind} {component}":
            verdict = ": correct!"
        else:
            verdict = ": wrong"
        return f"It was {kind} on {component}. {guess}{verdict}."


WITNESS_BY_LANE = {"docker": "the engine", "probe": "a probe", "workload": "the clients", "pd": "PD's own figures"}


class Caption(NamedTuple):
    """A caption, with the seconds that are shown beside it in large figures."""

    text: str
    figure: str = ""


def describe_detection(timer: Timer, addition: str = "") -> Caption:
    """Describe which vantage point detected the fault first, and how much later PD did."""
    seen = {lane: at - timer.zero for lane, at in timer.lanes if at is not None}
    lane = min(seen, key=lambda name: seen[name])
    if timer.pd_noticed is None:
        comparison = " PD has not noticed yet." if timer.pd_sees else " PD does not see this kind."
    elif lane == Vantage.PD and timer.pd_noticed == timer.detected:
        comparison = ""
    else:
        comparison = f" PD noticed it after {timer.pd_noticed - timer.zero:.1f} s."
    return Caption(
        f"DETECTED after {seen[lane]:.1f} s by {WITNESS_BY_LANE.get(lane, lane)}.{comparison} {addition}".strip(),
        f"{seen[lane]:.1f}",
    )


def describe_explanations(explanations: list[str]) -> str:
    """Describe how the diagnosis changed with the evidence; return an empty text if it did not."""
    if len(explanations) < 2:
        return ""
    return f"The first explanation was {explanations[0]}. With more evidence it became {explanations[-1]}."


def build_summary(outcome: FaultOutcome, verdict: str, refused: str) -> Caption:
    """Build the last caption: how soon the fault was seen, what clients felt, the refusal and the diagnosis."""
    noticed = "never" if outcome.pd_noticed_s is None else f"after {outcome.pd_noticed_s:.1f} s"
    parts = [f"{outcome.title}: {outcome.detection}, PD noticed {noticed}, {outcome.clients}."]
    if refused:
        parts.append(f"The guard refused {refused}.")
    if verdict:
        parts.append(f"Diagnosis: {verdict}.")
    return Caption(
        " ".join(parts), "" if outcome.detected_s is None or outcome.is_unnamed else f"{outcome.detected_s:.1f}"
    )


def list_milestones(timer: Timer) -> list[tuple[str, float | None]]:
    """List the times that the timer measures, by name and in their usual order; None for those that are missing."""
    marks: list[tuple[str, float | None]] = [*timer.lanes]
    if timer.first_token is not None:
        marks.append(("first token", timer.first_token))
    marks += [("PD noticed", timer.pd_noticed), ("diagnosed", timer.diagnosed)]
    return [*marks, ("reverted", timer.reverted), ("recovered", timer.recovered)]
