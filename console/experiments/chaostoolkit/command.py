"""Runs console CLI commands for Chaos Toolkit activities, parsing their JSON output and raising ActivityFailed."""

import json
import subprocess
from collections.abc import Mapping
from typing import Any

from console.util.own_process import build_own_command, build_own_environment

DEADLINE_S = 120.0


def console(words: list[str], configuration: Mapping[str, Any] | None, ok: tuple[int, ...] = (0,)) -> Any:
    """Run a command with --json and return the parsed output. `configuration` may set `docker_host` and `project`."""
    options = configuration or {}
    host_options = [f"--docker-host={options['docker_host']}"] if options.get("docker_host") else []
    if options.get("project"):
        host_options.append(f"--project={options['project']}")
    if words[0] in ("revert", "arm", "injections"):
        host_options = []  # These commands cover all local labs.
    command = build_own_command("console", *words, *host_options, "--json")
    try:
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=DEADLINE_S, check=False, env=build_own_environment()
        )
    except subprocess.TimeoutExpired as error:
        raise failed(f"{words[0]}: timed out after {DEADLINE_S:g}s") from error
    if result.returncode not in ok:
        raise failed(result.stderr.strip() or f"{words[0]}: exit code {result.returncode}")
    try:
        return json.loads(result.stdout)
    except ValueError as error:
        raise failed(f"{words[0]}: invalid JSON: {result.stdout[:200]!r}") from error


def failed(message: str) -> Exception:
    """Return an ActivityFailed if Chaos Toolkit is installed, else a RuntimeError."""
    try:
        from chaoslib.exceptions import ActivityFailed
    except ImportError:
        return RuntimeError(message)
    error: Exception = ActivityFailed(message)
    return error
