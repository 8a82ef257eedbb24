"""Test that short commands import only what they need, because imports dominate their run time."""

from __future__ import annotations

import json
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
    "boundary",
    "cli",
    "extras",
    "faults",
    "impact",
    "log",
    "model",
    "util",
    "observe",
    "platforms",
    "session",
    "settings",
}
PACKAGES_BY_COMMAND = {
    "inject kill tikv1": {*BASE_PACKAGES, "storage", "tikv", "cluster"},
    "revert": {*BASE_PACKAGES, "storage", "tikv", "consistency"},
    "status": {
        *BASE_PACKAGES,
        "application",
        "load_tools",
        "tidb",
        "storage",
        "tikv",
        "cluster",
        "consistency",
        "builtin_load",
        "detect",
        "diagnose",
        "experiments",
    },
}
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
            assert {name.split(".")[1] for name in modules if name.startswith("console.")} <= allowed, words
            libraries = {name.split(".")[0] for name in modules}
            assert not libraries & HEAVY_LIBRARIES, words
            if words != "revert":  # It needs the SDK for the helper containers that look for leftover faults.
                assert not libraries & DOCKER_SDK, words
            assert ("console.session.live" in modules) == (words == "status"), "only `status` opens a full session"
