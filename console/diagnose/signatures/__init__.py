"""Fault signatures loaded from TOML: clues, narrative templates and recommended actions.

A present clue adds its weight; a clue that a working signal does not show after some seconds adds its `missing`.
Weights are log-likelihood ratios: 1 weak, 2 strong, 4 decisive, -8 a contradiction. Sources: docs/facts/tikv.md
5.1-5.4, docs/facts/diagnosis.md 3.2 and 5.2, the recorded faults, and `chaos-console dev eval`. A fault that only a
fact names has no weights.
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
from console.model.vocabulary import FaultWord, Symptom
from console.util.structs import replace


class Clue(StrEnum):
    """Evidence beside the symptoms themselves: their trend, what is well, and the role of the component."""

    RUNNING = "running"
    ALIVE_BUT_REFUSED = "alive-but-refused"
    CAME_BACK = "came-back"  # its port answered again within seconds
    SILENT_END = "silent-end"  # its process has ended, and nothing tells how
    LONG_SILENCE = "long-silence"
    TWICE = "twice"
    FLAPS = "flaps"
    ANSWERING = "answering"
    HEARTBEATS_FRESH = "heartbeats-fresh"
    LEADERS_STAYED = "leaders-stayed"
    CLIENTS_FINE = "clients-fine"
    # The shape of the throughput that is left.
    NEXT_TO_NOTHING = "next-to-nothing"
    TRICKLE = "trickle"
    EVEN = "even"
    PLATEAU = "plateau"
    RAGGED = "ragged"
    PART = "part"
    ON_PD = "on-pd"
    ON_LOAD = "on-load"
    NOWHERE = "nowhere"  # no component is known


CLUE_WORDS = frozenset((*Symptom, *Clue))
TYPICAL_CLUES = (Symptom.THROTTLED, Symptom.EXITED)  # for the texts of a fault that has not happened


class Signature(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The signs and the texts of one fault.

    Its texts are templates; `narrative.py` names their fields.

    `during`, `after`: the first sentence, while the cause lasts and afterwards. `noun`: the fault as a rival.
    `commands` are for copying, and never run. `confirm`: how a person can check it; `probe`: the read-only check with
    which the console can. `pod_action`, `pod_confirm`: on Kubernetes, where the others do not fit. `settle_s`: for so
    long an inferred name may still change. `pd_sees` False: PD has no way to notice it. `when`: fields that differ if a
    clue is present; the last such entry wins.
    """

    fault: FaultWord
    noun: str
    during: str
    after: str
    action: str
    roles: tuple[Role, ...] = ()
    prior: float = 0.0
    weights: Mapping[str, float] = {}
    missing: Mapping[str, tuple[float, float]] = {}  # weight, and the seconds after which the clue is missed
    severity: Literal["info", "warning", "critical"] = "warning"
    commands: tuple[str, ...] = ()  # each an `Action`, or a command of pd-ctl
    risks: tuple[str, ...] = ()
    confirm: str = ""
    probe: Literal["", "state", "port", "metrics", "pd", "log"] = ""
    topic: str = ""  # under which a platform may word `action` and `confirm` in its own terms
    settle_s: float = 15.0
    pd_sees: bool = True
    states_silent_end: bool = False  # the headline reports the silent exit, so the evidence does not repeat it
    when: Mapping[str, Mapping[str, Any]] = {}

    def holds_for(self, role: Role) -> bool:
        """Return whether the fault can be that of a role. One of both stores and PD can be that of any server."""
        return role in self.roles or (role in PLAIN_ROLES and Role.STORE in self.roles and Role.PD in self.roles)

    def adapt_to(self, clues: Container[str], traits: Traits | None = None) -> Signature:
        """Return the signature with the texts that fit these clues and a platform, or the default one."""
        changes = {k: v for clue, fields in self.when.items() if clue in clues for k, v in fields.items()}
        adapted_signature = msgspec.convert({**msgspec.structs.asdict(self), **changes}, Signature) if changes else self
        traits = traits or load_traits()
        lines = (
            c if c.startswith("pd-ctl ") else traits.commands.get(Action(c), "") for c in adapted_signature.commands
        )
        wording: Mapping[str, Any] = traits.wording.get(adapted_signature.topic, {})
        return replace(adapted_signature, commands=tuple(filter(None, lines)), **wording)


def parse_signature(fault: str, table: Mapping[str, Any], groups: Mapping[str, Any]) -> Signature:
    """Return the signature of one table. Raises ValueError.

    Args:
        groups: The weights that its `like` may name.
    """
    fields = {name: value for name, value in table.items() if name != "like"}
    try:
        shared_weights = {clue: weight for group in table.get("like", ()) for clue, weight in groups[group].items()}
        signature = msgspec.convert(
            {**fields, "fault": fault, "weights": shared_weights | fields.get("weights", {})}, Signature
        )
        signature.adapt_to(signature.when)
    except (KeyError, ValueError) as error:
        raise ValueError(f"signature {fault}: {error}") from error
    if unknown := {*signature.weights, *signature.missing, *signature.when} - CLUE_WORDS:
        raise ValueError(f"signature {fault}: {', '.join(sorted(unknown))} is neither a Symptom nor a Clue")
    return signature


@cache
def load_tables() -> dict[str, Any]:
    """Return the tables of all files."""
    paths = sorted((p for p in files(__package__).iterdir() if p.name.endswith(".toml")), key=lambda p: p.name)
    return {name: table for path in paths for name, table in tomllib.loads(path.read_text("utf-8")).items()}


@cache
def load_signatures() -> Mapping[str, Signature]:
    """Return every signature by its fault."""
    tables = load_tables()
    return {n: parse_signature(n, t, tables["groups"]) for n, t in tables.items() if n not in ("groups", "outranks")}
