"""Test that the config files of the `observability` Compose profile are valid and have no dangling references."""

import json
import re
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

from console.extras.watch.figures import MetricsCollector
from console.platforms.docker.commands import COMPOSE_PROFILES
from console.sim.server import SimServer
from tests.ui import fakes

ROOT = Path(__file__).resolve().parents[3]
OBSERVABILITY_FOLDER = ROOT / "console/extras/watch/observability"
PROMETHEUS_METRICS = {"up"}  # a metric of Prometheus itself
# PD and TiKV have these metrics (docs/facts/tikv.md); the simulated ones serve them only if there is a value.
RARE_METRICS = {"tikv_server_report_failure_msg_total"}
PROMQL_WORDS = {"by", "on", "ignoring", "without", "or", "and", "unless", "bool", "group_left", "offset"}


def read_yaml(name: str) -> Any:
    return yaml.safe_load((OBSERVABILITY_FOLDER / name).read_text(encoding="utf-8"))


def read_compose_services() -> dict[str, Any]:
    return yaml.safe_load((ROOT / "docker-compose.yaml").read_text(encoding="utf-8"))["services"]


def read_dashboard() -> Any:
    return json.loads((OBSERVABILITY_FOLDER / "grafana" / "dashboard.json").read_text(encoding="utf-8"))


def list_metrics(query: str) -> set[str]:
    """Return the metric names in a PromQL query, skipping functions, labels and strings."""
    bare = re.sub(r'"[^"]*"|\{[^{}]*\}|\[[^\]]*\]', " ", re.sub(r'"[^"]*"', "", query))
    bare = re.sub(r"\b(by|on|ignoring|without)\s*\([^)]*\)", " ", bare)
    return set(re.findall(r"\b[a-z_][a-z0-9_]*\b(?!\s*\()", bare)) - PROMQL_WORDS


def test_metrics_are_found_in_a_query() -> None:
    query = 'sum by (le) (rate(a_bucket{job="b", x=~"c|d"}[30s])) / ignoring(type) max(e_total) > 0.1 or absent(up{})'
    assert list_metrics(query) == {"a_bucket", "e_total", "up"}


def list_queries() -> Iterator[tuple[str, str]]:
    for group in read_yaml("rules.yml")["groups"]:
        yield from ((rule["alert"], rule["expr"]) for rule in group["rules"])
    for panel in read_dashboard()["panels"]:
        if panel.get("datasource", {}).get("type") == "prometheus":
            yield from ((panel["title"], target["expr"]) for target in panel["targets"])


def list_series(text: str) -> set[str]:
    """Return every series of a page, including families without a sample."""
    families = list(text_string_to_metric_families(text))
    empty = {family.name + ("_total" if family.type == "counter" else "") for family in families if not family.samples}
    return {s.name for f in families for s in f.samples} | empty


@pytest.fixture(scope="module")
def served_metrics() -> set[str]:
    """The metrics that console, PD and TiKV serve."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(MetricsCollector(fakes.build_view))
    metrics = list_series(generate_latest(registry).decode()) | {"process_resident_memory_bytes"}
    with SimServer(seed=3) as server:
        addresses = server.addresses
        for url in (*addresses.pd.values(), *addresses.status.values()):
            with urllib.request.urlopen(f"{url}/metrics", timeout=30) as response:
                metrics |= list_series(response.read().decode())
    return metrics


@pytest.mark.thorough
def test_every_metric_that_is_named_exists(served_metrics: set[str]) -> None:
    unknown = {
        f"{where}: {name}"
        for where, query in list_queries()
        for name in list_metrics(query) - served_metrics - PROMETHEUS_METRICS - RARE_METRICS
    }
    assert not unknown

    facts = (ROOT / "docs/facts/tikv.md").read_text(encoding="utf-8")
    assert all(name in facts for name in RARE_METRICS)


def test_every_console_metric_is_used_by_dashboard_or_rule(served_metrics: set[str]) -> None:
    used = {name for _, query in list_queries() for name in list_metrics(query)}
    assert not {name for name in served_metrics if name.startswith("chaos_console_")} - used


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_prometheus_accepts_its_files() -> None:
    process = subprocess.run(
        ["promtool", "check", "config", OBSERVABILITY_FOLDER / "prometheus.yml"], capture_output=True, check=False
    )
    assert process.returncode == 0, process.stderr.decode()


def test_panels_use_provisioned_data_sources() -> None:
    sources = {source["uid"] for source in read_yaml("grafana/datasources.yaml")["datasources"]}
    panels = read_dashboard()["panels"]
    assert {panel["datasource"]["uid"] for panel in panels if panel["type"] != "row"} <= sources


def test_panels_have_unique_positions_and_ids() -> None:
    panels = read_dashboard()["panels"]
    places = [(panel["gridPos"]["x"], panel["gridPos"]["y"]) for panel in panels]
    assert len(set(places)) == len(places)
    assert all(p["gridPos"]["x"] + p["gridPos"]["w"] <= 24 for p in panels)  # Grafana's grid has 24 columns.
    assert len({panel["id"] for panel in panels}) == len(panels)


def test_down_knows_every_profile() -> None:
    """Tearing down the lab enables `COMPOSE_PROFILES`. The services of a missing profile would keep running."""
    profiles = {profile for service in read_compose_services().values() for profile in service.get("profiles", ())}
    assert profiles == set(COMPOSE_PROFILES)


def test_every_base_image_is_pinned() -> None:
    dockerfile = (OBSERVABILITY_FOLDER / "Dockerfile").read_text(encoding="utf-8")
    pinned_stages = dict(re.findall(r"^FROM \S+:(v?\d+\.\d+\.\d+) AS (\w+)$", dockerfile, re.MULTILINE))
    assert len(re.findall("^FROM", dockerfile, re.MULTILINE)) == len(pinned_stages)


def test_every_service_is_pinned_and_listens_on_loopback_by_default() -> None:
    for name, service in read_compose_services().items():
        if "observability" not in service.get("profiles", ()):
            continue
        if "build" in service:
            assert service["build"]["target"] == name  # a Dockerfile stage, whose base image is pinned
        else:
            assert re.search(r":\d+\.\d+\.\d+$", service["image"])
        for port in service.get("ports", ()):
            assert str(port).startswith(("127.0.0.1:", "${PUBLIC_ADDRESS:-127.0.0.1}:"))


def test_dockerfile_copies_every_config_file() -> None:
    dockerfile = (OBSERVABILITY_FOLDER / "Dockerfile").read_text(encoding="utf-8")
    copied = {word for line in re.findall(r"^COPY (.*) \S+$", dockerfile, re.MULTILINE) for word in line.split()}
    existing = {p.relative_to(OBSERVABILITY_FOLDER).as_posix() for p in OBSERVABILITY_FOLDER.rglob("*") if p.is_file()}
    assert copied == existing - {"Dockerfile"}


def test_prometheus_scrapes_every_server() -> None:
    jobs = read_yaml("prometheus.yml")["scrape_configs"]
    targets = {target for job in jobs for target in job["static_configs"][0]["targets"]}
    # host.docker.internal is the console, which runs outside Compose.
    hosts = {target.partition(":")[0] for target in targets} - {"host.docker.internal"}
    assert hosts == {name for name in read_compose_services() if re.fullmatch(r"(pd|tikv)\d", name)}


def test_proxy_exposes_only_read_only_endpoints() -> None:
    http = read_yaml("traefik-routes.yml")["http"]
    routes = [router for router in http["routers"].values() if router["service"] == "console"]
    assert routes
    for route in routes:
        assert set(re.findall(r"Path(?:Prefix)?\(`([^`]*)`\)", route["rule"])) <= {"/metrics", "/health", "/ready"}
        assert "Method(`GET`)" in route["rule"]
        assert "PathPrefix" not in route["rule"]


def test_every_proxy_route_requires_a_password() -> None:
    http = read_yaml("traefik-routes.yml")["http"]
    assert all(router["middlewares"] == ["people"] for router in http["routers"].values())
    assert "basicAuth" in http["middlewares"]["people"]


def test_proxy_gets_its_certificate_through_acme() -> None:
    entry = read_yaml("traefik.yml")
    resolver = entry["entryPoints"]["websecure"]["http"]["tls"]["certResolver"]
    assert "acme" in entry["certificatesResolvers"][resolver]


def test_collector_uses_only_defined_parts() -> None:
    """Grafana Alloy declares a component as `kind "name" {`, and refers to it as `kind.name.export`."""
    text = re.sub(
        r"^\s*//.*$", "", (OBSERVABILITY_FOLDER / "config.alloy").read_text(encoding="utf-8"), flags=re.MULTILINE
    )
    parts = {f"{kind}.{name}" for kind, name in re.findall(r'^([\w.]+) "(\w+)" \{$', text, re.MULTILINE)}
    used = set(re.findall(r"\b((?:discovery|loki|local)\.[\w.]+)\.(?:targets|output|receiver)\b", text))

    assert used
    assert used <= parts
    assert text.count("{") == text.count("}")


def test_loki_has_a_schema() -> None:
    assert read_yaml("loki.yaml")["schema_config"]["configs"]


def test_lab_receives_none_of_the_users_tokens() -> None:
    """Container logs and settings are visible in Grafana, which needs no login."""
    variables = re.findall(r"\$\{?(\w+)", json.dumps(read_compose_services()))
    assert not [name for name in variables if re.search("TOKEN|KEY|SECRET", name)]
