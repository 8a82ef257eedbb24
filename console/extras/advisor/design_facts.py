"""Facts about the console's design: relevant packages, modules, dependencies and extension guides."""

import re
from collections import Counter
from collections.abc import Sequence
from functools import cache, lru_cache
from pathlib import Path
from string.templatelib import Template

from msgspec import Struct

from console.util.formatting import pluralize
from console.util.input import caps, toml_text
from console.util.markdown import build_list, join_blocks, join_lines

from . import code_index, manual_pages
from .capacity_facts import describe_redundancy
from .example_index import Example, ExampleIndex
from .fact import AdviceRequest, Fact

KINDS_FILE = Path(__file__).parent / "change_kinds.toml"
CLUSTER_KIND = "cluster"
MIN_KIND_SCORE = 0.5  # minimum combined similarity of the nearest examples
ARCHITECTURE_PAGE = "docs/internals/architecture.md"
EXTENDING_PAGE = "docs/internals/extending.md"
DESIGN_PAGES = (EXTENDING_PAGE, ARCHITECTURE_PAGE)
CLUSTER_DESIGN = (
    t"This concerns cluster design. PD and each region require a quorum: three replicas or members tolerate one "
    t"failure, and five tolerate two. Extra stores add capacity and room for re-replication, but do not tolerate more "
    t"simultaneous failures. Surviving a host or zone outage requires a quorum elsewhere, so at least three hosts or "
    t"zones. `chaos-console spof` lists single points of failure, and the `domain-n-1` experiment tests one failure."
)
MAX_PACKAGES = 2
MAX_MODULES = 4  # per package
PACKAGE_FOLDER = Path(__file__).resolve().parents[2]
PACKAGE_GROUPS = ("extras", "monitor", "workloads")  # each of their subpackages counts as a package
_PACKAGE = rf"(?:(?:{'|'.join(PACKAGE_GROUPS)})[./])?\w+"
_PACKAGE_ROW = re.compile(rf"`console/({_PACKAGE})(?:/|\.py)`: ")
_PACKAGE_IMPORT = re.compile(rf"^\s*(?:from|import) console\.({_PACKAGE})", re.MULTILINE)
# Generic words that do not help to identify a module.
TASK_WORDS = frozenset((
    "add", "another", "build", "change", "create", "extend", "make", "new", "put", "support", "write", "instead", "use",
    "replace", "system", "console", "code", "built", "structured", "architecture", "overview", "work", "works",
))  # fmt: skip


class ChangeKind(Struct, frozen=True):
    """A type of change that a contributor might want to make to the console."""

    name: str  # its heading in the manual, if documented there
    without_code: str = ""  # an alternative that needs no code, and its limitations


@lru_cache(maxsize=1)  # called for each section of an answer
def find_change_kind(wish: str) -> ChangeKind:
    """Classify a requested change by its nearest examples. The result has an empty name if none match."""
    index, kinds = load_change_kinds()
    matches = index.rank_topics(wish)
    if matches and matches[0].score >= MIN_KIND_SCORE:
        return kinds[matches[0].topic]
    return ChangeKind("")


@cache
def load_change_kinds() -> tuple[ExampleIndex, dict[str, ChangeKind]]:
    """Load the example index and the change types by name."""
    data = toml_text.decode_toml(KINDS_FILE.read_bytes(), caps.SETTINGS_FILE)

    examples = []
    kinds = {}
    for name, table in data["kinds"].items():
        examples += [Example(text, name) for text in table["examples"]]
        kinds[name] = ChangeKind(name, table.get("without_code", ""))

    groups_by_word: dict[str, tuple[str, ...]] = {}
    for group, words in data["word_groups"].items():
        for word in words.split():
            groups_by_word[word] = (group,)
    return ExampleIndex(examples, groups_by_word), kinds


def describe_design(request: AdviceRequest) -> list[Fact]:
    """Describe the steps or packages for the requested change, falling back to an overview of all packages."""
    kind = find_change_kind(request.question.text)
    words = _list_subject_words(request)
    if kind.name == CLUSTER_KIND:
        redundancy = describe_redundancy(request) if request.cluster_view is not None else []
        return [Fact(CLUSTER_DESIGN, "quorum rules"), *redundancy]
    if steps := _read_steps(kind):
        section = Fact(t"**{kind.name}**\n\n{Template(steps)}", f"{EXTENDING_PAGE}: {kind.name}")
        return [section, *_describe_dependencies(_list_named_packages(steps)[:MAX_PACKAGES])]

    packages = _find_packages(words)
    facts = [
        *_quote_section(words),
        *(_describe_package(package, words) for package in packages),
        *_describe_dependencies(packages),
    ]
    if packages and not kind.name:
        facts.insert(0, Fact(t"No rule covers this change. These packages match by keyword only:", ARCHITECTURE_PAGE))
    if facts:
        return facts

    head = "No package matches. " if words else ""
    rows = build_list(row.text for row in _load_packages().values())
    return [Fact(t"{head}Each package imports only from those below it:\n\n{rows}", ARCHITECTURE_PAGE)]


def describe_options(request: AdviceRequest) -> list[Fact]:
    """Describe how to make the requested change without writing code, and which packages a code change would touch.

    The list is empty unless both options are known for this type of change.
    """
    kind = find_change_kind(request.question.text)
    if not kind.without_code:
        return []
    packages = _list_named_packages(_read_steps(kind))
    if not packages:
        return []

    with_code = f"the steps above, in {pluralize(len(packages), 'package')} ({', '.join(packages)})"
    return [Fact(t"- Without code: {kind.without_code}\n- With code: {with_code}.", f"{EXTENDING_PAGE}: {kind.name}")]


def _read_steps(kind: ChangeKind) -> str:
    return manual_pages.read_whole_sections(EXTENDING_PAGE).get(kind.name, "")


def _list_named_packages(text: str) -> list[str]:
    """Return the packages whose files the text mentions, most frequent first."""
    mentions = Counter(re.findall(rf"`console/({_PACKAGE})", text))
    return [package for package, _ in mentions.most_common() if package in _load_packages()]


def _describe_dependencies(packages: Sequence[str]) -> list[Fact]:
    """Describe each package's imports and dependents, based on the source code."""
    imports = _read_imports()
    lines = []
    for package in packages:
        dependents = [other for other, imported in imports.items() if package in imported]
        dependencies_text = ", ".join(sorted(imports[package])) or "no other package"
        dependents_text = ", ".join(dependents) or "no other package"
        lines.append(t"- `{package}` uses {dependencies_text}. A change to its interface affects {dependents_text}.")
    return [Fact(join_lines(*lines), "source code imports")] if lines else []


def _list_subject_words(request: AdviceRequest) -> list[str]:
    return [w for w in request.question.words if w not in TASK_WORDS]


def _load_packages() -> dict[str, code_index.Description]:
    """Return each package's row from the table in docs/internals/architecture.md."""
    rows = manual_pages.split_lines(manual_pages.load_pages().get(ARCHITECTURE_PAGE, ""))
    packages = {}
    for row in rows:
        match = _PACKAGE_ROW.match(row)
        if match and match[1] not in PACKAGE_GROUPS:
            packages[match[1]] = code_index.Description("", row)
    return packages


def _find_packages(words: Sequence[str]) -> list[str]:
    """Return the packages whose descriptions and modules best match the words."""
    scores = {}
    for package, row in _load_packages().items():
        row_coverage = code_index.measure_coverage(row, words)
        module_coverage = sum(code_index.measure_coverage(module, words) for module in _find_modules(package, words))
        scores[package] = row_coverage + module_coverage / MAX_MODULES

    best = sorted(scores, key=lambda package: -scores[package])[:MAX_PACKAGES]
    return [package for package in best if scores[package] > code_index.MIN_RELATIVE_SCORE * scores[best[0]]]


def _find_modules(package: str, words: Sequence[str]) -> list[code_index.Description]:
    """Return the package's modules that match the words, best first."""
    coverages = {}
    for module in code_index.list_modules():
        if module.where.startswith(f"console/{package}/") and "__init__" not in module.where:
            coverages[module] = code_index.measure_coverage(module, words)

    matching_modules = [module for module, coverage in coverages.items() if coverage]
    return sorted(matching_modules, key=lambda module: -coverages[module])[:MAX_MODULES]


def _describe_package(package: str, words: Sequence[str]) -> Fact:
    lines = [t"- `{module.where}`: {module.text.splitlines()[0]}" for module in _find_modules(package, words)]
    return Fact(join_blocks(t"{_load_packages()[package].text}", join_lines(*lines)), ARCHITECTURE_PAGE)


@cache
def _read_imports() -> dict[str, set[str]]:
    """Return the packages that each package imports."""
    imports = {}
    for package in _load_packages():
        files = [*PACKAGE_FOLDER.glob(f"{package}/**/*.py"), *PACKAGE_FOLDER.glob(f"{package}.py")]
        names = set[str]()
        for file in files:
            names.update(_PACKAGE_IMPORT.findall(file.read_text(encoding="utf-8")))
        imports[package] = {name.replace(".", "/") for name in names} - {package, *PACKAGE_GROUPS}
    return imports


def _normalize_words(text: str) -> str:
    """Normalize text to lowercase singular words without punctuation."""
    words = re.findall(r"\w+", text.lower().replace("'", ""))
    return " ".join(map(_singularize, words))


def _singularize(word: str) -> str:
    is_plural = len(word) > 3 and word.endswith("s") and not word.endswith("ss")
    return word.removesuffix("s") if is_plural else word


def _quote_section(words: Sequence[str]) -> list[Fact]:
    """Return the first design section whose heading contains a word from the question, such as `detector`."""
    for word in map(_normalize_words, words):
        for page in DESIGN_PAGES:
            for title, text in manual_pages.read_whole_sections(page).items():
                if word in _normalize_words(title).split():
                    return [Fact(t"**{title}**\n\n{Template(text)}", f"{page}: {title}")]
    return []
