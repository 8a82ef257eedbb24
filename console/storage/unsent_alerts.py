"""Critical alerts that reached nobody, as a watch reports them to all consoles of its lab: in a file beside the queued
alerts, because the database may be what is broken."""

from __future__ import annotations

import hashlib
import logging
import time
from collections.abc import Sequence
from pathlib import Path

import msgspec

from console.boundary import caps, text_file
from console.model.data_folder import refuse_link
from console.model.text import clean_line

LOG = logging.getLogger(__name__)
MAX_AGE_S = 6 * 3600.0  # the watch that wrote an older one has ended without a word


class UnsentAlert(msgspec.Struct, frozen=True):
    """One alert with the reason why nobody got it. `at`: Unix seconds."""

    title: str
    reason: str
    at: float

    def __str__(self) -> str:
        return f"nobody was told of {self.title}: {self.reason}"


def read_unsent_alerts(home: Path, lab: str) -> tuple[UnsentAlert, ...]:
    """Return the alerts of a lab that reached nobody, the oldest first. It blocks."""
    try:
        content = text_file.read_file(_get_path(home, lab), caps.SETTINGS_FILE)
        stored = msgspec.json.decode(content, type=list[UnsentAlert])
    except (OSError, ValueError):
        return ()
    recent = [a for a in stored if time.time() - a.at < MAX_AGE_S]
    return tuple(UnsentAlert(clean_line(a.title, 200), clean_line(a.reason, 300), a.at) for a in recent)


def write_unsent_alerts(home: Path, lab: str, alerts: Sequence[UnsentAlert]) -> None:
    """Replace the alerts of a lab that reached nobody. It blocks."""
    path = _get_path(home, lab)
    temporary = path.with_name(f"{path.name}.new")
    try:
        if alerts:
            refuse_link(temporary).write_bytes(msgspec.json.encode(list(alerts)))
            temporary.replace(path)
        else:
            path.unlink(missing_ok=True)
    except OSError as error:
        LOG.warning("consoles cannot be told that an alert was not sent: %s", error)


def _get_path(home: Path, lab: str) -> Path:
    return home / "outbox" / f".unsent-{hashlib.sha256(lab.encode()).hexdigest()[:12]}"
