"""Test the format of the driver fixes. `tests/real/test_driver_timeouts.py` tests their effect."""

from __future__ import annotations

import pytest

from console.suites.app.drivers import DRIVER_FIXES, READ_TIMEOUT_S
from console.tidb.sql_activity import SqlDriver
from tests.real.sql_banks import EXAMPLES, EXAMPLES_FOLDER
from tests.tools.pages import DOCS_FOLDER

MAX_COLUMNS = 70
pytestmark = pytest.mark.parametrize("driver", [each for each in SqlDriver if each is not SqlDriver.UNKNOWN])


def test_fix_fits_in_a_result_and_is_in_the_manual(driver: SqlDriver) -> None:
    fix = DRIVER_FIXES[driver]

    assert str(READ_TIMEOUT_S) in fix.timeouts
    assert max(map(len, fix.timeouts.splitlines())) <= MAX_COLUMNS
    assert fix.migrations.endswith(".")
    assert not fix.where.endswith(".")
    assert fix.timeouts in (DOCS_FOLDER / "reference/applications.md").read_text()


def test_example_has_no_timeouts_and_a_place_for_the_fix(driver: SqlDriver) -> None:
    example = EXAMPLES[driver]
    source = (EXAMPLES_FOLDER / example.folder / example.source).read_text()

    assert "timeout" not in source.lower()
    assert example.paste_before in source
    assert f"| `{example.folder}` |" in (EXAMPLES_FOLDER / "README.md").read_text()
