"""Ways to mark only some cases, or only one use of a test, as `thorough`."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any

import pytest

AsyncTest = Callable[..., Awaitable[None]]


def parametrize_first_quick(names: str | Sequence[str], cases: Iterable[Any], **options: Any) -> pytest.MarkDecorator:
    """Parametrize a test as pytest does, and mark all of its cases but the first as `thorough`."""
    first, *others = cases
    if isinstance(names, str):
        marked = [pytest.param(case, marks=pytest.mark.thorough) for case in others]
    else:
        marked = [pytest.param(*case, marks=pytest.mark.thorough) for case in others]
    return pytest.mark.parametrize(names, [first, *marked], **options)


def copy_as_thorough(test: AsyncTest) -> AsyncTest:
    """Return a `thorough` copy of an imported test. A mark on the test itself would count in its own module too."""

    @functools.wraps(test)
    async def copy(**fixtures: Any) -> None:
        await test(**fixtures)

    return pytest.mark.thorough(copy)
