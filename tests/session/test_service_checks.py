"""Test external service health checks: up, down or not configured, and the time of the last change.

A service is up if it responds with a status below 500, even an error such as 401 or 405.
`LocalHttp` returns its positional responses in order, and then `baseline`.
"""

import socket
import time
from pathlib import Path

import pytest

from console.model.session.listed_rows import ServiceState, ServiceStatus
from console.session import service_checks
from console.session.service_checks import ServiceChecks
from console.settings import AlertRoute, DiagnoseSettings, DiscordSettings, GitHubSettings, ServiceSettings, Settings
from tests.support.local_http import LocalHttp, LocalResponse, serve_http


async def check_services(settings: Settings, home: Path, **environ: str) -> dict[str, ServiceStatus]:
    return {s.name: s for s in await ServiceChecks(settings, home, environ).check_all()}


async def test_unconfigured_services_are_absent_without_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def build_without_guessing(_self: ServiceChecks, name: str, configured_url: str, _port: int, _path: str) -> object:
        """Do not try the default port on localhost, where this machine may run a real service."""
        return service_checks._CheckedService(name, configured_url)

    monkeypatch.setattr(ServiceChecks, "_build_local_service", build_without_guessing)
    services = await check_services(Settings(), tmp_path)
    assert {s.standing for s in services.values()} == {ServiceState.ABSENT}
    assert len(services) == 11  # every supported service


@pytest.mark.thorough
async def test_configured_services_are_checked(tmp_path: Path) -> None:
    unauthorized, broken = LocalHttp(baseline=LocalResponse(401)), LocalHttp(baseline=LocalResponse(502))
    with (
        serve_http(unauthorized) as up,
        serve_http(broken) as down,
        socket.create_server(("127.0.0.1", 0)) as smtp_server,
    ):
        mail = f"mailto://127.0.0.1:{smtp_server.getsockname()[1]}?from=a@example.org&to=b@example.org&mode=insecure"
        settings = Settings(
            services=ServiceSettings(prometheus=up, grafana=down, loki="http://127.0.0.1:1"),
            discord=DiscordSettings("1", "a" * 64, "2", api=up),
            github=GitHubSettings("ann/shop", api=down),
            diagnose=DiagnoseSettings(model="haiku"),
            alerts=[AlertRoute("board", "env:MAIL"), AlertRoute("gone", "env:NOWHERE")],  # NOWHERE is unset.
        )
        services = await check_services(settings, tmp_path, MAIL=mail, ANTHROPIC_API_KEY="k", ANTHROPIC_BASE_URL=up)
    states = {name: services[name].standing.value for name in services}

    assert states["Prometheus"] == states["Discord"] == states["Anthropic"] == states["e-mail"] == "up"
    assert states["Grafana"] == states["Loki"] == states["GitHub"] == "down"
    assert states["PagerDuty"] == states["Slack"] == "not configured"
    assert "returned HTTP 502" in services["Grafana"].detail
    sent_headers = {name.lower() for request in unauthorized.asked for name in request.headers}
    assert "x-api-key" not in sent_headers  # A health check must not send the API key.


@pytest.mark.thorough
async def test_service_state_time_outlives_a_session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each `check_services` call acts as a new session. The time of the last change is kept in services.json."""
    began = time.time()
    server = LocalHttp(LocalResponse(200), LocalResponse(200), LocalResponse(500))
    with serve_http(server) as url:
        settings = Settings(services=ServiceSettings(prometheus=url))
        first = await check_services(settings, tmp_path)
        monkeypatch.setattr(time, "time", lambda: began + 1000)
        still_up = await check_services(settings, tmp_path)
        down = await check_services(settings, tmp_path)

    assert still_up["Prometheus"].since_wall == first["Prometheus"].since_wall
    detail = f"{url.removeprefix('http://')}: returned HTTP 500"
    assert down["Prometheus"] == ServiceStatus(
        "Prometheus", ServiceState.DOWN, since_wall=began + 1000, for_s=0.0, detail=detail
    )

    # A corrupt state file or a missing directory does not prevent the check.
    (tmp_path / "services.json").write_text("{")
    assert await check_services(settings, tmp_path)
    assert await check_services(settings, tmp_path / "nowhere")


@pytest.mark.thorough
async def test_custom_pagerduty_url_is_checked(tmp_path: Path) -> None:
    with serve_http(LocalHttp(baseline=LocalResponse(405))) as url:
        services = await check_services(Settings(alerts=[AlertRoute("pager", f"pagerduty:key@{url}")]), tmp_path)
    assert services["PagerDuty"].standing is ServiceState.UP
    assert "127.0.0.1" in services["PagerDuty"].detail
