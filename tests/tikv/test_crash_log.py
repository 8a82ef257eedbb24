"""Test extracting the crash reason from server output.

`find_crash_log` returns the first crash of one process. `find_final_crash` returns only a crash that ends the log.
A process that still logs more than 3s after a fatal message has survived it.

SNAPSHOT_PANIC is a TiKV FATAL line logged by lib.rs:481 at 19:32:06, with a backtrace and then `location=raft.rs:701`.
GO_PANIC is a PD "nil map" panic, a blank line and a goroutine dump. The *_WORDS constants are their summaries.
"""

import json
import random

import pytest

from console.model.crash import Shutdown
from console.tikv.crash_log import (
    MAX_EXCERPT_WIDTH,
    find_crash_log,
    find_final_crash,
    find_logged_end,
    read_logged_end,
    select_logged_since,
)
from console.util.input import caps

from .crash_logs import GO_PANIC, GO_WORDS, SAMPLES, SNAPSHOT_PANIC, SNAPSHOT_WORDS

GOROUTINE_DUMP = GO_PANIC.partition("\n\n")[2]
PD_STACK = "github.com/tikv/pd/pkg/utils/logutil.LogPanic\n\t/pd/pkg/utils/logutil/log.go:92\nrun\n\t/pd/tso/tso.go:33"


def log_line(time: str, level: str, rest: str) -> str:
    return f"[2026/12/26 {time}.000 +00:00] [{level}] [main.go:7] {rest}\n"


def summarize(text: str) -> str | None:
    crash = find_crash_log(text.split("\n"))
    return crash.summary if crash else None


@pytest.mark.parametrize(
    ("output", "summary"),
    [
        pytest.param(SNAPSHOT_PANIC, SNAPSHOT_WORDS, id="TiKV panic"),
        pytest.param(
            SNAPSHOT_PANIC.replace("   1: <unknown>", "   1: raft::step\\n" * 20_000),
            SNAPSHOT_WORDS,
            id="huge backtrace",
        ),
        pytest.param(SNAPSHOT_PANIC + log_line("19:32:07", "INFO", "[late]"), SNAPSHOT_WORDS, id="logs while dying"),
        pytest.param(
            SNAPSHOT_PANIC + log_line("19:32:21", "INFO", '["Welcome to TiKV"]'), SNAPSHOT_WORDS, id="restarted"
        ),
        pytest.param(SNAPSHOT_PANIC[:400], "failed to get snapshot after 5 times (lib.rs:481)", id="location cut off"),
        pytest.param(
            (SAMPLES / "disk-hang.log").read_text(),
            "fail-fast: disk probe timed out, shutting down to avoid serving on an unhealthy disk (fail_fast.rs:222)",
            id="disk hang",
        ),
        pytest.param(GO_PANIC, GO_WORDS, id="Go panic"),
        pytest.param("fatal error: runtime: out of memory\n", "runtime: out of memory", id="Go runtime error"),
        pytest.param(
            GOROUTINE_DUMP.partition("\n")[2] + "\ngoroutine 9 [select]:\n",
            "its output ends in a goroutine dump",
            id="only the tail of a dump",
        ),
        pytest.param(
            log_line("10:00:00", "FATAL", '["run server failed"] [error="no space"]'),
            "run server failed: no space (main.go:7)",
            id="error field",
        ),
        pytest.param(
            log_line("10:00:00", "FATAL", f"[panic] [recover=oops] [stack={json.dumps(PD_STACK)}]"),
            "panic: oops (tso.go:33)",
            id="LogPanic frame is skipped",
        ),
        pytest.param(
            '{"time":"2026/12/26 10:00:00.000 +00:00","level":"FATAL","caller":"lib.rs:4","message":"bad \\"term\\"",'
            '"location":"src/peer.rs:12"}',
            'bad "term" (peer.rs:12)',
            id="JSON log",
        ),
        pytest.param("thread 'main' panicked at src/main.rs:5:9:\nno config\n", "no config (main.rs:5)", id="Rust"),
        pytest.param("memory allocation of 4096 bytes failed\n", "memory allocation of 4096 bytes failed", id="OOM"),
        pytest.param(
            "terminate called after throwing an instance of 'std::bad_alloc'\n  what():  std::bad_alloc",
            "std::bad_alloc",
            id="C++ exception",
        ),
    ],
)
def test_crash_is_summarized_by_its_message_and_location(output: str, summary: str) -> None:
    assert summarize(output) == summary


@pytest.mark.parametrize(
    "output",
    [
        "",
        log_line("10:00:00", "ERROR", '["panic in the recoverable goroutine"] [stack="panic: x"]'),
        log_line("10:00:00", "INFO", '["a query"] [sql="[FATAL] [x.rs:1] [y]"]'),
        "2026/12/26 10:00:00 http: panic serving 10.0.0.1:5: oops\ngoroutine 5 [running]:\nserved on\n",
        log_line("10:00:00", "FATAL", '["lock is held"]')
        + log_line("10:00:09", "INFO", '["the first process goes on"]'),
    ],
    ids=["empty", "recovered panic", "FATAL in a query", "HTTP handler panic", "logging continues"],
)
def test_survived_error_is_no_crash(output: str) -> None:
    assert summarize(output) is None


@pytest.mark.parametrize(
    "output",
    [
        pytest.param(SNAPSHOT_PANIC + log_line("19:32:07", "INFO", '["Welcome to TiKV"]'), id="restarted"),
        pytest.param(GO_PANIC + "a later warning\n", id="output continues"),
    ],
)
def test_crashes_of_earlier_processes_are_ignored(output: str) -> None:
    assert find_final_crash(output.split("\n")) is None


def test_last_of_two_go_panics_is_the_final_crash() -> None:
    output = GO_PANIC.replace("nil map", "old") + GO_PANIC
    assert find_final_crash(output.split("\n")).summary == GO_WORDS


def test_the_excerpt_is_short_printable_and_without_secrets() -> None:
    output = (
        log_line("10:00:00", "INFO", "[password=hunter2]")
        + f"panic: \x1b[2Jtoken=hunter2 {'x' * 99_999}\n"
        + "\ta\n" * 999
    )

    crash = find_crash_log(output.split("\n"))

    text = "".join((crash.summary, *crash.excerpt))
    assert "hunter2" not in text
    assert text.isprintable()
    assert len(crash.excerpt) <= 20  # the panic, up to 3 lines before it and 16 after it
    assert max(map(len, crash.excerpt)) == MAX_EXCERPT_WIDTH


@pytest.mark.thorough
def test_truncated_output_does_not_raise() -> None:
    rng = random.Random(4)
    for _ in range(300):
        text = rng.choice((SNAPSHOT_PANIC, GO_PANIC))
        first, last = sorted(rng.choices(range(len(text)), k=2))
        for find in (find_crash_log, find_final_crash):
            crash = find((text[:first] + text[last:]).split("\n"))
            assert crash is None or crash.summary.isprintable()


SHUTDOWN = log_line("10:00:01", "INFO", '["got signal to exit"] [signal=interrupt]')
CAUGHT_PANIC = "2026/12/26 10:00:00 http: panic serving 10.0.0.1:5: oops\n" + GOROUTINE_DUMP
# A second TiKV fails to start on the same data directory, and writes to the running server's log.
SECOND_START = log_line("10:00:00", "INFO", '["Welcome to TiKV"]') + log_line(
    "10:00:00", "FATAL", '["lock /data failed, maybe another instance is using this directory."]'
)


@pytest.mark.parametrize("find", [find_crash_log, find_final_crash])
@pytest.mark.parametrize(
    "output",
    [
        CAUGHT_PANIC,
        SECOND_START + SHUTDOWN,
        SECOND_START + SECOND_START + SHUTDOWN,
        ' [FATAL] [lib.rs:4] [busy]\n [INFO] [a.rs:1] ["receive signal 15, stopping server..."]\n',
        '{"level":"FATAL","caller":"lib.rs:4","message":"the data of this store is locked",'
        '"time":"2026/12/26 10:00:00.000 +00:00"}\n'
        '{"level":"INFO","caller":"pd.rs:19","message":"the first process goes on",'
        '"time":"2026/12/26 10:00:09.000 +00:00"}\n',
    ],
    ids=["caught panic", "second start", "repeated second start", "no times", "time behind the message"],
)
def test_non_fatal_message_is_not_a_crash(output: str, find) -> None:
    assert find(output.split("\n")) is None


def test_failed_duplicate_start_is_not_a_crash_of_running_server() -> None:
    """A server that has served requests already holds the lock, so the error must be another process's."""
    assert find_crash_log(SECOND_START.split("\n")) is not None
    assert find_crash_log(SECOND_START.split("\n"), has_served=True) is None


def test_a_shutdown_is_found_unless_a_panic_follows_it() -> None:
    assert isinstance(find_logged_end(SHUTDOWN.split("\n")), Shutdown)
    assert find_logged_end((SHUTDOWN + GO_PANIC).split("\n")).summary == GO_WORDS


def test_panic_is_found_in_log_without_timestamps() -> None:
    """`since` cannot be applied, so the lines since the last start are used."""
    lines = select_logged_since(
        [" [FATAL] [a.rs:1] [old]", ' [INFO] [a.rs:2] ["Welcome to TiKV"]', " [FATAL] [a.rs:3] [new]"], since=5.0
    )
    assert find_crash_log(lines).summary == "new (a.rs:3)"


@pytest.mark.parametrize(
    "output",
    [
        log_line("10:00:00", "FATAL", "[first]") + log_line("10:00:00", "FATAL", "[second]"),
        "thread 'a' panicked at a.rs:1:1:\nfirst\nthread 'b' panicked at b.rs:1:1:\nsecond\n",
        "terminate called after throwing 'x'\n  what():  first\nSIGABRT: abort\nPC=0x1 m=0\n",
    ],
    ids=["log", "Rust", "C++"],
)
def test_first_of_two_crash_messages_is_used(output: str) -> None:
    assert find_final_crash(output.split("\n")).message == "first"


@pytest.mark.parametrize("find", [find_crash_log, find_final_crash])
async def test_the_reason_before_a_long_dump_is_quoted(find) -> None:
    """The first tail that is read starts inside the dump, so larger tails are read until the reason appears."""
    lines = ["fatal error: out of memory", *["", "goroutine 9 [IO wait]:", "main.run()", "\ta.go:1"] * 1300]

    async def read_lines(cap: caps.Cap) -> list[str]:
        return lines[-cap.most_items :]

    assert (await read_logged_end(read_lines, find)).message == "out of memory"
