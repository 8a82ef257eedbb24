"""Test that kubeconfig files are found and merged as in kubectl, and that errors give the file and field."""

import os
import time
from itertools import count
from pathlib import Path

import pytest

from console.model.platform import PlatformError
from console.platforms.kubernetes.api import config as kube_config
from console.platforms.kubernetes.api.config import UserEntry, load_access
from console.platforms.kubernetes.api.credentials import FILE_CACHE_S
from console.platforms.kubernetes.api.login import KubeLogin
from console.platforms.kubernetes.api.proxy import choose_proxy
from console.util.own_process import build_own_environment

PROXY = "http://proxy.test:3128"
DIRECT = None
HTTP_CONFIG = """
current-context: lab
contexts: [{name: lab, context: {cluster: here, user: me, namespace: tidb}}, {name: other, context: {cluster: gone}}]
clusters: [{name: here, cluster: {server: "http://127.0.0.1:1/"}}]
users: [{name: me, user: {token: first}}]
"""


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    (tmp_path / "config").write_text(HTTP_CONFIG)
    return tmp_path / "config"


def test_current_context_is_used(config: Path) -> None:
    access = load_access()
    assert access.context == "lab"
    assert access.server == "http://127.0.0.1:1"
    assert access.namespace == "tidb"
    assert load_access(namespace="other").namespace == "other"


def test_first_entry_wins_across_files(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = config.parent / "more" / "first"
    first.parent.mkdir()
    # This file overrides only the user. Its BOM, CRLFs, nulls and empty second document must all be tolerated.
    first.write_text("\ufeffclusters: null\r\nusers: [{name: me, user: {tokenFile: t, exec: null}}]\r\n---\r\n")
    monkeypatch.chdir(config.parent)
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(("more/first", "/nowhere/at/all", "", str(config))))

    access = load_access()

    assert access.user == UserEntry(token_file="t")
    assert access.user_folder == first.parent  # Relative paths resolve against the file that has the entry.
    assert access.cluster_folder == config.parent
    # Subprocesses get an absolute path, because the watchdog has another working directory.
    assert build_own_environment()["KUBECONFIG"].startswith(str(first))


@pytest.mark.parametrize(
    ("server", "no_proxy", "expected"),
    [
        pytest.param("https://api.lab.test", "", PROXY, id="no exemption"),
        pytest.param("http://api.lab.test", "", DIRECT, id="only https_proxy is set"),
        pytest.param("https://localhost:6443", "", DIRECT, id="localhost"),
        pytest.param("https://127.0.0.2", "", DIRECT, id="loopback IP"),
        pytest.param("https://api.lab.test", "*", DIRECT, id="wildcard"),
        pytest.param("https://api.lab.test", "other.test, lab.test", DIRECT, id="parent domain"),
        pytest.param("https://lab.test", ".lab.test", PROXY, id="leading dot matches only subdomains"),
        pytest.param("https://api.lab.test", "*.lab.test", DIRECT, id="subdomain wildcard"),
        pytest.param("https://mylab.test", "lab.test", PROXY, id="suffix is not a parent domain"),
        pytest.param("https://lab.test:6443", "lab.test:443", PROXY, id="other port"),
        pytest.param("https://lab.test:6443", "lab.test:6443", DIRECT, id="same port"),
        pytest.param("https://192.0.2.7", "192.0.2.0/24", DIRECT, id="CIDR"),
        pytest.param("https://[2001:db8::1]", "[2001:db8::1]:443", DIRECT, id="IPv6 with default port"),
    ],
)
def test_proxy_is_read_from_environment(
    server: str, no_proxy: str, expected: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("HTTPS_PROXY", "HTTP_PROXY", "http_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("https_proxy", "proxy.test:3128")
    monkeypatch.setenv("no_proxy", no_proxy)
    assert choose_proxy(server, proxy_url="") == expected
    assert choose_proxy(server, proxy_url="socks5://own.test") == "socks5://own.test", "the kubeconfig always wins"


@pytest.mark.thorough
async def test_a_pod_uses_its_service_account(config: Path, pki: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config.with_name("config").write_text("")  # With an empty kubeconfig, the in-cluster credentials apply.
    for name, content in (("token", "first"), ("namespace", "tidb\n"), ("ca.crt", (pki / "ca.pem").read_text())):
        config.with_name(name).write_text(content)
    monkeypatch.setattr(kube_config, "SERVICE_ACCOUNT", config.parent)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")

    login = KubeLogin(load_access())
    assert login.access.context == "in-cluster"
    assert login.access.namespace == "tidb"

    # A rotated token is read once the cache expires.
    config.with_name("token").write_text("rotated")
    later = time.time() + FILE_CACHE_S
    monkeypatch.setattr(time, "time", lambda: later)
    assert (await login.wait_for_credentials()).headers == (("Authorization", "Bearer rotated"),)


def with_cluster(fields: str) -> str:
    """Return a kubeconfig with an HTTPS server and these additional cluster fields."""
    return HTTP_CONFIG.replace('"http://127.0.0.1:1/"', f'"https://127.0.0.1:1", {fields}')


def with_user(user: str) -> str:
    """Return a kubeconfig with an HTTPS server and this user entry."""
    return HTTP_CONFIG.replace("http://127.0.0.1:1/", "https://127.0.0.1:1").replace("{token: first}", user)


@pytest.mark.parametrize(
    ("text", "context", "message"),
    [
        (HTTP_CONFIG, "nowhere", r"config: context 'nowhere' not found \(available: lab, other\)"),
        (HTTP_CONFIG, "other", "references cluster 'gone', which has no server"),
        (
            HTTP_CONFIG.replace("current-context: lab", ""),
            "",
            "current-context is not set; specify one with --kube CONTEXT",
        ),
        ("contexts: [}", "", "config: "),  # invalid YAML
        (with_cluster('certificate-authority-data: "%"'), "", "certificate-authority-data is not base64"),
        (with_cluster("certificate-authority: no.crt"), "", r"no\.crt: No such file"),
        # The path `config` is the kubeconfig itself: a file that exists, but is not PEM.
        (with_cluster("certificate-authority: config"), "", "certificate-authority cannot be used"),
        (with_cluster("certificate-authority: a, insecure-skip-tls-verify: true"), "", "mutually exclusive"),
        (with_cluster("insecure-skip-tls-verify: 'no'"), "", "at `insecure-skip-tls-verify`"),  # not a boolean
        (with_cluster("proxy-url: 'ftp://me:hidden@a'"), "", "proxy-url must be .* not 'ftp://a'"),
        (HTTP_CONFIG.replace(":1/", ":port"), "", "server must have the form"),
        (HTTP_CONFIG.replace("//", "//me:hidden@"), "", "credentials in the server URL"),
        (HTTP_CONFIG.replace("tidb", "../x"), "", "is not a valid namespace name"),
        (HTTP_CONFIG.replace("name: other", "name: lab"), "", "duplicate context name 'lab'"),
        ("users: {me: {}}", "", "users must be a list"),
        ("a text", "", "not a kubeconfig"),
        (with_user("{}").replace("user: me", "user: you"), "", "references undefined user 'you'"),
        (with_user('{token: "a\\nb"}'), "", "line break .* in the kubeconfig token"),
        (with_user('{as: "a\\nb"}'), "", "has a line break"),
        (with_user("{as: a, as-groups: b}"), "", "at `as-groups`"),  # not a list
        (with_user("{as-groups: [b]}"), "", "need a user in `as`"),
        (with_user("{token: a, username: b}"), "", "token and username are mutually exclusive"),
        (with_user("{tokenFile: none}"), "", "tokenFile .*none: No such file"),
        (with_user("{client-certificate: config}"), "", "requires a client-key"),
        (with_user("{client-certificate: config, client-key: config}"), "", "client-certificate and its key cannot"),
        (with_user("{exec: {command: a, apiVersion: v1alpha1}}"), "", "exec apiVersion 'v1alpha1' is not supported"),
        (with_user("{auth-provider: {name: gcp}}"), "", "auth-provider 'gcp' is not supported"),
        (with_user("{auth-provider: {name: oidc}}"), "", "lacks the id-token"),
    ],
    ids=count(),
)
def test_bad_kubeconfig_is_a_one_line_error(config: Path, text: str, context: str, message: str) -> None:
    config.write_text(text)
    with pytest.raises(PlatformError, match=message) as refused:
        KubeLogin(load_access(context))
    assert "\n" not in str(refused.value)


def test_missing_kubeconfig_is_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "none"))
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    with pytest.raises(PlatformError, match="no kubeconfig found"):
        load_access()
