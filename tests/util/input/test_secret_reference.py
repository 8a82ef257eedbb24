"""Test resolving secret references from environment variables, files and Vault."""

from pathlib import Path

import pytest

from console.util.input.secret_reference import MissingSecretError, resolve_secret
from console.util.safe_output import clean_line
from tests.support.local_http import CLOSE, LocalHttp, LocalResponse, serve_http


@pytest.mark.parametrize(
    "body", [{"data": {"data": {"pager": "pagerduty:abc12"}}}, {"data": {"pager": "pagerduty:abc12"}}], ids=["v2", "v1"]
)
def test_vault_reference_resolves_to_its_field(body: object) -> None:
    vault = LocalHttp(LocalResponse(body=body))
    with serve_http(vault) as url:
        environ = {"VAULT_ADDR": url, "VAULT_TOKEN": "t0ken"}
        assert resolve_secret("vault:secret/data/chaos#pager", environ) == "pagerduty:abc12"
    (request,) = vault.asked

    assert request.method == "GET"
    assert request.path == "/v1/secret/data/chaos"
    assert request.headers["X-Vault-Token"] == "t0ken"
    assert "abc12" not in clean_line("it went to pagerduty:abc12")  # A resolved secret is redacted from all output.


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (LocalResponse(403, {"errors": ["permission denied"]}), "Vault returned HTTP 403"),
        (LocalResponse(200, {"data": {"data": {"other": "x"}}}), "no text field of that name"),
        pytest.param(LocalResponse(CLOSE), "no response", id="connection dropped"),
    ],
)
def test_vault_failure_is_a_one_line_error(answer: LocalResponse, message: str) -> None:
    with serve_http(LocalHttp(answer)) as url, pytest.raises(MissingSecretError, match=message) as raised:
        resolve_secret("vault:secret/data/chaos#pager", {"VAULT_ADDR": url, "VAULT_TOKEN": "t0ken"})
    assert "\n" not in str(raised.value)


def test_file_and_env_references_resolve(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("from a file\n")
    assert resolve_secret(f"secret:{tmp_path}/key") == "from a file"
    assert resolve_secret("env:KEY", {"KEY": "from outside"}) == "from outside"
    assert resolve_secret("json://x") == "json://x"  # Anything else is a literal value.


@pytest.mark.parametrize(
    "reference",
    ["env:KEY", "secret:/nowhere", "vault:x", "vault:secret/data/x#y"],
    ids=["unset variable", "missing file", "no field name", "no VAULT_TOKEN"],
)
def test_unresolvable_reference_is_an_error(reference: str) -> None:
    with pytest.raises(MissingSecretError):
        resolve_secret(reference, environ={})


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_may_be_saved_on_windows(encoding: str, tmp_path: Path) -> None:
    (tmp_path / "key").write_bytes("json://host/p\u00e4th\r\n".encode(encoding))
    assert resolve_secret(f"secret:{tmp_path / 'key'}") == "json://host/p\u00e4th"
