"""Rule-based file checks: one module per file type, reporting issues and fixes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from msgspec import Struct

from console.util.safe_output import clean_line, escape_markdown
from console.util.secrets import redact_secrets

CRITICAL = "critical"
WARNING = "warning"
NOTE = "note"
UNREAD = "not read"  # in place of a gravity: a part of the file that was not checked
_GRAVITY_ORDER = (CRITICAL, WARNING, NOTE)
MAX_WEAKNESSES = 40
MAX_UNREAD = 12


class Weakness(Struct, frozen=True):
    """A weakness that a check has found in a file, with its remedy."""

    gravity: str
    where: str  # its place, as `docker-compose.yaml: services.pd0.ports` or a line
    what: str
    remedy: str = ""  # the fix

    def __str__(self) -> str:
        remedy = f" {self.remedy}" if self.remedy else ""
        location = clean_line(self.where, 120)
        # Behind a name such as `services.secret-store` a colon would make the next word look like a secret.
        separator = ":" if redact_secrets(f"{location}: word").endswith("word") else ","
        return f"- **{self.gravity}** {location}{separator} {escape_markdown(self.what, 300)}.{remedy}"


def format_weaknesses(weaknesses: Sequence[Weakness], checked_points: str) -> str:
    """Return the weaknesses as a list, the most serious first, and then the parts that were not read.

    Only a file that has neither is said to have no weakness.
    """
    if not weaknesses:
        return f"No issues found. Checked: {checked_points}."
    unread = [w for w in weaknesses if w.gravity == UNREAD]
    ranked_weaknesses = sorted(
        (w for w in weaknesses if w.gravity != UNREAD), key=lambda w: _GRAVITY_ORDER.index(w.gravity)
    )
    head = [] if ranked_weaknesses else ["The check is incomplete:", ""]
    return "\n".join([*head, *_format_rows(ranked_weaknesses, MAX_WEAKNESSES), *_format_rows(unread, MAX_UNREAD)])


def _format_rows(weaknesses: Sequence[Weakness], limit: int) -> list[str]:
    distinct = list(dict.fromkeys(weaknesses))
    left_out = Counter(w.gravity for w in distinct[limit:])
    left_out_text = ", ".join(f"{count:,} {gravity}" for gravity, count in left_out.items())
    lines = [str(finding) for finding in distinct[:limit]]
    if left_out:
        lines.append(f"- and {left_out.total():,} more ({left_out_text})")
    return lines
