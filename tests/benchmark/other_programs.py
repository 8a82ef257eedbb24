"""Installs other Textual programs in separate virtual environments, for comparison in benchmarks."""

import subprocess
import sys
from pathlib import Path

ENVIRONMENTS_FOLDER = Path(".venv/others")
PROGRAM_NAMES = ("harlequin",)


def install_programs() -> dict[str, list[str]]:
    """Install any missing programs and return the command line for each. Programs that fail to install are omitted."""
    found = {}
    for name in PROGRAM_NAMES:
        home = ENVIRONMENTS_FOLDER / name
        command = home / "bin" / name
        try:
            if not command.exists():
                print(f"installing {name} to compare with", file=sys.stderr)
                subprocess.run([sys.executable, "-m", "venv", home], check=True)
                pip = [str(home / "bin/python"), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
                subprocess.run([*pip, name], check=True, timeout=600)
            found[name] = [str(command)]
        except (subprocess.SubprocessError, OSError) as error:
            print(f"{name} is not there to compare with: {error}", file=sys.stderr)
    return found
