"""Fixtures for the tests of runs and campaigns."""

from .campaigns import campaign_session  # noqa: F401 - a fixture
