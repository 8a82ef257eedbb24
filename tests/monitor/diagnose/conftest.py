"""Fixtures for the diagnosis tests."""

from .model_requests import endpoint  # noqa: F401 - a fixture
