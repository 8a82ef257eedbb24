"""Test the arrangement of the panes: at any size they cover the screen and do not overlap."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from textual.geometry import Region

from console.ui.layout import (
    LayoutInput,
    arrange_accordion,
    arrange_columns,
    arrange_for_fault,
    arrange_zoomed,
    can_open_pane,
    choose_strip_height,
    is_wide,
)

from . import fakes
from .driving import open_app


def is_covered_once(regions: list[Region], columns: int, rows: int) -> bool:
    return sum(r.area for r in regions) == columns * rows and not any(
        a.overlaps(b) for n, a in enumerate(regions) for b in regions[n + 1 :]
    )


@given(st.integers(100, 300), st.integers(22, 120), st.integers(3, 1200))
def test_two_columns_cover_everything_once(columns: int, rows: int, topology: int) -> None:
    regions = arrange_columns(columns, rows, topology)
    assert is_covered_once(regions, columns, rows)
    assert all(r.height >= 5 for r in regions)


@given(st.integers(40, 300), st.integers(9, 120), st.integers(0, 4))
def test_the_accordion_opens_one_pane(columns: int, rows: int, opened: int) -> None:
    regions = arrange_accordion(columns, rows, opened)
    assert is_covered_once(regions, columns, rows)
    assert [r.height == 1 for r in regions].count(True) == 4
    assert [r.y for r in regions] == sorted(r.y for r in regions)


@given(st.integers(1, 300), st.integers(0, 8), st.integers(0, 4))
def test_without_room_for_an_open_pane_each_has_a_line(columns: int, rows: int, opened: int) -> None:
    assert not can_open_pane(rows)
    assert arrange_accordion(columns, rows, opened) == [Region(0, y, columns, 1) for y in range(5)]


@given(st.integers(1, 300), st.integers(1, 120), st.integers(0, 4))
def test_a_pane_alone_has_everything(columns: int, rows: int, opened: int) -> None:
    regions = arrange_zoomed(columns, rows, opened)
    assert regions[opened] == Region(0, 0, columns, rows)
    assert sum(r.area for r in regions) == columns * rows


def test_breakpoints() -> None:
    assert not is_wide((80, 24))
    assert not is_wide((120, 29))
    assert not is_wide((99, 60))
    assert is_wide((100, 30))
    assert [choose_strip_height(r) for r in (24, 30, 40, 48, 60)] == [2, 4, 5, 6, 8]


def test_diagnosis_is_the_large_one_at_the_right() -> None:
    for columns, rows in ((120, 34), (160, 40), (200, 50)):
        plot, timer, diagnosis = (arrange_columns(columns, rows, 14)[n] for n in (1, 3, 4))
        assert diagnosis.height >= plot.height
        assert diagnosis.height > timer.height


@given(st.integers(100, 300), st.integers(18, 120), st.integers(3, 1200), st.integers(3, 40), st.integers(0, 4))
def test_during_a_fault_the_diagnosis_gains_rows(columns: int, rows: int, top: int, faults: int, opened: int) -> None:
    regions = arrange_for_fault(columns, rows, LayoutInput(opened, False, top, faults))
    assert is_covered_once(regions, columns, rows)
    assert all(r.height >= 3 for r in regions)
    assert regions[4].height > arrange_columns(columns, rows, top)[4].height


async def test_the_catalogue_yields_to_a_fault_until_its_pane_has_the_focus() -> None:
    async with open_app(view=fakes.build_view()) as d:
        assert "pause" in d.read_text("#faults")
        await d.show(fakes.build_explained())
        assert "pause" not in d.read_text("#faults")
        await d.press("3")
        assert "pause" in d.read_text("#faults")


async def test_80_columns_always_show_the_sparkline_and_the_first_sentence() -> None:
    view = fakes.build_explained()
    sentence = view.diagnosis.diagnosis.narrative.partition(". ")[0]
    async with open_app(size=(80, 24), view=view) as d:
        for pane in "134":
            await d.press(pane)
            assert "▆▄▄" in d.read_text("#throughput")
            assert sentence in " ".join(d.read_text("#diagnosis").split())
