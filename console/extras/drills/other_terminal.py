"""Controls a running drill from another terminal, using request and reply files in the data directory."""

import asyncio
import os
import time
import uuid
from pathlib import Path

import msgspec

from console.model.view import DrillSheet
from console.util.data_folder import make_private_folder
from console.util.input import caps, text_file

lazy from .drill_attempt import DrillAttempt

EXCHANGE_FOLDER = "drill"
SHEET_FILE = "sheet.json"
CHECK_PERIOD_S = 0.2
REPLY_TIMEOUT_S = 10.0  # generous, to allow for a busy host
MAX_SHEET_AGE_S = 15.0  # an older state file means that the drill has crashed


class NoDrillError(Exception):
    """No drill is running, or it does not respond."""


class DrillRequest(msgspec.Struct, frozen=True):
    """A request to the drill: `hint` or `answer`, with its text."""

    what: str
    text: str = ""


class DrillReply(msgspec.Struct, frozen=True):
    """The reply to a request, and the state of the drill after it."""

    said: str
    sheet: DrillSheet


async def serve_drill(home: Path, drill: DrillAttempt) -> None:
    """Publish the drill's state and serve requests until canceled, then remove the state file."""
    folder = make_private_folder(home / EXCHANGE_FOLDER)
    try:
        while True:
            sheet = drill.build_sheet()
            _write_file(folder / SHEET_FILE, msgspec.json.encode(sheet))
            for path in sorted(folder.glob("asked-*.json")):
                _answer_request(folder, path, drill)
            await asyncio.sleep(CHECK_PERIOD_S)
    finally:
        (folder / SHEET_FILE).unlink(missing_ok=True)


def _answer_request(folder: Path, path: Path, drill: DrillAttempt) -> None:
    try:
        request = msgspec.json.decode(text_file.read_file(path, caps.EVENT_LINE), type=DrillRequest)
    except OSError, ValueError:
        path.unlink(missing_ok=True)
        return
    path.unlink(missing_ok=True)
    if request.what == "hint":
        before = len(drill.build_sheet().hints)
        drill.next_chapter()
        hints = drill.build_sheet().hints
        reply = hints[-1] if len(hints) > before else "there are no more hints"
    else:
        reply = drill.answer(request.text)
    _write_file(folder / SHEET_FILE, msgspec.json.encode(drill.build_sheet()))
    _write_file(
        folder / path.name.replace("asked-", "told-"), msgspec.json.encode(DrillReply(reply, drill.build_sheet()))
    )


def _write_file(path: Path, content: bytes) -> None:
    """Write a file atomically."""
    draft = path.with_suffix(f".{os.getpid()}")
    draft.write_bytes(content)
    draft.replace(path)


def read_sheet(home: Path) -> DrillSheet:
    """Read the state of the running drill. Raises NoDrillError."""
    path = home / EXCHANGE_FOLDER / SHEET_FILE
    try:
        if time.time() - path.stat().st_mtime > MAX_SHEET_AGE_S:
            raise NoDrillError("the last drill crashed")
        return msgspec.json.decode(text_file.read_file(path, caps.OWN_FILE), type=DrillSheet)
    except (OSError, ValueError) as error:
        raise NoDrillError("no drill is running; `chaos-console drill run` starts one") from error


def send_request(home: Path, request: DrillRequest) -> DrillReply:
    """Send a request to the running drill, and wait for its reply. Raises NoDrillError."""
    read_sheet(home)
    name = uuid.uuid4().hex
    folder = home / EXCHANGE_FOLDER
    _write_file(folder / f"asked-{name}.json", msgspec.json.encode(request))
    reply_path = folder / f"told-{name}.json"
    deadline = time.monotonic() + REPLY_TIMEOUT_S
    while time.monotonic() < deadline:
        if reply_path.exists():
            reply = msgspec.json.decode(text_file.read_file(reply_path, caps.OWN_FILE), type=DrillReply)
            reply_path.unlink(missing_ok=True)
            return reply
        time.sleep(CHECK_PERIOD_S / 2)
    (folder / f"asked-{name}.json").unlink(missing_ok=True)
    raise NoDrillError(f"the drill did not respond within {REPLY_TIMEOUT_S:g}s")
