"""The bank finds lost transfers, which leave its total unchanged."""

from pathlib import Path
from random import Random

import pytest

from console.model.consistency import Model, Operation, OperationOutcome, Verdict
from console.util.structs import replace
from console.workloads.consistency.checker import check_history
from console.workloads.consistency.history import History
from console.workloads.consistency.history_text import HistoryError
from console.workloads.consistency.history_writer import HistoryWriter
from console.workloads.consistency.workloads import WORKLOADS

DONE = OperationOutcome.DONE


def read(began: float, ended: float, version: int) -> Operation:
    return Operation(0, "read", {"0": 5, "1": 5}, DONE, began, ended, account_versions=((0, version), (1, version)))


def transfer(began: float, ended: float, version: int, client: int = 1) -> Operation:
    value = {"from": 0, "to": 1, "amount": 1}
    return Operation(client, "transfer", value, DONE, began, ended, account_versions=((0, version), (1, version)))


def write_history(path: Path, operations: list[Operation]) -> Path:
    with HistoryWriter(path) as writer:
        events = [(op.began, writer.add_invocation, replace(op, account_versions=())) for op in operations]
        events += [(op.ended, writer.add_completion, op) for op in operations]
        for _, add, operation in sorted(events, key=lambda event: event[0]):
            add(operation)
    return path


UNKNOWN_TRANSFER = replace(transfer(4, 5, 1), outcome=OperationOutcome.UNKNOWN, account_versions=())
CASES = {
    "later read sees it": ([read(4, 5, 1)], Verdict.VALID),
    "later read misses it": ([read(4, 5, 0)], Verdict.VIOLATED),
    "concurrent read misses it": ([read(2.5, 5, 0)], Verdict.VALID),
    "later transfer misses it": ([transfer(4, 5, 0), read(6, 7, 1)], Verdict.VIOLATED),
    "concurrent transfer misses it": ([transfer(2.5, 5, 0, client=2), read(6, 7, 1)], Verdict.VIOLATED),
    "next transfer is acknowledged first": ([transfer(2.2, 2.8, 1, client=2), read(6, 7, 2)], Verdict.VALID),
    "unknown transfer commits": ([UNKNOWN_TRANSFER, read(6, 7, 2)], Verdict.VALID),
    "unknown transfer aborts": ([UNKNOWN_TRANSFER, read(6, 7, 1)], Verdict.VALID),
}


@pytest.mark.parametrize("name", CASES)
def test_verdict_after_an_acknowledged_transfer(tmp_path: Path, name: str) -> None:
    later, verdict = CASES[name]
    operations = [read(0, 1, 0), transfer(2, 3, 0), *later]

    assert check_history(operations, Model.BANK).verdict is verdict
    assert History(write_history(tmp_path / "h", operations), Model.BANK).evaluate().verdict is verdict


def test_violation_names_the_lost_transfer() -> None:
    lost = transfer(2, 3, 0)
    analysis = check_history([read(0, 1, 0), lost, read(4, 5, 0)], Model.BANK)

    assert analysis.reason == (
        "Client 0 read version 0 of account 0 at 4.0s, "
        "although client 1 replaced it in an acknowledged transfer at 2.0s."
    )
    assert lost in analysis.evidence


@pytest.mark.parametrize("seed", range(20))
def test_compacted_history_reveals_any_rollback(seed: int) -> None:
    random = Random(seed)
    count = random.randint(1, 30)
    # Each transfer commits at `2 + version`, and its response takes long enough to overtake others.
    transfers = [transfer(2 + n - random.random(), 2 + n + 3 * random.random(), n) for n in range(count)]
    kept = WORKLOADS[Model.BANK].compact([read(0, 1, 0), *sorted(transfers, key=lambda op: op.ended)])

    assert len(kept) == 2
    assert check_history([*kept, read(50, 51, count)], Model.BANK).verdict is Verdict.VALID
    assert check_history([*kept, read(50, 51, random.randrange(count))], Model.BANK).verdict is Verdict.VIOLATED


def test_malformed_versions_are_bad_input(tmp_path: Path) -> None:
    path = write_history(tmp_path / "h", [replace(read(0, 1, 0), account_versions=((0, "new"),))])
    with pytest.raises(HistoryError, match=r"line 2: .*account_versions"):
        History(path, Model.BANK)
