"""Runs in a new interpreter that has loaded only what a watchdog loads.

python -m tests.faults.revert.preload_probe ADDRESS                       # prints the imports that could still happen
python -m tests.faults.revert.preload_probe ADDRESS DATABASE PROJECT LAB  # reverts once per input line, without files
"""

import ast
import asyncio
import sys
from collections.abc import Iterator
from importlib.util import resolve_name
from pathlib import Path

from console.faults import watchdog
from console.faults.platform import find_platform
from console.util.own_process import PACKAGE_ROOT


def list_used_names(node: ast.AST) -> Iterator[str]:
    """Yield the names that running code can evaluate, which excludes annotations and type aliases."""
    if isinstance(node, ast.Name):
        yield node.id
    for field, value in () if isinstance(node, ast.TypeAlias) else ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST) and field not in ("annotation", "returns"):
                yield from list_used_names(child)


def list_lazy_imports(source: str, package: str) -> Iterator[str]:
    tree = ast.parse(source)
    used = set(list_used_names(tree))
    for node in ast.walk(tree):
        if not isinstance(node, ast.Import | ast.ImportFrom) or not (node.is_lazy or node.col_offset):
            continue
        names = [a.name for a in node.names if node.col_offset or (a.asname or a.name.partition(".")[0]) in used]
        if isinstance(node, ast.Import):
            yield from names
        elif names:
            parent = resolve_name("." * node.level + (node.module or ""), package)
            yield parent
            if parent in sys.modules:
                yield from (f"{parent}.{name}" for name in names if name not in vars(sys.modules[parent]))


def print_unloaded(address: str) -> None:
    find_platform(address).preload_reverts(address)
    for name, module in list(sys.modules.items()):
        if name.startswith("console."):
            for imported in list_lazy_imports(Path(str(module.__file__)).read_text(), str(module.__package__)):
                if imported not in sys.modules:
                    print(name, imported)


def deny_installation(event: str, arguments: tuple) -> None:
    """Fail on any use of the source, a dependency or the Python installation."""
    if event in ("open", "subprocess.Popen") and str(arguments[0]).startswith(
        (PACKAGE_ROOT, sys.prefix, sys.base_prefix)
    ):
        print("used", arguments[0], flush=True)
        raise FileNotFoundError(arguments[0])


async def revert_on_request(lab, db, **_) -> None:
    """Replaces the watchdog's loop, whose first step takes the lease that an injection waits for."""
    sys.addaudithook(deny_installation)
    state = watchdog.Watchdog(lab, db)
    procedure = watchdog.loop.revert_procedure
    state.loop.pace = procedure.RevertPace(stable_s=0.1, poll_s=0.05, snapshot_s=0.1)
    while await asyncio.to_thread(sys.stdin.readline):
        await state.renew_lease()
        await state.registry.read_journal()
        (injection,) = state.registry.live
        await procedure.find_early_end(lab, injection)
        await watchdog.loop.own_markers.confirm(lab, injection)
        (result,) = await state.loop.revert([injection.id], "expired")
        print(result.outcome.value, flush=True)


if __name__ == "__main__":
    if len(sys.argv) == 2:
        print_unloaded(sys.argv[1])
    else:
        address, database, project, lab_id = sys.argv[1:]
        watchdog.run_watchdog = revert_on_request  # type: ignore[assignment]
        watchdog.main(["--database", database, "--docker-host", address, "--project", project, "--lab", lab_id])
