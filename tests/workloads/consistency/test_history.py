"""Test `history check` with Jepsen formats, common file encodings and invalid files.

Events are written as (process, type, function, value) rows. An operation has an invocation and a completion event.
"""

import gzip
import json
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from console.cli.main import run as run_command
from console.model.consistency import Operation, OperationOutcome
from console.util.input.caps import Cap
from console.workloads.consistency import history_parser, history_text
from console.workloads.consistency.history_writer import HistoryWriter

from .histories import format_lines

# The exit codes of `history check`.
VALID = 0
VIOLATED = 1
BAD_INPUT = 2
NOT_TESTED = 6


def build_events(*rows: tuple[Any, ...]) -> list[dict[str, Any]]:
    return [dict(zip(("process", "type", "f", "value", "time"), row, strict=False)) for row in rows]


WRITE_1 = (0, "invoke", "write", 1), (0, "ok", "write", 1)
READ_1 = (1, "invoke", "read", None), (1, "ok", "read", 1)
# A violation: 1 is read after a cas replaced it with 2. LINES and EDN hold the same six events, one per line.
STALE_READ = build_events(*WRITE_1, (0, "invoke", "cas", [1, 2]), (0, "ok", "cas", [1, 2]), *READ_1)
LINES = format_lines(STALE_READ)
EDN = """{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1N}
{:process 0, :type :invoke, :f :cas, :value [1 2]}
{:process 0, :type :ok, :f :cas, :value [1 2]}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 1, :type :ok, :f :read, :value 1}
"""


class Result(NamedTuple):
    code: int
    output: str


@pytest.fixture
def check(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Any:
    """Return a function that runs `history check` on file content, and returns the exit code and output."""

    def run(content: str | bytes, *options: str) -> Result:
        (tmp_path / "h.json").write_bytes(content.encode() if isinstance(content, str) else content)
        code = run_command(["history", "check", str(tmp_path / "h.json"), *options])
        return Result(code, "".join(capsys.readouterr()))

    return run


@pytest.mark.parametrize(
    "content",
    [
        pytest.param(LINES, id="JSON lines"),
        pytest.param(LINES.rstrip(), id="no final newline"),
        pytest.param(json.dumps(STALE_READ), id="JSON list"),
        pytest.param(json.dumps(STALE_READ, indent=2), id="indented JSON"),
        pytest.param("\ufeff" + LINES.replace("\n", "\r\n\r\n"), id="BOM and CRLF"),
        pytest.param(LINES.encode("utf-16"), id="UTF-16"),
        pytest.param(gzip.compress(LINES.encode(), mtime=0), id="gzip"),
        pytest.param(
            format_lines(event | {"type": f":{event['type']}", "f": f":{event['f']}"} for event in STALE_READ),
            id="keywords in JSON",
        ),
        pytest.param(EDN, id="EDN"),
        pytest.param(f"; saved\n({EDN}) ; the end", id="EDN list with comments"),
        pytest.param("[" + EDN.replace("{", "#jepsen.history.Op{") + "]", id="tagged EDN records"),
    ],
)
def test_every_form_of_a_file_gets_the_same_verdict(check: Any, content: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    # Use tiny buffers for reading and format detection, so that events span block boundaries.
    monkeypatch.setattr(history_text, "BLOCK_LENGTH", 7)
    monkeypatch.setattr(history_text, "HEAD_LENGTH", 50)

    code, output = check(content, "--json")

    report = json.loads(output)
    assert code == VIOLATED
    assert report["verdict"] == "violated"
    assert report["checked"] == 3
    assert [operation["began"]["event"] for operation in report["evidence"]] == [1, 3, 5]  # the three invocations


def build_keyed(key: int, *rows: tuple[Any, ...]) -> list[tuple[Any, ...]]:
    """Wrap each value as [key, value], which is Jepsen's format for independent keys."""
    return [(*row[:3], [key, row[3]]) for row in rows]


ADD_1 = (0, "invoke", "add", 1), (0, "ok", "add", 1)
INVOKE_WRITE_1 = (0, "invoke", "write", 1)
INVOKE_READ = (1, "invoke", "read", None)
READ_NOTHING = (1, "invoke", "read", None), (1, "ok", "read", None)


@pytest.mark.parametrize(
    ("rows", "code"),
    [
        pytest.param(
            [("nemesis", "info", "start", "cut"), *WRITE_1, (-1, "info", "stop", None), *READ_1],
            VALID,
            id="nemesis events",
        ),
        pytest.param([INVOKE_WRITE_1, *READ_1], VALID, id="unfinished write is read"),
        pytest.param(
            [INVOKE_WRITE_1, (0, "info", "write", "timed-out"), *READ_NOTHING, *READ_1],
            VALID,
            id="timed-out write applies late",
        ),
        pytest.param([INVOKE_WRITE_1, (0, "fail", "write", 1), *READ_1], VIOLATED, id="failed write is read"),
        pytest.param([(0, "invoke", "write", True), (0, "ok", "write", True), *READ_1], VIOLATED, id="true is not 1"),
        pytest.param(
            [*build_keyed(1, *WRITE_1), *build_keyed(2, *READ_NOTHING), *build_keyed(1, *READ_1)],
            VALID,
            id="independent keys",
        ),
        pytest.param([*build_keyed(1, *WRITE_1), *build_keyed(2, *READ_1)], VIOLATED, id="value of another key"),
        pytest.param(
            [*build_keyed(1, *WRITE_1), INVOKE_READ, (1, "ok", "read", [2, None])], VALID, id="key only in completion"
        ),
        pytest.param(
            [(*row, t) for row, t in zip((*READ_1, *WRITE_1), (30, 40, 10, 20), strict=True)],
            VALID,
            id="times override file order",
        ),
        pytest.param([], NOT_TESTED, id="no events"),
    ],
)
def test_jepsen_register_history_gets_its_verdict(check: Any, rows: Any, code: int) -> None:
    assert check(json.dumps(build_events(*rows)), "--model", "register").code == code


@pytest.mark.parametrize(
    ("rows", "code"),
    [
        pytest.param([*ADD_1, INVOKE_READ, (1, "ok", "read", [1])], VALID, id="element is read"),
        pytest.param([*ADD_1, INVOKE_READ, (1, "ok", "read", [])], VIOLATED, id="element is lost"),
        pytest.param(build_keyed(1, *ADD_1, INVOKE_READ, (1, "ok", "read", [1])), VALID, id="with a key"),
        pytest.param(ADD_1, NOT_TESTED, id="never read"),
    ],
)
def test_jepsen_set_history_gets_its_verdict(check: Any, rows: Any, code: int) -> None:
    assert check(json.dumps(build_events(*rows)), "--model", "set").code == code


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        pytest.param("", "line 1: the file is empty", id="empty"),
        pytest.param(LINES[:-20], "line 6: invalid JSON", id="truncated JSON line"),
        pytest.param(json.dumps(STALE_READ)[:-1], "unterminated list", id="truncated JSON list"),
        pytest.param(
            "{:process 0, :type :invoke}", "line 1: an event must be an object", id="event without a function"
        ),
        pytest.param(EDN[:-9], "is the file truncated?", id="truncated EDN"),
        pytest.param(
            EDN.replace("[1 2]", "[1 2)"), "line 3: invalid EDN: mismatched closing bracket for [", id="wrong bracket"
        ),
        pytest.param("{:value " + "#a [" * 100_000, "nested deeper", id="deep EDN"),
        pytest.param("0\t:invoke\t:write\t[1 3]\n", "use history.edn in the same directory", id="Jepsen text table"),
        pytest.param(LINES + "7\n", "line 7: an event must be an object", id="number as an event"),
        pytest.param(LINES.replace('"ok"', '"okay"'), "line 2: type is 'okay'", id="unknown type"),
        pytest.param(LINES.replace("cas", "txn"), "line 3: f is 'txn'", id="unknown function"),
        pytest.param(
            LINES.replace("[1, 2]", "2"), "line 3: a cas value must be [expected, new]", id="cas without a pair"
        ),
        pytest.param(
            format_lines(STALE_READ[1:]),
            "line 1: process 0 completes a write that it never invoked",
            id="no invocation",
        ),
        pytest.param(format_lines(build_events(*ADD_1)), "use --model set", id="set checked as a register"),
        pytest.param(LINES.encode() + b'{"f": "\xe9"}', "line 7: not UTF-8 text", id="not UTF-8"),
        pytest.param("[" * 100_000, "nested deeper", id="deep JSON"),
        pytest.param(LINES * 2, "line 11: more than 10 events", id="over the patched limit"),
        pytest.param(b"JEPSEN\0\0\0\1\x80", "not UTF-8 text", id="Jepsen store"),
        pytest.param(gzip.compress(b"run/".ljust(257, b"\0") + b"ustar\0"), "not UTF-8 text", id="tar"),
        pytest.param(b"\xc0\xe8\x02\x05\xff", "not UTF-8 text", id="binary"),
        pytest.param("{:perf {:valid? true},\n :op {:process 1}}", "verdict file, results.edn", id="Jepsen results"),
        pytest.param(
            "2024-01-05 10:00:00,123{GMT}\tINFO\t[main] jepsen.core: Running test", "this is a log", id="Jepsen log"
        ),
    ],
)
def test_unreadable_history_is_a_one_line_error(
    check: Any, content: Any, cause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history_parser, "HISTORY_FILE", Cap(most_bytes=1_000_000, most_items=10))
    code, output = check(content)
    assert code == BAD_INPUT
    assert cause in output
    assert output.count("\n") == 1


def test_run_directory_resolves_to_its_history_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def check_directory() -> Result:
        return Result(run_command(["history", "check", str(tmp_path)]), capsys.readouterr().err)

    assert "no history.edn" in check_directory().output

    (tmp_path / "history-1.jsonl").write_text(LINES)
    assert check_directory() == (VIOLATED, f"checking {tmp_path}/history-1.jsonl\n")

    (tmp_path / "history-2.jsonl").write_text(LINES)
    assert "history-1.jsonl, history-2.jsonl; specify one" in check_directory().output

    (tmp_path / "history.edn").write_text(EDN)  # Jepsen's own file name takes precedence.
    assert check_directory() == (VIOLATED, f"checking {tmp_path}/history.edn\n")


def test_a_written_history_is_evaluated_with_its_clients_stores_and_times(check: Any, tmp_path: Path) -> None:
    by_client_3 = partial(Operation, 3, key="r1")
    operations = [
        by_client_3("write", 40, OperationOutcome.UNKNOWN, began=1.0, ended=2.0),
        by_client_3("write", 41, OperationOutcome.DONE, began=11.8, ended=11.9),
        # A failed cas acts as a read. This one finds the key empty, so the acknowledged write was lost.
        by_client_3("cas", (7, 8), OperationOutcome.NOT_DONE, began=12.4, ended=12.5, node="tikv2", found=(None,)),
    ]
    with HistoryWriter(tmp_path / "own.jsonl") as writer:
        for operation in operations:
            writer.add_invocation(operation)
            writer.add_completion(operation)

    code, output = check((tmp_path / "own.jsonl").read_bytes())

    assert code == VIOLATED
    assert output.splitlines()[:2] == [
        "violated: 2 operations checked, 1 write got no response",
        "Client 3 found nothing in a swap on tikv2 at 12.4s, although the write of 41 was acknowledged at 11.9s.",
    ]


def test_clojure_output_beside_the_operations_is_skipped(check: Any) -> None:
    nemesis = r"""{:process :nemesis, :type :info, :f :start, :value [:isolated {"n1" #{"n2" "n3"},
     [1 2] (a/b \} \newline)}]
     :error #error {:cause "a \"}\"
     b", :at [clojure.lang.AFn$1 run "AFn.java" 22]}, :on #object[java.net.Socket 0x1f "S[a=/1]"], #_ :gone
     :more [#inst "2024-01-01" ##Inf 1/2 -1.5E-3 2.5M #"\d+" #'a/b #:x{:y 1} #_ 7]}
    """
    assert check(nemesis + EDN).code == VIOLATED  # The stale read in EDN is still found.


def test_edn_bank_balances_are_parsed(check: Any) -> None:
    # One read of two accounts that hold 5 each. `5M` is a Clojure BigDecimal.
    bank = "{:process 0 :type :invoke :f :read}{:process 0 :type :ok :f :read :value {0 5, 1 5M}}"
    assert check(bank * 2, "--model", "bank").code == VALID
    assert check(bank + bank.replace("5M", "nil"), "--model", "bank").code == VIOLATED


def call(function: str, invoked: Any, returned: Any = ..., outcome: str = "ok") -> list[tuple[Any, ...]]:
    """Return the two events of an operation. By default, the completion repeats the invoked value."""
    return [(0, "invoke", function, invoked), (0, outcome, function, invoked if returned is ... else returned)]


def read(returned: Any) -> list[tuple[Any, ...]]:
    return call("read", None, returned)


TRANSFER = call("transfer", {"from": 0, "to": 1, "amount": 5})
BALANCES = read({"0": 5, "1": 5})
FROM_ZERO = [*read(0), *call("cas", [0, 3]), *read(3)]  # valid only if the register starts at 0
# Each case has the events, command options, exit code and a part of the output.
CASES = {
    # Other Jepsen workloads reuse `read`, `write` and `add`. They are rejected, to avoid reporting false violations.
    "long fork": ([*call("write", [["w", 0, 1]]), *read([["r", 0, 1]])], "", BAD_INPUT, "transaction steps"),
    "sequential": ([*call("write", 0), *call("read", 0, returned=[0, ["0_0"]])], "", BAD_INPUT, "with an argument"),
    "versions": (
        [*call("write", [None, 3], returned=[1, 3]), *read([1, 3])],
        "",
        BAD_INPUT,
        "different invocation and completion values",
    ),
    "dirty read": (
        [*call("write", 1), *call("write", 2), *call("read", 1), *call("read", 3, returned=3, outcome="fail")],
        "",
        BAD_INPUT,
        "argument",
    ),
    "comments": (
        [*call("write", [1, 7]), *call("read", [1, None], returned=[1, [7]])],
        "",
        BAD_INPUT,
        "every read returns a list",
    ),
    "rows with versions": (
        [*call("write", 1), *read({"value": 1, "version": 2})],
        "",
        BAD_INPUT,
        "every read returns a map",
    ),
    "several registers": (
        [*call("write", {"a": 1}), *call("write", {"b": 2}), *read({"a": 1, "b": 2})],
        "",
        BAD_INPUT,
        "maps",
    ),
    "keys or pairs": ([*call("write", [1, 3]), *call("write", [2, 4]), *read([1, 3])], "", BAD_INPUT, "[key, null]"),
    "balances": (BALANCES, "", BAD_INPUT, "--model bank"),
    "counter": ([*call("add", 1), *read(1)], "--model set", BAD_INPUT, "must return a list"),
    "unnamed add": (
        [*call("add", None, returned=1), *call("add", None, returned=None, outcome="info"), *read([1, 2])],
        "--model set",
        BAD_INPUT,
        "both unknown",
    ),
    # Registers, the default model. For all models, NOT_TESTED means that no read could have revealed a lost write.
    "one damaged read": ([*call("write", 1), *read(1), *read([1])], "", VIOLATED, "no client wrote it"),
    "invented value": ([*call("write", 1), *read(9)], "", VIOLATED, "no client wrote it.\n"),
    "first value": (FROM_ZERO, "", BAD_INPUT, "--initial 0"),
    "first value given": (FROM_ZERO, "--initial 0", VALID, "3 operations"),
    "first value again": ([*FROM_ZERO, *read(0)], "--initial 0", VIOLATED, "swap of 0 for 3"),
    "first value lost": (read(None), "--initial 0", VIOLATED, "before the history began"),
    "first value or a read of the future": ([*FROM_ZERO, *call("write", 0)], "", VIOLATED, "--initial 0"),
    "first value is no JSON": (FROM_ZERO, "--initial zero", BAD_INPUT, "is not valid JSON"),
    "register read early": ([*read(None), *call("write", 1), *call("write", 2)], "", NOT_TESTED, "after 2 of 2"),
    # Sets
    "set read early": (
        [*call("add", 1), *read([1]), *call("add", 2)],
        "--model set",
        NOT_TESTED,
        "1 acknowledged element",
    ),
    "duplicate": ([*call("add", 1), *read([1, 1])], "--model set", VIOLATED, "1 2 times"),  # element 1, twice
    "added twice": ([*call("add", 1), *call("add", 1), *read([1, 1])], "--model set", VALID, "valid"),
    "damaged set": ([*call("add", 1), *read([1]), *read(1)], "--model set", VIOLATED, "a set must be a list"),
    # Banks. Every read must have the same accounts and total as the first.
    "bank read early": ([*BALANCES, *BALANCES, *TRANSFER], "--model bank", NOT_TESTED, "after 1 of 1"),
    "bank read once": ([*TRANSFER, *BALANCES], "--model bank", NOT_TESTED, "only once"),
    "no balance": ([*read({"0": 10, "1": None}), *BALANCES], "--model bank", VIOLATED, "read nothing in account 1"),
    "no accounts": ([*BALANCES, *read(None)], "--model bank", VIOLATED, "a bank must map accounts"),
    "overdrawn": (read({"0": 11, "1": -1}), "--model bank", VIOLATED, "--negative-balances"),
    "overdraft allowed": (read({"0": 11, "1": -1}), "--model bank --negative-balances", VALID, "valid"),
}


@pytest.mark.parametrize("name", CASES)
def test_history_check_verdicts_and_exit_codes(check: Any, name: str) -> None:
    rows, options, expected_code, message = CASES[name]
    content = json.dumps(build_events(*rows))

    as_text = check(content, *options.split())
    as_json = check(content, "--json", *options.split())

    assert as_text.code == expected_code, as_text.output
    assert message in as_text.output
    assert as_json.code == expected_code
