"""Test the checker against known verdicts and two reference checkers, plus its evidence and search budget."""

import json
import os
import subprocess
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

import pytest

from console.model.consistency import Model, Operation, OperationOutcome, Verdict
from console.workloads.consistency.checker import check_history
from console.workloads.consistency.history import History

from .histories import END_OF_HISTORY, build_porcupine, format_lines, generate_case, generate_events, has_order

KNOWN_HISTORIES = os.environ.get("CHAOS_KNOWN_HISTORIES", "")
DONE, NOT_DONE, UNKNOWN = OperationOutcome  # Jepsen's ok, fail and info. UNKNOWN may apply at any later time.


def read_events(events: Any, folder: Path) -> History:
    (folder / "history.jsonl").write_text(format_lines(events))
    return History(folder / "history.jsonl", Model.REGISTER)


@pytest.mark.thorough
@pytest.mark.skipif(not KNOWN_HISTORIES, reason="CHAOS_KNOWN_HISTORIES names no folder of histories")
def test_jepsen_etcd_histories_match_known_verdicts() -> None:
    known = json.loads(Path(KNOWN_HISTORIES, "verdicts.json").read_text())
    verdicts = {name: History(Path(KNOWN_HISTORIES, name), Model.REGISTER).evaluate().verdict for name in known}
    assert len(verdicts) == 102  # the size of that data set
    assert verdicts == {name: Verdict.VALID if is_valid else Verdict.VIOLATED for name, is_valid in known.items()}


@pytest.mark.thorough
def test_checker_agrees_with_brute_force(tmp_path: Path) -> None:
    verdicts = Counter[Verdict]()
    for seed in range(1000):
        history = read_events(generate_case(seed, size=8), tmp_path)  # Two in three seeds corrupt the history.
        analysis = history.evaluate()
        verdicts[analysis.verdict] += 1
        is_linearizable = has_order(history.operations)  # tries every order
        assert (analysis.verdict is not Verdict.VIOLATED) == is_linearizable, seed
        if analysis.evidence:  # The operations cited as evidence must be a violation on their own.
            assert not has_order(analysis.evidence), seed

    assert min(verdicts[Verdict.VALID], verdicts[Verdict.VIOLATED]) > 200  # Both verdicts are well covered.
    assert not verdicts[Verdict.UNKNOWN]


@pytest.mark.thorough
def test_checker_agrees_with_porcupine(tmp_path: Path) -> None:
    if (porcupine := build_porcupine(tmp_path)) is None:
        pytest.skip("Porcupine needs Go and its module")
    cases = [generate_case(seed, size=40) for seed in range(2000)]
    text = "".join(format_lines(events) + END_OF_HISTORY for events in cases)

    answers = subprocess.run([porcupine], input=text, capture_output=True, text=True, check=True).stdout.split()

    for seed, (events, answer) in enumerate(zip(cases, answers, strict=True)):
        analysis = read_events(events, tmp_path).evaluate()
        # Porcupine also accepts a history that proves nothing, for which the checker returns NOT_TESTED.
        expected = (Verdict.VALID, Verdict.NOT_TESTED) if answer == "true" else (Verdict.VIOLATED,)
        assert analysis.verdict in expected, seed
        assert len(analysis.evidence) <= 8, seed  # short enough to read

    assert min(Counter(answers).values()) > 600  # Both answers are well covered.


def build_operations(*rows: tuple[str, Any] | tuple[str, Any, OperationOutcome]) -> list[Operation]:
    """Turn (function, value, outcome=DONE) rows into operations. Row N, from 1, is client N from N to N + 0.5s."""

    def build_operation(client: int, function: str, value: Any, outcome: OperationOutcome = DONE) -> Operation:
        return Operation(client, function, value, outcome, began=client, ended=client + 0.5)

    return [build_operation(client, *row) for client, row in enumerate(rows, 1)]


def test_stale_read_is_shrunk_to_three_operations_and_explained() -> None:
    noise = [Operation(0, "write", 100 + n, DONE, began=n / 10, ended=n / 10 + 0.05) for n in range(100)]
    evidence = (
        Operation(1, "write", 41, DONE, began=11.0, ended=11.1),
        Operation(2, "write", 44, DONE, began=11.8, ended=11.9),
        Operation(3, "read", 41, DONE, began=12.4, ended=12.5, node="tikv2"),
    )

    analysis = check_history([*noise, *evidence, Operation(4, "read", 44, DONE, began=13, ended=14)], Model.REGISTER)

    assert analysis.evidence == evidence
    assert analysis.reason == (
        "Client 3 read 41 from tikv2 at 12.4s, although the write of 44 was acknowledged at 11.9s."
    )


@pytest.mark.parametrize(
    ("rows", "reason"),
    [
        ([("write", 1), ("read", None)], "read nothing at 2.0s, although the write of 1 was acknowledged at 1.5s"),
        ([("write", 1), ("read", 7)], "read 7 at 2.0s, although no client wrote it"),
        ([("write", 1, NOT_DONE), ("read", 1)], "although the write of 1 was refused"),
        ([("read", 1), ("write", 1)], "although the write of 1 only started at 2.0s"),
        ([("write", 1), ("cas", (1, 2)), ("cas", (1, 3))], "swapped 1 for 3 at 3.0s, although the swap of 1 for 2"),
        ([("write", 1), ("write", 1), ("write", 2), ("read", 1)], "no write of 1 fits in between"),
        # A key with `add` operations is checked as a set.
        ([("add", 1), ("add", 2), ("read", (2,))], "without 1 at 3.0s, although the add of 1 was acknowledged"),
        ([("add", 1, UNKNOWN), ("read", (1,)), ("read", ())], "although client 2 had read it"),
        ([("add", 1, NOT_DONE), ("read", (1,))], "with 1 at 2.0s, although the add of 1 was refused"),
        ([("add", 1), ("read", (1, 9))], "although no client added it"),
    ],
)
def test_each_violation_type_is_explained(rows: list[Any], reason: str) -> None:
    analysis = check_history(build_operations(*rows), Model.REGISTER)
    assert analysis.verdict is Verdict.VIOLATED
    assert reason in analysis.reason


@pytest.mark.parametrize(
    ("rows", "verdict"),
    [
        pytest.param(
            [("write", 1, UNKNOWN), ("write", 2), ("read", 2), ("read", 1)],
            Verdict.VALID,
            id="unknown write applies last",
        ),
        pytest.param(
            [("add", 1, UNKNOWN), ("add", 2, UNKNOWN), ("read", ()), ("read", (2,))],
            Verdict.VALID,
            id="one unknown add applies late and one never",
        ),
        pytest.param([], Verdict.NOT_TESTED, id="empty history"),
        pytest.param(
            [("write", 1, UNKNOWN), ("read", None, NOT_DONE)], Verdict.NOT_TESTED, id="only register read failed"
        ),
        pytest.param([("add", 1), ("read", None, NOT_DONE)], Verdict.NOT_TESTED, id="only set read failed"),
    ],
)
def test_indeterminate_write_may_apply_late_and_no_reads_is_not_tested(rows: list[Any], verdict: Verdict) -> None:
    assert check_history(build_operations(*rows), Model.REGISTER).verdict is verdict


def test_search_budget_applies_only_to_repeated_values(tmp_path: Path) -> None:
    """With unique values, each read identifies its write, so no search is needed."""

    def generate_operations(values: int) -> list[Operation]:
        return read_events(generate_events(Random(1), size=300, clients=5, values=values), tmp_path).operations

    repeated = generate_operations(values=3)
    unique = generate_operations(values=0)  # 0 makes every value unique.

    assert check_history(repeated, Model.REGISTER).verdict is Verdict.VALID
    assert check_history(repeated, Model.REGISTER, budget=500).verdict is Verdict.UNKNOWN
    assert check_history(unique, Model.REGISTER, budget=0).verdict is Verdict.VALID

    # A violation on another key is found even if the budget runs out.
    lost = [Operation(1, "read", 5, DONE, began=0, ended=1, key="other")]  # Nobody wrote 5.
    assert check_history([*repeated, *lost], Model.REGISTER, budget=500).verdict is Verdict.VIOLATED
