"""Polls each PD member independently over HTTP."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing
from functools import partial
from typing import Any

from msgspec import Struct

from console.model.cluster import SQL_SERVERS_KIND
from console.model.observation import Observation
from console.model.servers.election_settings import PD_ELECTION_PART
from console.tikv.address import LOCAL_HEADERS, PD_API, PD_PING
from console.tikv.pd_client import BAD_ANSWER, DEADLINE_S, PdClient, PdResponse
from console.tikv.pd_responses import (
    build_sql_servers_query,
    build_temporary_limits_query,
    reduce_config,
    reduce_count,
    reduce_election,
    reduce_etcd,
    reduce_evict_leader_config,
    reduce_health,
    reduce_leader,
    reduce_members,
    reduce_operators,
    reduce_regions,
    reduce_rules,
    reduce_schedule,
    reduce_schedulers,
    reduce_slow_stores,
    reduce_sql_servers,
    reduce_stores,
    reduce_temporary_limits,
)
from console.util.finite_number import parse_int
from console.util.input.shapes import read_mapping

from .clock import Clock
from .denied_paths import DeniedPaths
from .direct_probe import DIRECT_OFFSET_S, DirectProbe
from .etcd_learners import ETCD_MEMBERS_PATH, EtcdLearners
from .pace import Pace, Poll, PollRate
from .supervised_source import Emit, HealthReporter, supervise
from .tls_check import TlsCheck

HEALTH_DEADLINE_S = 5.0  # a member first queries all others, and waits 3s for an unresponsive one
# PD serializes the whole list even for a count, so a list this long is requested less often.
LONG_LIST_ITEMS = 10_000
LONG_LIST_FACTOR = 12
REGIONS_PER_SKIP = 100_000  # PD scans every region under a lock for `/stats/region`
SLOW_LINK_S = 0.1  # round trip
REGION_CHECKS = ("miss-peer", "down-peer", "pending-peer", "offline-peer", "extra-peer")
Reduce = Callable[[Any], Any]


class PdPoll(Struct, frozen=True):
    kind: str  # observation kind
    path: str  # relative to the member's URL
    reduce: Reduce  # reduces the response to the fields that are recorded
    headers: Mapping[str, str] | None = None
    post: Any = None  # the body of a POST request; None for GET
    counted: bool = False  # only the number of listed items is needed
    absent: Any = None  # the body to assume on a 404
    deadline_s: float = DEADLINE_S


LOCAL_POLLS = (
    PdPoll("leader", f"{PD_API}/leader", reduce_leader, headers=LOCAL_HEADERS),
    PdPoll("etcd", "/v3/maintenance/status", reduce_etcd, post={}),
)
STORE_POLLS = (PdPoll("stores", f"{PD_API}/stores", reduce_stores),)
# Lists only leaving stores. The response is small, but still shows whether the member can reach the leader.
SHORT_STORE_POLLS = (PdPoll("stores", f"{PD_API}/stores?state=1", reduce_stores),)
LISTED_STORES_PER_S = 250
IDLE_LIST_FACTOR = 5  # extra slowdown for listing a large cluster's stores while idle
MEMBERS_POLL = PdPoll("members", f"{PD_API}/members", reduce_members)
VIEW_POLLS = (
    MEMBERS_POLL,
    PdPoll("health", f"{PD_API}/health", reduce_health, deadline_s=HEALTH_DEADLINE_S),
)
# These responses are cluster-wide, so only the leader is queried.
SLOW_POLLS = (
    *(PdPoll(f"check/{kind}", f"{PD_API}/regions/check/{kind}", reduce_count, counted=True) for kind in REGION_CHECKS),
    PdPoll("regions", f"{PD_API}/stats/region", reduce_regions),
    PdPoll("operators", f"{PD_API}/operators", reduce_operators),
    PdPoll("schedulers", f"{PD_API}/schedulers", reduce_schedulers),
    PdPoll("config/schedule", f"{PD_API}/config/schedule", reduce_schedule),
    PdPoll("config/replicate", f"{PD_API}/config/replicate", reduce_config),
    PdPoll("config/temporary", "/v3/kv/range", reduce_temporary_limits, post=build_temporary_limits_query()),
    PdPoll("config/rules", f"{PD_API}/config/rules", reduce_rules),
    PdPoll(
        "config/evicting",
        f"{PD_API}/scheduler-config/evict-leader-scheduler/list",
        reduce_evict_leader_config,
        absent={"stores": []},
    ),
    PdPoll(
        "config/slow",
        f"{PD_API}/scheduler-config/evict-slow-store-scheduler/list",
        reduce_slow_stores,
        absent={"stores": []},
    ),
)
# The full config is a large response, and these settings change only on restart, so it is rarely polled.
ELECTION_POLL = PdPoll(f"config/{PD_ELECTION_PART}", f"{PD_API}/config", reduce_election, absent={})
ELECTION_POLL_FACTOR = 24  # rounds of `SLOW_POLLS` between requests; a failed ping resets the count
SQL_POLL = PdPoll(SQL_SERVERS_KIND, "/v3/kv/range", reduce_sql_servers, post=build_sql_servers_query())


class StoreListTurn:
    """Limits how often the PD members of a large cluster are asked for the full store list.

    All members share one limit, because each of them returns the same list, which comes from the PD leader.
    """

    def __init__(self, count_stores: Callable[[], int]) -> None:
        self._count_stores = count_stores
        self._listed_at = -math.inf

    def take_turn(self, now: float, *, has_answered: bool, is_idle: bool = False) -> bool:
        """Return whether a member may list all stores now. A member whose last request failed is skipped."""
        stores = self._count_stores()
        if stores <= LISTED_STORES_PER_S:
            return True
        period_s = stores / LISTED_STORES_PER_S * (IDLE_LIST_FACTOR if is_idle else 1)
        if now < self._listed_at + period_s or not has_answered:
            return False
        self._listed_at = now
        return True


class PdMemberProbe:
    """Runs all polls for one PD member.

    Endpoints served by the leader are polled every `poll_s`, and the member's local endpoints more often.

    Args:
        get_published_url: Returns the current URL of the published port.
        get_direct_url: Returns the current URL at the container address.
        get_leader: Returns the name of the PD leader, or None if it is unknown.
    """

    def __init__(
        self,
        name: str,
        client: PdClient,
        get_published_url: Callable[[], str | None],
        get_direct_url: Callable[[], str | None],
        clock: Clock,
        emit: Emit,
        poll_s: float,
        get_leader: Callable[[], str | None],
        pace: Pace,
        store_list: StoreListTurn | None = None,
    ) -> None:
        self.name = name
        self._store_list = store_list or StoreListTurn(lambda: 0)
        self._has_answered = True  # whether the last request for stores succeeded
        self._get_published_url = get_published_url
        self._get_direct_url = get_direct_url
        self._clock = clock
        self._emit = emit
        self._poll_s = poll_s
        self._get_leader = get_leader
        self._refused = False  # whether the published port refused the last connection
        self._is_starting = True  # until the first round of leader-only polls
        self._round_trip_s = 0.0  # of the last successful request
        self._skips_left: dict[str, int] = {}  # remaining polls to skip, by kind
        self._health = HealthReporter(name, emit, clock, poll_s)
        self._denied = DeniedPaths(HealthReporter(f"{name} access", emit, clock, poll_s))
        self._direct_probe = DirectProbe(
            name=name,
            path=PD_PING,
            get_published_url=get_published_url,
            get_direct_url=get_direct_url,
            clock=clock,
            emit=emit,
            tls=client.tls,
            pace=pace,
        )
        self._client = client
        self._tls = TlsCheck()
        self._learners = EtcdLearners()
        self._pace = pace

    async def run(self) -> None:
        """Run each poll at its own interval until canceled."""
        with closing(self._direct_probe):
            await self._run_polls()

    async def _run_polls(self) -> None:
        direct = self._direct_probe
        async with asyncio.TaskGroup() as group:

            def start(request: Callable[[], Awaitable[None]], get_period: Callable[[], float], offset_s: float) -> None:
                repeat = partial(self._pace.repeat, self._clock, get_period, request, offset_s)
                group.create_task(supervise(self.name, self._health, repeat))

            start(self._ping_member, direct.get_port_period, offset_s=0.0)
            start(direct.request_directly, direct.get_direct_period, offset_s=DIRECT_OFFSET_S)
            start(self._request_local, self._get_local_period, offset_s=DIRECT_OFFSET_S)
            start(self._request_stores, self._get_poll_period, offset_s=0.5)
            start(self._request_membership, self._get_poll_period, offset_s=1.0)
            start(self._request_leader_only, self._get_leader_only_period, offset_s=1.5)
            group.create_task(supervise(self.name, self._health, direct.watch_idle_connection))

    def _get_local_period(self) -> float:
        return self._pace.get_period(Poll.PD_MEMBER)

    def _get_leader_only_period(self) -> float:
        return self._pace.get_period(Poll.PD_DETAILS, unit_s=self._poll_s)

    def _get_poll_period(self) -> float:
        return self._pace.get_period(Poll.PD_STORES, unit_s=self._poll_s)

    async def _ping_member(self) -> None:
        url = self._get_published_url()
        if url is None:
            return
        response = await self._direct_probe.request_published(url)
        self._refused = response.get("error") == "ConnectError"
        if "error" in response:
            self._skips_left.pop(ELECTION_POLL.kind, None)
        response = self._denied.record_response(PD_PING, response)
        self._emit_response("ping", await self._tls.explain(url, response))

    def _choose_url(self) -> str | None:
        """Return the published URL, or the direct URL if the engine that serves the published port is down."""
        if self._refused and self._direct_probe.is_responding:
            return self._get_direct_url()
        return self._get_published_url()

    async def _request_local(self) -> None:
        await self._request_all(LOCAL_POLLS)

    async def _request_stores(self) -> None:
        lists_all = self._store_list.take_turn(
            self._clock.now(), has_answered=self._has_answered, is_idle=self._pace.poll_rate >= PollRate.IDLE
        )
        self._has_answered = await self._request_all(STORE_POLLS if lists_all else SHORT_STORE_POLLS)
        self._health.period_s = self._get_poll_period()
        if self._has_answered:
            self._health.report_ok()

    async def _request_membership(self) -> None:
        await self._request_all(VIEW_POLLS)

    async def _request_leader_only(self) -> None:
        """Send the leader-only polls. While no leader is known, they go to every member.

        Commands wait for the first round, so on a slow link its requests are concurrent.
        """
        polls = (ELECTION_POLL, *SLOW_POLLS)
        for index, poll in enumerate(polls):
            if self._get_leader() not in (None, self.name):
                return
            if self._is_starting and self._round_trip_s >= SLOW_LINK_S and self._get_leader() == self.name:
                self._is_starting = False
                await asyncio.gather(*map(self._request, polls[index:-1]))
                await self._request(polls[-1])  # Its response shows that the round is complete.
                return
            if self._skips_left.get(poll.kind):
                self._skips_left[poll.kind] -= 1
            else:
                await self._request(poll)
        self._is_starting = False

    async def _request_all(self, polls: tuple[PdPoll, ...]) -> bool:
        results = [await self._request(poll) for poll in polls]
        return all(results)

    async def _request(self, poll: PdPoll) -> bool:
        """Send one poll and emit its response. Return whether it succeeded."""
        url = self._choose_url()
        if url is None:
            return False
        began = self._clock.now()
        method = "GET" if poll.post is None else "POST"
        deadline = self._clock.to_real_seconds(poll.deadline_s)
        response = await self._client.request_member(
            self.name,
            url,
            method,
            poll.path,
            poll.post,
            headers=poll.headers,
            deadline_s=deadline,
            count_only=poll.counted,
        )
        if poll is MEMBERS_POLL:  # only etcd knows which members are learners
            etcd_began = self._clock.now()
            response = await self._learners.mark(
                response,
                lambda: self._client.request_member(self.name, url, "POST", ETCD_MEMBERS_PATH, {}, deadline_s=deadline),
            )
            began += self._clock.now() - etcd_began  # The round-trip time covers only PD's response.

        recorded_response = self._denied.record_response(poll.path, reduce_response(poll, response))
        if not response.status:
            recorded_response = await self._tls.explain(url, recorded_response)
        self._report_failure(poll, response, recorded_response)
        recorded_response["rtt_ms"] = round((self._clock.now() - began) * 1000, 1)
        if response.ok:
            self._round_trip_s = self._clock.now() - began
        self._back_off(poll, response, recorded_response)
        self._emit_response(poll.kind, recorded_response)
        return "body" in recorded_response and recorded_response.get("status") == 200

    def _report_failure(self, poll: PdPoll, response: PdResponse, recorded_response: Mapping[str, Any]) -> None:
        """Mark this source as failing if a poll got no response, or if the store list is unusable."""
        lacks_store_list = poll.kind == "stores" and "body" not in recorded_response
        if not response.status or lacks_store_list:
            self._health.report_failure(
                f"{self.name}: {recorded_response.get('error', '')} {recorded_response.get('msg', '')}".strip()
            )
        elif poll.kind == "stores" and not response.ok:
            self._health.report_failure(response.failure)

    def _back_off(self, poll: PdPoll, response: PdResponse, recorded_response: Mapping[str, Any]) -> None:
        """Skip the next rounds of a poll that is expensive for PD."""
        if poll.counted and _is_long_list(recorded_response.get("body")):
            self._skips_left[poll.kind] = LONG_LIST_FACTOR - 1
        if poll.kind == "regions" and response.ok:
            regions = max(0, parse_int(read_mapping(response.body).get("count")) or 0)
            self._skips_left[poll.kind] = min(regions // REGIONS_PER_SKIP, LONG_LIST_FACTOR - 1)
        if poll is ELECTION_POLL and response.status:
            self._skips_left[poll.kind] = ELECTION_POLL_FACTOR - 1

    def _emit_response(self, kind: str, response: dict[str, Any]) -> None:
        self._emit(Observation(self._clock.now(), self.name, kind, response))


def _is_long_list(count: object) -> bool:
    return isinstance(count, int) and count >= LONG_LIST_ITEMS


def reduce_response(poll: PdPoll, response: PdResponse) -> dict[str, Any]:
    """Convert a response to its recording format."""
    if response.error:
        message = f"{poll.path}: {response.message}" if response.status else response.message
        return {"error": response.error, "msg": message}
    if response.status == 404 and poll.absent is not None:
        return {"status": 200, "body": poll.absent}
    if not response.ok:
        return {"status": response.status, "body": response.text}
    try:
        return {"status": response.status, "body": poll.reduce(response.body)}
    except (ValueError, TypeError, AttributeError, KeyError) as error:
        return {"error": BAD_ANSWER, "msg": f"{poll.path}: {str(error)[:200]}"}
