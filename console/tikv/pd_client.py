"""The PD HTTP API client used throughout the console.

Every request has a deadline and a size limit. Network and PD failures do not raise: the result is always a
`PdResponse`, with either a status and body or an error name. Proxy and certificate environment variables are ignored.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from msgspec import Struct

from console.boundary import caps, http_body, json_text
from console.boundary.error_page import is_html, quote_body
from console.boundary.http_client import HttpError
from console.boundary.shapes import read_mapping
from console.util.safe_output import clean_line
from console.util.secrets import register_credentials

from .address import PD_API, PD_PING
from .http_connections import HttpConnections
from .tls import NO_TLS, PLAIN_TO_TLS, SPEAKS_TLS, TLS_ADVICE, TlsAccess

DEADLINE_S = 2.0
PING_DEADLINE_S = 1.0
MAX_COUNT_BYTES = 2_000  # enough to read the count that precedes a long list
_COUNT_PATTERN = re.compile(rb'\s*\{\s*"count":\s*\d{1,18}(?=\s*,)')
BAD_ANSWER = "BadAnswer"  # the response is malformed
OTHER_CLUSTER = "OtherCluster"  # the request was not sent; the message holds the member's cluster ID
NO_CLUSTER_ID = "NoClusterId"  # the request was not sent, because the member reported no cluster ID
MAX_ID_LENGTH = 40
# With this header, a member responds locally instead of forwarding to the leader (docs/facts/tikv.md 1.1).
LOCAL_HEADERS = {"PD-Allow-follower-handle": "true"}
Members = Callable[[], Awaitable[Mapping[str, str]]]


class PdResponse(Struct, frozen=True):
    """The outcome of one request."""

    member: str
    # 0 if there was no response. `error` then holds one of the error names in docs/flight-record.md.
    status: int = 0
    body: Any = None  # the decoded JSON, or the text of an error response
    text: str = ""
    error: str = ""
    message: str = ""
    rtt_ms: float = 0.0  # round-trip time in real, not simulated, milliseconds

    @property
    def ok(self) -> bool:
        """Whether the request succeeded."""
        return 200 <= self.status < 300 and not self.error

    @property
    def decided(self) -> bool:
        """Whether the result is final: a success or a client error, for which trying other members is pointless."""
        return self.ok or 400 <= self.status < 500

    @property
    def cause(self) -> str:
        """The reason for a failure, on one line."""
        message = f"{self.status} {self.text}" if self.status else f"{self.error} {self.message}"
        return " ".join(message.split())[:200]

    @property
    def failure(self) -> str:
        """The member and the reason for its failure."""
        return f"{self.member}: {self.cause}"[:200]


NO_MEMBER = PdResponse("PD", error="NoMember", message="no running PD member is known")


@dataclass
class PdClient:
    """A client for the PD HTTP API.

    `request_any` tries the members in turn, starting with the last one that responded, until it gets a final result.
    `request_member` queries one specific server. Failures are returned rather than raised::

        pd = PdClient(use_fixed_members({"pd0": "http://127.0.0.1:2379"}))
        response = await pd.request_any("GET", "/stores")
        print(response.body if response.ok else response.failure)
        await pd.close()
    """

    # Returns each member's base URL by name. It is called for every request, because membership can change.
    members: Members
    deadline_s: float = DEADLINE_S
    tls: TlsAccess = NO_TLS
    _last: str = ""
    _connections: HttpConnections = field(init=False, repr=False)

    def __post_init__(self) -> None:
        self._connections = HttpConnections(self.tls)

    async def request_any(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        api: str = PD_API,
        deadline_s: float | None = None,
        count_only: bool = False,
        cluster_id: str = "",
    ) -> PdResponse:
        """Try each member in turn, and return the first final response, or else the last one.

        Args:
            path: The request path, relative to `api`.
            cluster_id: If set, verify each member's cluster ID immediately before sending it the request.
        """
        response = NO_MEMBER
        members = await self.members()
        for name in sorted(members, key=lambda n: (n != self._last, n)):
            if cluster_id and (objection := await self._check_member(name, members[name], cluster_id, deadline_s)):
                response = objection
                if response.error == OTHER_CLUSTER:
                    return response
                continue
            response = await self.request_member(
                name, members[name], method, api + path, body, deadline_s=deadline_s, count_only=count_only
            )
            if response.decided:
                self._last = name
                return response
        return response

    async def _check_member(
        self, member: str, url: str, cluster_id: str, deadline_s: float | None
    ) -> PdResponse | None:
        """Return None if a member reports this cluster ID, or else an error response to use for the request."""
        response = await self.request_member(member, url, "GET", f"{PD_API}/members", deadline_s=deadline_s)
        found = read_cluster_id(response.body)
        if not found:
            return PdResponse(member, error=NO_CLUSTER_ID, message=response.cause)
        if found != cluster_id:
            return PdResponse(member, error=OTHER_CLUSTER, message=clean_line(found, MAX_ID_LENGTH))
        return None

    async def request_member(
        self,
        member: str,
        url: str,
        method: str,
        path: str,
        body: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
        deadline_s: float | None = None,
        count_only: bool = False,
        as_text: bool = False,
    ) -> PdResponse:
        """Send one request to one member.

        Args:
            url: The member's base URL.
            path: The full request path.
            body: Sent as JSON unless None.
            count_only: Read only the leading `count` field of a long list, which may have millions of regions.
            as_text: Return a successful response as text instead of decoding it as JSON.
        """
        began = time.perf_counter()
        deadline = deadline_s or self.deadline_s
        try:
            # The deadline applies to each phase, so that a lost SYN and a hung server give different errors. The whole
            # request is limited to twice the deadline.
            async with asyncio.timeout(2 * deadline):
                status, content = await self.tls.connect_by_name(
                    url,
                    lambda name: self._send_request(
                        method, url + path, body, headers, deadline_s=deadline, name=name, count_only=count_only
                    ),
                )
            if as_text and status == 200:
                response = PdResponse(member, status, content.decode(errors="replace"))
            else:
                response = decode_answer(member, status, content)
        except TimeoutError:
            response = PdResponse(member, error="ReadTimeout", message=f"no complete response within {2 * deadline:g}s")
        except caps.ExcessError as error:
            response = PdResponse(member, error=BAD_ANSWER, message=f"{path}: response rejected: {error}")
        except HttpError as error:
            response = PdResponse(member, error=error.name, message=str(error)[:200])
        except (OSError, ValueError) as error:
            response = PdResponse(member, error=type(error).__name__, message=str(error)[:200])
        elapsed_ms = round((time.perf_counter() - began) * 1000, 1)
        return PdResponse(
            member=member,
            status=response.status,
            body=response.body,
            text=response.text,
            error=response.error,
            message=response.message,
            rtt_ms=elapsed_ms,
        )

    async def _send_request(
        self,
        method: str,
        url: str,
        body: Any,
        headers: Mapping[str, str] | None,
        deadline_s: float,
        name: str,
        count_only: bool,
    ) -> tuple[int, bytes]:
        async with self._connections.stream(
            method, url, body=body, headers=headers, deadline_s=deadline_s, name=name
        ) as response:
            content = await http_body.read_body(response, caps.PD_RESPONSE, MAX_COUNT_BYTES if count_only else None)
            match = _COUNT_PATTERN.match(content) if count_only and len(content) >= MAX_COUNT_BYTES else None
            return response.status_code, match[0] + b"}" if match else content

    async def close(self) -> None:
        """Close the connections. This is idempotent, and the client can be reused afterward."""
        await self._connections.close()


def use_fixed_members(urls: Mapping[str, str]) -> Members:
    """Return a `Members` callback that always returns the given URLs."""

    async def list_members() -> Mapping[str, str]:
        return urls

    return list_members


def decode_answer(member: str, status: int, content: bytes) -> PdResponse:
    """Convert an HTTP status and body to a `PdResponse`."""
    is_page = is_html(content)
    text = quote_body(content).removeprefix(f"{status} ") if is_page else content[:300].decode(errors="replace").strip()
    if status == 400 and PLAIN_TO_TLS in content[:300]:
        return PdResponse(member, error=SPEAKS_TLS, message=TLS_ADVICE)
    if status >= 300:
        return PdResponse(member, status, text, text)
    if is_page:
        return PdResponse(
            member=member,
            status=status,
            body=None,
            text=text,
            error=BAD_ANSWER,
            message=f"an HTML page instead of JSON: {text}",
        )
    if not content.strip():
        return PdResponse(member, status)
    try:
        return PdResponse(member, status, json_text.decode_json(content, caps.PD_RESPONSE), text)
    except caps.ExcessError as error:
        return PdResponse(
            member=member, status=status, body=None, text=text, error=BAD_ANSWER, message=f"response rejected: {error}"
        )
    except ValueError:
        # PD responds to commands with plain text.
        plain = not text.startswith(("{", "[")) and len(content) <= 300
        if plain:
            return PdResponse(member, status, text, text)
        return PdResponse(
            member=member, status=status, body=None, text=text, error=BAD_ANSWER, message="the response is not JSON"
        )


async def discover_members(client: PdClient, urls: Iterable[str]) -> dict[str, str]:
    """Discover the reachable members from one or more URLs, and return their URLs by PD member name.

    Each given URL is identified by the member ID in its responses, or else by PD's member list. An unresponsive URL
    gets a generated name. A URL that serves the PD API without being a member, such as a proxy, is used only if no
    member is reachable. Raises ValueError if the URLs belong to different clusters.
    """
    urls = list(urls)
    responses = await _request_members(client, urls)
    url_by_cluster = {read_cluster_id(body): url for url, body in reversed(responses.items()) if read_cluster_id(body)}
    if len(url_by_cluster) > 1:
        named_urls = " and ".join(reversed(url_by_cluster.values()))
        raise ValueError(f"{named_urls} belong to different clusters; specify only one cluster")
    listed_members = next(filter(None, map(_read_members, responses.values())), {})
    names = {name for name, _ in listed_members.values()}
    given_urls: dict[str, str] = {}
    proxies: list[str] = []
    for index, url in enumerate(urls):
        if name := await _identify_member(client, url, listed_members):
            given_urls[name] = url
        elif _read_members(responses[url]):
            proxies.append(url)
        else:
            own_name = f"pd{index}"
            given_urls[_remove_credentials(url).partition("://")[2] if own_name in names else own_name] = url
    scheme = urlsplit(urls[0]).scheme if urls else "http"
    other_urls = {n: u for n, u in listed_members.values() if n not in given_urls and u.startswith(f"{scheme}://")}
    # PD lists cluster-internal addresses, which may not be reachable from here. Unreachable members are not polled, and
    # their state comes from the other members.
    pings = await asyncio.gather(
        *(client.request_member(n, u, "GET", PD_PING, deadline_s=PING_DEADLINE_S) for n, u in other_urls.items())
    )
    member_urls = {a.member: other_urls[a.member] for a in pings if a.status} | given_urls
    if proxies and not names & member_urls.keys():  # any member behind the proxy forwards to the leader
        leader = str(read_mapping(read_mapping(responses[proxies[0]]).get("leader")).get("name"))
        member_urls[leader if leader in names else min(names)] = proxies[0]
    return member_urls


async def _request_members(client: PdClient, urls: Sequence[str]) -> dict[str, Any]:
    """Fetch the member list from each URL.

    If no request succeeds, those that timed out are retried once, because component names come from this list.
    """
    responses = {url: await client.request_member(url, url, "GET", f"{PD_API}/members") for url in urls}
    if not any(response.ok for response in responses.values()):
        for url in [url for url in urls if responses[url].error == "ReadTimeout"]:
            responses[url] = await client.request_member(url, url, "GET", f"{PD_API}/members")
    return {url: response.body for url, response in responses.items()}


async def _identify_member(client: PdClient, url: str, listed: Mapping[str, tuple[str, str]]) -> str | None:
    """Return the name of the PD member at a URL, or None.

    Args:
        listed: The name and URL of each member, by member ID.
    """
    status = (await client.request_member(url, url, "POST", "/v3/maintenance/status", {})).body
    member_id = str(read_mapping(read_mapping(status).get("header")).get("member_id"))
    if member_id in listed:
        return listed[member_id][0]
    wanted_url = _spell_loopback(_remove_credentials(url))
    return next((name for name, own_url in listed.values() if _spell_loopback(own_url) == wanted_url), None)


def _spell_loopback(url: str) -> str:
    return url.replace("://localhost:", "://127.0.0.1:")


def read_cluster_id(members: Any) -> str:
    """Return the cluster ID in a `/members` response, or an empty string."""
    return str(read_mapping(read_mapping(members).get("header")).get("cluster_id") or "")


def _read_members(body: Any) -> dict[str, tuple[str, str]]:
    members = body.get("members") if isinstance(body, Mapping) else None
    rows = [m for m in members or () if isinstance(m, Mapping) and "member_id" in m and m.get("name")]
    urls = {id(m): m.get("client_urls") for m in rows[: caps.MAX_MEMBERS]}
    return {
        str(m["member_id"]): (
            str(m["name"])[:100],
            str(u[0]).rstrip("/") if isinstance(u := urls[id(m)], list) and u else "",
        )
        for m in rows[: caps.MAX_MEMBERS]
    }


def parse_pd_url(text: str) -> str:
    """Normalize `host`, `host:port` or a URL to a base URL, keeping any credentials.

    Raises ValueError for an invalid address.
    """
    address = register_credentials(text.strip()).rstrip("/")
    url = address if "://" in address else f"http://{address}"
    try:
        parts = urlsplit(url)
        port = parts.port  # raises ValueError for an invalid port
    except ValueError as error:
        raise ValueError(f"{_remove_credentials(text)!r} is not a valid address: {error}") from error
    if parts.scheme not in ("http", "https") or not parts.hostname or any(c.isspace() for c in url):
        raise ValueError(f"{_remove_credentials(text)!r} is not a valid PD address (http://HOST:PORT)")
    if parts.query or parts.fragment:
        raise ValueError(f"{_remove_credentials(text)!r}: the address must not have a query or fragment")
    return url if port is not None or parts.scheme == "https" else url.replace(parts.netloc, f"{parts.netloc}:2379", 1)


def _remove_credentials(text: str) -> str:
    scheme, found, rest = text.rpartition("://")
    return scheme + found + rest.rpartition("@")[2]
