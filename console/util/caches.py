"""Empties the large caches of a long-running process.

They are sized for a thousand stores. On a small cluster, they would fill for hours with text that is never shown again.
"""

import gc
import sys
from collections.abc import Iterator
from functools import _lru_cache_wrapper

CACHING_PACKAGES = ("console", "rich", "textual")
MIN_ENTRIES = 1024  # Smaller caches fill within minutes, and unbounded ones hold what is loaded only once.


def release_cached_memory() -> None:
    """Empty each large `lru_cache`, and free the reference cycles that closed screens have left."""
    for cache in _find_caches():
        if (cache.cache_info().maxsize or 0) >= MIN_ENTRIES:
            cache.cache_clear()
    gc.collect()


def _find_caches() -> Iterator[_lru_cache_wrapper[object]]:
    """Yield the cached functions and methods. `gc.get_objects` would omit them, because they are frozen."""
    for name, module in sys.modules.copy().items():
        if name.partition(".")[0] not in CACHING_PACKAGES:
            continue
        members = list(vars(module).values())
        for each in members.copy():
            if isinstance(each, type) and each.__module__ == name:
                members += vars(each).values()
        for member in members:
            function = member.__func__ if type(member) in (classmethod, staticmethod) else member
            if type(function) is _lru_cache_wrapper:
                yield function
