"""Fixtures for the tests of runs and campaigns."""

from .campaigns import stage  # noqa: F401 - a fixture
