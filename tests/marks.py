"""Ways to mark only some cases, or only one use of a test, as `thorough`."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Container, Iterable, Sequence
from typing import Any

import pytest

AsyncTest = Callable[..., Awaitable[None]]


def parametrize_first_quick(
    names: str | Sequence[str], cases: Iterable[Any], *, longest: Container[Any] = (), **options: Any
) -> pytest.MarkDecorator:
    """Parametrize a test as pytest does, and mark all cases but the first as `thorough`, or these as `longest`."""
    first, *others = cases
    marked = []
    for case in others:
        values = [case] if isinstance(names, str) else case
        marked.append(pytest.param(*values, marks=pytest.mark.longest if case in longest else pytest.mark.thorough))
    return pytest.mark.parametrize(names, [first, *marked], **options)


def copy_as_thorough(test: AsyncTest) -> AsyncTest:
    """Return a `thorough` copy of an imported test. A mark on the test itself would count in its own module too."""

    @functools.wraps(test)
    async def copy(**fixtures: Any) -> None:
        await test(**fixtures)

    return pytest.mark.thorough(copy)
