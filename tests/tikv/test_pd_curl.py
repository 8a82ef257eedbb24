"""Test the curl commands that remedies print. `tests/real/test_remedies.py` runs them against PD."""

import os
from pathlib import Path

import pytest

from console.cli.output.wrapped_text import wrap_text
from console.faults.other_users.markers import format_purge_command
from console.model.servers.pd_endpoint import PdEndpoint
from console.tikv.pd_curl import build_direct_endpoint, format_pd_curl
from console.tikv.tls import NO_TLS, TlsAccess, load_tls
from console.ui.wrapped_table import COMMAND_STYLE, draw_prose
from console.util.safe_output import clean_line
from tests.support.pki import create_certificates


@pytest.fixture(autouse=True)
def no_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


def format_get(url: str, tls: TlsAccess = NO_TLS) -> str:
    return format_pd_curl(build_direct_endpoint(url, tls), "GET", "/members")


def test_method_body_and_quoting() -> None:
    endpoint = PdEndpoint("http://pd0:2379")
    assert format_pd_curl(endpoint, "DELETE", "/x") == "curl -X DELETE http://pd0:2379/pd/api/v1/x"
    assert format_pd_curl(endpoint, "POST", "/x", {"a": 1}, api="") == """curl -d '{"a":1}' http://pd0:2379/x"""
    assert format_pd_curl(endpoint, "GET", "/x?a=1") == "curl 'http://pd0:2379/pd/api/v1/x?a=1'"
    assert format_pd_curl(PdEndpoint(), "GET", "/x?a=1") == "curl $PD_URL'/pd/api/v1/x?a=1'"


def test_credentials_are_omitted() -> None:
    assert format_get("http://user:secret@pd0:2379/prefix") == "curl http://pd0:2379/prefix/pd/api/v1/members"


def test_proxy_is_bypassed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    assert format_get("http://pd0:2379") == "curl --noproxy '*' http://pd0:2379/pd/api/v1/members"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "target"),
    [(None, "https://127.0.0.1:3000"), ("pd0", "--connect-to ::127.0.0.1:3000 https://pd0:3000")],
    ids=["address", "another name in the certificate"],
)
def test_tls_options(name: str | None, target: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    create_certificates(tmp_path)
    monkeypatch.chdir(tmp_path)
    command = format_get("https://127.0.0.1:3000", load_tls("ca.pem", "cert.pem", "key.pem", name))
    files = f"--cacert {tmp_path}/ca.pem --cert {tmp_path}/cert.pem --key {tmp_path}/key.pem"
    assert command == f"curl {files} {target}/pd/api/v1/members"


def test_command_survives_redaction() -> None:
    command = format_purge_command(PdEndpoint("https://pd0:2379", ("curl", "--key", "/var/lib/pd-tls/tls.key")))
    assert clean_line(command) == command


def test_command_in_a_warning_stays_on_one_line() -> None:
    command = format_purge_command(PdEndpoint("http://pd0:2379"))
    warning = f"To cancel, run `{command}`"
    assert command in wrap_text(warning, "Warning  ")
    assert ((command, COMMAND_STYLE),) in draw_prose(warning, 40)
