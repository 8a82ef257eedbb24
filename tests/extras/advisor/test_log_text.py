"""Test that a log summary covers the entire log, handles common formats, and sorts by severity."""

import bz2
import gzip
import io
import json
import lzma
import random
import tarfile
from collections.abc import Callable

import pytest

from console.extras.advisor.checks import log_text
from console.extras.advisor.file_facts import read_attached_file
from console.util.markdown import render


def build_line(level: str, message: str, fields: str = "") -> str:
    return f'[2025/01/02 03:04:05.678 +00:00] [{level}] [peer.rs:12] ["{message}"] {fields}\n'


async def summarize_bytes(raw: bytes) -> str:
    return (await read_attached_file(io.BytesIO(raw), "log", "logs")).summary


def summarize_log(text: str) -> str:
    return render(log_text.summarize_log(text))


def list_rows(summary: str) -> list[str]:
    return [line for line in summary.splitlines() if line.startswith("- ")]


FORMATS = [
    '[2025/01/02 03:04:05.678 +00:00] [ERROR] [a.rs:1] ["{message}"] [key={value}]',
    "2019/01/02 03:04:05.678 ERRO a.rs:1: {message} for {value}",
    "2019/01/02 03:04:05.678 a.go:1: [error] {message} for {value}",
    "2025-01-02T03:04:05Z\terror\ta.go:1\t{message} for {value}",
    'time="2025-01-02T03:04:05Z" level=error msg="{message}" key={value}',
    "2025-01-02T03:04:05Z Error {message} for {value}",
    "E0102 03:04:05.678901       1 a.go:1] {message} for {value}",
    "2019-01-02 03:04:05.678901 E | rafthttp: {message} for {value}",
    "\x1b[31mERROR\x1b[0m {message} for {value}",
    '{{"note":"INFO","level":"error","message":"{message}","key":"{value}"}}',
    '{{"level":50,"msg":"{message}","key":"{value}"}}',
]
# No prefix, Compose (a service named "info", not a level), kubectl, CRI and journald.
PREFIXES = [
    "", "info  | ", "[pod/basic-tikv-0/tikv] ", "2025-01-02T03:04:05.678Z stderr F ", "Jan 02 03:04:05 a tikv[71]: ",
]  # fmt: skip


@pytest.mark.parametrize("form", FORMATS)
def test_repeats_are_counted_by_their_message_in_every_format(form: str) -> None:
    rng = random.Random(1)
    messages = ["disk is gone"] + ["key is locked"] * 12
    lines = [form.format(message=message, value=rng.randbytes(8).hex()) for message in messages]
    prefixed_logs = [[prefix + line for line in lines] for prefix in PREFIXES]
    docker_json_log = [json.dumps({"log": f"{line}\n", "stream": "stderr"}) for line in lines]

    for log in (*prefixed_logs, docker_json_log):
        summary = summarize_log("\n".join(log))
        assert summary.startswith("13 lines: 13 ERROR."), summary

        frequent, rare = list_rows(summary)
        assert frequent.startswith("- 12 times, first in line 2:")
        assert "disk is gone" in rare


@pytest.mark.parametrize(
    "crash",
    [
        build_line("FATAL", "the reason"),
        "2019/01/02 03:04:05.678 ERRO hook.rs:1: thread 'a' panicked 'the reason'\n",
        "thread 'a' panicked at src/a.rs:1:2:\nthe reason\nstack backtrace:\n   0: rust_begin_unwind\n",
        "pd-1  | panic: the reason\npd-1  | goroutine 1 [running]:\n",
        "fatal error: the reason\n",
        "Jan 02 03:04:05 a kernel: Out of memory: Killed process 71 (the reason)\n",
    ],
)
def test_crash_is_listed_before_errors_and_warnings(crash: str) -> None:
    noise = [build_line(level, f"{letter} is slow") for level in ("WARN", "ERROR") for letter in "ghijklmnopqrstuvwxyz"]
    rows = list_rows(summarize_log("".join(noise * 2) + crash))
    assert "the reason" in rows[0]
    assert "ERROR" in rows[1]
    # Only 6 of the 20 distinct warnings are listed, and each occurs twice.
    assert rows[-1] == "- and 14 more types of WARN, in 28 lines"


START = build_line("INFO", "Welcome to TiKV")
STOP = build_line("INFO", "receive signal 15, stopping server...")


def test_starts_are_counted_for_each_component() -> None:
    events = [(0, START), (1, START), (2, START), (1, STOP), (1, START), (2, START), (2, START)]
    log = "".join(f"tikv{store}-1  | {line}" for store, line in events)
    assert list_rows(summarize_log(log)) == [
        "- 3 starts of TiKV (tikv2-1), 2 of them after an unclean shutdown, such as a kill or crash; first in line 6",
        "- 2 starts of TiKV (tikv1-1), each after a graceful shutdown",
    ]


def test_single_start_is_reported_only_after_an_unclean_shutdown() -> None:
    earlier = build_line("INFO", "became leader").replace("04:05", "03:05")  # a minute before START
    assert "1 start of TiKV, 1 of them after an unclean" in summarize_log(earlier + START)
    assert not list_rows(summarize_log(earlier + STOP + START))


def test_journald_starts_with_different_pids_belong_to_one_component() -> None:
    journal = f"Jan 02 03:04:05 a tikv[71]: {START}Feb  3 04:05:06 a tikv[98]: {START}"
    assert "2 starts of TiKV (a tikv), 1 of them" in summarize_log(journal)


@pytest.mark.parametrize(
    "encode",
    [
        pytest.param(str.encode, id="plain"),
        pytest.param(lambda text: gzip.compress(text.encode()), id="gzip"),
        pytest.param(
            lambda text: gzip.compress(text[:999].encode()) + gzip.compress(text[999:].encode()), id="concatenated gzip"
        ),
        pytest.param(lambda text: text.encode("utf-16"), id="utf-16"),
        pytest.param(lambda text: text.encode("utf-16-be"), id="utf-16-be"),
        pytest.param(lambda text: text.replace("\n", "\r\n").encode(), id="crlf"),
        pytest.param(lambda text: text.encode("utf-8-sig"), id="BOM"),
        pytest.param(lambda text: text.replace("the end", "café").encode("cp1252"), id="invalid byte"),
        pytest.param(lambda text: bytes(5000) + text.encode(), id="leading NUL bytes"),
    ],
)
async def test_a_long_log_is_read_to_its_end(encode: Callable[[str], bytes]) -> None:
    text = build_line("INFO", "became follower") * 20_000 + build_line("FATAL", "the end")
    summary = await summarize_bytes(encode(text))

    assert summary.startswith("20,001 lines: 1 FATAL, 20,000 INFO.\n")
    assert "first in line 20,001" in summary


async def test_unread_part_of_a_log_is_reported() -> None:
    lines = (
        build_line("ERROR", "early") + build_line("INFO", "x" * 900_000) + "something\n" + build_line("FATAL", "late")
    )
    summary = await summarize_bytes(gzip.compress(lines.encode())[:-6])  # cuts only the gzip trailer
    for expected in ("early", "late", "1 without a level", "Long lines were truncated", "compressed file is truncated"):
        assert expected in summary


@pytest.mark.parametrize(
    "raw",
    [
        pytest.param(bz2.compress(b"a"), id="bzip2"),
        pytest.param(lzma.compress(b"a"), id="xz"),
        pytest.param(b"PK\x03\x04\n\0\0\0\0\0logs/", id="zip of a directory"),
        pytest.param(gzip.compress(tarfile.TarInfo("tikv.log").tobuf() + b"a\n"), id="gzipped tar"),
        pytest.param(random.Random(1).randbytes(9000), id="binary"),
    ],
)
async def test_unsupported_file_is_rejected(raw: bytes) -> None:
    with pytest.raises(ValueError, match="save the file as UTF-8"):
        await summarize_bytes(raw)


def test_distinct_messages_are_capped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_text, "MAX_DISTINCT_MESSAGES", 5)
    text = "".join(build_line("WARN", "x" * n) for n in range(1, 100)) + build_line("WARN", "often") * 3
    summary = summarize_log(text)

    assert "Too many distinct messages" in summary
    assert list_rows(summary)[0].startswith("- 3 times")  # "often" is counted although it came after the cap was hit.
