"""The cause of a problem in a result, and its fix."""

from collections.abc import Iterable

from msgspec import Struct

from console.util.formatting import format_sentence
from console.util.structs import replace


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


def merge_advice(advice_by_row: Iterable[tuple[str, Advice]]) -> tuple[Advice, ...]:
    """Return each piece of advice once. If they differ, each names its rows."""
    names_by_advice: dict[Advice, list[str]] = {}
    for name, advice in advice_by_row:
        names_by_advice.setdefault(advice, []).append(name)
    if len({tuple(names) for names in names_by_advice.values()}) == 1:
        return tuple(names_by_advice)
    return tuple(replace(advice, scenarios=tuple(names)) for advice, names in names_by_advice.items())
