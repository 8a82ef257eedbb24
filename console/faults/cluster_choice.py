"""Selects one cluster when a Compose project or namespace contains several. Clusters are identified by cluster ID."""

import asyncio
import re
from collections.abc import Sequence
from functools import partial

from msgspec import Struct

from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.platform import OpenError
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.address import PD_API, PD_PORT, AddressBook
from console.tikv.pd_client import read_cluster_id
from console.tikv.pd_responses import build_sql_servers_query, read_sql_addresses
from console.util.formatting import join_words
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

from .lab import Lab, select_active

_ADDRESS_PATTERN = re.compile(r"[\w.-]{1,253}:\d{1,5}")


class ListedCluster(Struct, frozen=True):
    """A cluster's PD members, and the names of all its components, including clients."""

    id: str
    members: tuple[InstanceFacts, ...]
    components: frozenset[str]


async def list_clusters(lab: Lab, instances: Sequence[InstanceFacts], min_count: int = 2) -> list[ListedCluster]:
    """Group the instances by cluster ID. Returns an empty list unless the PD members report `min_count` IDs."""
    try:
        return await _group_by_cluster(lab, instances, min_count)
    finally:
        await lab.pd.close()  # this lab may be replaced by a single-cluster lab


async def _group_by_cluster(lab: Lab, instances: Sequence[InstanceFacts], min_count: int) -> list[ListedCluster]:
    urls = {}
    for member in select_active(instances, Role.PD):
        if url := lab.build_url(member, PD_PORT):
            urls[member.service] = url
    responses = await asyncio.gather(
        *(lab.pd.request_member(name, url, "GET", f"{PD_API}/members") for name, url in urls.items())
    )

    id_by_member = {response.member: read_cluster_id(response.body) for response in responses}
    response_by_id = {}
    for response in responses:
        if cluster_id := id_by_member[response.member]:
            response_by_id[cluster_id] = response
    if len(response_by_id) < min_count:
        return []

    book = AddressBook(instances)
    clusters = []
    for cluster_id, response in response_by_id.items():
        # A responding member reports its cluster ID. An unresponsive one is assigned to the cluster that lists it.
        listed = _find_components(book, _list_client_urls(response.body))
        unresponsive = {name for name in listed if not id_by_member.get(name)}
        responding = {name for name, reported_id in id_by_member.items() if reported_id == cluster_id}
        names = responding | unresponsive
        members = tuple(each for each in instances if each.role is Role.PD and each.service in names)

        request = partial(lab.pd.request_member, response.member, urls[response.member])
        stores, sql_servers = await asyncio.gather(
            request("GET", f"{PD_API}/stores"), request("POST", "/v3/kv/range", build_sql_servers_query())
        )
        member_names = {member.service for member in members}
        client_names = _find_clients(book, instances, member_names)
        server_names = _find_components(book, _list_store_addresses(stores.body) + read_sql_addresses(sql_servers.body))
        clusters.append(ListedCluster(cluster_id, members, frozenset(member_names | server_names | client_names)))
    return sorted(clusters, key=lambda cluster: cluster.members[0].service)


def _find_components(book: AddressBook, addresses: Sequence[str]) -> set[str]:
    """Return the names of the components at these addresses. Unknown addresses are skipped."""
    names = (book.find_component(address) for address in addresses)
    return {name for name in names if name}


def _find_clients(book: AddressBook, instances: Sequence[InstanceFacts], member_names: set[str]) -> set[str]:
    """Return the names of the instances whose command line has the address of one of these PD members."""
    clients = set()
    for instance in instances:
        addresses = []
        for argument in instance.command:
            addresses += _ADDRESS_PATTERN.findall(argument)
        if member_names & _find_components(book, addresses):
            clients.add(instance.service)
    return clients


def _list_client_urls(members_response: object) -> list[str]:
    urls: list[str] = []
    for member in read_list(read_mapping(members_response).get("members")):
        urls.extend(str(url) for url in read_list(read_mapping(member).get("client_urls")))
    return urls


def _list_store_addresses(stores_response: object) -> list[str]:
    rows = map(read_mapping, read_list(read_mapping(stores_response).get("stores")))
    return [str(read_mapping(row.get("store")).get("address")) for row in rows]


def choose_cluster(clusters: Sequence[ListedCluster], project: str, name: str) -> ListedCluster:
    """Return the cluster that contains the named component. Raises OpenError."""
    chosen_clusters = [cluster for cluster in clusters if name in cluster.components]
    if len(chosen_clusters) == 1:
        return chosen_clusters[0]
    names = [cluster.members[0].service for cluster in clusters]
    raise build_choice_error(f"the project {project}", f"--project {project} --cluster", names)


def build_choice_error(place: str, option: str, names: Sequence[str]) -> OpenError:
    """Build an error that lists the available clusters and the option for selecting one."""
    message = f"{place} has {len(names)} clusters, {join_words(names)}; choose one with `{option} {names[0]}`"
    return OpenError(clean_line(message, 600), ExitCode.USAGE)
