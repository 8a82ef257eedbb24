"""Test how rows of TiDB's statement summary are read."""

import pytest

from console.tidb.sql_catalog import count_statements


class OneRowSession:
    """Returns one row for any query."""

    def __init__(self, *row: object) -> None:
        self._row = row

    async def execute(self, *_query: object) -> list[tuple[object, ...]]:
        return [self._row]


@pytest.mark.parametrize(
    ("table_names", "batch_get", "tables"),
    [
        pytest.param("shop.a,information_schema.tables", "", ("shop.a",), id="in-memory table is ignored"),
        pytest.param("", "", (), id="no table"),
        ("", "select comment from `mysql` . `tidb` where `variable_name` in ( ... )", ("mysql.tidb",)),
        ("", "select `variable_value` from tidb where `variable_name` in ( ... )", ("shop.tidb",)),
        ("", "update `order items` set `n` = ? where `id` in ( ... )", ("shop.order items",)),
        ("", "delete from `a` where `id` in ( ... )", ("shop.a",)),
    ],
)
async def test_tables_of_a_batch_point_get_come_from_its_text(
    table_names: str, batch_get: str, tables: tuple[str, ...]
) -> None:
    """TiDB leaves `table_names` empty for a batch point get. Parsed names are lowercased."""
    default_schema, executions = "Shop", 7
    session = OneRowSession("tidb0", "window", "digest", table_names, default_schema, batch_get, executions)

    counts = await count_statements(session)

    assert [(group.tables, count) for group, count in counts.items()] == [(tables, executions)]
