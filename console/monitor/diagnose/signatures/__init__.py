"""Fault signatures loaded from TOML: clues, narrative templates and recommended actions.

A clue that is present adds its weight. Weights are log-likelihood ratios: 1 is weak, 2 strong and 4 decisive. Every
contradiction has the same weight, and so does every expected clue that is missing. The weights rank the causes, and
`confidence.py` decides whether the first is stated with confidence. Faults that are identified only by facts have none.

The weights are based on docs/facts/tikv.md 5.1-5.4, docs/facts/diagnosis.md 3.2 and 5.2, the recorded faults, and
`chaos-console dev eval`.
"""

import tomllib
from collections.abc import Container, Mapping
from enum import StrEnum
from functools import cache
from importlib.resources import files
from typing import Any, Literal

import msgspec

from console.model.component import PLAIN_ROLES, Role
from console.model.platform import Action, Traits, load_traits
from console.model.vocabulary import FaultType, Symptom
from console.util.structs import replace


class Clue(StrEnum):
    """Evidence other than symptoms: patterns over time, healthy signs, and the component's role."""

    RUNNING = "running"
    HOST_SILENT = "host-silent"
    ALIVE_BUT_REFUSED = "alive-but-refused"
    CAME_BACK = "came-back"  # the port responded again within seconds
    SILENT_END = "silent-end"  # the process exited with no known reason
    HIDDEN_BY_PROXY = "hidden-by-proxy"  # requests time out, and a proxy hides whether the server accepted them
    LOST_WHILE_RUNNING = "lost-while-running"  # an open port closed, and other sources also miss the server
    SILENT_ITSELF = "silent-itself"  # the server accepts connections and never responds, rather than a proxy
    LONG_SILENCE = "long-silence"
    TWICE = "twice"
    FLAPS = "flaps"
    ANSWERING = "answering"
    HEARTBEATS_FRESH = "heartbeats-fresh"
    LEADERS_STAYED = "leaders-stayed"
    CLIENTS_FINE = "clients-fine"
    # Patterns in the remaining throughput.
    NEXT_TO_NOTHING = "next-to-nothing"
    TRICKLE = "trickle"
    EVEN = "even"
    PLATEAU = "plateau"
    RAGGED = "ragged"
    PART = "part"
    ON_PD = "on-pd"
    ON_LOAD = "on-load"
    NOWHERE = "nowhere"  # no component is known


PD_METHODS = ("GET ", "POST ", "DELETE ")
CLUE_WORDS = frozenset((*Symptom, *Clue))
AMBIGUOUS = "ambiguous"  # the key in `when` that applies until all lookalikes are ruled out
TYPICAL_CLUES = (Symptom.THROTTLED, Symptom.EXITED)  # selects template text when there is no real evidence


class Lookalike(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A fault that begins with the same evidence as another. Without `ruled_out_by` or `shows_within_s`, it stays.

    Attributes:
        only_with: It applies only if this clue is present.
        ruled_out_by: Clues that it does not produce.
        shows_within_s: It is also ruled out once the other fault's direct evidence has lasted this long without a
            break, because its own would have appeared by then.
        applies_to_facts: It is possible even if the platform or PD reports the other fault.
    """

    fault: FaultType
    only_with: str | None = None
    ruled_out_by: tuple[str, ...] = ()
    shows_within_s: float | None = None
    applies_to_facts: bool = False


class Signature(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The clue weights and text templates of one fault. `narrative.py` defines the template placeholders.

    Attributes:
        noun: The fault's name in a sentence, as in a list of alternatives.
        during: The headline while the cause is active.
        after: The headline after the cause has ended.
        needs_any: Without one of these clues, the fault is only a possible cause of an `unknown` diagnosis.
        proven_by: The direct evidence. Without one of these clues, the fault is only "most likely".
        contradicted_by: Clues that weigh heavily against the fault, and keep it from being stated with confidence.
        expected_within_s: Clues that count against the fault if they are still absent after this time, although their
            signal is available.
        healthy: The servers whose own failure has the same symptoms: the fault's `target`, `pd`, or the `other-stores`.
        min_duration_s: How long after the onset, and those servers' last failure, the evidence must still be present.
        commands: Commands for the user to copy. They are never run. Each is an `Action`, or a PD API request in the
            form `METHOD PATH [KEY=VALUE ...]`.
        confirm: How to confirm the diagnosis manually.
        probe: The read-only check that the console can run to confirm it.
        settle_s: How long an inferred diagnosis may still change.
        pd_sees: False if PD cannot notice the fault.
        lookalikes: Until all are ruled out, the fault is not named. The text then comes from `when.ambiguous`, and
            states only what is measured.
        when: Field overrides that apply if a clue is present. The last match wins.
    """

    fault: FaultType
    noun: str
    during: str
    after: str
    action: str
    roles: tuple[Role, ...] = ()
    prior: float = 0.0
    weights: Mapping[str, float] = {}
    needs_any: tuple[str, ...] = ()
    proven_by: tuple[str, ...] = ()
    contradicted_by: tuple[str, ...] = ()
    expected_within_s: Mapping[str, float] = {}
    healthy: tuple[Literal["target", "pd", "other-stores"], ...] = ()
    min_duration_s: float = 0.0
    severity: Literal["info", "warning", "critical"] = "warning"
    commands: tuple[str, ...] = ()
    risks: tuple[str, ...] = ()
    confirm: str = ""
    probe: Literal["", "state", "port", "metrics", "pd", "log"] = ""
    topic: str = ""  # key for platform-specific `action` and `confirm` text
    settle_s: float = 15.0
    pd_sees: bool = True
    lookalikes: tuple[Lookalike, ...] = ()
    when: Mapping[str, Mapping[str, Any]] = {}

    @property
    def scored_clues(self) -> set[str]:
        """The clues that affect the fault's score."""
        return {*self.weights, *self.contradicted_by, *self.expected_within_s}

    def holds_for(self, role: Role) -> bool:
        """Return whether the fault applies to a role. A fault for both stores and PD applies to all servers."""
        if role in self.roles:
            return True
        return role in PLAIN_ROLES and Role.STORE in self.roles and Role.PD in self.roles

    def adapt_to(self, clues: Container[str], traits: Traits | None = None) -> Signature:
        """Return a copy with the text and commands for these clues and a platform, by default Docker."""
        overrides: dict[str, Any] = {}
        for clue, fields in self.when.items():
            if clue in clues:
                overrides.update(fields)
        adapted = self
        if overrides:
            adapted = msgspec.convert({**msgspec.structs.asdict(self), **overrides}, Signature)

        traits = traits or load_traits()
        commands = []
        for command in adapted.commands:
            if command.startswith(PD_METHODS):
                commands.append(command)
            elif platform_command := traits.commands.get(Action(command)):
                commands.append(platform_command)

        wording: Mapping[str, Any] = traits.wording.get(adapted.topic, {})
        return replace(adapted, commands=tuple(commands), **wording)


def parse_signature(fault: str, table: Mapping[str, Any], groups: Mapping[str, Any]) -> Signature:
    """Parse the signature in one TOML table. Raises ValueError if it is invalid.

    Args:
        groups: The shared weights and contradictions that the table's `like` key can refer to.
    """
    fields = {name: value for name, value in table.items() if name != "like"}
    try:
        for group in (groups[name] for name in table.get("like", ())):
            fields["weights"] = group.get("weights", {}) | fields.get("weights", {})
            fields["contradicted_by"] = [*group.get("contradicted_by", ()), *fields.get("contradicted_by", ())]
        signature = msgspec.convert({**fields, "fault": fault}, Signature)
        signature.adapt_to(signature.when)  # raises if an override or a command is invalid
    except (KeyError, ValueError) as error:
        raise ValueError(f"signature {fault}: {error}") from error
    used_clues = {
        *signature.scored_clues,
        *signature.needs_any,
        *signature.proven_by,
        *signature.when.keys() - {AMBIGUOUS},
    }
    for lookalike in signature.lookalikes:
        used_clues.update(filter(None, (lookalike.only_with, *lookalike.ruled_out_by)))
    if unknown := used_clues - CLUE_WORDS:
        raise ValueError(f"signature {fault}: {', '.join(sorted(unknown))} is neither a Symptom nor a Clue")
    if signature.lookalikes and AMBIGUOUS not in signature.when:
        raise ValueError(f"signature {fault}: lookalikes need the text in when.{AMBIGUOUS}")
    return signature


@cache
def load_tables() -> dict[str, Any]:
    """Load and merge the top-level tables of all signature files."""
    paths = [path for path in files(__package__).iterdir() if path.name.endswith(".toml")]
    tables: dict[str, Any] = {}
    for path in sorted(paths, key=lambda path: path.name):
        tables.update(tomllib.loads(path.read_text("utf-8")))
    return tables


@cache
def load_signatures() -> Mapping[str, Signature]:
    """Return all signatures, keyed by fault name."""
    tables = load_tables()
    signatures = {}
    for name, table in tables.items():
        if name not in ("groups", "outranks"):  # every other table is a fault
            signatures[name] = parse_signature(name, table, tables["groups"])
    return signatures
