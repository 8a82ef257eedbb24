"""Test the PD client with valid, invalid, slow and missing responses. Errors are returned, not raised."""

import asyncio
import json

import pytest

from console.tikv.pd_client import PdClient, discover_members, use_fixed_members
from console.util.input.caps import PD_RESPONSE

from .http_server import Handler, build_http_response, serve_handler

CLOSED_PORT_URL = "http://127.0.0.1:9"


def answer_always(response: bytes | None) -> Handler:
    """Return a handler that always sends these bytes, or never responds if they are None."""

    async def answer_request(method: str, path: str) -> bytes | None:
        return response

    return answer_request


@pytest.mark.parametrize(
    ("raw", "status", "body", "error"),
    [
        (build_http_response(200, b'{"count": 3}'), 200, {"count": 3}, ""),
        (build_http_response(200, b""), 200, None, ""),
        (build_http_response(200, b"The resource is updated."), 200, "The resource is updated.", ""),
        (build_http_response(200, b"<html>login</html>"), 200, None, "BadAnswer"),
        (build_http_response(200, b"[" * 200_000), 200, None, "BadAnswer"),
        (build_http_response(404, b'"no such store"'), 404, '"no such store"', ""),
        (build_http_response(500, b"redirect failed"), 500, "redirect failed", ""),
        (b"garbage\r\n\r\n", 0, None, "RemoteProtocolError"),
    ],
    ids=["JSON", "empty", "plain text", "HTML", "nested too deeply", "404", "500", "not HTTP"],
)
async def test_errors_are_returned_instead_of_raised(raw: bytes, status: int, body: object, error: str) -> None:
    """An HTTP error keeps its status and raw text. `error` is set only for an unusable or missing response."""
    async with serve_handler(answer_always(raw)) as url:
        client = PdClient(use_fixed_members({"pd0": url}))
        response = await client.request_member("pd0", url, "GET", "/x")
        await client.close()

    assert response.status == status
    assert response.body == body
    assert response.error == error


async def test_timeout_and_refusal_are_distinguished() -> None:
    async with serve_handler(answer_always(None)) as url:
        client = PdClient(use_fixed_members({"pd0": url}), deadline_s=0.2)
        assert (await client.request_member("pd0", url, "GET", "/x")).error == "ReadTimeout"
        await client.close()

    client = PdClient(use_fixed_members({}))
    assert (await client.request_member("pd0", CLOSED_PORT_URL, "GET", "/x")).error == "ConnectError"
    assert (await client.request_member("pd0", "http://a\x01b", "GET", "/x")).error == "InvalidURL"
    await client.close()


@pytest.mark.parametrize(("regions", "space"), [(0, ""), (5, "\n  "), (150_000, "\n  "), (150_000, "")])
async def test_count_is_read_from_a_list_of_any_length(regions: int, space: str) -> None:
    """150,000 regions exceed the 8 MB cap. `count_only` reads the leading count, from indented or compact JSON."""
    listed = b",".join([b'{"id": 1, "start_key": "00", "epoch": {"version": 1}, "peers": []}'] * regions)
    body = f'{{{space}"count": {regions},{space}"regions": ['.encode() + listed + b"]}"
    async with serve_handler(answer_always(build_http_response(200, body))) as url:
        client = PdClient(use_fixed_members({}), deadline_s=10)
        response = await client.request_member("pd0", url, "GET", "/x", count_only=True)
        await client.close()

    assert response.ok
    assert response.body["count"] == regions


async def test_oversized_response_is_rejected() -> None:
    async def answer_oversized(method: str, path: str) -> bytes:
        return build_http_response(200, b"[" + b"1," * (PD_RESPONSE.most_bytes // 2) + b"1]")  # just over 8 MB

    async with serve_handler(answer_oversized) as url:
        client = PdClient(use_fixed_members({}), deadline_s=10)
        response = await client.request_member("pd0", url, "GET", "/x")
        await client.close()

    assert response.error == "BadAnswer"
    assert "more than 8 MB" in response.message


async def test_last_successful_member_is_tried_first() -> None:
    requests: list[str] = []

    def build_handler(name: str, raw: bytes) -> Handler:
        async def handle(method: str, path: str) -> bytes:
            requests.append(name)
            return raw

        return handle

    async with (
        serve_handler(build_handler("pd0", build_http_response(503, b"no leader"))) as pd0_url,
        serve_handler(build_handler("pd1", build_http_response(200, b"[]"))) as pd1_url,
    ):
        client = PdClient(use_fixed_members({"pd0": pd0_url, "pd1": pd1_url}))
        assert (await client.request_any("GET", "/stores")).member == "pd1"
        assert (await client.request_any("GET", "/stores")).ok
        await client.close()

    assert requests == ["pd0", "pd1", "pd1"]


async def test_client_error_is_not_retried_on_other_members() -> None:
    async with serve_handler(answer_always(build_http_response(404, b"no such store"))) as url:
        client = PdClient(use_fixed_members({"pd0": url, "pd1": CLOSED_PORT_URL}))
        response = await client.request_any("GET", "/store/9")
        await client.close()
    assert response.member == "pd0"
    assert response.status == 404


async def test_request_without_a_running_member_fails() -> None:
    response = await PdClient(use_fixed_members({})).request_any("GET", "/stores")
    assert not response.ok
    assert "no running PD member" in response.failure


async def test_proxy_environment_variables_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HTTP_PROXY", "http_proxy", "ALL_PROXY", "HTTPS_PROXY"):
        monkeypatch.setenv(name, CLOSED_PORT_URL)
    async with serve_handler(answer_always(build_http_response(200, b"[]"))) as url:
        client = PdClient(use_fixed_members({"pd0": url}))
        assert (await client.request_any("GET", "/stores")).ok
        await client.close()


async def test_members_are_discovered_by_reported_id() -> None:
    """The server's etcd status identifies it as member 8. A dead URL is named after its index in the list: pd1."""

    async def answer_as_member(method: str, path: str) -> bytes:
        if path.endswith("/members"):
            rows = [{"member_id": 7, "name": "pd-a"}, {"member_id": 8, "name": "pd-b"}]
            return build_http_response(200, json.dumps({"members": rows}).encode())
        return build_http_response(200, b'{"header": {"member_id": "8"}}')

    async with serve_handler(answer_as_member) as url:
        client = PdClient(use_fixed_members({}))
        assert await discover_members(client, [url, CLOSED_PORT_URL]) == {"pd-b": url, "pd1": CLOSED_PORT_URL}
        await client.close()


@pytest.mark.parametrize("is_reachable", [True, False])
async def test_discovery_handles_proxy_and_unreachable_url(is_reachable: bool) -> None:
    """Members are used at their own URLs if those respond. Otherwise, the proxy stands in for the leader, pd2."""

    async def answer_ping(method: str, path: str) -> bytes:
        return build_http_response(200, b"")

    async with serve_handler(answer_ping) as member_url:
        own_url = member_url if is_reachable else CLOSED_PORT_URL
        rows = [{"name": f"pd{n}", "member_id": n, "client_urls": [own_url]} for n in (1, 2)]
        members = json.dumps({"members": rows, "leader": rows[1]}).encode()

        async def forward_only_pd_api(method: str, path: str) -> bytes:
            return build_http_response(200, members) if path.startswith("/pd/") else build_http_response(404, b"no")

        async with serve_handler(forward_only_pd_api) as proxy:
            client = PdClient(use_fixed_members({}))
            discovered = await discover_members(client, [proxy, "http://127.0.0.1:7"])
            await client.close()

    reachable = {"pd1": member_url, "pd2": member_url} if is_reachable else {"pd2": proxy}
    # The dead URL at index 1 is named by its address, because a real member is already called pd1.
    assert discovered == reachable | {"127.0.0.1:7": "http://127.0.0.1:7"}


async def test_discovery_retries_and_matches_dead_member_by_localhost() -> None:
    """localhost:9 never responds, but PD lists the equivalent 127.0.0.1:9 for pd-a. The live server is member 8."""
    requests = []

    async def answer_late_once(method: str, path: str) -> bytes:
        requests.append(path)
        if len(requests) == 1:
            await asyncio.Event().wait()  # never responds
        rows = [{"member_id": 7, "name": "pd-a", "client_urls": [CLOSED_PORT_URL]}, {"member_id": 8, "name": "b"}]
        return build_http_response(200, json.dumps({"members": rows, "header": {"member_id": "8"}}).encode())

    async with serve_handler(answer_late_once) as url:
        client = PdClient(use_fixed_members({}), deadline_s=1.0)
        discovered = await discover_members(client, [url, "http://localhost:9"])
        await client.close()

    assert discovered == {"b": url, "pd-a": "http://localhost:9"}
