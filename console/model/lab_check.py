"""What the kill switch finds in a lab besides the faults in its own journal."""

from __future__ import annotations

from dataclasses import dataclass, field

from msgspec import Struct

NOTHING_OWN = "nothing to revert in this data directory"


class ForeignFault(Struct, frozen=True):
    """A fault that is marked in the lab but missing from this journal, so this console cannot revert it."""

    id: str
    kind: str
    target: str
    owner: str  # user@host
    expires_wall: int  # Unix seconds
    command: str
    detail: str  # the owner, the expiry and what to do
    is_lost: bool = False  # it came from this data directory, whose journal has lost it

    def __str__(self) -> str:
        return f"{self.kind} on {self.target} is still active: {self.detail}"


@dataclass
class LabCheck:
    """The findings in one or more labs. Each message is one sanitized line."""

    faults: list[ForeignFault] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)  # why a lab could not be checked
    notes: list[str] = field(default_factory=list)  # findings that do not change the exit code
    has_servers: bool = False  # a lab with running servers was found
    has_forgotten: bool = False  # the marker named by `revert --forget` was deleted

    def add(self, other: LabCheck) -> None:
        """Merge the findings of another lab, which may be the same cluster at another address."""
        self.faults += [fault for fault in other.faults if fault not in self.faults]
        self.errors += [error for error in other.errors if error not in self.errors]
        self.notes += [note for note in other.notes if note not in self.notes]
        self.has_servers |= other.has_servers
        self.has_forgotten |= other.has_forgotten

    def list_messages(self) -> list[str]:
        """Return all findings, most serious first. Only an empty list is an all-clear."""
        return [*map(str, self.faults), *self.errors, *self.notes]
