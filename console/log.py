"""The console's diagnostic log: a rotating file in the data directory, with secrets redacted.

Each line is a JSON object that tools such as Loki and `jq` can read. It contains the time (UTC), level, logger, PID and
message, and optionally a correlation ID and a traceback. Nothing is logged to the terminal, which is reserved for the
UI and for command output. By default, the file contains warnings and session events. `--debug` or CHAOS_CONSOLE_DEBUG=1
enables debug logging.
"""

import json
import logging
import os
import time
from pathlib import Path
lazy from logging.handlers import RotatingFileHandler

from console.util.correlation import get_correlation_id
from console.util.data_folder import refuse_link
from console.util.safe_output import clean_block

LOG_FILE = "console.log"
MAX_BYTES = 2_000_000
MAX_OLD_FILES = 3  # number of rotated files to keep
MAX_ENTRY = 20_000  # maximum characters per entry, including the traceback
ENTRY_OVERHEAD = 1000  # characters reserved for fields other than the message and traceback
_QUIET_LOGGERS = (
    "asyncio",
    "docker",
    "hpack",
    "httpcore",
    "httpx",
    "urllib3",
    "aiosqlite",
    "markdown_it",
    "chaostoolkit",
)


class RedactingFormatter(logging.Formatter):
    """Formats each record as one line of JSON, without secrets or escape sequences."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record, omitting empty fields."""
        stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        entry = {
            "time": f"{stamp}.{int(record.msecs):03d}Z",
            "level": record.levelname,
            "logger": record.name,
            "pid": record.process,
            "correlation": get_correlation_id(),
            "message": clean_block(record.getMessage(), MAX_ENTRY),
            "traceback": clean_block(self.formatException(record.exc_info), MAX_ENTRY) if record.exc_info else "",
        }
        return _limit_entry({k: v for k, v in entry.items() if v != ""})


def _limit_entry(entry: dict[str, object]) -> str:
    """Encode an entry as a JSON line of limited length.

    Quotes and line breaks take two characters in JSON, so the message and the traceback each get a quarter of the
    space. The start of the message and the end of the traceback are kept.
    """
    line = json.dumps(entry, ensure_ascii=False)
    if len(line) <= MAX_ENTRY:
        return line
    room = (MAX_ENTRY - ENTRY_OVERHEAD) // 4
    cut = {"message": str(entry["message"])[:room], "traceback": str(entry.get("traceback", ""))[-room:]}
    return json.dumps({**entry, **{k: v for k, v in cut.items() if k in entry}}, ensure_ascii=False)


def start_logging(home: Path, *, debug: bool = False) -> None:
    """Start logging to the data directory. This function is idempotent.

    Raises OSError with the path and the reason if the log cannot be opened. Log records are then discarded.
    """

    class LogFileHandler(RotatingFileHandler):
        def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802
            """Drop a record that cannot be written, as on a full disk. The default prints a traceback."""

    root = logging.getLogger()
    if any(isinstance(h.formatter, RedactingFormatter) for h in root.handlers):
        return
    debug = debug or os.environ.get("CHAOS_CONSOLE_DEBUG", "") not in ("", "0")
    root.setLevel(logging.DEBUG if debug else logging.INFO)
    for name in _QUIET_LOGGERS:
        logging.getLogger(name).setLevel(logging.INFO if debug else logging.WARNING)
    handler: logging.Handler = logging.NullHandler()  # without a handler, Python prints warnings to the terminal
    try:
        home.mkdir(parents=True, exist_ok=True, mode=0o700)
        handler = LogFileHandler(
            refuse_link(home / LOG_FILE), maxBytes=MAX_BYTES, backupCount=MAX_OLD_FILES, encoding="utf-8"
        )
        (home / LOG_FILE).chmod(0o600)
    except OSError as error:
        raise OSError(f"{home / LOG_FILE}: {error.strerror or error}") from error
    finally:
        handler.setFormatter(RedactingFormatter())
        root.addHandler(handler)
