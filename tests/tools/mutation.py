"""Mutation testing of the safety-critical modules on a seeded sample. See docs/internals/test-methods.md.

Cosmic Ray generates the mutants. This driver samples them, and runs the tests that cover each one in a scratch copy::

    .venv/bin/pip install cosmic-ray==8.9.0
    .venv/bin/python -m tests.tools.mutation --seed 1 --count 30 > first.jsonl
    .venv/bin/python -m tests.tools.mutation --seed 2 --count 10 --exclude first.jsonl

It runs only quick tests. To add the thorough ones, set `PYTEST_ADDOPTS="-m 'not longest and not engine'"`.
"""

import argparse
import ast
import json
import random
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from cosmic_ray import plugins
from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.mutating import mutate_code
from coverage import CoverageData

from tests.support.child_setup import build_set_up_command

ROOT = Path(__file__).parents[2]
MAX_SELECTION_S = 8.0  # the total duration of the tests for one mutant
MAX_MUTANT_CPU_S = 30  # CPU time, so that a busy machine cannot kill a mutant
MAX_BASELINE_CPU_S = 600
TIMEOUT_S = 900
OUTCOME_BY_EXIT_CODE = {0: "survived", 1: "killed", -signal.SIGXCPU: "killed"}

# For each area: glob patterns of its modules in console/, and of its test files in tests/.
AREAS = {
    "guard": (
        "faults/safety/guard.py",
        "faults/test_guard*.py faults/test_domains.py faults/test_overlap.py faults/test_region_peers.py "
        "faults/test_refusals.py",
    ),
    "quorum": (
        "model/health/quorum.py",
        "model/test_quorum*.py model/test_reachability.py faults/test_guard*.py faults/test_single_points.py "
        "faults/test_region_*.py",
    ),
    "revert": (
        "faults/revert/revert_procedure.py",
        "faults/test_revert_[ps]*.py faults/test_reverting.py faults/test_late_calls.py faults/test_early_end.py "
        "faults/test_unapplied.py faults/test_down_time.py faults/test_slow_store_eviction.py",
    ),
    "verdict": (
        "suites/checks.py suites/*/checks.py suites/app/recovery.py",
        "suites/cluster/test_check*.py suites/cluster/test_conditions.py suites/cluster/test_hung_requests.py "
        "suites/*/test_*verdict*.py suites/app/test_error_rate.py suites/app/test_verify.py",
    ),
    "sql": (
        "monitor/detect/sql_rules.py monitor/detect/sql_baseline.py monitor/detect/detectors/sql.py "
        "model/sql/database_time.py",
        "monitor/detect/test_sql_rule*.py monitor/detect/test_sql_baseline.py monitor/diagnose/test_sql_outages.py "
        "model/test_database_time.py",
    ),
}


@dataclass(frozen=True)
class Mutant:
    path: Path
    line: int
    site: str  # identifies the mutated expression, even after its line has moved
    operator: str
    occurrence: int


def expand(directory: Path, patterns: str) -> list[Path]:
    return sorted(path for pattern in patterns.split() for path in directory.glob(pattern))


def list_mutants(path: Path) -> Iterator[Mutant]:
    """Yield a module's mutants, except those of type annotations and of the `*` in a signature."""
    source = path.read_text()
    lines = source.splitlines()
    annotations = [
        getattr(node, key, None) for node in ast.walk(ast.parse(source)) for key in ("annotation", "returns")
    ]
    spans = [((each.lineno, each.col_offset), (each.end_lineno, each.end_col_offset)) for each in annotations if each]
    nodes = [node for node in ast_nodes(get_ast(source)) if node.parent]
    for name in sorted(plugins.operator_names()):
        operator_class = plugins.get_operator(name)
        if operator_class.arguments():
            continue
        operator = operator_class()
        positions = [(node, *span) for node in nodes for span in operator.mutation_positions(node)]
        for occurrence, (node, start, end) in enumerate(positions):
            if node.parent.type == "parameters" or any(first <= start < last for first, last in spans):
                continue
            line, column = start
            site = f"{path.parent.name}/{path.name}:{column}-{end[1]}: {lines[line - 1].strip()}"
            yield Mutant(path, line, site, name, occurrence)


def draw_sample(modules: list[Path], seed: int, count: int, excluded_sites: set[str]) -> list[Mutant]:
    """Draw sites, and then one mutant of each. Otherwise, the 11 replacements of every `+` would dominate."""
    by_site = defaultdict(list)
    for path in modules:
        for mutant in list_mutants(path):
            by_site[mutant.site].append(mutant)
    generator = random.Random(seed)
    sites = generator.sample(sorted(by_site.keys() - excluded_sites), count)
    return [generator.choice(by_site[site]) for site in sites]


def run_pytest(copy: Path, arguments: list[str], cpu_s: int) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "pytest", "-x", "--tb=line", "--timeout=0"]
    limit_cpu = f"resource.setrlimit(resource.RLIMIT_CPU, ({cpu_s}, {cpu_s + 1}))"
    return subprocess.run(
        build_set_up_command(limit_cpu, *command, *arguments),
        cwd=copy,
        capture_output=True,
        text=True,
        check=False,
        timeout=TIMEOUT_S,
    )


def measure_baseline(copy: Path, modules: list[Path], tests: list[Path]) -> tuple[CoverageData, Counter[str]]:
    """Run the tests without a mutant, and return each test's coverage and duration. Exits if one fails."""
    (copy / ".coveragerc").write_text(f"[run]\ninclude = {','.join(map(str, modules))}\n")
    options = ["--cov", "--cov-context=test", "--cov-report=", "--durations=0", "--durations-min=0"]
    result = run_pytest(copy, [*options, *map(str, tests)], MAX_BASELINE_CPU_S)
    if result.returncode:
        sys.exit(f"The tests fail without a mutant:\n{result.stdout}{result.stderr}")

    durations = Counter[str]()
    for line in result.stdout.splitlines():
        match line.split(maxsplit=2):
            case [seconds, "setup" | "call" | "teardown", test]:
                durations[test] += float(seconds.removesuffix("s"))
    coverage = CoverageData(copy / ".coverage")
    coverage.read()
    return coverage, durations


def select_tests(mutant: Mutant, coverage: CoverageData, durations: Counter[str]) -> list[str]:
    """Return the fastest tests that execute the mutant's line, or any line of its module if it runs on import."""
    contexts_by_line = coverage.contexts_by_lineno(str(mutant.path))
    contexts = set(contexts_by_line.get(mutant.line, ()))
    if "" in contexts:
        contexts = contexts.union(*contexts_by_line.values())
    tests = {context.rpartition("|")[0] for context in contexts if context}

    selected = []
    total_s = 0.0
    for test in sorted(tests, key=lambda test: (durations[test], test)):
        total_s += durations[test]
        if selected and total_s > MAX_SELECTION_S:
            break
        selected.append(test)
    return selected


def run_mutant(copy: Path, mutant: Mutant, tests: list[str]) -> dict[str, object]:
    """Return the mutant's result. An `undecided` one, such as an error during collection, needs a manual review."""
    source = mutant.path.read_text()
    mutated = mutate_code(source, plugins.get_operator(mutant.operator)(), mutant.occurrence)
    report = {"site": mutant.site, "line": mutant.line, "mutated": mutated.splitlines()[mutant.line - 1].strip()}
    if not tests:
        return {**report, "outcome": "survived", "detail": "no test executes this line"}
    mutant.path.write_text(mutated)
    try:
        result = run_pytest(copy, tests, MAX_MUTANT_CPU_S)
    except subprocess.TimeoutExpired:
        return {**report, "outcome": "undecided", "detail": "timed out"}
    finally:
        mutant.path.write_text(source)
        # Bytecode is validated by size and whole seconds, which two versions can share.
        for cached in mutant.path.parent.glob(f"__pycache__/{mutant.path.stem}.*"):
            cached.unlink()
    outcome = OUTCOME_BY_EXIT_CODE.get(result.returncode, "undecided")
    return {**report, "outcome": outcome, "detail": "\n".join(result.stdout.splitlines()[-5:])}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--count", type=int, required=True, help="mutants per area")
    parser.add_argument("--areas", nargs="+", choices=AREAS, default=list(AREAS))
    parser.add_argument("--exclude", nargs="+", type=Path, default=[], help="the output of earlier samples")
    options = parser.parse_args()
    excluded_sites = {json.loads(line)["site"] for path in options.exclude for line in path.read_text().splitlines()}

    with tempfile.TemporaryDirectory() as directory:
        copy = Path(directory)
        shutil.copytree(ROOT, copy, ignore=shutil.ignore_patterns(".*"), dirs_exist_ok=True)
        for area in options.areas:
            module_patterns, test_patterns = AREAS[area]
            modules = expand(copy / "console", module_patterns)
            coverage, durations = measure_baseline(copy, modules, expand(copy / "tests", test_patterns))
            for mutant in draw_sample(modules, options.seed, options.count, excluded_sites):
                result = run_mutant(copy, mutant, select_tests(mutant, coverage, durations))
                print(json.dumps({"area": area, **result}), flush=True)


if __name__ == "__main__":
    main()
