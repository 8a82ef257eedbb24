"""Test that the console log has enough detail for debugging and contains no secrets."""

import asyncio
import json
import logging
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from console import log
from console.monitor.observe.clock import Clock
from console.monitor.observe.supervised_source import HealthReporter, supervise
from console.util.correlation import use_correlation_id

TEST_LOGGER = logging.getLogger("console.tests")


@pytest.fixture(autouse=True)
def _restore_root_logger() -> Iterator[None]:
    """Remove the log's handlers before a test, and all that the test adds to the root logger after it."""
    root = logging.getLogger()
    handlers = list(root.handlers)
    root_level = root.level
    levels = {n: logging.getLogger(n).level for n in log._QUIET_LOGGERS}
    root.handlers[:] = [handler for handler in handlers if not isinstance(handler.formatter, log.RedactingFormatter)]
    yield
    for handler in root.handlers:
        if handler not in handlers:
            handler.close()
    root.handlers[:] = handlers
    root.setLevel(root_level)
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)


def read_log(home: Path) -> str:
    return (home / log.LOG_FILE).read_text(encoding="utf-8")


def test_secrets_and_escapes_are_not_written(tmp_path: Path) -> None:
    """The log never has a key or an escape sequence."""
    log.start_logging(tmp_path)
    TEST_LOGGER.warning("api_key=sk-ant-abcdef123456 at http://me:hidden@pd0:2379 said \x1b[2J\x1b]0;title\x07done")
    try:
        raise ValueError("token=verysecretindeed")
    except ValueError:
        TEST_LOGGER.exception("it failed")

    logged = read_log(tmp_path)
    assert "[redacted]" in logged
    for forbidden in ("sk-ant-abcdef123456", "hidden", "verysecretindeed", "\x1b", "\x07"):
        assert forbidden not in logged
    assert "WARNING" in logged
    assert "Traceback" in logged


def test_log_is_owner_only_and_setup_is_idempotent(tmp_path: Path) -> None:
    log.start_logging(tmp_path / "state")
    log.start_logging(tmp_path / "state")
    TEST_LOGGER.warning("one line")

    assert read_log(tmp_path / "state").count("one line") == 1
    assert stat.S_IMODE((tmp_path / "state" / log.LOG_FILE).stat().st_mode) == 0o600
    assert stat.S_IMODE((tmp_path / "state").stat().st_mode) == 0o700


def test_log_size_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log, "MAX_BYTES", 1000)
    monkeypatch.setattr(log, "MAX_OLD_FILES", 2)
    log.start_logging(tmp_path)
    for number in range(100):
        TEST_LOGGER.warning("line %d %s", number, "x" * 80)
    files = sorted(tmp_path.iterdir())

    assert [path.name for path in files] == ["console.log", "console.log.1", "console.log.2"]
    assert all(path.stat().st_size <= 1000 for path in files)
    assert "line 99" in read_log(tmp_path)


def test_one_entry_is_bounded(tmp_path: Path) -> None:
    log.start_logging(tmp_path)
    for text in ("x", '"\n'):  # the second takes two characters each in JSON
        TEST_LOGGER.warning(text * 10 * log.MAX_ENTRY)

    lines = read_log(tmp_path).splitlines()
    assert len(lines) == 2
    assert all(len(json.loads(line)["message"]) > 1000 for line in lines), "truncated, but still useful and valid JSON"
    assert max(map(len, lines)) <= log.MAX_ENTRY


def test_each_entry_is_a_json_line_with_its_correlation_id(tmp_path: Path) -> None:
    log.start_logging(tmp_path)
    with use_correlation_id("abc123"):
        TEST_LOGGER.warning('two\nlines and a "quote"')
        try:
            raise ValueError("so")
        except ValueError:
            TEST_LOGGER.exception("it failed")
    TEST_LOGGER.warning("outside")

    first, failed, last = (json.loads(line) for line in read_log(tmp_path).splitlines())
    assert first["message"] == 'two\nlines and a "quote"'
    assert first["level"] == "WARNING"
    assert first["correlation"] == "abc123"
    assert first["time"].endswith("Z")
    assert failed["traceback"].endswith("ValueError: so")
    assert "correlation" not in last


def test_unwritable_log_folder_is_reported_without_output(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "state").write_text("no folder")  # a file where the directory should be
    with pytest.raises(OSError, match=str(tmp_path / "state" / log.LOG_FILE)):
        log.start_logging(tmp_path / "state")
    TEST_LOGGER.warning("nobody reads this")

    assert capsys.readouterr() == ("", "")
    assert (tmp_path / "state").read_text() == "no folder"


@pytest.mark.parametrize(
    ("debug", "debug_variable", "debug_lines"),
    [(False, "", 0), (True, "", 1), (False, "1", 1), (False, "0", 0)],
    ids=["default", "option", "variable on", "variable off"],
)
def test_debug_entries_are_logged_only_on_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, debug: bool, debug_variable: str, debug_lines: int
) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_DEBUG", debug_variable)
    log.start_logging(tmp_path, debug=debug)

    TEST_LOGGER.debug("console debug")
    TEST_LOGGER.info("console info")
    logging.getLogger("asyncio").info("library info")

    logged = read_log(tmp_path)
    assert logged.count("console info") == 1
    assert logged.count("console debug") == debug_lines
    assert logged.count("library info") == debug_lines  # Libraries log INFO only in debug mode.


async def test_a_source_that_raises_leaves_its_traceback(tmp_path: Path) -> None:
    """`supervise` runs the polling loop of a monitoring source, and logs an exception instead of raising it."""
    log.start_logging(tmp_path)
    failed = asyncio.Event()

    async def work() -> None:
        failed.set()
        raise KeyError("no such field")

    health = HealthReporter("pd0", lambda _: None, Clock(), period_s=1.0)
    task = asyncio.create_task(supervise("pd0", health, work))
    await failed.wait()
    await asyncio.sleep(0)  # Let it handle the exception.
    task.cancel()
    await asyncio.wait([task])

    logged = read_log(tmp_path)
    assert "source pd0: 'no such field'" in logged
    assert "Traceback" in logged
    assert "in work" in logged  # the frame of `work`


@pytest.mark.thorough
def test_full_log_prints_no_traceback(tmp_path: Path) -> None:
    script = """
import logging, pathlib, resource, sys
from console.log import start_logging
start_logging(pathlib.Path(sys.argv[1]))
logging.warning("written")
resource.setrlimit(resource.RLIMIT_FSIZE, (1, 1))
logging.warning("dropped")
"""
    result = subprocess.run([sys.executable, "-B", "-c", script, tmp_path], capture_output=True, check=True)
    assert result.stderr == b""
    assert "written" in (tmp_path / "console.log").read_text()
