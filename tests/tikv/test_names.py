"""Test how container names become service names and roles."""

import pytest

from console.model.component import Role, natural_sort_key
from console.tikv.names import extract_service_name, guess_role


@pytest.mark.parametrize(
    ("container", "service"),
    [
        ("operator-tikv-tikv0-1", "tikv0"),
        ("tikvlab_tikv0_1", "tikv0"),
        ("tikv0", "tikv0"),
        ("proj_tikv2_1", "tikv2"),
        ("tikv-pd0-1", "pd0"),
        ("tikv-tikv12-1", "tikv12"),
        ("/x-ycsb-1", "ycsb"),
        ("a-tikv_1", "tikv1"),  # A server type and a separate number are joined.
        ("tikv-grafana-1", "tikv-grafana-1"),  # No part is a known service, so the name is kept.
    ],
)
def test_service_is_extracted_from_the_container_name(container: str, service: str) -> None:
    """Compose names a container PROJECT-SERVICE-N. Older versions use underscores."""
    assert extract_service_name(container) == service


def test_the_project_part_is_never_a_store() -> None:
    assert guess_role(extract_service_name("tikv-prometheus-1")) is Role.OTHER


@pytest.mark.parametrize(
    ("service", "role"),
    [("pd0", Role.PD), ("tikv9", Role.STORE), ("ycsb", Role.LOAD), ("go-ycsb", Role.LOAD), ("grafana", Role.OTHER)],
)
def test_role_is_guessed_from_the_service(service: str, role: Role) -> None:
    assert guess_role(service) is role


def test_names_sort_in_natural_order() -> None:
    assert sorted(["tikv10", "tikv2", "tikv1"], key=natural_sort_key) == ["tikv1", "tikv2", "tikv10"]
