"""Rule-based file checks: one module per file type, reporting issues and fixes."""

from collections import Counter
from collections.abc import Sequence
from string.templatelib import Template

from msgspec import Struct

from console.util.markdown import build_list, join_blocks
from console.util.safe_output import clean_line
from console.util.secrets import redact_secrets

CRITICAL = "critical"
WARNING = "warning"
NOTE = "note"
UNREAD = "not read"  # pseudo-severity for a part of the file that could not be checked
_GRAVITY_ORDER = (CRITICAL, WARNING, NOTE)
MAX_WEAKNESSES = 40
MAX_UNREAD = 12


class Weakness(Struct, frozen=True):
    """An issue that a check found in a file, with a suggested fix."""

    gravity: str
    where: str  # a line or field path, such as `services.pd0.ports`
    what: str
    remedy: str = ""

    def format_item(self) -> Template:
        remedy = f" {self.remedy}" if self.remedy else ""
        location = clean_line(self.where, 120)
        # After a name such as `services.secret-store`, a colon would cause the next word to be redacted.
        separator = ":" if redact_secrets(f"{location}: word").endswith("word") else ","
        return t"**{self.gravity}** {location}{separator} {self.what:.300}.{remedy}"


def format_weaknesses(weaknesses: Sequence[Weakness], checked_points: str) -> Template:
    """Format the issues as a Markdown list by severity, followed by the parts that could not be checked.

    "No issues found" is reported only if the whole file was checked.
    """
    if not weaknesses:
        return t"No issues found. Checked: {checked_points}."
    unread = [w for w in weaknesses if w.gravity == UNREAD]
    ranked_weaknesses = sorted(
        (w for w in weaknesses if w.gravity != UNREAD), key=lambda w: _GRAVITY_ORDER.index(w.gravity)
    )
    items = build_list([*_format_rows(ranked_weaknesses, MAX_WEAKNESSES), *_format_rows(unread, MAX_UNREAD)])
    return items if ranked_weaknesses else join_blocks(t"The check is incomplete:", items)


def _format_rows(weaknesses: Sequence[Weakness], limit: int) -> list[Template]:
    distinct = list(dict.fromkeys(weaknesses))
    left_out = Counter(w.gravity for w in distinct[limit:])
    left_out_text = ", ".join(f"{count:,} {gravity}" for gravity, count in left_out.items())
    lines = [finding.format_item() for finding in distinct[:limit]]
    if left_out:
        lines.append(t"and {left_out.total():,} more ({left_out_text})")
    return lines
