"""Command line and environment for starting a part of this package in another process."""

from __future__ import annotations

import os
import sys
from pathlib import Path

PACKAGE_ROOT = str(Path(__file__).resolve().parents[2])


def build_own_command(module: str, *words: str) -> list[str]:
    """Return the command line of a module of this package.

    `-P` keeps a folder called `console` in the working directory from being imported instead."""
    return [sys.executable, "-P", "-m", module, *words]


def build_own_environment() -> dict[str, str]:
    """Return this process's environment with a path at which the package is found, installed or not.

    The other process has another working directory, so the paths in KUBECONFIG are made absolute."""
    python_path = os.environ.get("PYTHONPATH", "")
    kubeconfigs = [os.path.abspath(path) for path in os.environ.get("KUBECONFIG", "").split(os.pathsep) if path]
    kubeconfig = {"KUBECONFIG": os.pathsep.join(kubeconfigs)} if kubeconfigs else {}
    return {**os.environ, **kubeconfig, "PYTHONPATH": os.pathsep.join(filter(None, (PACKAGE_ROOT, python_path)))}
