"""Test that the `unsettled` oracle tolerates normal TiFlash and TiDB behavior.

It reports a violation if, after a fault, there are more learners than before or the resolved timestamp is stalled.
"""

from pathlib import Path
from typing import Any

import pytest

from console.demo.tape.virtual_session import run_in_virtual_time
from console.model.oracles import OracleResult
from console.settings import Settings
from console.tikv.pd_client import PdResponse
from console.tikv.timestamp_client import LOGICAL_BITS
from console.util.structs import replace
from console.workloads.consistency.config import build_config
from console.workloads.consistency.oracles.settling import SettlingChecker

from .sql_lab import build_lab


def run_oracle(
    *, tiflash_learners: int = 0, tikv_learners: int = 0, timestamp_advances: bool = True, through_sql: bool = False
) -> OracleResult:
    """Return the result after the given number of learners have appeared."""

    async def scenario() -> OracleResult:
        lab = build_lab()
        began = lab.read_wall()
        learners = {"tikv": 0, "tiflash": 0}

        async def answer(_method: str, path: str, **_: Any) -> PdResponse:
            """Return one body that serves as PD's store list, region check and minimum resolved timestamp."""
            tikv = {"id": 1, "state_name": "Up", "labels": []}
            tiflash = {"id": 2, "state_name": "Up", "labels": [{"key": "engine", "value": "tiflash"}]}
            stores = [
                {"store": tikv, "status": {"learner_count": learners["tikv"]}},
                {"store": tiflash, "status": {"learner_count": learners["tiflash"]}},
            ]
            resolved = int(1000 * (lab.read_wall() if timestamp_advances else began)) << LOGICAL_BITS
            count = sum(learners.values()) if path.endswith("learner-peer") else 0
            return PdResponse("pd0", 200, {"count": count, "stores": stores, "min_resolved_ts": resolved})

        lab.pd.request_any = lambda method, path, *_, **__: answer(method, path)
        config = replace(
            build_config(lab, Path(), Settings(), "run", range_count=3), settle_s=3, through_sql=through_sql
        )
        oracle = SettlingChecker(config, lab, None)
        await oracle.prepare()  # takes the baseline
        learners.update(tikv=tikv_learners, tiflash=tiflash_learners)
        return await oracle.conclude()

    return run_in_virtual_time(scenario())


@pytest.mark.thorough
def test_only_learners_on_tikv_count() -> None:
    """TiFlash replicas are always learners."""
    assert run_oracle(tiflash_learners=1).violations == 0
    assert run_oracle(tikv_learners=1).violations == 1


@pytest.mark.thorough
def test_stalled_timestamp_is_not_measured_with_tidb() -> None:
    """A long TiDB transaction can hold a lock, which legitimately holds back the resolved timestamp."""
    assert run_oracle(timestamp_advances=False).violations == 1
    result = run_oracle(timestamp_advances=False, through_sql=True)
    assert result.violations == 0
    assert "not measured" in result.message
