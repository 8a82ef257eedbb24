"""Test that the architecture docs reference existing files and list all packages in layer order."""

import configparser
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
ARCHITECTURE = "docs/internals/architecture.md"
DOCUMENTS = [
    *sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "docs").glob("*.md")),
    *sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "docs/reference").glob("*.md")),
    *sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "docs/internals").glob("*.md")),
    "README.md",
    "CONTRIBUTING.md",
]
_QUOTED_FILE = re.compile(r"`([\w./-]+\.py)`")
_FULL_PATH = re.compile(r"(?<![\w/.-])(console/[\w/-]+\.py)\b")
# A row of the package table, such as "| `console/reports/` | `fusion.py`, ... |".
_PACKAGE_ROW = re.compile(r"^\| `console/(?P<package>\w+)(?P<end>/|\.py)` \|(?P<row>.*)$", re.MULTILINE)
# The layers as prose, from `platforms` to `util`. "/" separates layers; "|" and ":" separate packages within one.
_LAYER_ORDER = re.compile(r"^`platforms` /.*?`util`$", re.MULTILINE | re.DOTALL)


def list_files(root: Path) -> set[str]:
    """Return every Python file of code and tests, relative to the root."""
    return {p.relative_to(root).as_posix() for top in ("console", "tests") for p in (root / top).rglob("*.py")}


def list_missing(text: str, known: set[str]) -> list[str]:
    """Return the files that a text names but that do not exist.

    A path suffix such as `reports/fusion.py` is enough. In the package table, a file must be in its row's package.
    """
    missing = []
    for name, package in _list_named(text):
        if package:
            if (package_path := f"console/{package}/{name}") not in known:
                missing.append(package_path)
        elif name not in known and not any(path.endswith(f"/{name}") for path in known):
            missing.append(name)
    return missing


def _list_named(text: str) -> Iterator[tuple[str, str]]:
    """Yield (file, package). The package is empty outside the package table."""
    for row in _PACKAGE_ROW.finditer(text):
        if row["end"] == "/":
            yield from ((match[1], row["package"]) for match in _QUOTED_FILE.finditer(row["row"]))
    # Drop the rows handled above. Of a single-module row, keep only the module's path.
    rest = _PACKAGE_ROW.sub(lambda m: f"`console/{m['package']}.py`" if m["end"] == ".py" else "", text)
    yield from ((m[1], "") for pattern in (_QUOTED_FILE, _FULL_PATH) for m in pattern.finditer(rest))


@pytest.mark.parametrize("document", DOCUMENTS)
def test_documented_files_exist(document: str) -> None:
    missing = list_missing((ROOT / document).read_text(encoding="utf-8"), list_files(ROOT))
    assert not missing, f"{document} references missing files: {sorted(set(missing))}"


def list_documented_packages() -> list[str]:
    text = (ROOT / ARCHITECTURE).read_text(encoding="utf-8")
    return [row["package"] for row in _PACKAGE_ROW.finditer(text)]


def test_package_table_lists_each_package_once() -> None:
    paths = (ROOT / "console").iterdir()
    packages = {path.stem for path in paths if path.suffix == ".py" or (path / "__init__.py").is_file()}
    packages -= {"__init__", "__main__"}
    assert sorted(list_documented_packages()) == sorted(packages), f"update the package table in {ARCHITECTURE}"


def test_folders_stay_small_and_match_the_diagram() -> None:
    packages = [path.parent for path in (ROOT / "console").rglob("__init__.py")]
    top_level = {package.name for package in packages if package.parent == ROOT / "console"}
    diagram = (ROOT / ARCHITECTURE).read_text(encoding="utf-8").split("```")[1]

    assert len(top_level) <= 18
    assert top_level <= set(re.findall(r"\w+", diagram))
    assert [package for package in packages if len(list(package.glob("*.py"))) > 30] == [], "group them by subject"


def test_package_table_is_in_layer_order() -> None:
    documented = list_documented_packages()
    depth = {package: number for number, layer in enumerate(read_layers()) for package in layer}
    in_layer_order = sorted(documented, key=lambda package: depth[package])
    assert documented == in_layer_order, f"sort the package table in {ARCHITECTURE} like the layers in .importlinter"


def read_layers() -> list[list[str]]:
    """Return the order that import-linter enforces."""
    config = configparser.ConfigParser()
    config.read(ROOT / ".importlinter", encoding="utf-8")
    order = config["importlinter:contract:layers"]["layers"].strip().splitlines()
    return [[package.strip() for package in re.split(r"[|:]", layer)] for layer in order]


def test_documented_layers_match_the_enforced_ones() -> None:
    text = (ROOT / ARCHITECTURE).read_text(encoding="utf-8")
    match = _LAYER_ORDER.search(text)
    assert match is not None
    documented = [
        [package.strip() for package in re.split(r"[|:]", layer)] for layer in match[0].replace("`", "").split("/")
    ]
    assert documented == read_layers()


def test_missing_files_are_named() -> None:
    known = {"console/reports/fusion.py", "console/log.py", "tests/test_log.py"}
    assert (
        list_missing("`reports/fusion.py`, `fusion.py`, `console/log.py`, tests and `tests/test_log.py`", known) == []
    )
    # A suffix must consist of whole path components, so ion.py does not match fusion.py.
    assert list_missing("see console/reports/ledger.py, `ion.py` and `model/fusion.py`", known) == [
        "ion.py", "model/fusion.py", "console/reports/ledger.py",
    ]  # fmt: skip
    assert list_missing("| `console/reports/` | `fusion.py`, `log.py` | |\n", known) == ["console/reports/log.py"]


@pytest.mark.parametrize(
    "package", sorted(p.name for p in (ROOT / "console").iterdir() if (p / "__init__.py").is_file())
)
def test_every_module_starts_with_summary_line(package: str) -> None:
    """The first lines serve as a package overview, so each must open a docstring with more than 12 characters."""
    for path in sorted((ROOT / "console" / package).rglob("*.py")):
        first = path.read_text(encoding="utf-8").partition("\n")[0]
        assert re.match(r'"""\S.{12,}', first), f"{path.relative_to(ROOT)}: {first!r}"


def test_only_the_session_package_reads_its_resources() -> None:
    """The `resources` attribute is internal to a session. Importing from the module of that name is allowed."""
    outside = [path for path in (ROOT / "console").rglob("*.py") if "session" not in path.relative_to(ROOT).parts]
    assert [path.name for path in outside if re.search(r"session\.resources\b(?! import)", path.read_text())] == []
