"""Test reading `SHOW GRANTS`. The check needs CREATE, DROP, SELECT, INSERT and UPDATE on `chaos_console_check_%`."""

import pytest

from console.tidb.sql_grants import REQUIRED_PRIVILEGES, list_missing_privileges


@pytest.mark.parametrize(
    ("grant", "missing"),
    [
        ("ALL PRIVILEGES ON *.*", []),
        ("ALL PRIVILEGES ON `chaos_console_check_%`.*", []),
        (r"ALL PRIVILEGES ON `chaos\_console\_%`.*", []),
        ("SELECT,INSERT,UPDATE,CREATE,DROP ON chaos%.*", []),
        ("SELECT, INSERT, UPDATE, CREATE ON *.*", ["DROP"]),
        ("SELECT,INSERT,UPDATE,CREATE USER,DROP ROLE ON *.*", ["CREATE", "DROP"]),
        ("ALL PRIVILEGES ON `sbtest`.*", list(REQUIRED_PRIVILEGES)),
    ],
)
def test_missing_privileges(grant, missing) -> None:
    assert list_missing_privileges(["GRANT USAGE ON *.* TO 'u'@'%'", f"GRANT {grant} TO 'u'@'%'"]) == missing


def test_unrecognized_output_reports_nothing_missing() -> None:
    """Every user has at least USAGE, so output without any grant proves nothing."""
    assert list_missing_privileges(["not supported"]) == []
