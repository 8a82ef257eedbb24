"""Read the file of a question: whole, or for a log as its beginning and a summary of all of it."""

from __future__ import annotations

import asyncio
from typing import BinaryIO

from console.boundary import caps, text_file
from console.boundary.log_stream import LogStream
from console.model.diagnosis import AttachedFile
from console.model.text import strip_unprintable

from .checks.log_text import LogSummary

LOG_MODE = "logs"
MAX_BEGINNING_BYTES = 100_000  # more than a model is given


async def read_attachment(stream: BinaryIO, name: str, mode: str) -> AttachedFile:
    """Return the file for a mode. Raises OSError, and ValueError with the reason for content that cannot be read."""
    if mode != LOG_MODE:
        cap = caps.EXPERIMENT_FILE
        raw = stream.read(cap.most_bytes + 1)
        cap.check_size(len(raw))
        text = text_file.decode_text(raw, cap)
        return AttachedFile(name, strip_unprintable(text) if "\x1b[" in text else text)  # `git diff --color`
    log, summary, beginning = LogStream(stream), LogSummary(), b""
    for block in log.read_blocks():
        summary.add_block(block)
        beginning += block[: MAX_BEGINNING_BYTES - len(beginning)]
        await asyncio.sleep(0)  # the screen goes on, and the question can be cancelled
    return AttachedFile(name, beginning.decode(errors="replace"), summary.format(log.gaps) if beginning.strip() else "")
