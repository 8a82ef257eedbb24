"""Provides certificates for testing TLS connections to engines."""

from tests.monitor.observe.conftest import pki  # noqa: F401 - a fixture
