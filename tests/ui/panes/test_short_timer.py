"""Test the timer where it is only as tall as its digits, as at 100x30."""

import pytest

from console.model.clients.impact_summary import ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("detection_s", "stall_s", "app"),
    [(0.3, 14, ""), (12.3, 140, ""), (12.3, 14, "billing_api"), (123.4, 1400, "billing_api")],
)
async def test_captions_are_never_cut(detection_s: float, stall_s: float, app: str) -> None:
    view = fakes.build_explained()
    stall = ImpactPeriod(ImpactType.STALLED, Source.CLIENT, began=0, ended=stall_s)
    stalled = replace(view.latest_record.impact, periods=(stall,))
    impact = ImpactSummary(apps={app: stalled}) if app else stalled
    lanes = (("probe", view.latest_record.began + detection_s),)
    record = replace(view.latest_record, lanes=lanes, impact=impact)
    async with open_app(view=replace(view, fault_records=(record,)), size=(100, 30)) as ui:
        text = ui.read_text("#timer")
        assert all(word in text for word in ("detect", app or "clients", "stalled"))
        assert "…" not in text
