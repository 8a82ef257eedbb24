"""Consent for a check through SQL, and the bank model. `test_sql_client.py` tests the client itself."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

from console.demo.tape.virtual_session import run_in_virtual_time
from console.model.component import Role
from console.model.consistency import CheckRequest, Model, Verdict
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.util.structs import replace
from console.workloads.consistency.consent import preview_check
from console.workloads.consistency.history import History
from console.workloads.consistency.history_text import HistoryError

from .sql_lab import build_lab
from .staged_faults import keep_advancing

TIDB = InstanceFacts(
    "1", "tidb0", "tidb0", Role.TIDB, "lab", labels={ALLOW_LABEL: "true"}, own_addresses=("127.0.0.1",)
)


@pytest.mark.parametrize(
    ("tidb", "is_registered", "refusal"),
    [
        pytest.param(TIDB, True, "", id="allowed"),
        pytest.param(TIDB, False, "tidb0 has not registered with this cluster's PD", id="unregistered"),
        pytest.param(
            replace(TIDB, paused=True), True, "the check requires a running TiDB, but tidb0 is paused", id="paused"
        ),
        pytest.param(
            replace(TIDB, labels={}), True, f"tidb0: the container has no label {ALLOW_LABEL}=true", id="not opted in"
        ),
    ],
)
def test_check_always_uses_sql_when_tidb_is_present(tidb: InstanceFacts, is_registered: bool, refusal: str) -> None:
    """RawKV writes would corrupt TiDB's data, so neither `is_raw` nor an unusable TiDB causes a fallback to them."""

    async def scenario() -> None:
        lab = build_lab()
        if is_registered:
            lab.world.pd.registered[b"/topology/tidb/tidb0:4000/info"] = b"{}"

        ticking = asyncio.create_task(keep_advancing(lab))
        preview = await preview_check(lab, [*await lab.list_instances(), tidb], CheckRequest(is_raw=True))
        ticking.cancel()

        assert preview.through_sql is True
        assert preview.refusal == refusal

    run_in_virtual_time(scenario())


@pytest.mark.parametrize(
    ("is_registered", "refusal"),
    [(True, ""), (False, "this cluster has no TiDB, so the SQL endpoint lb:4000 belongs to another")],
)
def test_endpoint_reaches_tidb_servers_that_the_platform_does_not_list(is_registered: bool, refusal: str) -> None:
    async def scenario() -> None:
        lab = build_lab()
        if is_registered:
            lab.world.pd.registered[b"/topology/tidb/tidb0:4000/info"] = b"{}"

        ticking = asyncio.create_task(keep_advancing(lab))
        preview = await preview_check(lab, await lab.list_instances(), CheckRequest(is_raw=True), "lb:4000")
        ticking.cancel()

        assert preview.through_sql is True
        assert preview.refusal == refusal
        assert dict(preview.rows)["clients"].endswith("via lb:4000")

    run_in_virtual_time(scenario())


def write_reads(path: Path, *balances: Any) -> Path:
    """Write a history with one read of each {account: balance} map. A read takes two lines."""
    events = [
        {"process": 0, "type": kind, "f": "read", "value": each} for each in balances for kind in ("invoke", "ok")
    ]
    path.write_text("\n".join(map(json.dumps, events)))
    return path


@pytest.mark.parametrize(
    ("second_read", "reason"),
    [
        ({"0": 11, "1": -1}, "read -1 in account 1 in line 3, although overdrafts are not allowed"),
        ({"0": 10}, "read a total of 10 in 1 account in line 3, although client 0 read a total of 10 in 2 accounts"),
    ],
)
def test_bank_model_rejects_missing_accounts_and_overdrafts(tmp_path: Path, second_read: Any, reason: str) -> None:
    analysis = History(write_reads(tmp_path / "h", {"0": 5, "1": 5}, second_read), Model.BANK).evaluate()
    assert analysis.verdict is Verdict.VIOLATED
    assert reason in analysis.reason


def test_bank_model_accepts_the_same_accounts_and_total(tmp_path: Path) -> None:
    analysis = History(write_reads(tmp_path / "h", {"0": 5, "1": 5}, {"0": 10, "1": 0}), Model.BANK).evaluate()
    assert analysis.verdict is Verdict.VALID


@pytest.mark.parametrize("value", [None, 7, [1, 2], {"0": "five"}, {"0": 2**70}])
def test_bank_history_with_a_foreign_read_is_invalid(tmp_path: Path, value: Any) -> None:
    """A read must map accounts to numbers that fit in 64 bits."""
    with pytest.raises(HistoryError, match="line 2: a bank read must return"):
        History(write_reads(tmp_path / "h", value), Model.BANK)
