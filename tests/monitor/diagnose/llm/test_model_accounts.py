"""Test keys that need a workspace ID, and the prices of gateway model IDs."""

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from console.monitor.diagnose.llm.message import TokenUsage
from console.monitor.diagnose.llm.model_client import ModelSettings, build_model_settings, estimate_cost
from console.settings import DiagnoseSettings

from .model_requests import API_KEY, collect_chunks, collect_failure, create_ungated_client


@pytest.mark.thorough
@pytest.mark.parametrize(("value", "sent"), [("wrkspc_1", "wrkspc_1"), ("", None)])
async def test_workspace_id_is_sent_unless_it_is_empty(endpoint, monkeypatch, value: str, sent: str | None) -> None:
    monkeypatch.setenv("ANTHROPIC_WORKSPACE_ID", value)
    await collect_chunks(
        create_ungated_client(build_model_settings(DiagnoseSettings(base_url=endpoint.url, api="anthropic")))
    )
    headers = {name.lower(): text for name, text in endpoint.requests[0].headers.items()}
    assert headers.get("anthropic-workspace-id") == sent


def test_workspace_id_yields_to_the_config_and_never_reaches_a_local_model() -> None:
    environ = {"ANTHROPIC_WORKSPACE_ID": "wrkspc_1"}
    configured = {"Anthropic-Workspace-Id": "wrkspc_2"}
    assert build_model_settings(DiagnoseSettings(headers=configured), environ).headers == configured
    assert build_model_settings(DiagnoseSettings(base_url="http://127.0.0.1:1"), environ).headers is None


@pytest.mark.thorough
async def test_missing_workspace_id_names_the_variable(monkeypatch) -> None:
    async def refuse(request: web.BaseRequest) -> web.Response:
        error = {"type": "invalid_request_error", "message": "anthropic-workspace-id is required"}
        return web.json_response({"type": "error", "error": error}, status=400)

    monkeypatch.setenv("ANTHROPIC_API_KEY", API_KEY)
    async with RawTestServer(refuse) as server:
        _, message = await collect_failure(create_ungated_client(ModelSettings(base_url=str(server.make_url("")))))
    assert "ANTHROPIC_WORKSPACE_ID" in message


@pytest.mark.parametrize(
    ("model", "usd"),
    [
        ("us.anthropic.claude-haiku-5-5", 0.1),
        ("global.anthropic.claude-haiku-5-5-20260101-v1:0", 0.1),
        ("claude-sonnet-5-5@20260101", 2.0),
        ("anthropic/claude-opus-5.6", 4.0),
        ("claude-haiku-5-55", None),
        ("my-deployment", None),
    ],
)
def test_gateway_id_has_the_price_of_its_model(model: str, usd: float | None) -> None:
    assert estimate_cost(model, TokenUsage(1_000_000, 0)) == usd
