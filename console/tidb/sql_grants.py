"""Checks, without writing, that the SQL user can monitor, and can create, use and drop the test databases."""

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase

from console.model.consistency import DATABASE_PREFIX, format_database
from console.util.formatting import join_words

from .sql_errors import SqlSetupError
from .sql_pool import SqlSession

REQUIRED_PRIVILEGES = ("CREATE", "DROP", "SELECT", "INSERT", "UPDATE")
MAX_GRANTS = 10_000
_GRANT = re.compile(r"""GRANT (?P<privileges>[A-Z_, ]{1,2000}) ON [`"]?(?P<database>[^`"]{1,128})[`"]?\.\* TO """)
_ACCOUNT = re.compile(r" TO ('[\w.-]{1,64}'@'[\w.%:/-]{1,255}')")
_LIKE_TOKEN = re.compile(r"\\.|.")
_GLOB_BY_WILDCARD = {"%": "*", "_": "?"}


async def require_grants(session: SqlSession) -> None:
    """Raise SqlSetupError if the user lacks a privilege. TiDB's list includes those of the active roles."""
    grants = await _read_grants(session)
    if missing := list_missing_privileges(grants):
        remedy = f"as an administrator, run: GRANT ALL ON `{DATABASE_PREFIX}%`.* TO {_find_account(grants)}"
        raise SqlSetupError(f"the SQL user is denied {join_words(missing)} on the test databases; {remedy}")


async def require_process_grant(session: SqlSession) -> None:
    """Raise SqlSetupError unless the user sees other users' statements. Without that, every app would look idle."""
    grants = await _read_grants(session)
    matches = (match for grant in grants if (match := _GRANT.match(grant)) and match["database"] == "*")
    granted = {privilege.strip() for match in matches for privilege in match["privileges"].split(",")}
    if granted.isdisjoint(("PROCESS", "ALL PRIVILEGES")):
        remedy = f"as an administrator, run: GRANT PROCESS ON *.* TO {_find_account(grants)}"
        raise SqlSetupError(f"the SQL user cannot see other users; {remedy}")


async def _read_grants(session: SqlSession) -> list[str]:
    return [str(row[0]) for row in (await session.execute("SHOW GRANTS"))[:MAX_GRANTS]]


def _find_account(grants: Iterable[str]) -> str:
    """Return the quoted `'user'@'host'` that the output of `SHOW GRANTS` is for, or a placeholder."""
    return next((match[1] for grant in grants if (match := _ACCOUNT.search(grant))), "USER")


def list_missing_privileges(grants: Iterable[str]) -> list[str]:
    """Return the required privileges that the output of `SHOW GRANTS` lacks.

    Every user has at least `USAGE ON *.*`. Output without such a line proves nothing, so the result is then empty.
    """
    granted = set[str]()
    for grant in grants:
        match = _GRANT.match(grant)
        if match and _covers_test_databases(match["database"]):
            granted.update(privilege.strip() for privilege in match["privileges"].split(","))
    if not granted or "ALL PRIVILEGES" in granted:
        return []
    return [privilege for privilege in REQUIRED_PRIVILEGES if privilege not in granted]


def _covers_test_databases(pattern: str) -> bool:
    glob = "".join(_GLOB_BY_WILDCARD.get(token, token[-1]) for token in _LIKE_TOKEN.findall(pattern.lower()))
    return fnmatchcase(format_database("run"), glob)
