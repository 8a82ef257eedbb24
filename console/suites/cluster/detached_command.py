"""Starts the command of `--during` in the background, and limits the size and number of its logs."""

import contextlib
import fcntl
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import IO

from console.util.data_folder import make_private_folder
from console.workloads.tools.load_command import LoadCommand

MAX_LOG_BYTES = 10_000_000
MAX_LOGS = 20
LOG_PREFIX = "during-"
LOG_SUFFIX = ".log"
WRITER_FILE = Path(__file__).with_name("log_writer.py")


def start_detached(command: LoadCommand, folder: Path) -> tuple[subprocess.Popen[bytes], str]:
    """Start a command so that it survives Ctrl+C and the console's exit. Return it with the path of its output.

    Raises OSError.
    """
    _delete_old_logs(make_private_folder(folder))
    read_end, write_end = os.pipe()
    with (
        open(read_end, "rb") as reader,
        open(write_end, "wb") as output,
        tempfile.NamedTemporaryFile(dir=folder, prefix=LOG_PREFIX, suffix=LOG_SUFFIX, delete=False) as log,
    ):
        fcntl.flock(log, fcntl.LOCK_EX)  # The writer inherits the lock, and holds it until the output ends.
        _start_writer(reader, log)
        process = subprocess.Popen(
            command.words, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
    return process, log.name


def _start_writer(reader: IO[bytes], log: IO[bytes]) -> None:
    words = [sys.executable, "-I", "-S", str(WRITER_FILE), str(MAX_LOG_BYTES)]
    if code := subprocess.call(words, stdin=reader, stdout=log, stderr=subprocess.DEVNULL, start_new_session=True):
        raise OSError(None, f"its log writer exited with code {code}")


def _delete_old_logs(folder: Path) -> None:
    """Make room for one more log. A log that is still being written is kept."""
    time_by_log = {}
    for path in folder.glob(f"{LOG_PREFIX}*{LOG_SUFFIX}"):
        with contextlib.suppress(FileNotFoundError):  # Another test may be deleting it.
            time_by_log[path] = path.stat().st_mtime
    newest_first = sorted(time_by_log, key=time_by_log.__getitem__, reverse=True)
    for path in newest_first[MAX_LOGS - 1 :]:
        with contextlib.suppress(OSError), path.open("rb") as log:
            fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
            path.unlink()
