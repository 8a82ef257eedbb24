"""A helper for marking only some cases of a parametrized test as `thorough`."""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from typing import Any

import pytest


def parametrize_first_quick(
    names: str | Sequence[str], cases: Iterable[Any], *, longest: Container[Any] = (), **options: Any
) -> pytest.MarkDecorator:
    """Like `pytest.mark.parametrize`, but only the first case runs in the quick suite.

    Other cases are marked `thorough`, or `longest` if they are listed in `longest`.
    """
    first, *others = cases
    marked = []
    for case in others:
        values = [case] if isinstance(names, str) else case
        marked.append(pytest.param(*values, marks=pytest.mark.longest if case in longest else pytest.mark.thorough))
    return pytest.mark.parametrize(names, [first, *marked], **options)
