"""Test the lookup table that the core uses to load extras.

Extras are optional features, such as the advisor. The core imports their entry points lazily, by name.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest

import console
from console.cli.main import COMMANDS, IN_EXTRA
from console.extras import EXTRA_PARTS, load_extra


@pytest.mark.parametrize("name", EXTRA_PARTS)
def test_every_part_can_be_loaded(name: str) -> None:
    assert callable(load_extra(name))


def test_table_matches_extras_used_in_source() -> None:
    """Each entry is used by a literal `load_extra` call, or is a command or screen whose name is built at run time."""
    source = "".join(path.read_text(encoding="utf-8") for path in Path(console.__file__).parent.rglob("*.py"))
    commands = {f"{name} command" for name, (place, _) in COMMANDS.items() if place == IN_EXTRA}
    screens = {name for name in EXTRA_PARTS if name.endswith(" screen")}  # tests/ui/test_keys.py opens each
    assert set(re.findall(r'load_extra\("([^"]+)"\)', source)) | commands | screens == set(EXTRA_PARTS)


@pytest.mark.thorough
def test_help_and_core_imports_load_no_extras() -> None:
    code = (
        "import sys, console.cli.main, console.cli.commands.run, console.ui.app, console.session.factory;"
        "console.cli.main.run(['--help']);"
        "print([m for m in sys.modules if m.startswith(('console.extras.', 'console.demo'))])"
    )
    printed = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    assert printed.splitlines()[-1] == "[]"
