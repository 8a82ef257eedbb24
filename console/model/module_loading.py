"""Loading of many modules at once, without collecting garbage in between."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def pause_garbage_collection() -> Iterator[None]:
    """Keep the garbage collector away from the imports in this block, now and later.

    Classes and functions live as long as the process. The collector would walk through all of them several times during
    the start, once more at the exit, and now and then in between, which delays the answers of probes.
    """
    was_enabled, modules_before = gc.isenabled(), len(sys.modules)
    gc.disable()
    try:
        yield
    finally:
        if len(sys.modules) > modules_before:  # without new modules only garbage would be kept
            gc.freeze()
        if was_enabled:
            gc.enable()
