"""Test that `inject --watch` prints each timeline event once, however often it is refined."""

from types import SimpleNamespace

from console.cli.commands import inject
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.view import TimelineEvent
from console.session.fault_records.events import _list_impact_events


def list_stall_events(*stalls: tuple[float, float]) -> list[TimelineEvent]:
    periods = [ImpactPeriod(ImpactType.STALLED, Source.APPLICATION, began, ended) for began, ended in stalls]
    record = SimpleNamespace(key="a", impact=SimpleNamespace(periods=periods), detected=None, lanes=())
    return [event for period in periods for event in _list_impact_events(period, record)]


async def test_refined_events_are_printed_once_with_their_settled_text(monkeypatch, capsys) -> None:
    paused = TimelineEvent(1.0, "docker", "tikv1 paused")
    timelines = {
        # Samples that were delayed by a suspended process move the start of the stall back.
        **{index / 10: [paused, *list_stall_events((29.0 - index, 31.0))] for index in range(28)},
        4.0: [paused, *list_stall_events((2.0, 31.0))],
        5.0: [paused, paused, *list_stall_events((2.0, 33.0), (40.0, 45.0))],
        6.0: [paused, paused, *list_stall_events((2.0, 33.0), (40.0, 45.0))],
    }
    view = SimpleNamespace(timeline=())

    async def wait_until(poll, _timeout_s) -> None:
        for now, view.timeline in timelines.items():
            monkeypatch.setattr(inject, "time", SimpleNamespace(monotonic=lambda now=now: now), raising=False)
            poll()

    session = SimpleNamespace(view=lambda: view, wait_until=wait_until, actor=None)
    await inject._TimelineWatcher(session, quiet=False).wait_for_end([], 60)

    assert [line.split(maxsplit=2)[::2] for line in capsys.readouterr().out.splitlines()] == [
        ["1.0", "tikv1 paused"],
        ["2.0", "app stalled"],
        ["31.0", "app resumed after 29s"],
        ["1.0", "tikv1 paused"],
        ["40.0", "app stalled"],
        ["45.0", "app resumed after 5s"],
    ]
