"""Fixtures for the report tests."""

from tests.experiments.runs.campaigns import stage  # noqa: F401 - a fixture
