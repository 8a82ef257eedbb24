"""Test that notes in any language are readable in the audit log, and keep the columns of a table aligned."""

import asyncio

import pytest
from rich.cells import cell_len

from console.cli.main import run
from console.cli.output.plain_output import print_table
from console.settings import get_state_dir
from console.storage.audit_log import audit
from console.storage.database import open_database


def test_wide_characters_keep_columns_aligned(capsys) -> None:
    print_table([("订单", "|"), ("orders", "|"), ("café", "|")], ("name", "|"))
    assert {cell_len(row) for row in capsys.readouterr().out.splitlines()} == {9}


@pytest.mark.thorough
def test_audit_log_shows_text_instead_of_escapes(capsys) -> None:
    async def add_note() -> None:
        async with open_database(get_state_dir()) as db:
            await audit.append(db, "ann", "note", {"text": "订单没有丢失, réplica caída"})

    asyncio.run(add_note())
    searches = [["audit", "search", word] for word in ("丢失", "CAÍDA", "cai\u0301da")]
    for command in (["audit", "list"], ["audit", "show", "1"], ["search", "丢失"], *searches):
        assert run(command) == 0
        assert "订单没有丢失" in capsys.readouterr().out
    run(["audit", "search", "partición"])
    assert "订单" not in capsys.readouterr().out
