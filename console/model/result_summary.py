"""The verdict of a result or of one of its rows, with the client impact, the data check and the advice."""

from __future__ import annotations

import re
from collections.abc import Iterable

from msgspec import Struct

from console.util.formatting import format_sentence
from console.util.structs import replace

from .checks import CheckStatus

INLINE_COMMAND = re.compile(r"`((?:chaos-console|curl|kubectl) [^`]+)`")
REVERT_STEP = "A fault may still be active. Run `chaos-console revert`."


class Suggestion(Struct, frozen=True):
    """A cause and its fix, as clauses without a capital letter or a period. The cause is empty if it is unknown."""

    cause: str
    fix: str

    def __str__(self) -> str:
        return f"{self.cause}. {format_sentence(self.fix)}" if self.cause else f"{self.fix}."


class Advice(Struct, frozen=True, kw_only=True):
    """The cause of a problem, its fix, and the commands that test the fix."""

    why: str = ""
    fix: str = ""
    config: str = ""  # Lines to copy into a config file.
    rollout: tuple[str, ...] = ()  # Steps whose order matters.
    risk: str = ""
    commands: tuple[str, ...] = ()
    scenarios: tuple[str, ...] = ()  # The rows that it applies to.

    def format_next_step(self) -> str:
        """Return the fix and its commands on one line, for JSON and JUnit."""
        config = ", ".join(f"`{text}`" for text in self.config.splitlines())
        commands = ", then ".join(f"`{command}`" for command in self.commands)
        return " ".join(filter(None, (self.fix, config and f"{config}.", commands and f"Try {commands}.")))


class ResultSummary(Struct, frozen=True, kw_only=True):
    """What every result reports. It is stored, so a new field needs a default."""

    status: CheckStatus | None  # None if nothing was judged.
    verdict: str  # For example, `FAIL: 1 of 6 scenarios failed`.
    client_impact: str = ""  # Empty if the rows show it.
    data: str = ""
    data_label: str = ""  # A few words that are shown beside the verdict, such as `no writes lost`.
    advice: tuple[Advice, ...] = ()
    next_steps: tuple[str, ...] = ()

    @property
    def label(self) -> str:
        """The verdict without its reason. A verdict that does not start with a label is named by its status."""
        label = self.verdict.partition(": ")[0]
        return label if label.isupper() or self.status is None else self.status.label

    @property
    def reason(self) -> str:
        return self.verdict.removeprefix(f"{self.label}: ")

    def list_commands(self) -> list[str]:
        """Return the commands that the advice and the next steps name, in order."""
        commands = []
        for advice in self.advice:
            commands += [*INLINE_COMMAND.findall(advice.fix), *advice.commands]
        return list(dict.fromkeys(commands + INLINE_COMMAND.findall("\n".join(self.next_steps))))


def merge_advice(advice_by_row: Iterable[tuple[str, Advice]]) -> tuple[Advice, ...]:
    """Return each piece of advice once. If they differ, each names its rows."""
    names_by_advice: dict[Advice, list[str]] = {}
    for name, advice in advice_by_row:
        names_by_advice.setdefault(advice, []).append(name)
    if len({tuple(names) for names in names_by_advice.values()}) == 1:
        return tuple(names_by_advice)
    return tuple(replace(advice, scenarios=tuple(names)) for advice, names in names_by_advice.items())


def build_unmeasured_summary(verdict: str, next_step: str) -> ResultSummary:
    return ResultSummary(status=CheckStatus.UNKNOWN, verdict=verdict, next_steps=(next_step,))
