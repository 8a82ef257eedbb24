"""Test `history check` on files: Jepsen's forms, files as people save them, and what cannot be read."""

from __future__ import annotations

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from console.boundary.caps import Cap
from console.cli.main import run as run_command
from console.consistency import history
from console.consistency.history import HistoryWriter
from console.model.consistency import Ending, Operation

from .histories import format_lines


def build_events(*rows: tuple[Any, ...]) -> list[dict[str, Any]]:
    return [dict(zip(("process", "type", "f", "value", "time"), row, strict=False)) for row in rows]


WRITE_1 = (0, "invoke", "write", 1), (0, "ok", "write", 1)
READ_1 = (1, "invoke", "read", None), (1, "ok", "read", 1)
STALE_READ = build_events(*WRITE_1, (0, "invoke", "cas", [1, 2]), (0, "ok", "cas", [1, 2]), *READ_1)
LINES = format_lines(STALE_READ)


@pytest.fixture
def check(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Any:
    def run(content: str | bytes, *options: str) -> tuple[int, str]:
        (tmp_path / "h.json").write_bytes(content.encode() if isinstance(content, str) else content)
        code = run_command(["history", "check", str(tmp_path / "h.json"), *options])
        return code, "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize(
    "content",
    [
        LINES,
        LINES.rstrip(),
        json.dumps(STALE_READ),
        json.dumps(STALE_READ, indent=2),
        "\ufeff" + LINES.replace("\n", "\r\n\r\n"),
        LINES.encode("utf-16"),
        gzip.compress(LINES.encode(), mtime=0),
        format_lines(e | {"type": f":{e['type']}", "f": f":{e['f']}"} for e in STALE_READ),
    ],
    ids=range(8),
)
def test_every_form_of_a_file_gets_the_same_verdict(check: Any, content: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "BLOCK_LENGTH", 7)
    code, output = check(content, "--json")
    answer = json.loads(output)
    assert (code, answer["verdict"], answer["checked"]) == (1, "violated", 3)
    assert [each["began"]["event"] for each in answer["evidence"]] == [1, 3, 5]


def build_keyed(key: int, *rows: tuple[Any, ...]) -> list[tuple[Any, ...]]:
    return [(*row[:3], [key, row[3]]) for row in rows]


ADD_1, READ_SET = ((0, "invoke", "add", 1), (0, "ok", "add", 1)), (1, "invoke", "read", None)
READ_NOTHING = (1, "invoke", "read", None), (1, "ok", "read", None)


@pytest.mark.parametrize(
    ("rows", "model", "code"),
    [
        ([("nemesis", "info", "start", "cut"), *WRITE_1, (-1, "info", "stop", None), *READ_1], "register", 0),
        ([WRITE_1[0], *READ_1], "register", 0),
        ([WRITE_1[0], (0, "info", "write", "timed-out"), *READ_NOTHING, *READ_1], "register", 0),
        ([WRITE_1[0], (0, "fail", "write", 1), *READ_1], "register", 1),
        ([(0, "invoke", "write", True), (0, "ok", "write", True), *READ_1], "register", 1),
        ([*build_keyed(1, *WRITE_1), *build_keyed(2, *READ_NOTHING), *build_keyed(1, *READ_1)], "register", 0),
        ([*build_keyed(1, *WRITE_1), *build_keyed(2, *READ_1)], "register", 1),
        ([*build_keyed(1, *WRITE_1), READ_1[0], (1, "ok", "read", [2, None])], "register", 0),
        ([(*row, t) for row, t in zip((*READ_1, *WRITE_1), (30, 40, 10, 20), strict=True)], "register", 0),
        ([], "register", 6),
        ([*ADD_1, READ_SET, (1, "ok", "read", [1])], "set", 0),
        ([*ADD_1, READ_SET, (1, "ok", "read", [])], "set", 1),
        ([*build_keyed(1, *ADD_1, READ_SET, (1, "ok", "read", [1]))], "set", 0),
        (ADD_1, "set", 6),
    ],
)
def test_jepsens_forms(check: Any, rows: Any, model: str, code: int) -> None:
    assert check(json.dumps(build_events(*rows)), "--model", model)[0] == code


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("", "line 1: it is empty"),
        (LINES[:-20], "line 6: not JSON"),
        (json.dumps(STALE_READ)[:-1], "the list has no end"),
        ("{:process 0, :type :invoke}", "this is EDN"),
        (LINES + "7\n", "line 7: an event is an object"),
        (LINES.replace('"ok"', '"okay"'), "line 2: type is 'okay'"),
        (LINES.replace("cas", "txn"), "line 3: f is 'txn'"),
        (LINES.replace("[1, 2]", "2"), "line 3: the value of a cas is [expected, new]"),
        (format_lines(STALE_READ[1:]), "line 1: process 0 ends a write that it has not invoked"),
        (format_lines(build_events(*ADD_1)), "use --model set"),
        (LINES.encode() + b'{"f": "\xe9"}', "line 7: it is not UTF-8"),
        ("[" * 100_000, "nested deeper"),
        (LINES * 2, "line 11: more than 10 events"),
    ],
    ids=range(13),
)
def test_what_cannot_be_read_is_one_line(check: Any, content: Any, cause: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "HISTORY_FILE", Cap(1_000_000, 10))
    code, output = check(content)
    assert code == 2
    assert cause in output
    assert output.count("\n") == 1


def test_a_written_history_is_judged_with_its_clients_stores_and_times(check: Any, tmp_path: Path) -> None:
    with HistoryWriter(tmp_path / "own.jsonl") as writer:
        for operation in (
            Operation(3, "write", 40, Ending.UNKNOWN, 1.0, 2.0, "r1"),
            Operation(3, "write", 41, Ending.DONE, 11.8, 11.9, "r1"),
            Operation(3, "cas", (7, 8), Ending.NOT_DONE, 12.4, 12.5, "r1", "tikv2", (None,)),
        ):
            writer.add_invocation(operation)
            writer.add_completion(operation)
    code, output = check((tmp_path / "own.jsonl").read_bytes())
    assert code == 1
    assert output.splitlines()[:2] == [
        "violated: 2 operations checked, 1 unknown",
        "Client 3 found nothing in a swap on tikv2 at 12.4 s, although the write of 41 was acknowledged at 11.9 s.",
    ]
