"""Provides certificates for testing TLS connections to clusters."""

from pathlib import Path

import pytest

from tests.support.pki import create_certificates


@pytest.fixture(scope="module")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("pki")
    try:
        create_certificates(folder)
    except FileNotFoundError:
        pytest.skip("no openssl on this machine")
    return folder
