"""The verdict of a result or of one of its rows, with the client impact, the data check and the advice."""

import re

from msgspec import Struct

from .advice import Advice
from .checks import CheckStatus

INLINE_COMMAND = re.compile(r"`((?:chaos-console|curl|kubectl) [^`]+)`")
REVERT_STEP = "A fault may still be active. Run `chaos-console revert`."


class ResultSummary(Struct, frozen=True, kw_only=True):
    """What every result reports. It is stored, so a new field needs a default."""

    status: CheckStatus | None  # None if nothing was judged.
    reason: str  # For example, `1 of 6 scenarios failed`.
    own_label: str = ""  # Replaces the label of the status, as in `REFUSED`.
    client_impact: str = ""  # Empty if the rows show it.
    data: str = ""
    data_label: str = ""  # A few words that are shown beside the verdict, such as `no writes lost`. `data` adds to it.
    advice: tuple[Advice, ...] = ()
    next_steps: tuple[str, ...] = ()

    @property
    def label(self) -> str:
        return self.own_label or (self.status or CheckStatus.UNKNOWN).label

    @property
    def verdict(self) -> str:
        """The label and the reason, as in `FAIL: 1 of 6 scenarios failed`."""
        return f"{self.label}: {self.reason}"

    def describe_data(self) -> str:
        return f"{self.data_label} ({self.data})" if self.data_label else self.data

    def list_commands(self) -> list[str]:
        """Return the commands that the advice and the next steps name, in order."""
        commands = []
        for advice in self.advice:
            commands += [*INLINE_COMMAND.findall(advice.fix), *advice.commands]
        return list(dict.fromkeys(commands + INLINE_COMMAND.findall("\n".join(self.next_steps))))


def build_unmeasured_summary(reason: str, next_step: str) -> ResultSummary:
    return ResultSummary(status=CheckStatus.UNKNOWN, reason=reason, next_steps=(next_step,))
