"""Test that short commands import only what they need, because imports dominate their run time."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.experiments.served import ROOT, serve_cluster

RUN_AND_LIST = """
import json, sys
before = set(sys.modules)
from console.cli.main import run
code = run(sys.argv[1:])
print(json.dumps([code, sorted(set(sys.modules) - before)]))
"""
# The subpackages of `console` that each command may import.
BASE_PACKAGES = {
    *("cli", "extras", "faults", "log", "model", "platforms", "session", "settings", "storage", "tikv", "util"),
    *("monitor", "monitor.impact", "monitor.observe"),
}
PACKAGES_BY_COMMAND = {
    "inject pause tikv1": {*BASE_PACKAGES, "monitor.state"},
    "revert": {*BASE_PACKAGES, "workloads", "workloads.consistency"},
    "status": {
        *BASE_PACKAGES,
        *("experiments", "tidb", "monitor.state", "monitor.detect", "monitor.diagnose"),
        *("workloads", "workloads.app", "workloads.builtin", "workloads.consistency", "workloads.tools"),
    },
}
PACKAGE = re.compile(r"console\.((?:monitor\.|workloads\.)?\w+)")
HEAVY_LIBRARIES = {
    "textual",
    "rich",
    "httpx",
    "anthropic",
    "grpclib",
    "google",
    "yaml",
    "paramiko",
    "chaoslib",
    "aiohttp",
}
DOCKER_SDK = {"docker", "requests", "urllib3"}


@pytest.mark.thorough
def test_the_short_commands_load_only_what_they_need(tmp_path: Path) -> None:
    with serve_cluster(tmp_path, speed=3) as served:
        for words, allowed in PACKAGES_BY_COMMAND.items():
            command = [sys.executable, "-c", RUN_AND_LIST, *words.split()]
            result = subprocess.run(command, cwd=ROOT, env=served.env, capture_output=True, text=True, check=True)
            code, modules = json.loads(result.stdout.splitlines()[-1])

            assert code in (0, 1), result.stderr  # `status` exits with 1 while the cluster is degraded.
            assert {match[1] for match in map(PACKAGE.match, modules) if match} <= allowed, words
            libraries = {name.split(".")[0] for name in modules}
            assert not libraries & HEAVY_LIBRARIES, words
            if words != "revert":  # It needs the SDK for the helper containers that look for leftover faults.
                assert not libraries & DOCKER_SDK, words
            assert ("console.session.live" in modules) == (words == "status"), "only `status` opens a full session"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("module", "deferred"),
    [
        ("console.demo.commands", "console.session.live"),
        ("console.cli.commands.history", "grpclib"),
        ("console.cli.commands.inject", "console.model.experiment"),
        ("console.platforms.kubernetes.api.port_bridge", "aiohttp"),
        ("console.session.resources", "console.workloads.app.probes"),
    ],
)
def test_type_annotation_does_not_load_a_lazy_import(module: str, deferred: str) -> None:
    code = f"import sys, {module}; print({deferred!r} in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True, timeout=60) == "False\n"
