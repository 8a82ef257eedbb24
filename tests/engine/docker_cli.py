"""Runs the Docker CLI."""

import subprocess

from .conftest import ENGINE_URL


def run_docker(*words: str, given: bytes = b"") -> str:
    done = subprocess.run(["docker", "-H", ENGINE_URL, *words], input=given, capture_output=True, check=True)
    return done.stdout.decode().strip()
