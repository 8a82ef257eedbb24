"""Fixtures for the diagnosis tests."""

from .llm.model_requests import endpoint  # noqa: F401 - a fixture
