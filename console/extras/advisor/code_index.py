"""Searches the console's modules by the words in their paths and module docstrings."""

import re
from collections.abc import Mapping, Sequence
from functools import cache
from math import log

from msgspec import Struct

from .manual_pages import PACKAGE_ROOT
from .manual_search import load_manual_index

_MODULE_DOCSTRING = re.compile(r'"""(.+?)"""', re.DOTALL)
MIN_STEM_LENGTH = 4  # shorter words must match exactly
MIN_RELATIVE_SCORE = 0.75  # results must reach this fraction of the best score
HALVING_LENGTH = 2000  # a docstring of this length has its score halved
PATH_WEIGHT = 0.25  # extra weight for a match in the path, and again for an exact file name
MAX_MODULES = 3


class Description(Struct, frozen=True):
    """A module with its docstring, or a package with its purpose."""

    where: str  # such as `console/faults/safety/guard.py`
    text: str


@cache
def list_modules() -> tuple[Description, ...]:
    """Return all modules that have a docstring."""
    modules = []
    for path in sorted(PACKAGE_ROOT.rglob("*.py")):
        docstring = _MODULE_DOCSTRING.match(path.read_text(encoding="utf-8"))
        if docstring is not None:
            location = f"console/{path.relative_to(PACKAGE_ROOT).as_posix()}"
            modules.append(Description(location, _select_text(path.name, docstring[1])))
    return tuple(modules)


def find_modules(words: Sequence[str]) -> list[Description]:
    """Return the best matching modules, best first."""
    modules = list_modules()
    stem_weights = {}
    for stem in map(_strip_ending, words):
        module_count = sum(_has_stem(f"{module.where} {module.text}", stem) for module in modules)
        stem_weights[stem] = log(1 + len(modules) / (1 + module_count))  # inverse document frequency

    scores = {module: _score_module(module, stem_weights) for module in modules}
    best_score = max(scores.values(), default=0.0)
    if best_score <= 0:
        return []
    top_modules = sorted(scores, key=lambda module: -scores[module])[:MAX_MODULES]
    return [module for module in top_modules if scores[module] >= MIN_RELATIVE_SCORE * best_score]


def measure_coverage(description: Description, words: Sequence[str]) -> float:
    """Return the weighted fraction of `words` found in a description. Words that are rare in the manual weigh more."""
    stems = _weigh_stems(tuple(words))
    if not stems:
        return 0.0
    return _sum_weights(f"{description.where} {description.text}", stems) / sum(stems.values())


@cache
def _weigh_stems(words: tuple[str, ...]) -> dict[str, float]:
    return {_strip_ending(word): load_manual_index().weigh_word(word) for word in words}


def _strip_ending(word: str) -> str:
    return re.sub(r"(ing|ed|es|s)$", "", word) if len(word) > MIN_STEM_LENGTH + 1 else word


def _has_stem(text: str, stem: str) -> bool:
    end = "" if len(stem) >= MIN_STEM_LENGTH else r"\b"
    return re.search(rf"\b{re.escape(stem)}{end}", text, re.IGNORECASE) is not None


def _sum_weights(text: str, stems: Mapping[str, float]) -> float:
    return sum(weight for stem, weight in stems.items() if _has_stem(text, stem))


def _score_module(module: Description, stems: Mapping[str, float]) -> float:
    in_path = _sum_weights(module.where.replace("_", " "), stems)
    file_name = _strip_ending(module.where.rpartition("/")[2].removesuffix(".py"))
    score = _sum_weights(f"{module.where} {module.text}", stems) + PATH_WEIGHT * (in_path + stems.get(file_name, 0.0))
    return score / (1 + len(module.text) / HALVING_LENGTH)


def _select_text(file_name: str, docstring: str) -> str:
    """Return the text to index: the whole docstring, or only the summary line for a package.

    A package docstring often names its modules, and would compete with them in a search.
    """
    return docstring.partition("\n")[0] if file_name == "__init__.py" else docstring
