"""The result layout that experiments and all tests share: verdict, client impact, data and next step."""

from __future__ import annotations

from msgspec import Struct

from .checks import CheckStatus

LABEL_WIDTH = len("Client impact  ")


class ResultSummary(Struct, frozen=True, kw_only=True):
    """The four facts that every result reports. The dashboard and the CLI render the same rows."""

    status: CheckStatus  # Determines the color of the verdict.
    verdict: str  # For example, `FAIL: 1 of 6 scenarios failed`.
    client_impact: str
    data: str
    next_steps: tuple[str, ...] = ()

    def list_rows(self) -> list[tuple[str, str]]:
        """Return (label, text) pairs. Repeated advice appears once, and only the first step has a label."""
        first_step, *other_steps = list(dict.fromkeys(filter(None, self.next_steps))) or ["none"]
        return [
            ("Verdict", self.verdict),
            ("Client impact", self.client_impact),
            ("Data", self.data),
            ("Next step", first_step),
            *(("", step) for step in other_steps),
        ]


def build_unmeasured_summary(verdict: str, next_step: str) -> ResultSummary:
    """Return the summary of a test that has no measurements."""
    return ResultSummary(
        status=CheckStatus.UNKNOWN,
        verdict=verdict,
        client_impact="not measured",
        data="not checked",
        next_steps=(next_step,),
    )
