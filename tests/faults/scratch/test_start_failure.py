"""Test which log line is reported when a scratch lab server fails to start.

In order of preference, it is a panic or FATAL entry, an error printed outside the log, or the last ERROR entry.
"""

import pytest

from console.faults.scratch.start_failure import explain_end


def format_entry(level: str, message: str) -> str:
    return f'[2026/01/01 00:00:00.000 +00:00] [{level}] [lib.rs:1] ["{message}"]\n'


WELCOME = format_entry("INFO", "Welcome to TiKV")  # marks a new start
# A harmless notice, which is ignored although it contains "Error".
NOTICE = "deprecated configuration, log-level has been moved to log.level\noverride log.level with log-level, Error\n"
VARIANTS = ", ".join(f"`choice-{number}`" for number in range(20))
# A very long panic message. Truncation must not drop the key at its end.
BAD_VALUE = f"""thread 'main' panicked at src/main.rs:188:17:
invalid auto generated configuration file /{"long/" * 60}tikv0.toml, err expected one of {VARIANTS} for key `a.b`
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
"""


@pytest.mark.parametrize(
    ("log", "stderr", "reason"),
    [
        ("", BAD_VALUE, "for key `a.b`"),
        (format_entry("FATAL", "invalid configuration"), NOTICE, "invalid configuration"),
        (format_entry("FATAL", "out of range"), format_entry("INFO", "resolved"), "out of range"),
        (format_entry("FATAL", "of the old lab") + WELCOME + format_entry("FATAL", "port taken"), "", "port taken"),
        ("", "error: unknown option --x\n\nUSAGE:\nFor more information try --help\n", "unknown option --x"),
        (format_entry("ERROR", "no space") + format_entry("INFO", "failed to greet"), NOTICE, '["no space"]'),
        ("", NOTICE, "no output"),
    ],
    ids=["panic", "fatal over notice", "fatal over info", "last start only", "usage", "error", "notice only"],
)
def test_start_failure_quotes_relevant_log_line(log: str, stderr: str, reason: str) -> None:
    assert explain_end([log, stderr]).endswith(reason)
