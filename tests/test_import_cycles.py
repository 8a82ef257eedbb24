"""No module imports itself through others, not even lazily."""

from graphlib import TopologicalSorter

import grimp
import pytest


@pytest.mark.thorough
def test_modules_have_no_import_cycle() -> None:
    graph = grimp.build_graph("console", exclude_type_checking_imports=False, cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    TopologicalSorter(imports).prepare()  # It raises CycleError, which lists the modules of a cycle.
