"""What a console finds in a lab besides the faults in its own journal."""

from dataclasses import dataclass, field

from msgspec import Struct

from console.model.fault import HIDDEN_NAME, HIDDEN_TITLE

FOREIGN_STATE = "foreign"  # in JSON, because only the owner's journal has the `InjectionState`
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
    began_wall: int = 0  # Unix seconds
    origin: str = ""  # the owner and the expiry
    is_overdue: bool = False

    @property
    def is_hidden(self) -> bool:
        """Whether a game master keeps its type and target secret."""
        return self.kind == HIDDEN_NAME

    @property
    def title(self) -> str:
        return HIDDEN_TITLE if self.is_hidden else f"{self.kind} on {self.target}"

    def to_data(self) -> dict[str, object]:
        """Return the JSON keys that `status` and `injections` share."""
        identity = {"id": self.id, "kind": self.kind, "target": self.target, "state": FOREIGN_STATE}
        return {**identity, "owner": self.owner, "expires": self.expires_wall, "command": self.command}

    def __str__(self) -> str:
        return f"{self.title} is still active: {self.detail}"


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
