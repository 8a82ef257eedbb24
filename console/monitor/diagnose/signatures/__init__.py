"""Fault signatures loaded from TOML: clues, narrative templates and recommended actions.

A clue that is present adds its weight. A clue that is still absent after a delay, although its signal is available,
adds its `missing` weight. Weights are log-likelihood ratios: 1 is weak, 2 strong, 4 decisive and -8 a contradiction.
Faults that are identified only by facts have no weights.

The weights are based on docs/facts/tikv.md 5.1-5.4, docs/facts/diagnosis.md 3.2 and 5.2, the recorded faults, and
`chaos-console dev eval`.
"""

from __future__ import annotations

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
TYPICAL_CLUES = (Symptom.THROTTLED, Symptom.EXITED)  # selects template text when there is no real evidence


class Signature(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The clue weights and text templates of one fault. `narrative.py` defines the template placeholders.

    Attributes:
        noun: The fault's name in a sentence, as in a list of alternatives.
        during: The headline while the cause is active.
        after: The headline after the cause has ended.
        needs_any: Without one of these clues, the fault is only a possible cause of an `unknown` diagnosis.
        must_respond: The servers that must have answered every probe since the incident began. Otherwise, the fault
            is only "most likely", because their failure has the same symptoms.
        commands: Commands for the user to copy. They are never run. Each is an `Action`, or a PD API request in the
            form `METHOD PATH [KEY=VALUE ...]`.
        confirm: How to confirm the diagnosis manually.
        probe: The read-only check that the console can run to confirm it.
        settle_s: How long an inferred diagnosis may still change.
        pd_sees: False if PD cannot notice the fault.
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
    missing: Mapping[str, tuple[float, float]] = {}  # (weight, seconds until the clue counts as missing)
    needs_any: tuple[str, ...] = ()
    must_respond: tuple[Literal["target", "pd"], ...] = ()
    severity: Literal["info", "warning", "critical"] = "warning"
    commands: tuple[str, ...] = ()
    risks: tuple[str, ...] = ()
    confirm: str = ""
    probe: Literal["", "state", "port", "metrics", "pd", "log"] = ""
    topic: str = ""  # key for platform-specific `action` and `confirm` text
    settle_s: float = 15.0
    pd_sees: bool = True
    states_silent_end: bool = False  # the headline reports the silent exit, so the evidence does not repeat it
    when: Mapping[str, Mapping[str, Any]] = {}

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
        groups: The shared weight groups that the table's `like` key can refer to.
    """
    fields = {name: value for name, value in table.items() if name != "like"}
    try:
        shared_weights: dict[str, float] = {}
        for group in table.get("like", ()):
            shared_weights.update(groups[group])
        weights = shared_weights | fields.get("weights", {})
        signature = msgspec.convert({**fields, "fault": fault, "weights": weights}, Signature)
        signature.adapt_to(signature.when)  # raises if an override or a command is invalid
    except (KeyError, ValueError) as error:
        raise ValueError(f"signature {fault}: {error}") from error
    if unknown := {*signature.weights, *signature.missing, *signature.needs_any, *signature.when} - CLUE_WORDS:
        raise ValueError(f"signature {fault}: {', '.join(sorted(unknown))} is neither a Symptom nor a Clue")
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
