"""Loads and validates the failure scenario files. Each error is a single line that names the file and the problem."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct

from console.model.incidents.incident import DetectionSource
from console.model.vocabulary import FaultType
from console.util.input import caps, text_file, toml_text

SCENARIO_FOLDER = Path(__file__).parent
STAGING_PLACES = ("live", "simulated", "neither")
SOURCE_NAMES = (*DetectionSource, "metrics")
TARGET_NAMES = (
    "store",
    "two-stores",
    "all-stores",
    "pd-leader",
    "pd-follower",
    "two-members",
    "load",
    "observer",
)
ATTACK_FAMILY = "attack"  # attacks on the console itself
# Detection times are compared within a family.
FAMILY_NAMES = ("crash", "silence", "cut", "grey", "pd-leader", "other", ATTACK_FAMILY)
STAGE_SEVERITIES = ("mild", "full")
STAGE_LOADS = ("target", "full")
ANSWER_COMPONENTS = ("target", "pd", "tikv", "ycsb", "none")


class ScenarioError(ValueError):
    """A scenario file is unreadable or invalid."""


class Stage(Struct, frozen=True):
    """How to run a scenario in the simulator. An empty `act` means that it cannot be simulated."""

    act: str  # the name of the action that `sim/evaluate` performs
    target: str
    severities: tuple[str, ...]  # each combination of a severity and a load is one variant
    loads: tuple[str, ...]
    lasts_s: float  # duration of the fault
    stores: int = 3
    control: bool = False  # a control case, which must not raise an alarm


class CorrectDiagnosis(Struct, frozen=True):
    faults: tuple[str, ...]  # accepted fault types
    component: str  # `target`, a group, a service, or `none`
    data_plane: tuple[str, ...] = ()  # additional fault types accepted in data-plane mode
    elsewhere: tuple[str, ...] = ()  # other accepted components, if no source can identify the target
    not_checkable: str = ""  # why the diagnosis cannot be checked; empty if it can


class Scenario(Struct, frozen=True):
    """A failure mode in the catalog, with how to simulate it and its expected diagnosis."""

    number: int
    id: str
    name: str
    kinds: tuple[str, ...]  # fault types from the fault catalog
    family: str
    where: str  # where it can be run; one of `STAGING_PLACES`
    reason: str  # why it is restricted; required unless `where` is `live`
    action: str  # the recommended response
    stage: Stage
    answer: CorrectDiagnosis
    signature: Mapping[str, str]  # symptoms by observation source
    look_alikes: Mapping[str, str]  # ID of a similar scenario -> how it differs

    @property
    def not_checkable(self) -> str:
        """Why the scenario cannot be checked automatically, or an empty string if it can."""
        if not self.stage.act:
            return self.reason or "it cannot be simulated"
        return self.answer.not_checkable


def load_scenarios(folder: Path = SCENARIO_FOLDER) -> dict[str, Scenario]:
    """Load all scenarios in a directory, keyed by ID and sorted by number. Raises `ScenarioError`."""
    by_id: dict[str, Scenario] = {}
    for path in sorted(folder.glob("*.toml")):
        scenario = read_scenario(path)
        if scenario.id in by_id:
            raise ScenarioError(f"{path.name}: id {scenario.id!r} is already used by another file")
        by_id[scenario.id] = scenario
    for scenario in by_id.values():
        for similar_id in scenario.look_alikes:
            if similar_id not in by_id:
                raise ScenarioError(f"{scenario.id}: look_alikes names {similar_id!r}, which does not exist")
    return dict(sorted(by_id.items(), key=lambda item: item[1].number))


def read_scenario(path: Path) -> Scenario:
    """Load one scenario file. Raises `ScenarioError` if it is unreadable or invalid."""
    try:
        data = toml_text.decode_toml(text_file.read_file(path, caps.SETTINGS_FILE), caps.SETTINGS_FILE)
    except (OSError, ValueError) as error:
        raise ScenarioError(f"{path.name}: {error}") from error
    return _build_scenario(_Table(path.name, data))


class _Table:
    """A TOML table with typed accessors whose errors include the file and key.

    A key whose default is None is required.
    """

    def __init__(self, location: str, data: Mapping[str, Any]) -> None:
        self.where = location
        self._data = data
        self._read_keys = set[str]()

    def _get_value(self, key: str, default: Any) -> Any:
        self._read_keys.add(key)
        if key in self._data:
            return self._data[key]
        if default is None:
            raise ScenarioError(f"{self.where}: {key} is missing")
        return default

    def read_text(self, key: str, default: str | None = None, *, choices: tuple[str, ...] = ()) -> str:
        value = self._get_value(key, default)
        if not isinstance(value, str):
            raise ScenarioError(f"{self.where}: {key} must be a string")
        if choices and value not in choices:
            raise ScenarioError(f"{self.where}: {key} = {value!r} is not one of {', '.join(choices)}")
        return value

    def read_number(self, key: str, minimum: float, maximum: float, default: float | None = None) -> float:
        value = self._get_value(key, default)
        if not isinstance(value, (int, float)) or isinstance(value, bool) or not minimum <= value <= maximum:
            raise ScenarioError(f"{self.where}: {key} must be a number from {minimum:g} to {maximum:g}")
        return value

    def read_words(
        self, key: str, default: tuple[str, ...] | None = None, *, choices: tuple[str, ...] = ()
    ) -> tuple[str, ...]:
        value = self._get_value(key, default)
        if not isinstance(value, (list, tuple)) or not all(isinstance(v, str) for v in value):
            raise ScenarioError(f"{self.where}: {key} must be a list of strings")
        for word in value:
            if choices and word not in choices:
                raise ScenarioError(f"{self.where}: {key} contains {word!r}, which is not one of {', '.join(choices)}")
        return tuple(value)

    def read_flag(self, key: str, default: bool) -> bool:
        value = self._get_value(key, default)
        if not isinstance(value, bool):
            raise ScenarioError(f"{self.where}: {key} must be true or false")
        return value

    def read_table(self, key: str) -> _Table:
        value = self._get_value(key, None)
        if not isinstance(value, dict):
            raise ScenarioError(f"{self.where}: [{key}] must be a table")
        return _Table(f"{self.where} [{key}]", value)

    def read_texts(self, *, choices: tuple[str, ...] = ()) -> dict[str, str]:
        for key in self._data:
            if choices and key not in choices:
                raise ScenarioError(f"{self.where}: {key!r} is not one of {', '.join(choices)}")
        return {key: self.read_text(key) for key in self._data}

    def check_all_read(self) -> None:
        for key in self._data:
            if key not in self._read_keys:
                raise ScenarioError(f"{self.where}: unknown key {key!r}")


def _build_scenario(file: _Table) -> Scenario:
    stage = file.read_table("stage")
    answer = file.read_table("answer")
    scenario = Scenario(
        number=int(file.read_number("number", 1, 999)),
        id=file.read_text("id"),
        name=file.read_text("name"),
        kinds=file.read_words("kinds"),
        family=file.read_text("family", choices=FAMILY_NAMES),
        where=file.read_text("where", choices=STAGING_PLACES),
        reason=file.read_text("reason", ""),
        action=file.read_text("action"),
        stage=_build_stage(stage),
        answer=CorrectDiagnosis(
            faults=answer.read_words("faults", choices=(*FaultType, "none")),
            component=answer.read_text("component", choices=ANSWER_COMPONENTS),
            data_plane=answer.read_words("data_plane", (), choices=tuple(FaultType)),
            elsewhere=answer.read_words("elsewhere", ()),
            not_checkable=answer.read_text("not_checkable", ""),
        ),
        signature=file.read_table("signature").read_texts(choices=SOURCE_NAMES),
        look_alikes=file.read_table("look_alikes").read_texts(),
    )
    if scenario.where != "live" and not scenario.reason:
        raise ScenarioError(f"{file.where}: where = {scenario.where!r} requires a reason")
    if scenario.stage.act and not scenario.answer.faults:
        raise ScenarioError(f"{file.where} [answer]: faults must not be empty for a runnable scenario")
    for table in (file, stage, answer):
        table.check_all_read()
    return scenario


def _build_stage(table: _Table) -> Stage:
    return Stage(
        act=table.read_text("act"),
        target=table.read_text("target", choices=TARGET_NAMES),
        severities=table.read_words("severities", choices=STAGE_SEVERITIES),
        loads=table.read_words("loads", choices=STAGE_LOADS),
        lasts_s=table.read_number("lasts_s", 1, 600),
        stores=int(table.read_number("stores", 1, 100, 3)),
        control=table.read_flag("control", default=False),
    )
