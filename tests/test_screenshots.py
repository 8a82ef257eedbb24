"""Test that the pictures of the demo in `screenshots/` are those that this console draws."""

from __future__ import annotations

from pytest_textual_snapshot import normalize_svg

from tests.screenshots import OUTPUT_FOLDER, draw_demo


def test_the_pictures_are_not_stale() -> None:
    """The id that Rich gives a picture is left out: it depends on what the process has drawn before."""
    stale = [
        name
        for name, picture in draw_demo()
        if normalize_svg((OUTPUT_FOLDER / f"{name}.svg").read_text()) != normalize_svg(picture)
    ]
    assert not stale, "`make screenshots` takes them anew"
