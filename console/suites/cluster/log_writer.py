"""Copies stdin to the file that is open as stdout, and drops the oldest output when the file gets too large.

This script runs in the background until its input ends, so that a command can outlive the console. It imports only the
standard library. Usage: `python log_writer.py MAX_BYTES`.
"""

import contextlib
import os
import sys

CHUNK_BYTES = 65536
DROPPED_NOTE = b"[earlier output was dropped]\n"
_INPUT = 0
_LOG = 1


def copy_output(max_bytes: int) -> None:
    while chunk := os.read(_INPUT, CHUNK_BYTES):
        with contextlib.suppress(OSError):  # Keep reading on a full disk, or the command would die of SIGPIPE.
            os.write(_LOG, chunk)
            if os.fstat(_LOG).st_size > max_bytes:
                _keep_end(max_bytes // 2)


def _keep_end(size: int) -> None:
    end = os.pread(_LOG, size, os.fstat(_LOG).st_size - size)
    os.lseek(_LOG, 0, os.SEEK_SET)
    os.ftruncate(_LOG, os.write(_LOG, DROPPED_NOTE + end))


if __name__ == "__main__" and os.fork() == 0:
    copy_output(int(sys.argv[1]))
