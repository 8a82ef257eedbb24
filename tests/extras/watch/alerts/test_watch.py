"""Test `watch` on a simulated cluster: it sends alerts and serves metrics."""

import json
import os
import subprocess
import time
import urllib.request
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.cli.commands.web_process import run_console
from tests.support.ports import reserve_port


@pytest.mark.longest
def test_killed_store_sends_alert_and_updates_metrics(tmp_path: Path) -> None:
    alert_file = tmp_path / "alerts.jsonl"
    (tmp_path / "c.toml").write_text(f'[[alerts]]\nname = "ops"\nto = "file:{alert_file}"\n')
    env = {**os.environ, "CHAOS_CONSOLE_HOME": str(tmp_path / "home"), "CHAOS_CONSOLE_CONFIG": str(tmp_path / "c.toml")}

    with run_console(env, "sim", "--speed", "2") as cluster:
        assert cluster.stdout is not None
        # The simulator prints its addresses as NAME=VALUE lines. PROJECT is the tenth.
        sim_env = dict(cluster.stdout.readline().strip().split("=", 1) for _ in range(10))
        cluster_options = ["--docker-host", sim_env["DOCKER_HOST"], "--project", sim_env["PROJECT"]]
        with reserve_port() as port, run_console(env, "watch", *cluster_options, "--port", str(port)):
            base_url = f"http://127.0.0.1:{port}"
            _wait_until(lambda: _fetch_status(f"{base_url}/ready") == 200)

            # Kill tikv1 through the Docker API, and wait for the alert.
            name = next(n for n in _list_instances(sim_env["DOCKER_HOST"]) if "tikv1" in n)
            _call_engine(sim_env["DOCKER_HOST"], f"/containers/{name}/kill")
            _wait_until(lambda: alert_file.exists() and alert_file.stat().st_size > 0)
            families = {f.name: f for f in text_string_to_metric_families(_fetch_text(f"{base_url}/metrics"))}

    first_alert = json.loads(alert_file.read_text().splitlines()[0])
    assert (first_alert["component"], first_alert["phase"]) == ("tikv1", "began")

    health = {sample.labels["name"]: sample.value for sample in families["chaos_console_component_well"].samples}
    assert health["tikv1"] == 0.0
    assert health["tikv0"] == 1.0
    assert {s.labels["route"]: s.value for s in families["chaos_console_route_up"].samples} == {"ops": 1.0}


def _wait_until(condition: object, seconds: float = 90.0) -> None:
    end = time.monotonic() + seconds
    while not condition():  # type: ignore[operator]
        assert time.monotonic() < end
        time.sleep(0.2)


def _fetch_text(url: str) -> str:
    with urllib.request.urlopen(url, timeout=10) as response:
        return str(response.read().decode())


def _fetch_status(url: str) -> int:
    try:
        with urllib.request.urlopen(url, timeout=10) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return 0


def _call_engine(host: str, path: str) -> bytes:
    """Call the Docker API, with POST for a kill and GET otherwise."""
    command = ["curl", "-s", "--unix-socket", host.removeprefix("unix://")]
    method = ["-X", "POST"] if path.endswith("/kill") else []
    return subprocess.run([*command, *method, f"http://x{path}"], capture_output=True, check=True).stdout


def _list_instances(host: str) -> list[str]:
    return [c["Names"][0].lstrip("/") for c in json.loads(_call_engine(host, "/containers/json"))]
