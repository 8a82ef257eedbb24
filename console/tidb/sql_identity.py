"""Verifies that a SQL connection leads to the cluster under test.

Addresses are not reliable, because proxies hide them and two clusters can use the same ones. Instead, this uses the
UUID that each TiDB process generates at startup and registers with PD. Any SQL user can list these UUIDs.
"""

import base64
import re

import aiomysql

from console.model.platform import PlatformError
from console.tikv.pd_client import PdClient
from console.util.input.shapes import read_list, read_mapping

from .sql_errors import MISSING_TABLE_CODES, SqlSetupError, classify_error
from .sql_pool import SqlSession

SERVERS_TABLE = "information_schema.tidb_servers_info"
REGISTRY_PREFIX = "/tidb/server/info/"  # in PD's etcd
MAX_SERVER_IDS = 5  # one match suffices, but a server can leave between the two lookups
_SERVER_ID = re.compile(r"[0-9a-f-]{36}")
_REMEDY = "check --sql, and `address` under [sql] in the config file"


async def verify_cluster(session: SqlSession, pd: PdClient) -> None:
    """Raise SqlSetupError unless the session is connected to a TiDB server of this PD. Raises PlatformError."""
    try:
        rows = await session.execute(f"SELECT ddl_id FROM {SERVERS_TABLE} LIMIT {MAX_SERVER_IDS}")  # noqa: S608
    except aiomysql.Error as error:
        if classify_error(error) in MISSING_TABLE_CODES:
            raise SqlSetupError(f"{session.host} is not a TiDB server; {_REMEDY}") from error
        raise
    for row in rows[:MAX_SERVER_IDS]:
        if _SERVER_ID.fullmatch(str(row[0])) and await _is_registered(pd, row[0]):
            return
    raise SqlSetupError(f"{session.host} belongs to another cluster: PD does not know its TiDB servers; {_REMEDY}")


async def _is_registered(pd: PdClient, server_id: str) -> bool:
    key = f"{REGISTRY_PREFIX}{server_id}".encode()
    query = {"key": base64.b64encode(key).decode(), "range_end": base64.b64encode(key + b"\0").decode()}
    response = await pd.request_any("POST", "/v3/kv/range", query, api="")
    if not response.ok or "header" not in read_mapping(response.body):
        raise PlatformError(
            f"failed to query PD for registered TiDB servers ({response.failure})", retryable=not response.decided
        )
    return bool(read_list(response.body.get("kvs")))
