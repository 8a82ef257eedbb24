"""Helpers for marking only some cases of a parametrized test as `thorough` or `longest`."""

from collections import Counter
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


def defer_unsampled_cases(items: Iterable[pytest.Item]) -> None:
    """With `sampled(every=3)`, mark a test's thorough cases as `longest`, except the 1st, 4th, 7th and so on."""
    cases_by_test = Counter[str]()
    for item in items:
        sampled = item.get_closest_marker("sampled")
        if sampled is None or item.get_closest_marker("thorough") is None:
            continue
        test = item.nodeid.partition("[")[0]
        if cases_by_test[test] % sampled.kwargs["every"]:
            item.add_marker(pytest.mark.longest)
        cases_by_test[test] += 1
