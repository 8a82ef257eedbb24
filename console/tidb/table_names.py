"""Looks up table names on TiDB's status port, which requires no SQL login."""

import asyncio
from collections.abc import Collection

from console.faults.lab import Lab
from console.model.component import Role
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

MAX_TABLES = 20
MAX_NAME_CHARS = 64  # TiDB's limit for an identifier
DEADLINE_S = 3.0


async def read_table_names(lab: Lab, table_ids: Collection[int]) -> dict[int, str]:
    """Map table and partition IDs to `database.table`, omitting those that TiDB does not resolve."""
    for server in await lab.pd_queries.list_recent_instances():
        if server.role is not Role.TIDB or not server.running or server.paused:
            continue
        url = lab.build_url(server, server.role.health_port)
        if url is not None:
            wanted = sorted(table_ids)[:MAX_TABLES]
            names = await asyncio.gather(*(_read_name(lab, server.service, url, table) for table in wanted))
            return {table: name for table, name in zip(wanted, names, strict=True) if name}
    return {}


async def _read_name(lab: Lab, server: str, url: str, table_id: int) -> str:
    response = await lab.pd.request_member(server, url, "GET", f"/db-table/{table_id}", deadline_s=DEADLINE_S)
    parts = []
    for section, field in (("db_info", "db_name"), ("table_info", "name")):
        name = read_mapping(read_mapping(read_mapping(response.body).get(section)).get(field)).get("O")
        if not response.ok or not isinstance(name, str):
            return ""
        parts.append(clean_line(name[:MAX_NAME_CHARS]))
    return ".".join(parts)
