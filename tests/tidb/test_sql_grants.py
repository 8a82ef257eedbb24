"""Test reading `SHOW GRANTS`. The check needs CREATE, DROP, SELECT, INSERT and UPDATE on `chaos_console_check_%`."""

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from console.tidb.sql_errors import SqlSetupError
from console.tidb.sql_grants import REQUIRED_PRIVILEGES, list_missing_privileges, require_process_grant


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


@pytest.mark.parametrize(
    ("grant", "is_enough"),
    [
        ("USAGE ON *.*", False),
        ("ALL PRIVILEGES ON `shop`.*", False),
        ("SELECT,PROCESS ON *.*", True),
        ("ALL PRIVILEGES ON *.*", True),
    ],
)
async def test_monitoring_needs_the_process_privilege(grant: str, is_enough: bool) -> None:
    session = Mock(execute=AsyncMock(return_value=[(f"GRANT {grant} TO 'monitor'@'%'",)]))
    refusal = pytest.raises(SqlSetupError, match=r"run: GRANT PROCESS ON \*\.\* TO 'monitor'@'%'$")
    with nullcontext() if is_enough else refusal:
        await require_process_grant(session)
