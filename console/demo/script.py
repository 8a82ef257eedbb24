"""Defines and loads demo scripts: TOML files of chapters with actions, captions and presenter notes."""

import os
import re
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from console.faults.safety import guard
from console.model.application import SimulatedKind
from console.model.fault_types import FAULTS
from console.model.incidents.incident import DetectionSource
from console.model.injections.user_command import SIMULATED_OUTAGES
from console.model.view import ChapterFocus
from console.session import game_master
from console.settings import MAX_LIMIT
from console.util.formatting import describe_not_found
from console.util.input import caps, text_file, toml_text
from console.util.safe_output import clean_structure, strip_unprintable
from console.util.structs import replace

SCRIPT_FOLDER = Path(__file__).parent / "scripts"
MAX_READ_S = 600.0  # The maximum time that an automatic run may show a chapter.
MAX_COMMAND_LENGTH = 4000
_COMMAND_FIELDS = ("run", "undo")


class ChapterAct(StrEnum):
    CAPTION = "caption"  # Only show the caption.
    HEALTH = "health"
    LOAD = "load"
    INJECT = "inject"
    COMMAND = "command"  # Run the user's command as a fault.
    REGIONS = "regions"
    DETECT = "detect"
    DIAGNOSE = "diagnose"
    GUESS = "guess"  # Let the audience guess the fault.
    CHECK = "check"  # Start the consistency check.
    VERDICT = "verdict"
    STALE_READS = "stale-reads"
    APPLICATION = "application"  # Show whether the app recovers after the cluster does.
    OUTAGE = "outage"  # Measure how long the clients stall.
    TUNE = "tune"  # Shorten the simulated stores' election timeout.
    REVERT = "revert"
    REPORT = "report"


# The chapters that are about the latest fault.
FAULT_ACTS = frozenset(
    ChapterAct(word) for word in ("regions", "detect", "diagnose", "guess", "application", "outage", "revert")
)
_ACTS_BY_FIELD = {
    **dict.fromkeys(("kind", "target", "params", "refused"), (ChapterAct.INJECT,)),
    **dict.fromkeys((*_COMMAND_FIELDS, "simulate"), (ChapterAct.COMMAND,)),
    "duration_s": (ChapterAct.INJECT, ChapterAct.COMMAND),
}


class ActDefaults(NamedTuple):
    focus: ChapterFocus
    title: str
    caption: str


DEFAULTS_BY_ACT = {
    ChapterAct.CAPTION: ActDefaults(ChapterFocus.TOPOLOGY, "Note", ""),
    ChapterAct.COMMAND: ActDefaults(ChapterFocus.THROUGHPUT, "Command", "The console runs the script's command."),
    ChapterAct.HEALTH: ActDefaults(
        ChapterFocus.TOPOLOGY,
        "Health",
        "Each region is replicated across several stores, and a star marks its leader.",
    ),
    ChapterAct.LOAD: ActDefaults(
        ChapterFocus.THROUGHPUT,
        "Load",
        "Clients read and write continuously, and the chart shows their throughput.",
    ),
    ChapterAct.INJECT: ActDefaults(ChapterFocus.TOPOLOGY, "Fault", "The console injects {kind} on {target}."),
    ChapterAct.REGIONS: ActDefaults(
        ChapterFocus.TOPOLOGY,
        "Elections",
        "A region that loses its leader is unavailable until it elects a new one.",
    ),
    ChapterAct.DETECT: ActDefaults(
        ChapterFocus.TIMER, "Detection", "Who detects it first: the console or PD, the cluster's control plane?"
    ),
    ChapterAct.DIAGNOSE: ActDefaults(
        ChapterFocus.DIAGNOSIS,
        "Diagnosis",
        "The console diagnoses from symptoms alone, without knowing the injected fault.",
    ),
    ChapterAct.GUESS: ActDefaults(ChapterFocus.TOPOLOGY, "Your guess", "What is broken, and where?"),
    ChapterAct.CHECK: ActDefaults(
        ChapterFocus.THROUGHPUT,
        "Check",
        "A consistency check reads and writes test keys and verifies every response.",
    ),
    ChapterAct.VERDICT: ActDefaults(ChapterFocus.THROUGHPUT, "Verdict", "Are any writes lost during leader elections?"),
    ChapterAct.STALE_READS: ActDefaults(
        ChapterFocus.THROUGHPUT,
        "Stale reads",
        "To prove that it can fail, the check now reads stale data from followers.",
    ),
    ChapterAct.APPLICATION: ActDefaults(
        ChapterFocus.THROUGHPUT, "Failover", "The cluster will recover automatically. Will the app?"
    ),
    ChapterAct.OUTAGE: ActDefaults(ChapterFocus.THROUGHPUT, "Outage", "Who is affected, and for how long?"),
    ChapterAct.TUNE: ActDefaults(
        ChapterFocus.TOPOLOGY,
        "Tuning",
        "Restart with raft-store-max-leader-lease=1800ms, then with raft-base-tick-interval=200ms. "
        "The cost: short pauses now trigger elections.",
    ),
    ChapterAct.REVERT: ActDefaults(
        ChapterFocus.TOPOLOGY, "Revert", "The console reverts the fault and verifies that the cluster has recovered."
    ),
    ChapterAct.REPORT: ActDefaults(ChapterFocus.CARD, "Result", "The summary shows the results."),
}


class ScriptError(ValueError):
    """A demo script is missing or invalid."""


class ScriptChapter(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One chapter of a demo script: its action and the text shown with it."""

    does: ChapterAct = ChapterAct.CAPTION
    title: str = ""
    caption: str = ""
    notes: str = ""
    kind: str = ""  # The fault type, for an inject chapter.
    target: str = ""  # The target selector, for an inject chapter.
    params: dict[str, float] = {}  # The fault parameters, for an inject chapter.
    refused: str = ""  # The refusal code that the guard is expected to return.
    run: str = ""  # The shell command of a command chapter. It and `undo` may contain passwords.
    undo: str = ""
    simulate: str = ""  # The outage that replaces the command on the built-in simulator.
    duration_s: float | None = None  # After this time, the fault expires.
    lanes: tuple[DetectionSource, ...] = tuple(DetectionSource)  # The sources that should detect the fault.
    read_s: float = 4.0  # How long an automatic run shows the chapter.

    @property
    def shown_title(self) -> str:
        """The title, or the action's default title."""
        return self.title or DEFAULTS_BY_ACT[self.does].title

    @property
    def shown_caption(self) -> str:
        """The caption as one paragraph, or the action's default caption."""
        return " ".join(self.caption.split()) or DEFAULTS_BY_ACT[self.does].caption.format(
            kind=self.kind, target=self.target
        )

    @property
    def starts_round(self) -> bool:
        return self.does in (ChapterAct.INJECT, ChapterAct.COMMAND) and not self.refused


class Script(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    title: str
    chapter: tuple[ScriptChapter, ...]
    blast_radius: int = 1  # The maximum number of concurrent fault targets.
    application: SimulatedKind | None = None  # The simulated app to use, unless the user specifies another.
    name: str = ""  # The built-in script's name, or the path of a custom script.
    apps: tuple[str, ...] | None = None  # The SQL apps that appear by name.
    path: str = ""  # Set when the file is read.

    @property
    def shown_apps(self) -> tuple[str, ...]:
        """The names that the audience may see. Without `apps`, these are the words of a custom script's title."""
        if self.apps is not None or Path(self.path).parent == SCRIPT_FOLDER:
            return self.apps or ()
        return tuple(re.findall(r"\w+(?:[.-]\w+)*", self.title))

    @property
    def needs_tidb(self) -> bool:
        return any(part.simulate or "tidb" in part.target for part in self.chapter)

    def list_commands(self) -> list[tuple[int, ScriptChapter]]:
        """Return the command chapters with their numbers."""
        return [(number, part) for number, part in enumerate(self.chapter, 1) if part.does is ChapterAct.COMMAND]

    @property
    def needs_simulator(self) -> bool:
        """Whether the script changes server settings, which is supported only on the built-in simulator."""
        return any(part.does is ChapterAct.TUNE for part in self.chapter)

    def describe_live_refusal(self) -> str:
        """Return the error message for running a simulator-only script on another cluster."""
        return (
            f"demo {self.name} changes TiKV settings, so it requires a simulated cluster; run it with --sim, "
            "or measure a real cluster with `chaos-console experiment tune domain-n-1`"
        )


def read_script(path: Path, name: str = "") -> Script:
    """Read a script file. `name` overrides the name derived from the path. Raises ScriptError."""
    try:
        tables = toml_text.decode_toml(text_file.read_file(path, caps.SETTINGS_FILE), caps.SETTINGS_FILE)
        return replace(_build_script(tables), name=name or path.stem, path=str(path.absolute()))
    except OSError as error:
        raise ScriptError(f"{path}: {error.strerror}") from error
    except ValueError as error:
        raise ScriptError(f"{path}: {error}") from error


def _build_script(tables: dict[str, Any]) -> Script:
    """Build a script from parsed TOML. Raises ValueError, with the chapter number if a chapter is invalid."""
    chapters = tables.get("chapter")
    script = toml_text.convert_tables(clean_structure({**tables, "chapter": []}), Script)
    if not 1 <= script.blast_radius <= MAX_LIMIT:
        raise ValueError(f"blast_radius must be 1 to {MAX_LIMIT} targets, got {script.blast_radius}")
    if not isinstance(chapters, list) or not chapters:
        raise ValueError("no chapters; start each with [[chapter]]")
    return replace(script, chapter=tuple(_build_chapter(n, table) for n, table in enumerate(chapters, 1)))


def _build_chapter(number: int, table: Any) -> ScriptChapter:
    cleaned = clean_structure(table)
    if isinstance(table, dict):  # Redaction would change what the commands do.
        cleaned |= {name: table[name] for name in _COMMAND_FIELDS if name in table}
    try:
        part = toml_text.convert_tables(cleaned, ScriptChapter)
    except ValueError as error:
        raise ValueError(f"chapter {number}: {error}") from error
    if mistake := _find_mistake(part):
        raise ValueError(f"chapter {number}: {mistake}")
    return replace(part, title=" ".join(part.title.split()))


def _find_mistake(part: ScriptChapter) -> str | None:
    """Describe the first value in a chapter that has the right type but is invalid, or return None."""
    if not 0 <= part.read_s <= MAX_READ_S:
        return f"read_s must be 0 to {MAX_READ_S:g} seconds, got {part.read_s:g}"
    for name, acts in _ACTS_BY_FIELD.items():
        if getattr(part, name) and part.does not in acts:
            article = "an" if acts[0] is ChapterAct.INJECT else "a"
            needed = f"{article} {' or '.join(acts)} chapter"
            return f'{name} requires {needed}, not {part.does.value!r}; set does = "{acts[0]}"'
    if part.duration_s is not None and (mistake := guard.describe_wrong_duration(part.duration_s)):
        return mistake
    if part.does is ChapterAct.CAPTION and not part.shown_caption:
        return "a chapter requires does or caption"
    if part.does is ChapterAct.COMMAND:
        return _find_command_mistake(part)
    if part.does is not ChapterAct.INJECT:
        return None
    if not (part.kind and part.target):
        return "an inject chapter requires kind and target"
    faults = FAULTS | {game_master.GAME_MASTER: game_master.GAME_MASTER_SPEC}
    if part.kind not in faults:
        return describe_not_found("kind", part.kind, faults)
    if part.refused and part.refused not in guard.REFUSAL_CODES:
        return f"refused: {describe_not_found('refusal code', part.refused, guard.REFUSAL_CODES)}"
    return guard.describe_wrong_parameter(faults[part.kind], part.params)


def _find_command_mistake(part: ScriptChapter) -> str | None:
    if not part.run.strip():
        return "a command chapter requires run"
    if not part.undo.strip():
        return 'a command chapter requires undo; if ending the command is enough, set undo = "true"'
    for name, text in zip(_COMMAND_FIELDS, (part.run, part.undo), strict=True):
        if len(text) > MAX_COMMAND_LENGTH:
            return f"{name} has more than {MAX_COMMAND_LENGTH:,} characters; put it in a script file"
        if strip_unprintable(text, "\t\n") != text:
            return f"{name} contains a control character, which the confirmation could not show; remove it"
    if part.simulate and part.simulate not in SIMULATED_OUTAGES:
        return f"simulate: {describe_not_found('outage', part.simulate, SIMULATED_OUTAGES)}"
    return None


def find_script(scenario: str) -> Script:
    """Return a built-in script by name, or a script file by path. Raises ScriptError."""
    if "/" in scenario or scenario.endswith(".toml"):
        return read_script(Path(os.path.expanduser(scenario)), name=scenario)
    if scenario not in load_scripts():
        raise ScriptError(describe_not_found("scenario", scenario, load_scripts()))
    return load_scripts()[scenario]


@cache
def load_scripts() -> dict[str, Script]:
    """Return the built-in scripts, keyed by name."""
    return {p.stem: read_script(p) for p in sorted(SCRIPT_FOLDER.glob("*.toml"))}
