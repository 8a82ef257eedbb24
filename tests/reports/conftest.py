"""Fixtures for the report tests."""

from tests.experiments.runs.campaigns import campaign_session  # noqa: F401 - a fixture
