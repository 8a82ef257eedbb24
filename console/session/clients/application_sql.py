"""Decides whether the session's app is a SQL client, and finds its endpoint."""

from console.faults.lab import Lab
from console.model.component import Role
from console.model.platform import PlatformError
from console.settings import ApplicationSettings, SqlSettings
from console.tidb.sql_endpoint import find_sql_address
from console.util.structs import replace
lazy from console.tidb.sql_probe import SqlProbe, find_server_address
lazy from console.workloads.app.interface import asks_for_pd, asks_for_sql


async def build_sql_probe(lab: Lab | None, application: ApplicationSettings, sql: SqlSettings) -> SqlProbe | None:
    """Return the SQL probe for a SQL app, or None for a KV app. Raises PlatformError.

    On a cluster with TiDB, an app counts as a SQL app unless it uses the `{pd}` placeholder and not `{sql}`.
    """
    is_required = asks_for_sql(application)
    if lab is None:
        if is_required:
            raise PlatformError("{sql} requires a cluster on which the console can inject faults")
        return None
    if not is_required and asks_for_pd(application):
        return None

    address = await lab.wait_for("the SQL endpoint").retry(lambda: find_sql_address(lab, sql))
    instances = await lab.wait_for("the server list").retry(lab.list_reachable)
    servers = [each for each in instances if each.role is Role.TIDB]
    if not is_required and not servers:
        return None
    if not address and not servers:
        raise PlatformError("{sql} has no value, because this cluster has no TiDB; `app test --tidb 2` starts one")

    if not address and len(servers) == 1:
        address = await find_server_address(lab, servers[0])
    if is_required and not address:
        raise PlatformError("{sql} has no value; pass --sql HOST:PORT with the endpoint that your clients use")
    return SqlProbe(lab, replace(sql, address=address))
