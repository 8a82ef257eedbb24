"""Test that the steps in docs/internals/extending.md are enough to add a fault type."""

import re
import textwrap
from pathlib import Path

import pytest

from tests.support.source_copy import ROOT, copy_source, run_tests_in


def read_snippets() -> list[str]:
    """Return the blocks of code in the section about a fault, in their order."""
    page = (ROOT / "docs/internals/extending.md").read_text(encoding="utf-8")
    section = page.partition("## Add a fault type")[2].partition("\n## ")[0]
    return [textwrap.dedent(code) for code in re.findall(r"```python\n(.*?) *```", section, re.DOTALL)]


def insert_before(path: Path, anchor: str, code: str) -> None:
    """Put the code above the first line that begins with the anchor, at that line's indentation."""
    source = path.read_text(encoding="utf-8")
    line = re.search(rf"^( *){re.escape(anchor)}", source, re.MULTILINE)
    assert line is not None, f"{path.name} has no {anchor}"
    indented = textwrap.indent(code, line[1])
    path.write_text(source[: line.start()] + indented + source[line.start() :], encoding="utf-8")


@pytest.mark.thorough
def test_documented_example_fault_works_end_to_end(tmp_path: Path) -> None:
    """An enum cannot grow at run time, so the code goes into a copy of the source, where `invented_fault.py` runs."""
    enum_member, catalog_entry, kind_class, listed_kind, unsupported_reason, staged_fault = read_snippets()
    source = copy_source(tmp_path)
    insert_before(source / "model/vocabulary.py", 'PAUSE = "pause"', enum_member)
    insert_before(source / "model/fault_types/process.py", "Fault(", catalog_entry)
    insert_before(source / "platforms/docker/platform.py", "KINDS:", kind_class)
    insert_before(source / "platforms/docker/platform.py", "*build_process_kinds(", listed_kind)
    insert_before(source / "platforms/kubernetes/platform.py", "FaultType.PAUSE:", unsupported_reason)
    insert_before(source / "platforms/processes/platform.py", "FaultType.DNS:", unsupported_reason)
    insert_before(source / "sim/evaluate/staged_faults.py", "FaultType.PAUSE:", staged_fault)
    # This fails unless all these tests pass in the copy. The first injects, diagnoses and reverts the example fault,
    # `hangup`. The others check that it is registered everywhere.
    run_tests_in(
        tmp_path,
        "tests/faults/invented_fault.py",
        "tests/test_places.py::test_every_kind_has_its_word",
        "tests/test_places.py::test_a_platform_says_why_it_lacks_a_fault",
        "tests/test_places.py::test_every_kind_can_be_named_by_a_diagnosis[hangup]",
        "tests/test_places.py::test_every_kind_can_be_simulated",
    )
