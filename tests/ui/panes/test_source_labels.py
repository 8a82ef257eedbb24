"""Test that the displayed heartbeat age is consistent with PD's last response."""

import pytest

from console.ui.source_labels import describe_heartbeat
from tests.support.builders import build_pd_store


@pytest.mark.parametrize(
    ("beat_at", "text_and_style"),
    [(93.0, ("<10s", "dim")), (85.0, ("23s", "warn"))],
    ids=["7s old when polled", "15s old when polled"],
)
def test_only_overdue_heartbeat_ages_between_polls(beat_at, text_and_style):
    """PD was polled at 100s. Stores send a heartbeat every 10s, and one is overdue after 12s.

    A punctual store has probably sent another since the poll. An overdue heartbeat keeps aging: 108s - 85s = 23s.
    """
    store = build_pd_store(1, "tikv0", at=100.0, beat_at=beat_at)
    assert describe_heartbeat(store, now=108.0) == text_and_style
