"""Pin the values in JSON output and stored data. To reword one on screen, change its label instead."""

import json
import tomllib
from pathlib import Path
from pkgutil import resolve_name

import msgspec
import pytest

from console.model.component import Role
from console.model.incidents.diagnosis import DiagnosisScore
from console.model.incidents.ticket import format_end, parse_lost_operations
from console.model.labeled_enum import LabeledEnum
from console.monitor.impact.state_value import StateValue

# Maps the import path of a module or class to {constant name: released value}.
RELEASED = tomllib.loads(Path(__file__).with_name("released_values.toml").read_text())


@pytest.mark.parametrize("owner", RELEASED)
def test_released_values_are_unchanged(owner: str) -> None:
    assert {name: getattr(resolve_name(owner), name) for name in RELEASED[owner]} == RELEASED[owner]


@pytest.mark.parametrize(
    ("value", "released"),
    [
        (StateValue.SERVERS_LOST.fill_servers(Role.STORE, 1), "a store lost"),
        (StateValue.SERVERS_LOST.fill_servers(Role.STORE, 2), "2 stores lost"),
        (StateValue.SERVERS_IMPAIRED.fill_servers(Role.PD, 1), "a PD member impaired"),
        (StateValue.SERVERS_SUSPECT.fill_servers(Role.TIDB, 2), "2 SQL servers suspect"),
        # The argument is in seconds.
        (StateValue.STALLED.fill_impact(9.2), "clients stalled for 9 s"),
        (StateValue.STALLED.fill_impact(180, is_by_reads=True), "reads stalled for 3 min"),
        (StateValue.TRANSACTIONS_BLOCKED.fill_impact(7200), "no transaction can begin for 2 h"),
    ],
)
def test_status_state_is_unchanged(value: str, released: str) -> None:
    assert value == released


def test_lost_operations_are_read_from_old_and_new_ticket_entries() -> None:
    assert parse_lost_operations("recovered after 12.0 s, 3400 operations lost") == 3400
    assert parse_lost_operations(format_end(lasted_s=12.0, missed_operations=3400)) == 3400
    without_count = format_end(lasted_s=12.0, missed_operations=None, impact="read probes stalled 5s")
    assert parse_lost_operations(without_count) is None


@pytest.mark.parametrize("is_correct", [True, False])
def test_stored_score_marks_a_wrong_diagnosis(is_correct: bool) -> None:
    score = DiagnosisScore("kill", "tikv1", is_kind_correct=is_correct, is_component_correct=True, onset_error_s=0.3)
    assert ("✗" not in score.format_marks()) is is_correct
    assert ": " not in score.format_marks(), "a colon separates the diagnosis from its marks"


def test_label_is_never_serialized() -> None:
    class Health(LabeledEnum):
        WELL = "well", "healthy"  # the stored value and the on-screen label

    assert json.dumps(Health.WELL) == msgspec.json.encode(Health.WELL).decode() == '"well"'
    assert msgspec.json.decode('"well"', type=Health).label == "healthy"
    assert Health.find_label("well") == "healthy"
    assert Health.find_label("newer") == "newer", "an unknown value is shown as it is"
