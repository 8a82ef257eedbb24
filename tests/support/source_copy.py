"""Copies the source tree, so that tests can apply the extension recipes from the manual."""

import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def copy_source(folder: Path) -> Path:
    """Copy the `console` package into `folder`, symlink the files its tests need, and return the package path."""
    for name in ("tests", "styles", "docs", "pyproject.toml"):
        (folder / name).symlink_to(ROOT / name)
    return Path(shutil.copytree(ROOT / "console", folder / "console"))


def run_tests_in(folder: Path, *tests: str) -> None:
    """Run `tests` against the copy. If any fail, raise AssertionError with their output."""
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *tests]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
