"""Test the format of the driver fixes. `tests/real/test_driver_timeouts.py` tests their effect."""

import pytest

from console.suites.app.drivers import DRIVER_FIXES, READ_TIMEOUT_S, fit_timeouts
from console.tidb.sql_activity import SqlDriver
from tests.real.sql_banks import EXAMPLES, EXAMPLES_FOLDER
from tests.tools.pages import DOCS_FOLDER

MAX_COLUMNS = 70
for_each_driver = pytest.mark.parametrize("driver", [each for each in SqlDriver if each is not SqlDriver.UNKNOWN])


@for_each_driver
def test_fix_fits_in_a_result_and_is_in_the_manual(driver: SqlDriver) -> None:
    fix = DRIVER_FIXES[driver]

    assert str(READ_TIMEOUT_S) in fix.timeouts
    assert max(map(len, fix.timeouts.splitlines())) <= MAX_COLUMNS
    assert fix.migrations.endswith(".")
    assert not fix.where.endswith(".")
    assert fix.timeouts in (DOCS_FOLDER / "reference/applications.md").read_text()


@for_each_driver
def test_example_has_no_timeouts_and_a_place_for_the_fix(driver: SqlDriver) -> None:
    example = EXAMPLES[driver]
    source = (EXAMPLES_FOLDER / example.folder / example.source).read_text()

    assert "timeout" not in source.lower()
    assert example.paste_before in source
    assert f"| `{example.folder}` |" in (EXAMPLES_FOLDER / "README.md").read_text()


JDBC_TIMEOUTS = DRIVER_FIXES[SqlDriver.CONNECTOR_J].timeouts


@pytest.mark.parametrize(
    ("word", "separator", "fixed"),
    [
        ("jdbc:mysql://{sql}/shop", "?", "jdbc:mysql://{sql}/shop?%s"),
        ("jdbc:mysql://{sql}/shop?", "", "jdbc:mysql://{sql}/shop?%s"),
        ("-Durl=jdbc:mysql://{sql}/shop?useSSL=false", "&", "-Durl=jdbc:mysql://{sql}/shop?useSSL=false&%s"),
        ("jdbc:mysql://{sql}/shop?socketTimeout=0&user=a", "&", "jdbc:mysql://{sql}/shop?user=a&%s"),
        ("java Orders 'jdbc:mysql://{sql}/shop?user=a' 80", "&", None),
        ("--config=app.yaml", "", None),
    ],
)
def test_jdbc_fix_continues_the_url_in_the_command(word: str, separator: str, fixed: str | None) -> None:
    fitted = fit_timeouts(DRIVER_FIXES[SqlDriver.CONNECTOR_J], ["app", word, "8080"])
    assert fitted.config == separator + JDBC_TIMEOUTS
    assert fitted.command == (fixed and ("app", fixed % JDBC_TIMEOUTS, "8080"))
    assert ("in place of its socketTimeout" in fitted.where) == ("socketTimeout" in word)
    assert ("or after `&`" in fitted.where) == ("jdbc" not in word)
