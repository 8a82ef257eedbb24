"""Test how rows of TiDB's statement summary are read."""

from __future__ import annotations

import pytest

from console.application.sql_catalog import count_statements


class OneRowSession:
    """Returns one row for any query."""

    def __init__(self, *row: object) -> None:
        self._row = row

    async def execute(self, *_query: object) -> list[tuple[object, ...]]:
        return [self._row]


@pytest.mark.parametrize(
    ("table_names", "batch_get", "tables"),
    [
        ("shop.a,information_schema.tables", "", ("shop.a",)),
        ("", "", ()),
        ("", "select comment from `mysql` . `tidb` where `variable_name` in ( ... )", ("mysql.tidb",)),
        ("", "select `variable_value` from tidb where `variable_name` in ( ... )", ("shop.tidb",)),
        ("", "update `order items` set `n` = ? where `id` in ( ... )", ("shop.order items",)),
        ("", "delete from `a` where `id` in ( ... )", ("shop.a",)),
    ],
)
async def test_tables_of_a_batch_point_get_come_from_its_text(
    table_names: str, batch_get: str, tables: tuple[str, ...]
) -> None:
    counts = await count_statements(OneRowSession("tidb0", "window", "digest", table_names, "Shop", batch_get, 7))
    assert [(group.tables, count) for group, count in counts.items()] == [(tables, 7)]
