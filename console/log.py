"""The console's own log: one rotating, redacted file in the data folder, for finding out what went wrong.

Each line is a JSON object, as Loki and `jq` take it: time (UTC), level, logger, pid, message, and if present the
correlation id of the intent and a traceback. Nothing is ever logged to the terminal, which belongs to the screen or to
the output of a command. `--debug` (or CHAOS_CONSOLE_DEBUG=1) writes every step; otherwise the file holds warnings and
the events of a session.
"""

from __future__ import annotations

import json
import logging
import os
import time
from pathlib import Path

from console.util.correlation import get_correlation_id
from console.util.data_folder import refuse_link
from console.util.safe_output import clean_block

LOG_FILE = "console.log"
MAX_BYTES = 2_000_000
MAX_OLD_FILES = 3  # older files
MAX_ENTRY = 20_000  # characters of one entry, traceback included
ENTRY_OVERHEAD = 1000  # characters for the other fields of an entry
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
    """Writes each entry on one line, without secrets and escape sequences."""

    def format(self, record: logging.LogRecord) -> str:
        """Return one entry without its empty fields."""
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
    """Return the entry as a line of limited length.

    Quotes and line breaks take two characters in JSON, so message and traceback get a quarter of the room each; the end
    of a traceback matters most, and the beginning of a message.
    """
    line = json.dumps(entry, ensure_ascii=False)
    if len(line) <= MAX_ENTRY:
        return line
    room = (MAX_ENTRY - ENTRY_OVERHEAD) // 4
    cut = {"message": str(entry["message"])[:room], "traceback": str(entry.get("traceback", ""))[-room:]}
    return json.dumps({**entry, **{k: v for k, v in cut.items() if k in entry}}, ensure_ascii=False)


def start_logging(home: Path, *, debug: bool = False) -> None:
    """Log to the data folder from now on. Idempotent.

    Raises OSError, with the file and the reason as its message; entries are discarded then.
    """
    from logging.handlers import RotatingFileHandler

    root = logging.getLogger()
    if any(isinstance(h.formatter, RedactingFormatter) for h in root.handlers):
        return
    debug = debug or os.environ.get("CHAOS_CONSOLE_DEBUG", "") not in ("", "0")
    root.setLevel(logging.DEBUG if debug else logging.INFO)
    for name in _QUIET_LOGGERS:
        logging.getLogger(name).setLevel(logging.INFO if debug else logging.WARNING)
    handler: logging.Handler = logging.NullHandler()  # without any, Python would print warnings on the screen
    try:
        home.mkdir(parents=True, exist_ok=True, mode=0o700)
        handler = RotatingFileHandler(
            refuse_link(home / LOG_FILE), maxBytes=MAX_BYTES, backupCount=MAX_OLD_FILES, encoding="utf-8"
        )
        (home / LOG_FILE).chmod(0o600)
    except OSError as error:
        raise OSError(f"{home / LOG_FILE}: {error.strerror or error}") from error
    finally:
        handler.setFormatter(RedactingFormatter())
        root.addHandler(handler)
