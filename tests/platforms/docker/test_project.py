"""Test which containers belong to a project, and their names: scaled, unlabelled and mapped ones."""

from typing import Any, cast

import pytest

from console.model.component import Role
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.engine import Engine, EngineEndpoint, parse_container
from console.platforms.docker.engine.facts import NUMBER_LABEL, ONE_OFF_LABEL, PROJECT_LABEL, SERVICE_LABEL
from console.platforms.docker.engine.project import NO_MAP, ComponentMap, list_project_containers, name_components
from console.util.structs import replace

LOCAL_ENGINE = EngineEndpoint("unix:///x.sock", "test")


def build_container(
    name: str, service: str | None, *, image: str = "busybox", number: str = "", **config: Any
) -> InstanceFacts:
    """Build a container with Compose's service and replica `number` labels. With `service=None`, it has neither."""
    labels = {} if service is None else {PROJECT_LABEL: "lab", SERVICE_LABEL: service}
    if number:
        labels[NUMBER_LABEL] = number
    inspected = {
        "Id": f"{name:0<64}"[:64],
        "Name": f"/{name}",
        "State": {"Status": "running", "Running": True},
        "Config": {"Labels": labels, "Image": image, "Hostname": name, **config},
        "NetworkSettings": {"Networks": {"lab": {"IPAddress": "172.18.0.9", "Aliases": [name]}}},
    }
    return parse_container(inspected, LOCAL_ENGINE)


def list_names(*containers: InstanceFacts, mapping: ComponentMap = NO_MAP) -> list[tuple[str, Role]]:
    return [(component.service, component.role) for component in name_components(containers, mapping)]


def test_single_container_is_named_after_its_service() -> None:
    assert list_names(build_container("lab-tikv0-1", "tikv0"), build_container("lab-pd0-1", "pd0")) == [
        ("pd0", Role.PD),
        ("tikv0", Role.STORE),
    ]


async def test_compose_run_leftover_is_no_component() -> None:
    """It has the labels of its service, and must not take its name."""

    class MockEngine:
        async def list_containers(self, _: object = None) -> list[dict[str, Any]]:
            return [
                {"Id": "1", "Labels": {PROJECT_LABEL: "lab", SERVICE_LABEL: "kv-a", ONE_OFF_LABEL: is_one_off}}
                for is_one_off in ("False", "True")
            ]

    assert len(await list_project_containers(cast("Engine", MockEngine()), "lab")) == 1


def test_scaled_service_has_one_component_per_replica() -> None:
    scaled = [build_container(f"lab-tikv-{n}", "tikv", number=str(n)) for n in (3, 1, 2)]
    assert list_names(*scaled) == [(f"tikv-{n}", Role.STORE) for n in (1, 2, 3)]


def test_duplicate_replica_numbers_are_not_used_as_names() -> None:
    """All three claim to be replica 1, so their names are extracted from the container names instead."""
    scaled = [build_container(f"lab-tikv{n}-1", "tikv", number="1") for n in range(3)]
    assert list_names(*scaled) == [(f"tikv{n}", Role.STORE) for n in range(3)]


def test_uninformative_names_are_kept_whole() -> None:
    assert list_names(build_container("alpha", "tikv"), build_container("beta", "tikv")) == [
        ("alpha", Role.STORE),
        ("beta", Role.STORE),
    ]


@pytest.mark.parametrize(
    ("service", "image", "config", "role"),
    [
        ("storage-node-0", "pingcap/tikv:v8.5.5", {}, Role.STORE),
        ("placement", "registry.local:5000/pingcap/pd@sha256:00", {}, Role.PD),
        ("bench", "mine", {"Cmd": ["go-ycsb", "run", "tikv"]}, Role.LOAD),
        ("grafana", "grafana/grafana", {}, Role.OTHER),
    ],
)
def test_role_comes_from_the_program_if_the_name_has_none(
    service: str, image: str, config: dict[str, Any], role: Role
) -> None:
    assert list_names(build_container("x", service, image=image, **config)) == [(service, role)]


def test_container_without_a_service_keeps_its_name_and_gets_the_role_of_its_program() -> None:
    container = build_container(
        "x", service=None, image="mine", Entrypoint=["/tikv-server"], Cmd=["--addr=0.0.0.0:20160"]
    )
    assert list_names(container) == [("x", Role.STORE)]


def test_settings_override_role_and_address() -> None:
    mapping = ComponentMap(roles={"blob": "store"}, addresses={"10.9.9.9:20160": "blob"})
    (mapped,) = name_components([build_container("lab-blob-1", "blob")], mapping)
    assert mapped.role is Role.STORE
    assert "10.9.9.9:20160" in mapped.addresses


def test_container_addresses_include_names_and_ips() -> None:
    command = ["--advertise-addr=db.local:20160", "--status-addr=0.0.0.0:20180"]
    addresses = build_container("lab-tikv0-1", "tikv0", Cmd=["/tikv-server", *command]).addresses
    assert {"tikv0", "lab-tikv0-1", "172.18.0.9", "db.local:20160"} <= set(addresses)
    assert "0.0.0.0:20180" not in addresses  # a wildcard address identifies no container


def test_host_network_container_uses_its_command_line_addresses() -> None:
    """It publishes no port: it uses the host's ports, at the addresses in its command line."""
    inspected = {
        "Id": "1" * 64, "Name": "/pd-a", "HostConfig": {"NetworkMode": "host"},
        "Config": {"Image": "pingcap/pd", "Cmd": ["/pd-server", "--name=pd-a", "--client-urls=http://0.0.0.0:12379"]},
        "NetworkSettings": {"Networks": {"host": {"IPAddress": ""}}, "Ports": None},
    }  # fmt: skip
    found = parse_container(inspected, LOCAL_ENGINE)
    assert found.build_url("2379/tcp") == "http://127.0.0.1:12379"  # "2379/tcp" stands for PD's client port
    assert found.build_url("2379/tcp", "https") == "https://127.0.0.1:12379"
    assert "pd-a" in found.addresses


@pytest.mark.parametrize("address", ["", "invalid IP", None, "<nil>"])
def test_invalid_address_is_ignored(address: object) -> None:
    inspected = {"Name": "/x", "NetworkSettings": {"Networks": {"n": {"IPAddress": address, "Gateway": address}}}}
    assert parse_container(inspected, LOCAL_ENGINE).own_addresses == ()


def test_names_are_kept_when_nothing_changes() -> None:
    containers = [build_container(f"lab-tikv-{n}", "tikv", number=str(n)) for n in (1, 2)]
    once = name_components(containers)
    assert name_components(containers) == once


def test_while_compose_recreates_a_container_there_is_one_component() -> None:
    """For a moment both are listed, the old one under a name with a prefix."""
    old = build_container("0123456789ab_lab_ycsb_1", "ycsb", number="1")
    new = build_container("lab_ycsb_1", "ycsb", number="1")
    stopped = replace(old, running=False, state="exited", started_at="2026-11-20T12:00:00Z")
    not_started = replace(new, running=False, state="created", started_at="0001-01-01T00:00:00Z")

    for pair in ((stopped, new), (new, stopped)):
        assert [(each.service, each.name) for each in name_components(pair)] == [("ycsb", "lab_ycsb_1")]

    (component,) = name_components((stopped, not_started))
    assert component.name == stopped.name, "the old container is kept until the new one runs"


def test_a_service_on_several_hosts_is_named_by_its_host() -> None:
    """Compose gives the same names on each of them; what runs on one host only keeps its plain name."""
    containers = [
        replace(build_container("lab-tikv-1", "tikv", number="1"), host="a", id="1"),
        replace(build_container("lab-tikv-1", "tikv", number="1"), host="b", id="2"),
        replace(build_container("lab-tikv-2", "tikv", number="2"), host="b", id="3"),
        replace(build_container("lab-pd-1", "pd", number="1"), host="b", id="4"),
    ]
    assert [name for name, _ in list_names(*containers)] == ["a/tikv", "b/tikv-1", "b/tikv-2", "pd"]
