"""Finds the PD members that are etcd learners, which PD's own member list does not distinguish from voters."""

from collections.abc import Awaitable, Callable
from typing import Any

from console.tikv.pd_client import PdResponse
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping
from console.util.structs import replace

ETCD_MEMBERS_PATH = "/v3/cluster/member/list"


class EtcdLearners:
    """Adds `is_learner` to the entries of PD's `/members` response.

    A voter never becomes a learner, so etcd is queried only while some member is not known to be a voter. If etcd's
    gateway does not respond, every member counts as a voter. PD itself never adds learners.
    """

    def __init__(self) -> None:
        self._known_voters: set[str] = set()

    async def mark(self, response: PdResponse, request_etcd_members: Callable[[], Awaitable[PdResponse]]) -> PdResponse:
        """Return PD's member list with `is_learner` set from etcd's member list."""
        members = _list_members(response.body)
        member_ids = {str(member.get("member_id")) for member in members}
        if not response.ok or member_ids <= self._known_voters:
            return response
        etcd_response = await request_etcd_members()
        learner_ids = {str(member.get("ID")) for member in _list_members(etcd_response.body) if member.get("isLearner")}
        if etcd_response.decided:
            self._known_voters = member_ids - learner_ids
        if not learner_ids:
            return response
        marked = [{**member, "is_learner": str(member.get("member_id")) in learner_ids} for member in members]
        return replace(response, body={**response.body, "members": marked})


def _list_members(body: Any) -> list[dict[str, Any]]:
    return [dict(read_mapping(member)) for member in read_list(read_mapping(body).get("members"))[: caps.MAX_MEMBERS]]
