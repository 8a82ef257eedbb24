"""Test that the demo images in `screenshots/` are up to date."""

import pytest
from pytest_textual_snapshot import normalize_svg

from tests.tools.animation import build_digest, record_frames
from tests.tools.screenshots import OUTPUT_FOLDER, draw_demo, play_store_kill


@pytest.mark.thorough
def test_screenshots_are_current() -> None:
    """Rich's SVG ID is ignored, because it depends on what the process rendered earlier."""
    stale = [
        name
        for name, picture in draw_demo()
        if normalize_svg((OUTPUT_FOLDER / f"{name}.svg").read_text()) != normalize_svg(picture)
    ]
    assert not stale, "regenerate them with `make screenshots`"


@pytest.mark.thorough
def test_the_animation_is_not_stale() -> None:
    """The GIF embeds a digest of the frames that it was made from, so it need not be rendered again."""
    digest = build_digest(record_frames(play_store_kill(tidb=2)))
    assert digest in (OUTPUT_FOLDER / "demo.gif").read_bytes(), "regenerate it with `make screenshots`"


def test_manual_shows_every_picture() -> None:
    pages = [OUTPUT_FOLDER.parent / "README.md", *(OUTPUT_FOLDER.parent / "docs").rglob("*.md")]
    text = "".join(page.read_text(encoding="utf-8") for page in pages)
    assert [path.name for path in OUTPUT_FOLDER.iterdir() if f"screenshots/{path.name})" not in text] == []
