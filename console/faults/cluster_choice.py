"""Selects one cluster when a Compose project or namespace contains several. Clusters are identified by cluster ID."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence

from msgspec import Struct

from console.boundary.shapes import read_list, read_mapping
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.platform import OpenError
from console.observe.instance_facts import InstanceFacts
from console.tikv.address import PD_API, PD_PORT, AddressBook
from console.tikv.pd_client import read_cluster_id
from console.util.formatting import join_words
from console.util.safe_output import clean_line

from .lab import Lab

_ADDRESS_PATTERN = re.compile(r"[\w.-]{1,253}:\d{1,5}")


class ListedCluster(Struct, frozen=True):
    """A cluster's PD members, and the names of all its components, including clients."""

    members: tuple[InstanceFacts, ...]
    components: frozenset[str]


async def list_clusters(lab: Lab, instances: Sequence[InstanceFacts]) -> list[ListedCluster]:
    """Group the instances by cluster ID. Returns an empty list unless the PD members report more than one ID."""
    try:
        return await _request_members(lab, instances)
    finally:
        await lab.pd.close()  # this lab may be replaced by a single-cluster lab


async def _request_members(lab: Lab, instances: Sequence[InstanceFacts]) -> list[ListedCluster]:
    running_members = [c for c in instances if c.role is Role.PD and c.running and not c.paused]
    urls = {c.service: url for c in running_members if (url := lab.build_url(c, PD_PORT))}
    responses = await asyncio.gather(
        *(lab.pd.request_member(n, url, "GET", f"{PD_API}/members") for n, url in urls.items())
    )
    ids = {response.member: read_cluster_id(response.body) for response in responses}
    answer_by_id = {ids[response.member]: response for response in responses if ids[response.member]}
    if len(answer_by_id) < 2:
        return []
    book = AddressBook(instances)
    clusters = []
    for cluster_id, response in answer_by_id.items():
        named_components = {book.find_component(url) for url in _list_client_urls(response.body)}
        # A responding member reports its cluster ID. An unresponsive one is assigned to the cluster that lists it.
        silent = {name for name in named_components if name and not ids.get(name)}
        answering_members = {name for name, reported_id in ids.items() if reported_id == cluster_id}
        members = tuple(c for c in instances if c.role is Role.PD and c.service in answering_members | silent)
        stores = await lab.pd.request_member(response.member, urls[response.member], "GET", f"{PD_API}/stores")
        own_services = {member.service for member in members}
        clients = {c.service for c in instances if own_services & set(map(book.find_component, _list_addresses(c)))}
        listed_stores = {
            name for address in _list_store_addresses(stores.body) if (name := book.find_component(address))
        }
        clusters.append(ListedCluster(members, frozenset(own_services | listed_stores | clients)))
    return sorted(clusters, key=lambda cluster: cluster.members[0].service)


def _list_client_urls(members_response: object) -> list[str]:
    members = map(read_mapping, read_list(read_mapping(members_response).get("members")))
    return [str(url) for member in members for url in read_list(member.get("client_urls"))]


def _list_store_addresses(stores_response: object) -> list[str]:
    rows = map(read_mapping, read_list(read_mapping(stores_response).get("stores")))
    return [str(read_mapping(row.get("store")).get("address")) for row in rows]


def _list_addresses(instance: InstanceFacts) -> list[str]:
    return [address for word in instance.command for address in _ADDRESS_PATTERN.findall(word)]


def choose_cluster(clusters: Sequence[ListedCluster], project: str, name: str) -> ListedCluster:
    """Return the cluster that contains the named component. Raises OpenError."""
    chosen_clusters = [cluster for cluster in clusters if name in cluster.components]
    if len(chosen_clusters) == 1:
        return chosen_clusters[0]
    place = f"the project {project}"
    raise build_choice_error(place, f"--project {project} --cluster", [c.members[0].service for c in clusters])


def build_choice_error(place: str, option: str, names: Sequence[str]) -> OpenError:
    """Build an error that lists the available clusters and the option for selecting one."""
    message = f"{place} has {len(names)} clusters, {join_words(names)}; choose one with `{option} {names[0]}`"
    return OpenError(clean_line(message, 600), ExitCode.USAGE)
