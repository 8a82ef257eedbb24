"""Builds demo captions from measured results, and records the audience's guess."""

from collections.abc import Sequence

from console.model.consistency import CheckState, Verdict
from console.model.fault_types import FAULTS
from console.model.injections.fault_record import FaultRecord
from console.model.injections.user_command import COMMAND
from console.monitor.impact.apps.app_text import format_apps
from console.monitor.impact.fault_outcome import FaultOutcome
from console.util.formatting import find_nearest, pluralize
from console.util.safe_output import clean_line
lazy from console.session.live import Session

ANSWER_FORM = ":answer KIND COMPONENT, such as :answer pause tikv1"


class AudienceGuess:
    """Records the audience's guess at the fault and compares it with the injected one."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.requested = False  # Whether the demo has asked for a guess.
        self.text = ""  # In the form `KIND COMPONENT`.

    def reset(self) -> None:
        """Forget the guess once its fault has been revealed."""
        self.requested = False
        self.text = ""

    def record_guess(self, text: str) -> str:
        """Record a guess if its fault type and component exist, and return a reply."""
        kind, _, component = " ".join(text.split()).partition(" ")
        if not component:
            return ANSWER_FORM
        cluster = self._session.view().cluster
        for word, known_words, category in (
            (kind, FAULTS, "fault type"),
            (component, {*cluster.stores, *cluster.members, *cluster.instances}, "component"),
        ):
            if word not in known_words:
                suggestion = find_nearest(word, known_words)
                reply = f"unknown {category} {clean_line(word, 40)}"
                return f"{reply}; {suggestion}?" if suggestion else reply
        self.text = f"{kind} {component}"
        return f"{self.text}: recorded"

    def compare_with_truth(self, kind: str, component: str) -> str:
        """Return a caption that reveals the fault and says whether the guess was correct."""
        truth = f"It was {kind} on {component}"
        if not self.text:
            return f"{truth}; nobody guessed."
        verdict = "correct" if self.text == f"{kind} {component}" else "wrong"
        return f"{truth}, so the audience's guess, {self.text}, was {verdict}."


NAME_BY_SOURCE = {"docker": "the engine", "probe": "a probe", "workload": "the clients", "pd": "PD metrics"}


def describe_detection(record: FaultRecord) -> str:
    """Describe the console's detection time, and whether PD has noticed the fault."""
    detected_s = (record.detected or record.began) - record.began
    delay = f"in {detected_s:.1f}s" if round(detected_s, 1) else "immediately"
    detection_text = f"The console detected the fault {delay}"
    control_plane = "PD, the control plane,"
    if record.pd_noticed is None and record.kind == COMMAND:
        return f"{detection_text}, without knowing what the command does."
    if record.pd_noticed is None and not record.pd_sees:
        return f"{detection_text}; {control_plane} cannot see it."
    if record.pd_noticed is None:
        pd_state = "has not noticed yet" if record.ended is None else "did not notice"
        return f"{detection_text}; {control_plane} {pd_state}."
    if record.pd_noticed == record.detected:
        return f"{control_plane} noticed the fault first, after {record.pd_noticed - record.began:.1f}s."
    return f"{detection_text}; {control_plane} took {record.pd_noticed - record.began:.1f}s."


def describe_diagnosis_change(diagnosed_faults: list[str]) -> str:
    """Describe how the diagnosis changed as evidence arrived, or return an empty string if it did not."""
    if len(diagnosed_faults) < 2:
        return ""
    return f"The console first suspected {diagnosed_faults[0]}, but later evidence showed {diagnosed_faults[-1]}."


def summarize_demo(outcome: FaultOutcome, check: CheckState | None) -> str:
    """Return the final caption, with the detection time, client impact and consistency verdict."""
    return f"Fault {outcome.detection}; {outcome.clients}; {_describe_data(check)}."


def summarize_rounds(records: Sequence[FaultRecord], check: CheckState | None) -> str:
    """Return the final caption of a demo with several faults."""
    if not records:
        return "No fault took effect."
    delays = [record.detected - record.began for record in records if record.detected is not None]
    parts = [f"{len(delays)} of {pluralize(len(records), 'fault')} detected"]
    if delays:
        parts[0] += f", the slowest in {max(delays):.1f}s"
    if apps := sorted({name for record in records for name, app in record.impact.apps.items() if app.periods}):
        parts.append(f"{format_apps(apps)} affected")
    return f"{'; '.join([*parts, _describe_data(check)])}."


def _describe_data(check: CheckState | None) -> str:
    if check is None or (
        not check.analysis.checked and check.analysis.verdict not in (Verdict.VALID, Verdict.VIOLATED)
    ):
        return "consistency not checked"
    if check.analysis.verdict is Verdict.VALID:
        return "no data lost or corrupted"
    if check.analysis.verdict is not Verdict.VIOLATED:
        return "consistency check inconclusive"
    if check.was_stale:
        return "the check caught the deliberate stale reads"
    return "consistency violation found"


def list_milestones(record: FaultRecord) -> list[tuple[str, float | None]]:
    """Return (name, time) for each timer milestone in typical order. The time is None if it was not reached."""
    milestones: list[tuple[str, float | None]] = [*record.lanes]
    if record.first_token is not None:
        milestones.append(("first token", record.first_token))
    milestones += [("PD noticed", record.pd_noticed), ("diagnosed", record.diagnosed)]
    return [
        *milestones,
        ("recovered", record.clients_back),
        ("reverted", record.reverted),
        ("healthy", record.healthy),
    ]
