"""Test that the config files of the `observability` Compose profile are valid and have no dangling references."""

from __future__ import annotations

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
    empty = {f.name + ("_total" if f.type == "counter" else "") for f in families if not f.samples}
    return {s.name for f in families for s in f.samples} | empty


@pytest.fixture(scope="module")
def served_metrics() -> set[str]:
    """The metrics that console, PD and TiKV serve."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(MetricsCollector(fakes.build_view))
    found = list_series(generate_latest(registry).decode()) | {"process_resident_memory_bytes"}
    with SimServer(seed=3) as server:
        where = server.addresses
        for url in (*where.pd.values(), *where.status.values()):
            with urllib.request.urlopen(f"{url}/metrics", timeout=30) as answer:
                found |= list_series(answer.read().decode())
    return found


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
    assert not {n for n in served_metrics if n.startswith("chaos_console_")} - used


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_prometheus_accepts_its_files() -> None:
    done = subprocess.run(
        ["promtool", "check", "config", OBSERVABILITY_FOLDER / "prometheus.yml"], capture_output=True, check=False
    )
    assert done.returncode == 0, done.stderr.decode()


def test_panels_have_provisioned_data_source_and_unique_position() -> None:
    sources = {s["uid"] for s in read_yaml("grafana/datasources.yaml")["datasources"]}
    panels = read_dashboard()["panels"]
    assert {p["datasource"]["uid"] for p in panels if p["type"] != "row"} <= sources
    places = [(p["gridPos"]["x"], p["gridPos"]["y"]) for p in panels]
    assert len(set(places)) == len(places)
    assert all(p["gridPos"]["x"] + p["gridPos"]["w"] <= 24 for p in panels)  # Grafana's grid has 24 columns.
    assert len({p["id"] for p in panels}) == len(panels)


def test_down_knows_every_profile() -> None:
    compose = yaml.safe_load((ROOT / "docker-compose.yaml").read_text(encoding="utf-8"))
    assert {profile for s in compose["services"].values() for profile in s.get("profiles", ())} == set(COMPOSE_PROFILES)


def test_every_image_is_pinned_and_every_file_is_copied() -> None:
    compose = yaml.safe_load((ROOT / "docker-compose.yaml").read_text(encoding="utf-8"))
    services = {n: s for n, s in compose["services"].items() if "observability" in s.get("profiles", ())}
    dockerfile = (OBSERVABILITY_FOLDER / "Dockerfile").read_text(encoding="utf-8")
    stages = dict(re.findall(r"^FROM \S+:(v?\d+\.\d+\.\d+) AS (\w+)$", dockerfile, re.MULTILINE))
    assert len(re.findall("^FROM", dockerfile, re.MULTILINE)) == len(stages)
    for name, service in services.items():
        assert (
            service["build"]["target"] == name
            if "build" in service
            else re.search(r":\d+\.\d+\.\d+$", service["image"])
        )
        assert all(str(p).startswith(("127.0.0.1:", "${PUBLIC_ADDRESS:-127.0.0.1}:")) for p in service.get("ports", ()))
    copied = {word for line in re.findall(r"^COPY (.*) \S+$", dockerfile, re.MULTILINE) for word in line.split()}
    existing = {p.relative_to(OBSERVABILITY_FOLDER).as_posix() for p in OBSERVABILITY_FOLDER.rglob("*") if p.is_file()}
    assert copied == existing - {"Dockerfile"}


def test_prometheus_scrapes_every_server() -> None:
    compose = yaml.safe_load((ROOT / "docker-compose.yaml").read_text(encoding="utf-8"))
    targets = {t for job in read_yaml("prometheus.yml")["scrape_configs"] for t in job["static_configs"][0]["targets"]}
    hosts = {t.partition(":")[0] for t in targets} - {"host.docker.internal"}
    assert hosts == {n for n in compose["services"] if re.fullmatch(r"(pd|tikv)\d", n)}


def test_proxy_exposes_only_read_only_endpoints() -> None:
    """Each route to the console lists its paths, and all of them ask for a password."""
    http = read_yaml("traefik-routes.yml")["http"]
    routes = [r for r in http["routers"].values() if r["service"] == "console"]
    assert routes
    for route in routes:
        assert set(re.findall(r"Path(?:Prefix)?\(`([^`]*)`\)", route["rule"])) <= {"/metrics", "/health", "/ready"}
        assert "Method(`GET`)" in route["rule"]
        assert "PathPrefix" not in route["rule"]
    assert all(r["middlewares"] == ["people"] for r in http["routers"].values())
    assert "basicAuth" in http["middlewares"]["people"]
    entry = read_yaml("traefik.yml")
    resolver = entry["entryPoints"]["websecure"]["http"]["tls"]["certResolver"]
    assert "acme" in entry["certificatesResolvers"][resolver]


def test_collector_uses_only_defined_parts() -> None:
    text = re.sub(
        r"^\s*//.*$", "", (OBSERVABILITY_FOLDER / "config.alloy").read_text(encoding="utf-8"), flags=re.MULTILINE
    )
    parts = {f"{kind}.{name}" for kind, name in re.findall(r'^([\w.]+) "(\w+)" \{$', text, re.MULTILINE)}
    used = set(re.findall(r"\b((?:discovery|loki|local)\.[\w.]+)\.(?:targets|output|receiver)\b", text))
    assert used
    assert used <= parts
    assert text.count("{") == text.count("}")
    assert read_yaml("loki.yaml")["schema_config"]["configs"]
