"""Test credential renewal, and that login errors identify the failing component.

The `login_server` fixture is a mock API server. If its `token` is set, it rejects every other token with HTTP 401.
Its `count_runs()` counts runs of the credential plugin, and `format_answer` builds the script of such a plugin.
"""

import asyncio
import socket
import time
from types import SimpleNamespace

import pytest
from aiohttp import web

from console.model.platform import PlatformError
from console.platforms.kubernetes.api import credential_plugin
from console.platforms.kubernetes.api import login as kube_login
from console.platforms.kubernetes.api.client import KubeApi
from console.platforms.kubernetes.api.login import log_in_ahead
from console.util.login_prompts import show_prompts_by

from .login_server import CERTIFICATE, LoginServer, format_answer


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The login's clock, which stands still until `now` is changed."""
    clock = SimpleNamespace(now=float(int(time.time())))
    clock.time = clock.monotonic = lambda: clock.now
    monkeypatch.setattr(kube_login, "time", clock)
    return clock


async def collect_request_errors(api: KubeApi) -> list[str]:
    """Send 20 concurrent requests, and return their distinct errors. An empty list means that all succeeded."""
    responses = await asyncio.gather(*(api.request("GET", "/version") for _ in range(20)), return_exceptions=True)
    return sorted({str(response) for response in responses if response != {}})


def build_token_script(expiry: float) -> str:
    return format_answer(token="a", expirationTimestamp=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(expiry)))


@pytest.mark.thorough
async def test_plugin_token_is_cached_until_expiry(login_server: LoginServer, clock: SimpleNamespace) -> None:
    api = login_server.open_api(login_server.write_plugin(build_token_script(clock.now + 25)))
    # Cached at 20s and renewed at 26s. The new token has also expired, but is not renewed again at 27s.
    for advance_s, total_plugin_runs in ((0, 1), (20, 1), (6, 2), (1, 2)):
        clock.now += advance_s
        assert await collect_request_errors(api) == []
        assert login_server.count_runs() == total_plugin_runs


@pytest.mark.thorough
async def test_old_token_is_used_during_early_renewal(login_server: LoginServer, clock: SimpleNamespace) -> None:
    api = login_server.open_api(login_server.write_plugin(build_token_script(clock.now + 60)))
    await collect_request_errors(api)

    # The renewal prints a prompt and then hangs, so requests can only succeed with the old token.
    login_server.write_plugin("echo waiting >&2; exec sleep 600")
    clock.now += 59  # 1s before expiry
    renewal_started = asyncio.Event()
    with show_prompts_by(lambda _: renewal_started.set()):
        assert await collect_request_errors(api) == []
        await renewal_started.wait()
        assert await collect_request_errors(api) == []
        assert login_server.count_runs() == 2


@pytest.mark.thorough
async def test_401_renews_credentials_with_backoff(login_server: LoginServer, clock: SimpleNamespace) -> None:
    api = login_server.open_api(login_server.write_plugin(format_answer(token="a")))
    await collect_request_errors(api)

    login_server.token = "b"
    error = "the API server rejected the credentials of the plugin ./plugin (HTTP 401, Unauthorized)"
    # The first 401 reruns the plugin immediately. The backoff is then 1s, 2s and 4s.
    for advance_s, total_plugin_runs in ((0, 2), (0.5, 2), (0.5, 3), (1, 3), (1, 4)):
        clock.now += advance_s
        assert await collect_request_errors(api) == [error]
        assert login_server.count_runs() == total_plugin_runs

    login_server.write_plugin(format_answer(token="b"))
    clock.now += 4
    assert await collect_request_errors(api) == []


async def test_plugin_failure_is_reported_and_retried_with_backoff(
    login_server: LoginServer, clock: SimpleNamespace
) -> None:
    api = login_server.open_api(
        login_server.write_plugin("printf 'log in first\\nusage: x\\n  -h  help\\n' >&2; exit 3")
    )
    # The plugin runs at 0s, 1s and 3s. At 6s, the 4s backoff has not ended.
    for advance_s, total_plugin_runs in ((0, 1), (0, 1), (1, 2), (1, 2), (1, 3), (3, 3)):
        clock.now += advance_s
        (error,) = await collect_request_errors(api)
        # Only the first and the last line of stderr are quoted.
        assert error == "the kubeconfig plugin ./plugin failed with exit code 3: log in first … -h  help"
        assert login_server.count_runs() == total_plugin_runs


@pytest.mark.thorough
async def test_401_reloads_kubeconfig(login_server: LoginServer, clock: SimpleNamespace) -> None:
    api = login_server.open_api({"token": "a\n"})  # A trailing newline is tolerated.
    login_server.token = "b"

    # A reloaded token is not used if it is meant for another server.
    login_server.write_config({"token": "b"}, {"server": f"{login_server.url}/another"})
    assert "points to a different server" in (await collect_request_errors(api))[0]

    login_server.write_config({"token": "b", **CERTIFICATE})
    clock.now += 1  # Wait out the backoff.
    assert await collect_request_errors(api) == []
    path, headers, has_certificate = login_server.seen[-1]
    assert path == "/version"
    assert headers == ["authorization: Bearer b"]
    assert has_certificate is True


async def test_login_prompt_is_shown_and_ignores_request_deadline(
    login_server: LoginServer, capfd: pytest.CaptureFixture
) -> None:
    """The plugin outlasts the 0.05s deadline and fails on its own. Its prompt is shown without the escape code."""
    api = login_server.open_api(login_server.write_plugin("printf 'code AB-12: \\033[2J' >&2; sleep 0.2; exit 1"))
    with pytest.raises(PlatformError, match="plugin failed"):
        await api.request("GET", "/version", deadline_s=0.05)
    assert capfd.readouterr().err == "code AB-12: "


@pytest.mark.thorough
async def test_login_before_ui_start_is_reused(login_server: LoginServer, monkeypatch: pytest.MonkeyPatch) -> None:
    user = login_server.write_plugin(format_answer(token="a"))
    login_server.write_config(user)
    monkeypatch.setenv("KUBECONFIG", str(login_server.config))
    await log_in_ahead("")
    assert await collect_request_errors(login_server.open_api(user)) == []
    assert login_server.count_runs() == 1


@pytest.mark.parametrize(
    ("script", "fields", "message"),
    [
        ("", {"command": "./none", "installHint": "Install\n  it."}, "cannot be run: No such file .*; Install it."),
        ("", {"interactiveMode": "Always"}, r"requires a terminal \(interactiveMode: Always\)"),
        ("exec yes", {}, "printed more than"),
        ("echo Please log in", {}, "printed no ExecCredential object: Please log in"),
        ("echo 0123456789abcdef0123", {}, "printed no ExecCredential object$"),  # not quoted: it may be a secret
        (format_answer(), {}, "neither a token nor a certificate"),
        (format_answer(token="a", expirationTimestamp="soon"), {}, "at `expirationTimestamp`"),
        (format_answer(clientCertificateData="a"), {}, "only one of"),
        (format_answer(clientCertificateData="a", clientKeyData="b"), {}, "clientCertificateData and its key cannot"),
        # The kubeconfig asks for v1beta1, but the plugin responds with v1.
        (format_answer(token="a"), {"apiVersion": "client.authentication.k8s.io/v1beta1"}, "returned apiVersion"),
    ],
)
async def test_invalid_plugin_is_reported(
    login_server: LoginServer, script: str, fields: dict[str, str], message: str
) -> None:
    with pytest.raises(PlatformError, match=message):
        await login_server.open_api(login_server.write_plugin(script, **fields)).request("GET", "/version")


async def test_silent_plugin_times_out(login_server: LoginServer, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SILENT_TIMEOUT_S", "ATTENDED_TIMEOUT_S"):
        monkeypatch.setattr(credential_plugin, name, 0.1)
    with pytest.raises(PlatformError, match="returned no credentials within"):
        await login_server.open_api(login_server.write_plugin("exec sleep 600")).request("GET", "/version")


SIGN_IN_PAGE = {
    "text": "<html><head><title>Sign in</title></head><body><h1>VPN &amp; SSO</h1>",
    "content_type": "text/html",
}


@pytest.mark.parametrize(
    ("response", "message"),
    [
        ({"status": 302, "headers": {"Location": "/login?state=1"}}, "HTTP 302: a redirect to /login, which"),
        (SIGN_IN_PAGE, "HTTP 200: Sign in: VPN & SSO$"),
        ({**SIGN_IN_PAGE, "status": 404}, "HTTP 404: Sign in"),
        ({"status": 502, "text": "no upstream"}, "HTTP 502: no upstream"),
        ({"status": 403, "text": "not from here"}, "HTTP 403: not from here"),
        ({"text": "welcome"}, "HTTP 200: welcome"),
    ],
)
async def test_gateway_error_is_named_and_retryable(login_server: LoginServer, response: dict, message: str) -> None:
    """None of these responses is Kubernetes JSON, so they must come from something in front of the API server."""
    login_server.answer = lambda: web.Response(**response)
    with pytest.raises(PlatformError, match=f"^a gateway at {login_server.url} .*{message}") as failed:
        await login_server.open_api({}).request("GET", "/version")
    assert failed.value.retryable
    assert not failed.value.missing  # Otherwise, a revert would treat a gateway's 404 as a deleted object.


async def test_a_websocket_follows_no_redirect(login_server: LoginServer) -> None:
    login_server.answer = lambda: web.Response(status=302, headers={"Location": "/login"})
    with pytest.raises(PlatformError, match="a redirect to /login"):
        await login_server.open_api({}).connect("/forward", {}, "v4").__aenter__()
    assert len(login_server.seen) == 1


@pytest.mark.parametrize(
    ("scheme", "refusal", "message"),
    [
        ("http", b"HTTP/1.1 407 Who are you\r\n\r\n", "refused to connect to .*: HTTP 407 Who are you"),
        ("socks5", b"\5\xff", "cannot be used: it requires authentication"),
    ],
    ids=["HTTP login rejected", "SOCKS login rejected"],
)
async def test_proxy_failure_identifies_proxy(
    login_server: LoginServer, scheme: str, refusal: bytes, message: str
) -> None:
    proxy = await login_server.start_proxy(scheme, refusal)
    with pytest.raises(PlatformError, match=rf"^the proxy {scheme}://127.0.0.1:\d+ {message}"):
        await login_server.open_api({}, {"proxy-url": proxy}).request("GET", "/version")


@pytest.mark.parametrize("scheme", ["http", "socks5"])
async def test_closed_proxy_port_identifies_proxy(login_server: LoginServer, scheme: str) -> None:
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        proxy = f"{scheme}://127.0.0.1:{not_listening.getsockname()[1]}"
        message = rf"^the proxy {scheme}://127.0.0.1:\d+ cannot be used: connection refused"
        with pytest.raises(PlatformError, match=message):
            await login_server.open_api({}, {"proxy-url": proxy}).request("GET", "/version")


@pytest.mark.parametrize(
    ("field", "value"),
    [("tls-server-name", "other.test"), ("certificate-authority", "cert.pem")],
    ids=["name is not in the certificate", "file is not the signing CA"],
)
async def test_certificate_error_names_kubeconfig_field(login_server: LoginServer, field: str, value: str) -> None:
    with pytest.raises(PlatformError, match=f"certificate was rejected .* the kubeconfig {field}"):
        await login_server.open_api({}, {field: value}).request("GET", "/version")
