"""The PD HTTP API client used throughout the console.

Every request has a deadline and a size limit. Network and PD failures do not raise: the result is always a
`PdResponse`, with either a status and body or an error name. Proxy and certificate environment variables are ignored.
"""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from msgspec import Struct

from console.util.http import http_body
from console.util.http.error_page import is_html, quote_body
from console.util.http.http_client import HttpError
from console.util.input import caps, json_text
from console.util.input.shapes import read_list, read_mapping
from console.util.revert_priority import is_reverting
from console.util.safe_output import clean_line
from console.util.secrets import register_credentials

from .address import PD_API, PD_PING, get_health_headers
from .deadlines import Deadlines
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
_MAX_TEXT_BYTES = 300  # the part of a body that is kept as text
Members = Callable[[], Awaitable[Mapping[str, str]]]


class PdResponse(Struct, frozen=True):
    member: str
    # 0 if there was no response. `error` then holds one of the error names in docs/internals/recording-format.md.
    status: int = 0
    body: Any = None  # the decoded JSON, or the text of an error response
    text: str = ""
    error: str = ""
    message: str = ""

    @property
    def ok(self) -> bool:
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
    deadlines: Deadlines | None = None  # if the members are probed, this adds their round-trip times to each deadline
    _last_member: str = ""  # the last member that gave a final response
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
        for name in self.sort_members(members):
            if cluster_id and (check_failure := await self._check_member(name, members[name], cluster_id, deadline_s)):
                response = check_failure
                if response.error == OTHER_CLUSTER:
                    return response
                continue
            response = await self.request_member(
                name, members[name], method, api + path, body, deadline_s=deadline_s, count_only=count_only
            )
            if response.decided:
                self._last_member = name
                return response
        return response

    def sort_members(self, names: Iterable[str]) -> list[str]:
        """Return member names in the order to try them: the last one that responded comes first."""
        return sorted(names, key=lambda name: (name != self._last_member, name))

    async def _check_member(
        self, member: str, url: str, cluster_id: str, deadline_s: float | None
    ) -> PdResponse | None:
        """Return None if a member reports this cluster ID, or else an error response to use for the request."""
        response = await self.request_member(member, url, "GET", f"{PD_API}/members", deadline_s=deadline_s)
        reported_id = read_cluster_id(response.body)
        if not reported_id:
            return PdResponse(member, error=NO_CLUSTER_ID, message=response.cause)
        if reported_id != cluster_id:
            return PdResponse(member, error=OTHER_CLUSTER, message=clean_line(reported_id, MAX_ID_LENGTH))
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
        on_lines: Callable[[str], None] | None = None,
    ) -> PdResponse:
        """Send one request to one member.

        Args:
            url: The member's base URL.
            path: The full request path.
            body: Sent as JSON unless None.
            count_only: Read only the leading `count` field of a long list, which may have millions of regions.
            as_text: Return a successful response as text instead of decoding it as JSON.
            on_lines: Receives a successful response in blocks of lines, which leaves the returned body empty.
        """
        deadline = deadline_s or self.deadline_s
        if self.deadlines is not None and not is_reverting():  # a revert must move on to the next member
            deadline = self.deadlines.compute(member, deadline)
        headers = {**get_health_headers(path), **(headers or {})}
        try:
            # The deadline applies to each phase, so that a lost SYN and a hung server give different errors. The whole
            # request is limited to twice the deadline.
            async with asyncio.timeout(2 * deadline):
                status, content = await self.tls.connect_by_name(
                    url,
                    lambda name: self._send_request(
                        method,
                        url + path,
                        body,
                        headers,
                        deadline_s=deadline,
                        name=name,
                        count_only=count_only,
                        on_lines=on_lines,
                    ),
                )
            if (as_text or on_lines) and status == 200:
                response = PdResponse(member, status, content.decode(errors="replace"))
            else:
                response = decode_answer(member, status, content)
        except TimeoutError:
            response = PdResponse(
                member, error="ReadTimeout", message=f"no complete response within {2 * deadline:.2g}s"
            )
        except caps.ExcessError as error:
            response = PdResponse(member, error=BAD_ANSWER, message=f"{path}: response rejected: {error}")
        except HttpError as error:
            response = PdResponse(member, error=error.name, message=str(error)[:200])
        except (OSError, ValueError) as error:
            response = PdResponse(member, error=type(error).__name__, message=str(error)[:200])
        return response

    async def _send_request(
        self,
        method: str,
        url: str,
        body: Any,
        headers: Mapping[str, str] | None,
        deadline_s: float,
        name: str,
        count_only: bool,
        on_lines: Callable[[str], None] | None,
    ) -> tuple[int, bytes]:
        async with self._connections.stream(
            method, url, body=body, headers=headers, deadline_s=deadline_s, name=name
        ) as response:
            if on_lines and response.status_code == 200:
                await http_body.stream_lines(response, caps.SQL_METRICS_PAGE, on_lines)
                return response.status_code, b""
            content = await http_body.read_body(response, caps.PD_RESPONSE, MAX_COUNT_BYTES if count_only else None)
            is_truncated = count_only and len(content) >= MAX_COUNT_BYTES
            if is_truncated and (count_match := _COUNT_PATTERN.match(content)):
                content = count_match[0] + b"}"  # close the JSON object after its `count` field
            return response.status_code, content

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
    if is_page:
        text = quote_body(content).removeprefix(f"{status} ")
    else:
        text = content[:_MAX_TEXT_BYTES].decode(errors="replace").strip()

    if status == 400 and PLAIN_TO_TLS in content[:_MAX_TEXT_BYTES]:
        return PdResponse(member, error=SPEAKS_TLS, message=TLS_ADVICE)
    if status >= 300:
        return PdResponse(member, status, body=text, text=text)
    if is_page:
        return PdResponse(member, status, text=text, error=BAD_ANSWER, message=f"an HTML page instead of JSON: {text}")
    if not content.strip():
        return PdResponse(member, status)
    try:
        return PdResponse(member, status, body=json_text.decode_json(content, caps.PD_RESPONSE), text=text)
    except caps.ExcessError as error:
        return PdResponse(member, status, text=text, error=BAD_ANSWER, message=f"response rejected: {error}")
    except ValueError:
        # PD responds to commands with plain text.
        is_plain_text = not text.startswith(("{", "[")) and len(content) <= _MAX_TEXT_BYTES
        if is_plain_text:
            return PdResponse(member, status, body=text, text=text)
        return PdResponse(member, status, text=text, error=BAD_ANSWER, message="the response is not JSON")


class _ListedMember(NamedTuple):
    name: str
    url: str  # its first client URL, or empty if it has none


async def discover_members(client: PdClient, urls: Iterable[str]) -> dict[str, str]:
    """Discover the reachable members from one or more URLs, and return their URLs by PD member name.

    Each given URL is identified by the member ID in its responses, or else by PD's member list. An unresponsive URL
    gets a generated name. A URL that serves the PD API without being a member, such as a proxy, is used only if no
    member is reachable. Raises ValueError if the URLs belong to different clusters.
    """
    urls = list(urls)
    began = time.monotonic()
    body_by_url = await _request_members(client, urls)
    first_contact_s = min(time.monotonic() - began, client.deadline_s)  # the other members are about as far away
    _require_single_cluster(body_by_url)
    listed_members = _find_member_list(body_by_url.values())
    listed_names = {member.name for member in listed_members.values()}

    given_urls: dict[str, str] = {}  # by member name
    proxies: list[str] = []
    for index, url in enumerate(urls):
        if name := await _identify_member(client, url, listed_members):
            given_urls[name] = url
        elif _read_members(body_by_url[url]):
            proxies.append(url)
        else:
            generated_name = f"pd{index}"
            if generated_name in listed_names:
                _, _, generated_name = _remove_credentials(url).partition("://")
            given_urls[generated_name] = url

    scheme = urlsplit(urls[0]).scheme if urls else "http"
    other_urls = {}
    for member in listed_members.values():
        if member.name not in given_urls and member.url.startswith(f"{scheme}://"):
            other_urls[member.name] = member.url
    member_urls = await _select_reachable(client, other_urls, PING_DEADLINE_S + first_contact_s) | given_urls

    if proxies and listed_names.isdisjoint(member_urls):  # any member behind the proxy forwards to the leader
        proxy = proxies[0]
        leader = str(read_mapping(read_mapping(body_by_url[proxy]).get("leader")).get("name"))
        proxied_name = leader if leader in listed_names else min(listed_names)
        member_urls[proxied_name] = proxy
    return member_urls


def _require_single_cluster(body_by_url: Mapping[str, Any]) -> None:
    """Raise ValueError if the `/members` responses have different cluster IDs."""
    url_by_cluster = {}
    for url in reversed(list(body_by_url)):  # in reverse, so that each cluster's first URL is kept
        if cluster_id := read_cluster_id(body_by_url[url]):
            url_by_cluster[cluster_id] = url
    if len(url_by_cluster) > 1:
        named_urls = " and ".join(reversed(url_by_cluster.values()))
        raise ValueError(f"{named_urls} belong to different clusters; specify only one cluster")


def _find_member_list(bodies: Iterable[Any]) -> dict[str, _ListedMember]:
    """Return the members from the first `/members` response that lists any."""
    for body in bodies:
        if members := _read_members(body):
            return members
    return {}


async def _select_reachable(client: PdClient, url_by_name: Mapping[str, str], deadline_s: float) -> dict[str, str]:
    """Return the members that respond to a ping.

    PD lists cluster-internal addresses, which may not be reachable from here. Unreachable members are not polled, and
    their state comes from the other members.
    """
    pings = [
        client.request_member(name, url, "GET", PD_PING, deadline_s=deadline_s) for name, url in url_by_name.items()
    ]
    responses = await asyncio.gather(*pings)
    return {response.member: url_by_name[response.member] for response in responses if response.status}


async def _request_members(client: PdClient, urls: Sequence[str]) -> dict[str, Any]:
    """Fetch the member list from each URL.

    If no request succeeds, those that timed out are retried once. The list is worth the wait, because the console takes
    the names of the PD members from it.
    """
    responses = {url: await client.request_member(url, url, "GET", f"{PD_API}/members") for url in urls}
    if not any(response.ok for response in responses.values()):
        timed_out_urls = [url for url in urls if responses[url].error == "ReadTimeout"]
        for url in timed_out_urls:
            responses[url] = await client.request_member(url, url, "GET", f"{PD_API}/members")
    return {url: response.body for url, response in responses.items()}


async def _identify_member(client: PdClient, url: str, listed: Mapping[str, _ListedMember]) -> str | None:
    """Return the name of the PD member at a URL, or None.

    Args:
        listed: The name and URL of each member, by member ID.
    """
    status = (await client.request_member(url, url, "POST", "/v3/maintenance/status", {})).body
    member_id = str(read_mapping(read_mapping(status).get("header")).get("member_id"))
    if member_id in listed:
        return listed[member_id].name
    wanted_url = _normalize_loopback(_remove_credentials(url))
    for member in listed.values():
        if _normalize_loopback(member.url) == wanted_url:
            return member.name
    return None


def _normalize_loopback(url: str) -> str:
    return url.replace("://localhost:", "://127.0.0.1:")


def read_cluster_id(members: Any) -> str:
    """Return the cluster ID in a `/members` response, or an empty string."""
    return str(read_mapping(read_mapping(members).get("header")).get("cluster_id") or "")


def _read_members(body: Any) -> dict[str, _ListedMember]:
    """Return the named members in a `/members` response, by member ID."""
    rows = []
    for row in read_list(read_mapping(body).get("members")):
        if isinstance(row, Mapping) and "member_id" in row and row.get("name"):
            rows.append(row)

    members = {}
    for row in rows[: caps.MAX_MEMBERS]:
        client_urls = read_list(row.get("client_urls"))
        url = str(client_urls[0]).rstrip("/") if client_urls else ""
        members[str(row["member_id"])] = _ListedMember(str(row["name"])[:100], url)
    return members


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
    if port is not None or parts.scheme == "https":
        return url
    return url.replace(parts.netloc, f"{parts.netloc}:2379", 1)


def _remove_credentials(text: str) -> str:
    scheme, separator, rest = text.rpartition("://")
    _, _, location = rest.rpartition("@")
    return scheme + separator + location
