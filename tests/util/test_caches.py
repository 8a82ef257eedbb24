"""Test that a long session can free what its caches hold, without reloading anything."""

import gc
import weakref

from rich.style import Style
from textual.color import Color
from textual.widgets import Static

from console.monitor.diagnose.signatures import load_tables
from console.ui.styled_text import measure_width
from console.util.caches import release_cached_memory


def test_cached_functions_and_class_methods_are_emptied() -> None:
    line = (("tikv0 exited", ""),)
    assert measure_width(line) == 12
    style = Style.parse("bold #123456")
    assert Style.parse("bold #123456") is style
    release_cached_memory()
    assert measure_width.cache_info().currsize == 0
    assert Style.parse("bold #123456") is not style
    assert measure_width(line) == 12


def test_rendered_lines_of_a_discarded_widget_are_freed() -> None:
    lines = Static()._styles_cache
    lines.get_inner_outer(Color(0, 0, 0), Color(1, 2, 3))
    reference = weakref.ref(lines)
    del lines
    gc.collect()
    assert reference() is not None
    release_cached_memory()
    assert reference() is None


def test_data_that_is_loaded_once_is_kept() -> None:
    tables = load_tables()
    release_cached_memory()
    assert load_tables() is tables
