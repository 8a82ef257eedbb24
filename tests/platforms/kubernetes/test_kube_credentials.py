"""Test the credentials sent for a kubeconfig. If kubectl is installed, it must send the same ones.

The `login_server` fixture is a mock API server that records the credentials of each request. Its `write_plugin`
returns a kubeconfig user whose exec plugin runs a script, and `format_answer` builds one that prints an ExecCredential.
"""

import asyncio
import base64
import json
import os
import shutil
from typing import Any, NamedTuple

import pytest

from .login_server import CERTIFICATE, LoginServer, format_answer

TOKEN = {"token": "own"}
BEARER = "authorization: Bearer own"
BASIC_AUTH = "authorization: Basic bWU6cHc="  # base64 of me:pw
IMPERSONATION = {"as": "viewer", "as-uid": "7", "as-groups": ["a", "b"], "as-user-extra": {"lab.test/why": ["x", "y"]}}
IMPERSONATION_HEADERS = [
    *("impersonate-extra-lab.test%2fwhy: x", "impersonate-extra-lab.test%2fwhy: y"),
    *("impersonate-group: a", "impersonate-group: b", "impersonate-uid: 7", "impersonate-user: viewer"),
]
LASTING_JWT = "e30.eyJleHAiOjQxMDI0NDQ4MDB9.x"  # until the year 2100
OIDC = {"name": "oidc", "config": {"idp-issuer-url": "https://lab.test", "client-id": "c", "id-token": LASTING_JWT}}


class Credentials(NamedTuple):
    headers: list[str]
    has_certificate: bool


TOKEN_ONLY = Credentials(headers=[BEARER], has_certificate=False)


@pytest.fixture(params=["console", "kubectl"])
def client(request: pytest.FixtureRequest) -> str:
    if request.param == "kubectl" and not shutil.which("kubectl"):
        pytest.skip("no kubectl to compare with; .ci/kube installs one")
    return str(request.param)


async def send(
    client: str, login_server: LoginServer, user: dict[str, Any], cluster: dict[str, Any] | None = None
) -> Credentials:
    """Send one request, and return the credentials that the server received."""
    api = login_server.open_api(user, cluster)
    if client == "console":
        await api.request("GET", "/version")
    else:
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(login_server.folder),
            "KUBECONFIG": str(login_server.config),
        }
        await (await asyncio.create_subprocess_exec("kubectl", "version", env=environment)).wait()
    _path, headers, has_certificate = login_server.seen[-1]
    return Credentials(headers, has_certificate)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("user", "headers", "has_certificate"),
    [
        pytest.param({**TOKEN, **IMPERSONATION}, [BEARER, *IMPERSONATION_HEADERS], False, id="impersonation"),
        pytest.param({"token": "", **CERTIFICATE}, [], True, id="certificate only"),
        pytest.param({**TOKEN, **CERTIFICATE}, [BEARER], True, id="token and certificate"),
        pytest.param({**TOKEN, "tokenFile": "token"}, ["authorization: Bearer filed"], False, id="token file wins"),
        pytest.param({**TOKEN, "tokenFile": "missing"}, [BEARER], False, id="missing token file falls back"),
        pytest.param({"username": "me", "password": "pw"}, [BASIC_AUTH], False, id="basic auth"),
        pytest.param({"auth-provider": OIDC}, [f"authorization: Bearer {LASTING_JWT}"], False, id="OIDC"),
    ],
)
async def test_user_credentials_are_sent(
    client: str, login_server: LoginServer, user: dict[str, Any], headers: list[str], has_certificate: bool
) -> None:
    (login_server.folder / "token").write_text("filed\n")
    assert await send(client, login_server, user) == Credentials(headers, has_certificate)


async def test_a_server_without_tls_gets_no_credentials(client: str, login_server: LoginServer) -> None:
    credentials = await send(client, login_server, {**TOKEN, "as": "viewer"}, {"server": login_server.plain_address})
    assert credentials == Credentials(headers=["impersonate-user: viewer"], has_certificate=False)


async def test_server_with_path_prefix_and_skip_tls_verify(client: str, login_server: LoginServer) -> None:
    cluster = {
        "server": f"{login_server.url}/k8s/c-1/",
        "insecure-skip-tls-verify": True,
        "certificate-authority": None,
    }
    await send(client, login_server, TOKEN, cluster)
    assert login_server.seen[-1][0] == "/k8s/c-1/version"


async def test_ca_data_may_contain_comments_and_line_breaks(client: str, login_server: LoginServer) -> None:
    bundle = "# Autorité\r\n".encode() + (login_server.folder / "ca.pem").read_bytes().replace(b"\n", b"\r\n")
    cluster = {"certificate-authority": "", "certificate-authority-data": base64.encodebytes(bundle).decode()}
    assert await send(client, login_server, TOKEN, cluster) == TOKEN_ONLY


@pytest.mark.parametrize(
    ("scheme", "encoded_login"),
    [
        pytest.param("http", base64.b64encode(b"me:pass@word"), id="http"),
        pytest.param("https", base64.b64encode(b"me:pass@word"), id="https"),
        pytest.param("socks5", b"\2me\x09pass@word", id="socks5"),  # Each field is prefixed with its length.
    ],
)
async def test_proxy_credentials_are_sent(
    client: str, login_server: LoginServer, scheme: str, encoded_login: bytes
) -> None:
    proxy_url = await login_server.start_proxy(scheme)  # SCHEME://me:pass%40word@127.0.0.1:PORT

    credentials = await send(client, login_server, TOKEN, {"proxy-url": proxy_url})

    assert credentials == TOKEN_ONLY
    handshake = b"".join(login_server.proxied)
    assert encoded_login in handshake
    assert b"Bearer" not in handshake


async def test_tls_server_name_overrides_hostname(client: str, login_server: LoginServer) -> None:
    """The server's certificate is valid for 127.0.0.1, but not for localhost."""
    cluster = {"server": f"https://localhost:{login_server.port}", "tls-server-name": "127.0.0.1"}
    assert await send(client, login_server, TOKEN, cluster) == TOKEN_ONLY


async def test_plugin_receives_its_cluster_info(client: str, login_server: LoginServer) -> None:
    # The plugin saves its argument, its variable and the exec info as a JSON array.
    script = f'echo "[\\"$1\\", \\"$NAME\\", $KUBERNETES_EXEC_INFO]" > inputs.json; {format_answer(token="own")}'
    user = login_server.write_plugin(
        script, args=["a b"], env=[{"name": "NAME", "value": "c"}], provideClusterInfo=True
    )
    extensions = [{"name": "client.authentication.k8s.io/exec", "extension": {"audience": "lab"}}]

    credentials = await send(client, login_server, user, {"extensions": extensions, "disable-compression": True})

    assert credentials == TOKEN_ONLY

    argument, variable, info = json.loads((login_server.folder / "inputs.json").read_text())
    cluster = {
        "server": login_server.url,
        "certificate-authority-data": base64.b64encode((login_server.folder / "ca.pem").read_bytes()).decode(),
        "disable-compression": True,
        "config": {"audience": "lab"},
    }
    assert argument == "a b"
    assert variable == "c"
    assert info["spec"] == {"interactive": False, "cluster": cluster}


async def test_plugin_provides_client_certificate(client: str, login_server: LoginServer) -> None:
    certificate, key = ((login_server.folder / name).read_text() for name in CERTIFICATE.values())
    user = login_server.write_plugin(format_answer(clientCertificateData=certificate, clientKeyData=key))
    assert await send(client, login_server, user) == Credentials(headers=[], has_certificate=True)


async def test_token_takes_precedence_over_plugin(client: str, login_server: LoginServer) -> None:
    user = {**TOKEN, **login_server.write_plugin("exit 1")}
    assert await send(client, login_server, user) == TOKEN_ONLY
