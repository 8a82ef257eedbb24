"""Test that size, time and rate limits are enforced on incoming requests before the handler runs."""

from collections.abc import AsyncIterator, Mapping

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from console.extras.watch import endpoints
from console.extras.watch.endpoints import Endpoints
from console.util.http.signed_request import ForbiddenError, Reply
from console.util.input.caps import Cap

Client = TestClient[web.Request, web.Application]


async def answer_hook(headers: Mapping[str, str], body: bytes) -> Reply:
    """Mock a webhook handler. The X-Good header represents a valid signature."""
    if "X-Good" not in headers:
        raise ForbiddenError("no")
    if body == b"nonsense":
        raise ValueError("that is nothing")
    return Reply(body={"bytes": len(body)})


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    """Serve /hook with the default body limit of 1 MB, and /large with a limit of 3 MB."""
    app = web.Application()
    app.add_routes(Endpoints({"/hook": answer_hook, "/large": answer_hook}, {"/large": Cap(3_000_000)}).routes)
    async with TestClient(TestServer(app)) as test_client:
        yield test_client


GOOD_HEADERS = {"X-Good": "1"}


@pytest.mark.parametrize(
    ("headers", "body", "status"),
    [
        (GOOD_HEADERS, b"x" * 1000, 200),
        ({}, b"x", 401),
        (GOOD_HEADERS, b"nonsense", 400),
        (GOOD_HEADERS, b"x" * 1_000_001, 413),
        ({**GOOD_HEADERS, "Content-Encoding": "gzip"}, b"x", 413),  # Any compressed body counts as too large.
    ],
    ids=["good", "unsigned", "nonsense", "large", "compressed"],
)
async def test_each_request_gets_its_status(client: Client, headers: dict[str, str], body: bytes, status: int) -> None:
    response = await client.post("/hook", data=body, headers=headers)
    assert response.status == status


async def test_path_may_have_a_larger_cap_within_the_total(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    body = b"x" * 2_000_000
    response = await client.post("/large", data=body, headers=GOOD_HEADERS)
    assert response.status == 200

    response = await client.post("/large", data=body * 2, headers=GOOD_HEADERS)
    assert response.status == 413

    monkeypatch.setattr(endpoints, "MAX_HELD_BYTES", 1_500_000)  # total of all buffered request bodies
    response = await client.post("/large", data=body, headers=GOOD_HEADERS)
    assert response.status == 429

    # The rejected bodies no longer count toward the total.
    response = await client.post("/hook", data=body[:900_000], headers=GOOD_HEADERS)
    assert response.status == 200


async def test_oversized_chunked_body_gets_413(client: Client) -> None:
    async def send_3_mb() -> AsyncIterator[bytes]:
        for _ in range(30):
            yield b"x" * 100_000

    response = await client.post("/hook", data=send_3_mb(), headers=GOOD_HEADERS)
    assert response.status == 413


async def test_stalled_body_times_out(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(endpoints, "READ_TIMEOUT_S", 0.05)
    response = await client.post("/hook", data=b"", headers={**GOOD_HEADERS, "Content-Length": "10"})
    assert response.status == 408


async def test_request_flood_gets_429(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(endpoints, "MAX_PER_MINUTE", 3)
    statuses = [(await client.post("/hook", data=b"x", headers=GOOD_HEADERS)).status for _ in range(5)]
    assert statuses == [200, 200, 200, 429, 429]


async def test_webhook_rejects_get(client: Client) -> None:
    response = await client.get("/hook")
    assert response.status == 405
