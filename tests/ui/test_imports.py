"""Test the UI's import boundaries and lazy loading."""

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest
import textual.app
from textual.screen import Screen
from textual.widget import Widget

import console
from console.ui import themes

IMPORT_ALL = """
import importlib, pkgutil, sys
import console.ui
for found in pkgutil.walk_packages(console.ui.__path__, "console.ui."):
    if found.name != "console.ui.web":  # the server that shows the screens in a browser
        importlib.import_module(found.name)
print("\\n".join(sorted(sys.modules)))
"""
# The UI only renders views. It reaches the cluster, network and database through the session API.
FORBIDDEN_PACKAGES = ("httpx", "docker", "sqlite3", "aiosqlite", "anthropic", "aiohttp", "requests")
FORBIDDEN_SUBPACKAGES = [
    *("observe", "cluster", "detect", "diagnose", "faults", "storage"),
    *("sim", "session", "cli", "experiments", "reports"),
]
LAZY_MODULES = (
    "console.ui.screens.help",
    "console.ui.screens.details",
    "console.ui.overlays.command",
    "textual.widgets._markdown",
    "textual.widgets._data_table",
)


def list_loaded_modules(code: str) -> set[str]:
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    return set(result.stdout.split())


@pytest.mark.thorough
def test_ui_imports_no_forbidden_package() -> None:
    loaded = list_loaded_modules(IMPORT_ALL)
    roots = {name.split(".")[0] for name in loaded}
    assert not roots & set(FORBIDDEN_PACKAGES)
    assert not {f"console.{package}" for package in FORBIDDEN_SUBPACKAGES} & loaded
    assert "console.model.view" in loaded, "the script did import the UI"


@pytest.mark.thorough
def test_rarely_used_screens_and_widgets_are_not_loaded_at_start() -> None:
    loaded = list_loaded_modules("import sys, console.ui.app; print('\\n'.join(sys.modules))")
    assert not set(LAZY_MODULES) & loaded


def list_private_uses(source: str, private_names: set[str]) -> set[str]:
    """Return the private modules of Textual that a source imports, and the private names that it uses or overrides."""
    found = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("textual"):
            found |= {name for alias in node.names if "._" in (name := f"{node.module}.{alias.name}")}
        elif isinstance(node, ast.Attribute | ast.FunctionDef):
            found |= {node.attr if isinstance(node, ast.Attribute) else node.name} & private_names
    return found


@pytest.mark.thorough
def test_only_the_terminal_folder_uses_private_parts_of_textual() -> None:
    parts = (textual.app.App(), Screen(), Widget())
    private = {name for part in parts for name in dir(part) if name[0] == "_" and not name.endswith("__")}
    root = Path(console.__file__).parent
    sources = {path.relative_to(root).as_posix(): path.read_text(encoding="utf-8") for path in root.rglob("*.py")}
    ui_sources = {name: text for name, text in sources.items() if re.search(r"\btextual\b|\bconsole\.ui\b", text)}
    used = {name: list_private_uses(text, private) for name, text in ui_sources.items()}

    # The scan finds the known uses, and none outside ui/terminal.
    assert "textual._compositor.LayoutUpdate" in used["ui/terminal/app.py"]
    assert "_fatal_error" in used["ui/terminal/app.py"]
    assert {name: found for name, found in used.items() if found and not name.startswith("ui/terminal/")} == {}


def test_style_sheets_are_found_from_a_checkout_and_from_a_wheel(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A checkout has styles/ next to the package, and a wheel has it inside the package."""
    assert themes.find_style_root().name == "styles"

    installed_package = tmp_path / "console"
    (installed_package / "styles").mkdir(parents=True)
    (installed_package / "styles" / "base.tcss").write_text("")
    monkeypatch.setattr(themes, "_PACKAGE", installed_package)
    assert themes.find_style_root() == installed_package / "styles"

    (installed_package / "styles" / "base.tcss").unlink()
    with pytest.raises(FileNotFoundError, match="incomplete"):
        themes.find_style_root()
