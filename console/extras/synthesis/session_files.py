"""The paths of a session's files. Their names are part of the requirements."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from console.model.data_folder import make_private_folder, refuse_link
from console.model.text import clean_line

from .notary import SUMS_FILE

SYNTHESIS_FOLDER = "synthesis_output"
_NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,79}")


def check_session_name(text: str) -> str:
    """Return the name if it is valid. Raises ValueError if it is no file name, or leads to another folder."""
    if not _NAME_PATTERN.fullmatch(text) or ".." in text:
        raise ValueError(f"{clean_line(text, 60)!r} cannot name a session: letters, digits, dots, dashes, at most 80")
    return text


@dataclass(frozen=True, slots=True)
class SessionFiles:
    """The files of a session. `session`: a name that `check_session_name` has accepted."""

    folder: Path
    session: str

    @property
    def contradictions(self) -> Path:
        """The contradictions, as JSON."""
        return self.folder / f"contradictions_{self.session}" / "contradictions.json"

    @property
    def decision(self) -> Path:
        """The decision record."""
        return self.folder / f"dao_record_{self.session}.yaml"

    @property
    def sums(self) -> Path:
        """The checksums of the notarised files."""
        return self.folder / f"notary_{self.session}" / SUMS_FILE

    @property
    def fragment(self) -> Path:
        """This session's part of the map."""
        return self.folder / f"cognitive_update_{self.session}.dot"

    @property
    def map(self) -> Path:
        """The map over all sessions of the folder."""
        return self.folder / "cognitive_map.dot"

    @property
    def summary(self) -> Path:
        """The summary for readers."""
        return self.folder / f"SYNTHESIS_SUMMARY_{self.session}.md"

    @property
    def artefacts(self) -> tuple[Path, ...]:
        """The files that are notarised."""
        return (self.contradictions, self.decision, self.fragment)

    @property
    def present(self) -> list[Path]:
        """The files that exist."""
        return [p for p in (*self.artefacts, self.sums, self.summary) if p.exists() or p.is_symlink()]

    def write_file(self, path: Path, content: str | bytes) -> Path:
        """Write a file, but never through a link. Raises OSError."""
        make_private_folder(self.folder)
        if path.parent != self.folder:
            make_private_folder(path.parent)
        data = content.encode() if isinstance(content, str) else content
        refuse_link(path).write_bytes(data)
        return path
